//! Clients, disks and random documents for several cluster tests.

pub(super) mod gate;
pub(super) mod images;
pub(super) mod keys;
pub(super) mod lost_replies;
pub(super) mod noise;
pub(super) mod writers;
