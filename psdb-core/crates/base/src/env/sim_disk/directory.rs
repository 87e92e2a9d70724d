//! One simulated directory: its visible names, its durable names, and the pending changes.
//!
//! A rename within the directory is one change. So after a power loss the file has the old name or
//! the new one, never both. A rename into another directory is two changes, one in each. Any
//! combination of unsynced changes can be lost, while a real file system with a journal loses only
//! the last ones.
//!
//! Directories inside directories are not here: the disk has a list of all directories by path.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use rand::Rng;
use rand::rngs::SmallRng;

use super::image::{Fate, Image};
use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;

/// A file without its name, like an inode. It exists as long as a name or an open file refers to
/// it.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: u64,
    /// How many times it is open.
    pub(super) handles: AtomicUsize,
    pub(super) image: Mutex<Image, rank::SimFile>,
}

impl Node {
    pub(super) fn new(id: u64) -> Node {
        Node { id, handles: AtomicUsize::new(0), image: Mutex::default() }
    }
}

type Names = SortedMap<String, Arc<Node>>;

#[derive(Debug, Default)]
pub(super) struct Directory {
    visible: Names,
    durable: Names,
    pending: Vec<Change>,
}

#[derive(Debug)]
enum Change {
    Link { name: String, node: Arc<Node> },
    Unlink { name: String },
    Rename { from: String, to: String, node: Arc<Node> },
}

impl Directory {
    pub(super) fn get(&self, name: &str) -> Option<&Arc<Node>> {
        self.visible.get(name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.visible.keys()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&String, &Arc<Node>)> {
        self.visible.iter()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.visible.values()
    }

    pub(super) fn link(&mut self, name: String, node: Arc<Node>, tracked: bool) {
        self.change(Change::Link { name, node }, tracked);
    }

    pub(super) fn unlink(&mut self, name: String, tracked: bool) {
        self.change(Change::Unlink { name }, tracked);
    }

    pub(super) fn rename(&mut self, from: String, to: String, node: Arc<Node>, tracked: bool) {
        self.change(Change::Rename { from, to, node }, tracked);
    }

    fn change(&mut self, change: Change, tracked: bool) {
        change.apply(&mut self.visible);
        if tracked {
            self.pending.push(change);
        }
    }

    /// Makes all pending changes durable.
    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Makes some pending changes durable and drops the others. All of them stay visible.
    pub(super) fn fail_sync(&mut self, rng: &mut SmallRng) {
        let fate = Fate::random(rng);
        for change in self.pending.drain(..) {
            let kept = match fate {
                Fate::AllLost => false,
                Fate::AllKept => true,
                Fate::Mixed => rng.gen_bool(0.5),
            };
            if kept {
                change.apply(&mut self.durable);
            }
        }
    }

    /// Decides which pending changes become durable, and makes the durable version visible.
    pub(super) fn lose_power(&mut self, rng: &mut SmallRng) {
        self.fail_sync(rng);
        self.visible.clone_from(&self.durable);
    }
}

impl Change {
    fn apply(&self, names: &mut Names) {
        match self {
            Change::Link { name, node } => {
                names.insert(name.clone(), node.clone());
            }
            Change::Unlink { name } => {
                names.remove(name);
            }
            Change::Rename { from, to, node } => {
                names.remove(from);
                names.insert(to.clone(), node.clone());
            }
        }
    }
}
