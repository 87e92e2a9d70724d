//! A simulated disk in memory. Tests can make it lose power, tear writes and fail.
//!
//! Every file and every directory exists twice: the *visible* version, which programs read, and the
//! *durable* version, which survives a power loss. Changes are pending until a sync makes them
//! durable.
//!
//! ```text
//! write_at ---> visible            read_at reads here
//!         \---> pending --sync---> durable
//!                    \--power_loss: each change is lost, kept, or torn at sectors of 512 bytes
//! ```
//!
//! A failed sync behaves as on Linux. Each pending change may be durable or not, all of them stay
//! visible, and a second sync reports success without writing any of them.
//!
//! A file without a name that is not open can never be synced again, so its pending changes are
//! dropped at once. Its durable version is kept, because a power loss may undo the removal of the
//! name.
//!
//! Invariants:
//! 1. Everything that was synced before a power loss is there after it.
//! 2. After a power loss, files that were open fail permanently, and old locks are released. The
//!    files can be opened again.
//! 3. After a power loss that a [`Fault`] caused, the disk stays off until [`SimDisk::power_on`] or
//!    [`SimDisk::power_loss`]. So tasks of the process that crashed cannot change it.
//! 4. Equal operations with equal seeds have equal results.
//!
//! **Not supported:** lost directories: a new directory is durable at once. A test simulates bytes
//! that are damaged on the disk with [`File::write_at`].

mod content;
mod directory;
mod fault;
mod file;
mod image;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::disk::{Counters, Disk, DiskStats, File, OpenMode, Sharing, Space};
use super::lock::{Mutex, MutexGuard, before_io, rank};
use crate::sorted::{SortedMap, SortedSet};
use directory::{Directory, Node};
pub use fault::Fault;
use fault::{Faults, Operation, Verdict};
use file::SimFile;

/// A disk in memory with injectable faults. Clones are the same disk.
///
/// # Examples
///
/// ```
/// # use psdb_core_base as psdb_core;
/// use psdb_core::env::{Disk, File, OpenMode};
/// use psdb_core::env::SimDisk;
/// use std::path::Path;
///
/// let disk = SimDisk::new();
/// let file = disk.open(Path::new("/log"), OpenMode::Create)?;
/// file.write_at(b"kept", 0)?;
/// file.sync()?;
/// disk.sync_dir(Path::new("/"))?;
/// disk.power_loss(7);
/// assert!(file.len().is_err());
/// assert_eq!(disk.open(Path::new("/log"), OpenMode::Read)?.len()?, 4);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone)]
pub struct SimDisk {
    shared: Arc<SimDiskCore>,
}

/// The files of a directory, each with its name and what it shows.
type Files = Vec<(String, Vec<u8>)>;

struct SimDiskCore {
    counters: Counters,
    state: Mutex<SimDiskState, rank::SimDisk>,
}

struct SimDiskState {
    directories: SortedMap<PathBuf, Directory>,
    /// Each lock that is held.
    locks: Vec<(PathBuf, Sharing)>,
    faults: Faults,
    rng: SmallRng,
    /// Grows with every power loss. An open file works only in the generation in which it was
    /// opened.
    generation: u64,
    next_node: u64,
    off: bool,
    /// Whether there is a durable version of the files. Otherwise a power loss deletes everything.
    survives_power_loss: bool,
    /// The largest size of all files together, in bytes.
    capacity: Option<u64>,
    latency: Duration,
    /// How many reads are left until one returns a wrong byte.
    reads_until_damage: Option<u64>,
}

impl Default for SimDisk {
    fn default() -> Self {
        SimDisk::new()
    }
}

impl SimDisk {
    /// An empty disk.
    pub fn new() -> SimDisk {
        SimDisk::with_seed(0)
    }

    /// An empty disk. `seed` decides what each fault leaves on it.
    pub fn with_seed(seed: u64) -> SimDisk {
        SimDisk::assemble(seed, true)
    }

    /// An empty disk that loses everything at a power loss. It needs less memory.
    pub fn volatile() -> SimDisk {
        SimDisk::assemble(0, false)
    }

