//! Bounded loads: a ring on which no member gets much more than its fair share.
//!
//! Every member has a capacity a little above the mean load. A key belongs to the first member
//! after its place that is not full. So when a member is full, the next members get its other keys.
//! Few keys move when members are added or removed (Mirrokni, Thorup, Zadimoghaddam: *Consistent
//! Hashing with Bounded Loads*, 2016).
//!
//! The member of a key depends on the keys that were placed before it. So this works for replicas,
//! whose places are stored in the shard map. It does not work for documents, whose places are not
//! stored.
//!
//! **See also:** `master::rebalance`, which moves keys when a full member has room again.

use super::ring::HashRing;

/// The largest number of items that one member may have: its fair share plus a quarter, rounded up.
/// The fair share is `items` divided by `members`.
///
/// # Panics
///
/// When `members` is 0.
pub fn bounded_capacity(items: u64, members: u64) -> u64 {
    assert!(members > 0, "{items} items need a member to carry them");
    let capacity = (u128::from(items) * 5).div_ceil(u128::from(members) * 4);
    u64::try_from(capacity).unwrap_or(u64::MAX)
}

impl<M: Clone + Ord> HashRing<M> {
    /// The first member after `key` whose `load` is below `capacity`; `None` if all members are
    /// full.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use psdb_core::sharding::{HashRing, RingSpec};
    /// use psdb_core::internal::sharding::bounded_capacity;
    ///
    /// let mut ring = HashRing::new(RingSpec::default());
    /// ring.add_all([(0, "a"), (1, "b"), (2, "c")]);
    /// let mut loads = BTreeMap::new();
    /// for key in 0..30_u32 {
    ///     let load = |member: &i32| loads.get(member).copied().unwrap_or(0);
    ///     let member = ring.locate_bounded(&key.to_le_bytes(), load, bounded_capacity(30, 3));
    ///     *loads.entry(*member.expect("there is room for all")).or_default() += 1;
    /// }
    /// assert!(loads.values().all(|load| *load <= 13));
    /// ```
    pub fn locate_bounded(
        &self,
        key: &[u8],
        load: impl Fn(&M) -> u64,
        capacity: u64,
    ) -> Option<&M> {
        self.successors(key).find(|member| load(member) < capacity)
    }
}
