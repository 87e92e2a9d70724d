//! Dicts and sets: entries in the order in which they were added.
//!
//! A small dict is searched from front to back. A larger one finds its entries by hash.
//!
//! Invariants:
//! 1. No two keys are equal. If equal keys are added, the first key and the last value stay, as in
//!    Python.
//! 2. `positions` is empty up to [`MAX_SCANNED`] entries. With more entries it contains all of
//!    them.

use std::collections::BTreeMap;

use super::Object;
use super::compare::equal;
use super::hash::hash;
use crate::query::eval::exception::Eval;
use crate::query::eval::meter::Meter;

/// The most entries of a dict that is searched from front to back.
const MAX_SCANNED: usize = 8;

/// A dict. A set is a dict whose values are all `None`.
#[derive(Clone, Debug, Default)]
pub(in crate::query) struct Dict<'a> {
    entries: Vec<(Object<'a>, Object<'a>)>,
    /// The positions of the entries by the hash of their key.
    positions: BTreeMap<u64, Vec<u32>>,
}

impl<'a> Dict<'a> {
    pub(in crate::query) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(in crate::query) fn entries(&self) -> &[(Object<'a>, Object<'a>)] {
        &self.entries
    }

    pub(in crate::query) fn keys(&self) -> impl Iterator<Item = &Object<'a>> {
        self.entries.iter().map(|(key, _)| key)
    }

    fn position(&self, key: &Object<'a>, hash: u64, meter: &Meter) -> Eval<Option<usize>> {
        if self.entries.len() <= MAX_SCANNED {
            for (at, (other, _)) in self.entries.iter().enumerate() {
                meter.step()?;
                if equal(other, key, meter)? {
                    return Ok(Some(at));
                }
            }
            return Ok(None);
        }

        // Several keys may have the same hash: all functions have, and so have ranges that differ
        // only in their steps.
        for at in self.positions.get(&hash).into_iter().flatten() {
            meter.step()?;
            if equal(&self.entries[*at as usize].0, key, meter)? {
                return Ok(Some(*at as usize));
            }
        }
        Ok(None)
    }

    /// The value of `key`.
    ///
    /// # Errors
    ///
    /// A `TypeError` when `key` has no hash.
    pub(in crate::query) fn get(
        &self,
        key: &Object<'a>,
        meter: &Meter,
    ) -> Eval<Option<&Object<'a>>> {
        let hash = hash(key, meter)?;
        Ok(self.position(key, hash, meter)?.map(|at| &self.entries[at].1))
    }

    pub(in crate::query) fn contains(&self, key: &Object<'a>, meter: &Meter) -> Eval<bool> {
        Ok(self.get(key, meter)?.is_some())
    }

    /// Sets the value of `key`.
    ///
    /// # Errors
    ///
    /// A `TypeError` when `key` has no hash.
    pub(in crate::query) fn insert(
        &mut self,
        key: Object<'a>,
        value: Object<'a>,
        meter: &Meter,
    ) -> Eval<()> {
        let hash = hash(&key, meter)?;
        if let Some(at) = self.position(&key, hash, meter)? {
            self.entries[at].1 = value;
            return Ok(());
        }

        meter.allocate(160)?;
        self.entries.push((key, value));

        let len = self.entries.len();
        if len == MAX_SCANNED + 1 {
            for at in 0..len {
                let hash = super::hash::hash(&self.entries[at].0, meter)?;
                self.positions.entry(hash).or_default().push(at as u32);
            }
        } else if len > MAX_SCANNED {
            self.positions.entry(hash).or_default().push(len as u32 - 1);
        }
        Ok(())
    }

    /// Adds `key` to a set.
    pub(in crate::query) fn add(&mut self, key: Object<'a>, meter: &Meter) -> Eval<()> {
        self.insert(key, Object::None, meter)
    }
}