    fn assemble(seed: u64, survives_power_loss: bool) -> SimDisk {
        let roots = ["", ".", "/"];
        let state = SimDiskState {
            directories: roots.iter().map(|root| (root.into(), Directory::default())).collect(),
            locks: Vec::new(),
            faults: Faults::default(),
            rng: SmallRng::seed_from_u64(seed),
            generation: 0,
            next_node: 0,
            off: false,
            survives_power_loss,
            capacity: None,
            latency: Duration::ZERO,
            reads_until_damage: None,
        };
        let shared = SimDiskCore { counters: Counters::default(), state: Mutex::new(state) };
        SimDisk { shared: Arc::new(shared) }
    }

    /// Loses power and is on again afterwards. `seed` decides which unsynced changes are lost, kept
    /// or torn.
    ///
    /// Stop the tasks that use the disk first, because their open files fail from now on. Planned
    /// faults that have not happened are cancelled.
    pub fn power_loss(&self, seed: u64) {
        let mut state = self.lock_state();
        state.rng = SmallRng::seed_from_u64(seed);
        state.lose_power();
        state.off = false;
    }

    /// Loses power at the `n`-th sync from now (1 is the next one), before or after its effect.
    /// That sync fails, and the disk is off until [`SimDisk::power_on`].
    pub fn fail_at_sync(&self, n: u64) {
        self.fail_at(n, Fault::PowerLossAtSync);
    }

    /// Plans `fault` for the `n`-th operation from now to which it applies (1 is the next).
    ///
    /// # Panics
    ///
    /// When `n` is 0.
    pub fn fail_at(&self, n: u64, fault: Fault) {
        self.lock_state().faults.plan(n, fault);
    }

    /// Copies all visible files to a new disk, where they are durable, as a backup would.
    pub fn backup(&self) -> SimDisk {
        const NO_FAULTS: &str = "a new disk has no faults";
        let copy = SimDisk::new();
        for (path, files) in self.content() {
            copy.create_dir_all(&path).expect(NO_FAULTS);
            for (name, bytes) in files {
                let file = copy.open(&path.join(name), OpenMode::Create).expect(NO_FAULTS);
                file.write_at(&bytes, 0).expect(NO_FAULTS);
                file.sync().expect(NO_FAULTS);
            }
            copy.sync_dir(&path).expect(NO_FAULTS);
        }
        copy
    }

    /// Every directory with its visible files.
    fn content(&self) -> Vec<(PathBuf, Files)> {
        let state = self.lock_state();
        let file = |(name, node): (&String, &Arc<Node>)| {
            let image = node.image.lock();
            let mut bytes = vec![0; image.len() as usize];
            image.read(&mut bytes, 0);
            (name.clone(), bytes)
        };
        let directories = state.directories.iter();
        directories.map(|(path, all)| (path.clone(), all.entries().map(file).collect())).collect()
    }

    /// Cancels the planned faults that have not happened yet.
    pub fn clear_faults(&self) {
        let mut state = self.lock_state();
        state.faults = Faults::default();
        state.reads_until_damage = None;
    }

    /// Limits the size of all files together to `bytes`; `None` for no limit. A write that needs
    /// more writes the part that fits, and fails because the disk is full.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock_state().capacity = bytes;
    }

    /// Makes the disk slow: each piece of work that `Env::blocking` does
    /// takes this much longer. Zero makes it fast again.
    pub fn set_latency(&self, latency: Duration) {
        self.lock_state().latency = latency;
    }

    /// Lets the `n`-th read from now (1 is the next one) return one wrong byte. The disk itself is
    /// not damaged.
    pub fn damage_read(&self, n: u64) {
        self.lock_state().reads_until_damage = Some(n);
    }

    /// Whether a planned fault has not happened yet.
    pub fn has_planned_faults(&self) -> bool {
        let state = self.lock_state();
        state.faults.are_planned() || state.reads_until_damage.is_some()
    }

    /// Whether a fault has cut the power, so that every operation fails.
    pub fn is_off(&self) -> bool {
        self.lock_state().off
    }

    /// Turns the disk on again after a fault has cut the power.
    pub fn power_on(&self) {
        self.lock_state().off = false;
    }

    fn take_lock(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        let mut state = self.live_state()?;
        let mut held = state.locks.iter().filter(|(locked, _)| locked == path);
        if held.any(|(_, other)| [sharing, *other].contains(&Sharing::Exclusive)) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.locks.push((path.to_owned(), sharing));
        let generation = state.generation;
        Ok(Box::new(LockGuard { disk: self.clone(), path: path.to_owned(), generation }))
    }

    fn lock_state(&self) -> MutexGuard<'_, SimDiskState, rank::SimDisk> {
        self.shared.state.lock()
    }

    /// The state for one operation, if the disk is on.
    fn live_state(&self) -> io::Result<MutexGuard<'_, SimDiskState, rank::SimDisk>> {
        before_io();
        let state = self.lock_state();
        if state.off { Err(no_power()) } else { Ok(state) }
    }
}

