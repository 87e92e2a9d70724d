//! The names of a lambda's parameters. The position of a name is the *slot* of its value.

use std::collections::BTreeMap;

/// Names, and the slot of each.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    names: Vec<String>,
    by_name: BTreeMap<String, usize>,
}

impl Slots {
    /// Gives a name the next slot.
    pub(crate) fn push(&mut self, name: String) {
        self.by_name.insert(name.clone(), self.names.len());
        self.names.push(name);
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    pub(crate) fn of(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }
}
