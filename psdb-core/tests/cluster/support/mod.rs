//! Clients, disks and random documents for several cluster tests.

pub(super) mod gate;
pub(super) mod lost_replies;
pub(super) mod writers;