impl SimDiskState {
    /// Performs an operation: calls `effect`, or `damage` if a planned fault makes it fail halfway.
    fn perform<T>(
        &mut self,
        operation: Operation,
        effect: impl FnOnce(&mut SimDiskState) -> io::Result<T>,
        damage: impl FnOnce(&mut SimDiskState),
    ) -> io::Result<T> {
        match self.faults.count(operation) {
            Verdict::Succeed => effect(self),
            Verdict::Fail(error) => {
                damage(self);
                Err(error)
            }
            Verdict::LosePower => {
                if self.rng.gen_bool(0.5) {
                    // The operation fails in any case, so its result does not matter.
                    drop(effect(self));
                }
                self.lose_power();
                self.off = true;
                Err(no_power())
            }
        }
    }

    /// Counts one read, and returns whether it is damaged.
    fn is_damaged_read(&mut self) -> bool {
        let left = self.reads_until_damage.map(|left| left.saturating_sub(1));
        self.reads_until_damage = left.filter(|left| *left > 0);
        left == Some(0)
    }

    /// The free space in bytes.
    fn free_bytes(&self) -> u64 {
        let Some(capacity) = self.capacity else { return u64::MAX };
        let nodes: SortedMap<u64, &Arc<Node>> = self
            .directories
            .values()
            .flat_map(Directory::nodes)
            .map(|node| (node.id, node))
            .collect();
        let used: u64 = nodes.values().map(|node| node.image.lock().len()).sum();
        capacity.saturating_sub(used)
    }

    fn lose_power(&mut self) {
        self.generation += 1;
        self.locks.clear();
        self.faults = Faults::default();
        self.reads_until_damage = None;
        let mut surviving = SortedMap::new();
        for directory in self.directories.values_mut() {
            if self.survives_power_loss {
                directory.lose_power(&mut self.rng);
            } else {
                *directory = Directory::default();
            }
            surviving.extend(directory.nodes().map(|node| (node.id, node.clone())));
        }

        for node in surviving.values() {
            node.image.lock().lose_power(&mut self.rng);
        }
    }

    fn directory_of(&mut self, path: &Path) -> io::Result<(&mut Directory, String)> {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        let parent = path.parent().unwrap_or(Path::new(""));
        let directory = self.directories.get_mut(parent).ok_or(io::ErrorKind::NotFound)?;
        Ok((directory, name))
    }

