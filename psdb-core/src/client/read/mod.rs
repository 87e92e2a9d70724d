//! Reads of many documents: queries, groups, their cursors and their pages.

pub(super) mod count;
pub(super) mod cursor;
pub(super) mod explain;
pub(super) mod find;
pub(super) mod group;
pub(super) mod own_writes;
pub(super) mod page_token;
pub(super) mod paging;
pub(super) mod returned;
pub(super) mod scatter;
pub(super) mod stale;
mod statistics;
