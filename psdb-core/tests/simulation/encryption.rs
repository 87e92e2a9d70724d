//! Every even seed is encrypted. No write to any disk may then have a marker text.
//!
//! This part puts the marker into pages, logs, snapshots, spill files and backups. It rotates keys
//! during the faults, and tries a wrong key on copies of the disks.

#[path = "../cluster/support/keys.rs"]
mod keys;

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use psdb_core::env::{Env, SimDisk, SpillLimits, Task};
use psdb_core::internal::env::Disk;
use psdb_core::internal::storage::{DataKeys, Directory};
use psdb_core::{Client, ClusterBuilder, EncryptionKey, Error, Result, World};
use regex::bytes::Regex;
use serde_json::json;

use crate::{Setting, eventually};

const MARKER: &str = "Qz7xJk2vWp";

/// The key of all nodes and backups of a seed.
pub(crate) fn key(world: &World) -> Option<EncryptionKey> {
    // Each document of each part has the second text.
    static PLAIN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(&format!("{MARKER}|_created_at")).expect("it is valid"));

    world.seed().filter(|seed| seed % 2 == 0)?;
    SimDisk::observe_writes(|bytes| assert!(!PLAIN.is_match(bytes), "plain text reaches a disk"));
    Some(keys::key("right"))
}

pub(crate) fn cluster(world: &World) -> ClusterBuilder {
    key(world).into_iter().fold(world.cluster(), ClusterBuilder::key)
}

/// Starts in each encrypted seed.
pub(crate) fn start(setting: &Setting) -> Option<Task<()>> {
    let world = &setting.world;
    let key = key(world)?;
    Some(world.spawn(work(setting.clone(), key)))
}

/// Waits until each node has finished its rotations.
pub(crate) async fn judge(setting: &Setting) {
    let is_encrypted = key(&setting.world).is_some();
    eventually(setting, "all keys are rotated", async || {
        let disks = setting.cluster.client().status().await.map(|status| status.disks);
        disks.is_ok_and(|all| {
            all.iter().all(|it| it.is_encrypted == is_encrypted && !it.is_rotating)
        })
    })
    .await;
}

async fn work(setting: Setting, key: EncryptionKey) {
    let client = setting.new_client();
    while !setting.is_over() {
        tokio::select! {
            biased;
            () = setting.pause(4_000) => {}
            _result = use_marker(setting.world.env(), &client, &key) => setting.pause(4_000).await,
        }
        setting.world.env().set_spill_limits(SpillLimits::default());

        let nodes = setting.cluster.nodes().await;
        let node = &nodes[setting.world.random_below(nodes.len() as u64) as usize].name;
        let Ok(disk) = setting.cluster.fail_disk(node).await else { continue };
        let dir = Path::new("/psdb").join(node);
        // A planned fault is meant for the node.
        if !disk.has_planned_faults() && DataKeys::of(&disk, &dir).rotate(&key, None).is_ok() {
            try_wrong_key(&setting.world, disk.backup(), dir, node).await;
        }
    }
}

async fn use_marker(env: &Env, client: &Client, key: &EncryptionKey) -> Result<()> {
    let _exists = client.create_database(MARKER).shards(1).index(MARKER).await;
    let secrets = client.database(MARKER);
    secrets.insert_all((0..40).map(|n| json!({MARKER: MARKER.repeat(90), "n": n}))).await?;

    env.set_spill_limits(SpillLimits { memory_bytes: 20_000, ..SpillLimits::default() });
    let sorted = secrets.find_all().sort("lambda d: -d['n']").await?;
    let sorted: Vec<psdb_core::Document> = sorted.try_collect().await?;
    assert!(sorted.iter().all(|it| it.get(MARKER) == Some(MARKER.repeat(90).into())));

    secrets.delete_many("lambda d: d['n'] > 0").await?;
    client.backup_to("/backup").on_disk(Arc::new(SimDisk::new())).key(key.clone()).await.map(drop)
}

async fn try_wrong_key(world: &World, copy: SimDisk, dir: PathBuf, node: &str) {
    // A node may have failed before it has stored anything.
    if copy.exists(&dir.join("identity")) {
        let before = copy.stats();
        let env = world.env().with_disk(Arc::new(copy.clone())).with_key(keys::key("wrong"));
        let refused = Directory::open(&env, &dir, node).await;
        assert!(matches!(refused, Err(Error::WrongKey { .. })), "{refused:?}");
        assert_eq!(copy.stats(), before);
    }
}