    fn find(&mut self, path: &Path) -> io::Result<Arc<Node>> {
        let (directory, name) = self.directory_of(path)?;
        directory.get(&name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn create(&mut self, path: &Path) -> io::Result<Arc<Node>> {
        if self.directories.contains_key(path) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if let Ok(node) = self.find(path) {
            let tracked = self.survives_power_loss;
            node.image.lock().set_len(0, tracked)?;
            return Ok(node);
        }
        let node = Arc::new(Node::new(self.next_node));
        self.next_node += 1;
        let tracked = self.survives_power_loss;
        let (directory, name) = self.directory_of(path)?;
        directory.link(name, node.clone(), tracked);
        Ok(node)
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = self.find(from)?;
        let tracked = self.survives_power_loss;
        let replaced = self.find(to).ok();
        let (_, new_name) = self.directory_of(to)?;
        let (directory, old_name) = self.directory_of(from)?;

        if from.parent() == to.parent() {
            directory.rename(old_name, new_name, node, tracked);
        } else {
            directory.unlink(old_name, tracked);
            self.directory_of(to)?.0.link(new_name, node, tracked);
        }

        if let Some(replaced) = replaced {
            self.drop_unreachable(&replaced);
        }
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        let node = self.find(path)?;
        let tracked = self.survives_power_loss;
        let (directory, name) = self.directory_of(path)?;
        directory.unlink(name, tracked);
        self.drop_unreachable(&node);
        Ok(())
    }

    /// Drops the pending changes of a file that has no name any more and is not open.
    fn drop_unreachable(&self, node: &Node) {
        let is_named =
            || self.directories.values().flat_map(Directory::nodes).any(|n| n.id == node.id);
        if node.handles.load(Ordering::Relaxed) == 0 && !is_named() {
            node.image.lock().drop_pending();
        }
    }
}

impl Disk for SimDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.live_state()?;
        for ancestor in path.ancestors() {
            if state.find(ancestor).is_ok() {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            state.directories.entry(ancestor.to_owned()).or_default();
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let state = self.live_state()?;
        let directory = state.directories.get(path).ok_or(io::ErrorKind::NotFound)?;
        let mut names: SortedSet<String> = directory.names().cloned().collect();
        let below = state.directories.keys().filter(|child| child.parent() == Some(path));
        names.extend(below.filter_map(|child| Some(child.file_name()?.to_str()?.to_owned())));
        Ok(names.into_iter().collect())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut state = self.live_state()?;
        let node = match mode {
            OpenMode::Read | OpenMode::Write => state.find(path)?,
            OpenMode::Create => {
                state.perform(Operation::Name, |state| state.create(path), |_| ())?
            }
        };
        let disk = self.clone();
        let generation = state.generation;
        Ok(Arc::new(SimFile::new(disk, node, generation, mode != OpenMode::Read)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.live_state()?.perform(Operation::Name, |state| state.rename(from, to), |_| ())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.live_state()?.perform(Operation::Name, |state| state.remove(path), |_| ())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.live_state()?;
        self.shared.counters.count_sync();
        let sync = |state: &mut SimDiskState| {
            let directory = state.directories.get_mut(path).ok_or(io::ErrorKind::NotFound)?;
            directory.sync();
            Ok(())
        };
        state.perform(Operation::Sync, sync, |state| {
            if let Some(directory) = state.directories.get_mut(path) {
                directory.fail_sync(&mut state.rng);
            }
        })
    }

    fn exists(&self, path: &Path) -> bool {
        let Ok(mut state) = self.live_state() else { return false };
        state.directories.contains_key(path) || state.find(path).is_ok()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.take_lock(path, Sharing::Exclusive)
    }

    fn lock_existing(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        self.live_state()?.find(path)?;
        self.take_lock(path, sharing)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let mut state = self.live_state()?;
        if !state.directories.contains_key(path) {
            state.find(path)?;
        }
        let total_bytes = state.capacity.unwrap_or(u64::MAX);
        Ok(Space { total_bytes, free_bytes: state.free_bytes() })
    }

    fn claimed(&self) -> Arc<AtomicU64> {
        self.shared.counters.claimed.clone()
    }

    fn latency(&self) -> Duration {
        self.lock_state().latency
    }

    fn stats(&self) -> DiskStats {
        self.shared.counters.stats()
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

/// Holds a lock until it is dropped. A power loss releases the lock earlier.
struct LockGuard {
    disk: SimDisk,
    path: PathBuf,
    generation: u64,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let mut state = self.disk.lock_state();
        if state.generation == self.generation
            && let Some(at) = state.locks.iter().position(|(locked, _)| *locked == self.path)
        {
            state.locks.swap_remove(at);
        }
    }
}

fn no_power() -> io::Error {
    io::Error::other("the simulated disk has lost power")
}

#[cfg(test)]
mod tests {
    //! Proves that unreachable files take no more memory than necessary.

    use super::*;

    #[test]
    fn an_unreachable_file_keeps_only_its_durable_version() {
        let disk = SimDisk::new();
        let path = Path::new("/f");
        let other = Path::new("/g");
        let write = |path, part: &[u8]| {
            let file = disk.open(path, OpenMode::Create).unwrap();
            file.write_at(part, 0).unwrap();
            (file, disk.lock_state().find(path).unwrap())
        };

        let (file, node) = write(path, b"draft");
        disk.remove(path).unwrap();
        assert_eq!(file.len().unwrap(), 5, "an open file outlives its name");
        drop(file);
        assert_eq!(node.image.lock().len(), 0);

        let (file, node) = write(path, b"kept");
        file.sync().unwrap();
        file.write_at(b" and lost", 4).unwrap();
        drop(file);
        assert_eq!(node.image.lock().len(), 13, "a file with a name keeps its visible version");

        write(other, b"another");
        disk.rename(other, path).unwrap();
        assert_eq!(node.image.lock().len(), 4);
    }
}
