//! Damaged pages: bytes flip in the page files of one master and one worker, so on a minority of
//! each group. The other parts check the answers. At the end all page files must be whole.
//!
//! If `PSDB_FLIP_LOG` names a file, each seed with flips appends a line to it: the number of flips,
//! and the number of repairs that were seen. One repair can remove several flips, and a flip in a
//! free page needs none.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb_core::env::{Disk, OpenMode, SimDisk, Task};
use psdb_core::storage::{PageCache, Store};

use crate::{Setting, eventually};

/// Flips bytes until the clients stop. Returns the number of flips, and the repairs by node.
pub(crate) fn start(setting: &Setting) -> Task<(u64, Repairs)> {
    let setting = setting.clone();
    setting.world.clone().spawn(async move {
        let draw = |count: usize| setting.world.random_below(count as u64) as usize;
        let victims = ["master", "worker"].map(|role| format!("{role}-{}", 1 + draw(3)));
        let (mut flips, mut repairs) = (0, Repairs::default());
        while !setting.is_over() {
            setting.pause(600).await;
            repairs.sample(&setting).await;
            let node = &victims[draw(3).min(1)];
            let Ok(disk) = setting.cluster.fail_disk(node).await else { continue };
            let files = page_files(&disk, node);
            // A planned fault is meant for the node.
            if !files.is_empty() && !disk.has_planned_faults() {
                flips += u64::from(flip(&disk, &files[draw(files.len())], draw).is_ok());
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
            let are_whole = page_files(&disk, &node).iter().all(|path| is_whole(&disk, path));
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

fn flip(disk: &SimDisk, path: &Path, draw: impl Fn(usize) -> usize) -> std::io::Result<()> {
    let file = disk.open(path, OpenMode::Write)?;
    let offset = draw(file.len()?.max(1) as usize) as u64;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_at(&[byte[0] ^ (1 << draw(8))], offset)
}

fn is_whole(disk: &SimDisk, path: &Path) -> bool {
    Store::view_file(disk, path, PageCache::new(1 << 20))
        .is_ok_and(|trees| trees.trees().all(|tree| trees.iter(tree).all(|entry| entry.is_ok())))
}
