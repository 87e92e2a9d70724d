//! A shard with a page file of its own on a simulated disk, for the tests of this module.

use std::ops::{ControlFlow, Deref};
use std::path::Path;
use std::sync::Arc;

use super::{Command, DatabaseView, Response, Shard, ShardInspector, ShardView};
use crate::env::{Disk, SimDisk};
use crate::query::{Direction, Entry, QuerySource as _};
use crate::raft::tree_stream;
use crate::raft::{Inspector, Position, StateError, StateMachine};
use crate::storage::{PageCache, Store};
use crate::types::{DatabaseId, IndexName, Result};

const PATH: &str = "/shard";

/// A shard, its trees and its disk. The cache is small, so pages are often read again.
pub(crate) struct TestShard {
    disk: Arc<SimDisk>,
    shard: Shard,
    trees: Store,
}

impl Default for TestShard {
    fn default() -> Self {
        let disk = Arc::new(SimDisk::new());
        let trees = Store::open(&*disk, Path::new(PATH), cache()).unwrap().0;
        TestShard { disk, shard: Shard::default(), trees }
    }
}

fn cache() -> PageCache {
    PageCache::new(16 * 8192)
}

/// All entries of an index, with the ids of their documents.
pub(super) fn entries(
    view: &DatabaseView,
    index: &IndexName,
    direction: Direction,
) -> Vec<(Vec<u8>, String)> {
    let mut found = Vec::new();
    let mut take = |entry: Entry<'_>| {
        found.push((entry.key.to_vec(), entry.id.to_owned()));
        Ok(ControlFlow::Continue(()))
    };
    view.visit_entries(index, (&[], &[u8::MAX]), direction, &mut take).unwrap();
    found
}

impl TestShard {
    /// The same shard in a group of this level.
    pub(crate) fn at_level(mut self, level: u32) -> TestShard {
        self.shard.level = level;
        self
    }

    pub(crate) fn apply(
        &mut self,
        position: Position,
        command: Command,
    ) -> std::result::Result<Response, StateError> {
        let response = self.shard.apply(&mut self.trees, position, command);
        self.trees.free_dropped(1)?;
        response
    }

    /// As [`TestShard::apply`], for a command whose bodies are valid.
    pub(super) fn apply_checked(
        &mut self,
        position: Position,
        command: Command,
    ) -> std::result::Result<Response, StateError> {
        let response = self.shard.apply_checked(&mut self.trees, position, command);
        self.trees.free_dropped(1)?;
        response
    }

    pub(super) fn view(&self) -> ShardView {
        self.shard.view(&self.trees)
    }

    pub(crate) fn database(&self, id: DatabaseId) -> Result<DatabaseView> {
        self.view().database(id)
    }

    /// Checks the shard and the pages of its trees.
    pub(super) fn check_invariants(&self) -> std::result::Result<(), String> {
        self.view().check_invariants()?;
        let report = self.trees.check().map_err(|error| error.to_string())?;
        if report.is_sound() { Ok(()) } else { Err(format!("{:?}", report.damages)) }
    }

    /// Makes all indexes again, as a repair does.
    pub(super) fn repaired(mut self) -> TestShard {
        self.shard.flush(&mut self.trees).unwrap();
        Shard::rebuild(&mut self.trees).unwrap();
        self.reopen()
    }

    /// Takes a checkpoint and opens the shard again after a power loss.
    pub(super) fn reopen(mut self) -> TestShard {
        self.shard.flush(&mut self.trees).unwrap();
        self.trees.checkpoint(b"").unwrap();
        let TestShard { disk, trees, shard: Shard { level, .. } } = self;
        drop(trees);

        disk.power_loss(7);
        let trees = Store::open(&*disk, Path::new(PATH), cache()).unwrap().0;
        let shard = Shard::open(&trees.snapshot()).unwrap();
        TestShard { disk, shard, trees }.at_level(level)
    }

    /// The bytes that are sent to a replica that is far behind.
    pub(super) fn saved(&mut self) -> Vec<u8> {
        self.shard.flush(&mut self.trees).unwrap();
        let mut bytes = Vec::new();
        tree_stream::save(&self.trees.snapshot(), &mut bytes).unwrap();
        bytes
    }

    /// The shard that such a replica loads from these bytes, and the bytes that follow in the
    /// stream.
    pub(super) fn load(mut bytes: &[u8]) -> std::result::Result<(TestShard, &[u8]), StateError> {
        let disk = Arc::new(SimDisk::new());
        let shared: Arc<dyn Disk> = disk.clone();
        let (mut trees, draft) =
            Store::draft(&shared, Path::new("/shard.part"), Path::new(PATH), cache())?;

        let mut inspector = ShardInspector::default();
        tree_stream::load(&mut bytes, &mut trees, &mut |tree, key, value| {
            inspector.entry(tree, key, value)
        })?;
        let shard = Shard::open(&trees.snapshot())?;
        inspector.finish(&shard)?;

        trees.checkpoint(b"")?;
        draft.publish()?;
        Ok((TestShard { disk, shard, trees }, bytes))
    }

    /// Sends the trees to another replica, and returns the shard there.
    pub(super) fn reloaded(&mut self) -> TestShard {
        let saved = self.saved();
        let (loaded, rest) = TestShard::load(&saved).unwrap();
        assert!(rest.is_empty());
        loaded.at_level(self.shard.level)
    }
}

impl Deref for TestShard {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        &self.shard
    }
}
