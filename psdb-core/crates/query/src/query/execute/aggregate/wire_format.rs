//! The form in which groups travel between nodes.
//!
//! ```text
//! key, first, count, partial         first: an id, or  id NUL times of the key, times of the value
//! ```
//! Nodes of the first release do not know which texts are times, and they cannot read a message
//! with one more field. But they use the id of a group's first document only to find the smaller of
//! two ids. So the places of the times follow that id, if there are any. An older node merges such
//! groups by their texts, as before, and no client sees the id.
//!
//! Sizes are not sent. The receiver computes them again.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Group, GroupTimes, Groups, PartialResult};
use crate::query::eval::times::Times;
use crate::types::{DocumentId, Value};

#[derive(Serialize, Deserialize)]
struct WireGroup<'g> {
    key: Cow<'g, Value>,
    first: Cow<'g, DocumentId>,
    count: u64,
    partial: Cow<'g, PartialResult>,
}

impl<'g> From<&'g Group> for WireGroup<'g> {
    fn from(group: &'g Group) -> WireGroup<'g> {
        let Group { key, first, count, partial, times } = group;
        let id = first.as_str();
        let has_times = !times.key.is_empty() || !times.extreme.is_empty();
        let first = if has_times || id.contains('\0') {
            let key_times = times.key.to_text();
            let extreme_times = times.extreme.to_text();
            Cow::Owned(DocumentId::new(format!("{id}\0{key_times},{extreme_times}")))
        } else {
            Cow::Borrowed(first)
        };
        WireGroup { key: Cow::Borrowed(key), first, count: *count, partial: Cow::Borrowed(partial) }
    }
}

impl From<WireGroup<'_>> for Group {
    fn from(sent: WireGroup<'_>) -> Group {
        let WireGroup { key, first, count, partial } = sent;
        let (first, times) = match split_times(first.as_str()) {
            Some((id, times)) => (DocumentId::from(id), times),
            None => (first.into_owned(), GroupTimes::default()),
        };
        Group { key: key.into_owned(), first, count, partial: partial.into_owned(), times }
    }
}

/// Splits `first` into the id and the times. Returns `None` if no times follow the id.
fn split_times(first: &str) -> Option<(&str, GroupTimes)> {
    let (id, times) = first.rsplit_once('\0')?;
    let (key, extreme) = times.split_once(',')?;
    let times = GroupTimes { key: Times::from_text(key)?, extreme: Times::from_text(extreme)? };
    Some((id, times))
}

impl Serialize for Groups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.groups.values().map(WireGroup::from))
    }
}

impl<'de> Deserialize<'de> for Groups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let groups = Vec::<WireGroup<'_>>::deserialize(deserializer)?.into_iter().map(Group::from);
        let mut received = Groups::default();
        for group in groups {
            received.bytes += group.size();
            received.groups.insert(group.sort_key(), group);
        }
        Ok(received)
    }
}
