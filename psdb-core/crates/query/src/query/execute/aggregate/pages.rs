//! Groups in pages, merged in the order of their keys.
//!
//! A shard returns its [`Groups`] page by page, the smallest keys first. The client holds one page
//! of each shard. It takes the smallest key of all pages, merges the groups of that key, and
//! returns the result before it looks at the next key. So it never holds all groups.
//!
//! Invariant: a group is finished only when no shard can have more of it. To keep this, the caller
//! must have the next page of every shard that is not finished before it takes the smallest key.

use super::{Aggregate, Group, Groups, too_large};
use crate::types::{Error, Result, Value};

impl Groups {
    /// About how many bytes the groups take.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Removes the groups with the smallest keys: about `max_bytes`, and at least one group if
    /// there is one.
    #[must_use]
    pub fn take_page(&mut self, max_bytes: u64) -> Groups {
        let mut page = Groups::default();
        while page.bytes < max_bytes {
            let Some((key, group)) = self.groups.pop_first() else { break };
            let size = group.size();
            page.bytes += size;
            self.bytes = self.bytes.saturating_sub(size);
            page.groups.insert(key, group);
        }
        page
    }

    /// Removes the smallest key from all `parts` that have it. Returns the key and the value
    /// computed from all its documents, or `None` if there are no groups.
    ///
    /// # Errors
    ///
    /// [`crate::Error::QueryLimit`] when that one group takes too much memory, or its sum is beyond
    /// the largest float.
    pub fn pop_smallest<'a>(
        parts: impl Iterator<Item = &'a mut Groups>,
        aggregate: &Aggregate,
    ) -> Result<Option<(Value, Value)>> {
        let mut parts: Vec<_> = parts.collect();
        let smallest = parts.iter().filter_map(|part| part.groups.keys().next()).min().cloned();
        let Some(smallest) = smallest else { return Ok(None) };

        let mut joined: Option<Group> = None;
        let mut bytes = 0;
        for part in &mut parts {
            let Some(group) = part.groups.remove(&smallest) else { continue };
            bytes += group.size();
            part.bytes = part.bytes.saturating_sub(group.size());
            if bytes > super::GROUP_BYTES {
                return Err(too_large(1));
            }
            match &mut joined {
                Some(joined) => joined.join(group, aggregate),
                None => joined = Some(group),
            }
        }

        joined.map(|group| finite(group.finish(aggregate))).transpose()
    }
}

/// Refuses a sum that is infinite, since JSON has no such number. The summed values are finite, so
/// the sum has become too large.
fn finite((key, value): (Value, Value)) -> Result<(Value, Value)> {
    match value {
        Value::Float(number) if !number.is_finite() => {
            let key: String = key.to_json().chars().take(40).collect();
            let limit = format!(
                "the sum for the group {key} is beyond the largest float, {:e}; sum smaller numbers",
                f64::MAX
            );
            Err(Error::QueryLimit { limit })
        }
        value => Ok((key, value)),
    }
}
