//! Damaged files: bytes flip in the page files or the logs of one master and one worker, so on a
//! minority of each group. The other parts check the answers. At the end all must be whole.
//!
//! If `PSDB_FLIP_LOG` names a file, each seed with flips appends a line to it: the number of flips,
//! and the number of repairs that were seen. One repair can remove several flips, and a flip in a
//! free page needs none.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use psdb_core::World;
use psdb_core::env::{SimDisk, Task};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::storage::{PageCache, Store, keyring_of};

use crate::{Setting, eventually};

/// After this number of batches, the log of a new node has the members of a group.
const FOUNDING_BATCHES: usize = 6;

/// Flips bytes until the clients stop. Returns the number of flips, and the repairs by node.
pub(crate) fn start(setting: &Setting) -> Task<(u64, Repairs)> {
    let setting = setting.clone();
    setting.world.clone().spawn(async move {
        let draw = |count: usize| setting.world.random_below(count as u64) as usize;
        let victims = ["master", "worker"].map(|role| format!("{role}-{}", 1 + draw(3)));
        let is_in_logs = draw(3) == 0;
        let (mut flips, mut repairs) = (0, Repairs::default());
        while !setting.is_over() {
            setting.pause(600).await;
            repairs.sample(&setting).await;
            let node = &victims[draw(3).min(1)];
            let Ok(disk) = setting.cluster.fail_disk(node).await else { continue };
            let files = page_files(&disk, node);
            // A planned fault is meant for the node.
            if !files.is_empty() && !disk.has_planned_faults() {
                flips += u64::from(if is_in_logs {
                    flip_log(&setting.world, &disk, node)
                } else {
                    // A read may meet the page at any later time.
                    setting.world.note_affected(node.clone(), setting.end);
                    flip(&disk, &files[draw(files.len())], None, draw).is_ok()
                });
            }
        }
        (flips, repairs)
    })
}

/// Waits until every page file of every running node can be read from its disk.
pub(crate) async fn judge(setting: &Setting, flips: Task<(u64, Repairs)>, scrub_pause: Duration) {
    let (flips, mut repairs) = flips.await.expect("does not panic");
    // A page that has flipped may get into a checkpoint only after the next scrub.
    setting.world.sleep(scrub_pause + Duration::from_secs(5)).await;
    eventually(setting, "all page files are whole", async || {
        for (node, figures) in setting.cluster.repairs().await {
            let disk = setting.cluster.fail_disk(&node).await.expect("it runs").backup();
            let env = setting.cluster.env().with_disk(Arc::new(disk.clone()));
            let env = env.with_keyring(
                keyring_of(&env, &Path::new("/psdb").join(&node)).expect("it has its key"),
            );
            let are_whole =
                page_files(&disk, &node).iter().all(|path| is_whole(&**env.disk(), path));
            if !are_whole || !figures.damaged_files.is_empty() {
                return false;
            }
        }
        true
    })
    .await;

    repairs.sample(setting).await;
    if let Some(path) = std::env::var_os("PSDB_FLIP_LOG") {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(path);
        let line = format!("{flips} {}\n", repairs.total);
        log.and_then(|mut log| log.write_all(line.as_bytes())).expect("the log can be written");
    }
}

/// Adds up the counts of the nodes, which begin at zero after each start.
#[derive(Default)]
pub(crate) struct Repairs {
    last: BTreeMap<String, u64>,
    total: u64,
}

impl Repairs {
    async fn sample(&mut self, setting: &Setting) {
        let counts = setting.cluster.repairs().await.into_iter();
        let counts: BTreeMap<_, _> = counts.map(|(node, it)| (node, it.repaired)).collect();
        for (node, count) in &counts {
            let before = self.last.get(node).copied().unwrap_or(0);
            self.total += count.checked_sub(before).unwrap_or(*count);
        }
        self.last = counts;
    }
}

fn page_files(disk: &SimDisk, node: &str) -> Vec<PathBuf> {
    let groups = Path::new("/psdb").join(node).join("groups");
    let files = disk.list(&groups).unwrap_or_default().into_iter().map(|name| groups.join(name));
    files.filter(|path| path.extension().is_some_and(|ending| ending == "psdb")).collect()
}

/// Flips a bit in the log of a node, and returns whether there was a place for it.
///
/// The last two batches are spared: damage in the last durable one looks like a torn write. So is
/// the beginning of a node without a page file, which alone says that it has peers.
pub(crate) fn flip_log(world: &World, disk: &SimDisk, node: &str) -> bool {
    let draw = |count: usize| world.random_below(count as u64) as usize;
    let wal = Path::new("/psdb").join(node).join("wal");
    let segments = disk.list(&wal).unwrap_or_default().into_iter().map(|name| wal.join(name));
    let mut segments: Vec<_> =
        segments.filter(|path| path.extension().is_some_and(|ending| ending == "log")).collect();
    segments.sort();
    let Some(path) = segments.get(draw(segments.len().max(1))) else { return false };

    let starts = batch_starts(disk, path).unwrap_or_default();
    let is_young = *path == segments[0] && page_files(disk, node).is_empty();
    let from = if is_young { starts.get(FOUNDING_BATCHES).copied() } else { Some(0) };
    let bytes = from.zip(starts.iter().nth_back(1)).map(|(from, to)| from..*to);
    let bytes = bytes.filter(|bytes| !bytes.is_empty());
    bytes.is_some_and(|bytes| flip(disk, path, Some(bytes), draw).is_ok())
}

/// The offsets of the batches of a segment, by `docs/internals/format.md`.
fn batch_starts(disk: &SimDisk, path: &Path) -> std::io::Result<Vec<usize>> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let (mut starts, mut at) = (Vec::new(), 44);
    while let Some(header) = bytes.get(at..at + 8).filter(|header| header[..4] == bytes[44..48]) {
        starts.push(at);
        at += 24 + u32::from_le_bytes([header[4], header[5], header[6], header[7]]) as usize;
    }
    Ok(starts)
}

/// Flips a bit among `bytes` of a file, or anywhere in it.
fn flip(
    disk: &SimDisk,
    path: &Path,
    bytes: Option<Range<usize>>,
    draw: impl Fn(usize) -> usize,
) -> std::io::Result<()> {
    let file = disk.open(path, OpenMode::Write)?;
    let bytes = bytes.unwrap_or(0..file.len()?.max(1) as usize);
    let offset = (bytes.start + draw(bytes.len())) as u64;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_at(&[byte[0] ^ (1 << draw(8))], offset)
}

fn is_whole(disk: &dyn Disk, path: &Path) -> bool {
    Store::view_file(disk, path, PageCache::new(1 << 20))
        .is_ok_and(|trees| trees.trees().all(|tree| trees.iter(tree).all(|entry| entry.is_ok())))
}
