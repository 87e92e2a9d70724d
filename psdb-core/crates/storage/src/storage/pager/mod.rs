//! The pager: hands out the pages of one file and writes them back.
//!
//! ```text
//! with / get ──▶ cache ──(not there)──▶ read, check against the pointer, keep in the cache
//! create, update ──▶ dirty pages in the cache
//! write ──▶ seal: fill in id, checksums of children, checksum ──▶ disk ──▶ clean
//! ```
//! A page gets its checksum when it is written. The pointer in its parent, which stays in memory,
//! does not have that checksum yet. So the pager remembers the checksums of the pages that belong
//! to the last checkpoint begun and to the next one ([`Pager::forget_written`]). They are filled
//! in when a parent is sealed, and checked when a page is read back. Only an older snapshot can
//! still hold a pointer without a checksum. What it reads is checked by id, generation and the
//! page's own checksum.
//!
//! With the checksum, the pager remembers the era in which the page was made, since the file does
//! not have it. It keeps both for longer if a snapshot needs that era (`store::snapshot_tracker`).
//!
//! Several threads may write: one writes a checkpoint, another writes pages ahead of the next one.
//! `write_lock` makes them take turns. A thread whose pages may still change takes their images
//! while it holds this lock, so that an older image never replaces a newer one. Readers do not wait
//! for this lock.
//!
//! Invariants:
//! 1. The pager returns a page only if it is the one that the pointer means.
//! 2. After a failed write or sync nothing is written any more (fail-stop).
//! 3. No lock that a reader needs is held while the file is written or synced.
//! 4. The owner learns of each page that is damaged or cannot be read ([`Pager::on_damage`]).
//!
//! **See also:** `freelist` for which pages are free; `checkpoint` and `store` for when pages are
//! written; `places` for where they go.

mod at_once;
mod cache;
mod places;

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

pub use at_once::without_waiting;
use cache::Key;
pub use cache::PageCache;

use super::page::{Kind, PAGE_BYTES, Page, PageId, Pointer, image};
use super::page_map::PageMap;
use super::{FileRoom, StorageError};
use crate::env::encryption::Keyring;
use crate::env::lock::{Mutex, RwLock, rank};
use crate::env::{Disk, File};

/// The most bytes that are written at once.
const WRITE_BYTES: usize = 1 << 20;

/// A page and its image, which is on disk or on its way there.
#[derive(Debug)]
pub(super) struct Written {
    id: PageId,
    birth: u64,
    /// The page at the time of its image. While this `Arc` exists, a change of the page is made to
    /// a copy.
    page: Arc<Page>,
    sealed: Arc<Page>,
    /// `None` in a file of version 1, which has the sealed page itself.
    image: Option<Vec<u8>>,
}

/// The pages that [`Pager::write_some`] has written last. A page that changes gets another address.
type Ahead = Vec<(PageId, Weak<Page>)>;

/// What the pager remembers of a page that it has written.
#[derive(Clone, Copy, Debug)]
struct Remembered {
    generation: u64,
    birth: u64,
    checksum: u32,
}

/// Tells the owner of a file about damage.
pub(super) struct Alarm(pub(super) Box<dyn Fn(&StorageError) + Send + Sync>);

impl std::fmt::Debug for Alarm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Alarm")
    }
}

/// The pages of one file.
#[derive(Debug)]
pub(super) struct Pager {
    file: Arc<dyn File>,
    /// The keys of an encrypted file.
    keyring: Option<Arc<Keyring>>,
    path: PathBuf,
    cache: PageCache,
    store: u32,
    /// Pages that were written recently; see the module's documentation.
    remembered: Mutex<HashMap<PageId, Remembered>, rank::PageChecksums>,
    failure: Mutex<Option<StorageError>, rank::PagerFailure>,
    has_failed: AtomicBool,
    alarm: OnceLock<AssertUnwindSafe<Alarm>>,
    /// The room into which the file grows, if its owner keeps track of that.
    room: OnceLock<AssertUnwindSafe<Weak<FileRoom>>>,
    /// The offsets of the places that writes behind the end of such a file have skipped.
    holes: Mutex<BTreeSet<u64>, rank::PageChecksums>,
    /// Held while pages are written.
    write_lock: Mutex<Ahead, rank::PageWriting>,
    /// `None` in a file of version 1.
    map: RwLock<Option<PageMap>, rank::PageMap>,
    dirty_pages: AtomicU64,
    /// The length of the file, in bytes.
    end: AtomicU64,
    /// The end of the last [`Pager::begin_cut`], or of what was written since then, in bytes.
    written_end: AtomicU64,
    /// A bit for each page, for [`Pager::was_scanned`]. If the file has grown much, pages share
    /// one.
    scanned: OnceLock<Box<[AtomicU64]>>,
    pages_read: AtomicU64,
    pages_written: AtomicU64,
}

impl Pager {
    pub(super) fn new(
        disk: &dyn Disk,
        file: Arc<dyn File>,
        path: &Path,
        cache: PageCache,
    ) -> Pager {
        // If the length is unknown, the file counts as one that need not grow.
        let end = AtomicU64::new(file.len().unwrap_or(u64::MAX));
        Pager {
            file,
            keyring: disk.keyring().cloned(),
            path: path.to_owned(),
            store: cache.add_store(),
            cache,
            remembered: Mutex::default(),
            failure: Mutex::default(),
            has_failed: AtomicBool::new(false),
            alarm: OnceLock::new(),
            room: OnceLock::new(),
            holes: Mutex::default(),
            write_lock: Mutex::default(),
            map: RwLock::default(),
            dirty_pages: AtomicU64::new(0),
            end,
            written_end: AtomicU64::new(0),
            scanned: OnceLock::new(),
            pages_read: AtomicU64::new(0),
            pages_written: AtomicU64::new(0),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn file(&self) -> &dyn File {
        &*self.file
    }

    pub(super) fn keyring(&self) -> Option<&Keyring> {
        self.keyring.as_deref()
    }

    /// The sectors of its longest image.
    pub(super) fn place_sectors(&self) -> u64 {
        image::most_sectors(self.keyring())
    }

    pub(super) fn cache(&self) -> &PageCache {
        &self.cache
    }

    pub(super) fn pages_read(&self) -> u64 {
        self.pages_read.load(Ordering::Relaxed)
    }

    pub(super) fn pages_written(&self) -> u64 {
        self.pages_written.load(Ordering::Relaxed)
    }

    /// How many pages of this file are dirty.
    pub(super) fn dirty_pages(&self) -> u64 {
        self.dirty_pages.load(Ordering::Relaxed)
    }

    /// Sets the room into which the file grows. Only the first call counts.
    pub(super) fn grow_into(&self, room: &Arc<FileRoom>) {
        let _second = self.room.set(AssertUnwindSafe(Arc::downgrade(room)));
    }

    pub(super) fn room(&self) -> Option<Arc<FileRoom>> {
        self.room.get()?.0.upgrade()
    }

    fn key(&self, id: PageId) -> Key {
        Key::new(self.store, id)
    }

    /// Calls `look` with a page.
    pub(super) fn with<R>(
        &self,
        pointer: Pointer,
        mut look: impl FnMut(&Page) -> R,
    ) -> Result<R, StorageError> {
        match self.cache.with(self.key(pointer.id), &mut look) {
            Ok(seen) => Ok(seen),
            Err(()) => Ok(look(&*self.load(pointer)?)),
        }
    }

    /// Returns a page, which stays in memory as long as the caller holds it.
    pub(super) fn get(&self, pointer: Pointer) -> Result<Arc<Page>, StorageError> {
        match self.cache.get(self.key(pointer.id)) {
            Some(page) => Ok(page),
            None => self.load(pointer),
        }
    }

    /// As [`Pager::get`], but a page that is read does not enter the cache.
    pub(super) fn peek(&self, pointer: Pointer) -> Result<Arc<Page>, StorageError> {
        self.cache.get(self.key(pointer.id)).map_or_else(|| self.read(pointer).map(Arc::new), Ok)
    }

    /// Returns several pages for a scan. Their memory is loaded in parallel.
    ///
    /// A page enters the cache when a second scan reads it. So a single scan drives no other pages
    /// out, and takes no new memory, which would cost more time than reading the pages does.
    pub(super) fn get_all(&self, pointers: &[Pointer]) -> Result<Vec<Arc<Page>>, StorageError> {
        let read = |pointer: Pointer| {
            if self.was_scanned(pointer.id) {
                self.load(pointer)
            } else {
                self.read(pointer).map(Arc::new)
            }
        };
        let found = self.cached(pointers).into_iter().zip(pointers);
        found.map(|(page, pointer)| page.map_or_else(|| read(*pointer), Ok)).collect()
    }

    /// Whether a scan has read this page without keeping it. Each call changes the answer.
    fn was_scanned(&self, id: PageId) -> bool {
        let words = self.scanned.get_or_init(|| {
            let pages = self.page_bytes().0 / PAGE_BYTES as u64;
            (0..(pages / 32).clamp(64, 1 << 20)).map(|_| AtomicU64::new(0)).collect()
        });
        let bit = 1 << (id.0 % 64);
        words[id.0 as usize / 64 % words.len()].fetch_xor(bit, Ordering::Relaxed) & bit != 0
    }

    /// As [`Pager::get_all`], with `None` for each page that is not in the cache.
    pub(super) fn cached(&self, pointers: &[Pointer]) -> Vec<Option<Arc<Page>>> {
        let keys: Vec<Key> = pointers.iter().map(|pointer| self.key(pointer.id)).collect();
        self.cache.get_all(&keys)
    }

    /// Reads a page into the cache.
    fn load(&self, pointer: Pointer) -> Result<Arc<Page>, StorageError> {
        let mut page = self.read(pointer)?;
        page.add_hints();
        Ok(self.cache.add_clean(self.key(pointer.id), Arc::new(page)))
    }

    /// Reads a page from the file and checks that it is the one that `pointer` means.
    pub(super) fn read(&self, pointer: Pointer) -> Result<Page, StorageError> {
        self.read_quietly(pointer).inspect_err(|error| match error {
            StorageError::Io { source, .. } if source.kind() == io::ErrorKind::WouldBlock => {}
            damage => self.sound_alarm(damage),
        })
    }

    /// As [`Pager::read`], without the alarm. Damage counts only if the file shows it twice in
    /// the same place, since an image can move while it is read.
    pub(super) fn read_quietly(&self, pointer: Pointer) -> Result<Page, StorageError> {
        let checksum = pointer.checksum.or_else(|| self.checksum(pointer));
        let mut tried = None;
        loop {
            let Some(extent) = self.extent(pointer.id) else {
                let reason = format!("the file ends before {}", pointer.id);
                return Err(StorageError::corrupt(&self.path, self.file_bytes()?, reason));
            };
            match self.read_extent(extent, Pointer { checksum, ..pointer }) {
                Err(StorageError::Corrupt { .. }) if tried != Some(extent) => tried = Some(extent),
                read => return read,
            }
        }
    }

    /// Returns the error for a damaged page.
    pub(super) fn corrupt(&self, id: PageId, reason: impl Into<String>) -> StorageError {
        let damage = StorageError::corrupt(&self.path, self.offset(id), reason);
        self.sound_alarm(&damage);
        damage
    }

    /// Sets what is called when a reader or the writer finds damage. Only the first call counts.
    pub(super) fn on_damage(&self, alarm: Alarm) {
        let _second = self.alarm.set(AssertUnwindSafe(alarm));
    }

    pub(super) fn sound_alarm(&self, damage: &StorageError) {
        if let Some(alarm) = self.alarm.get() {
            (alarm.0.0)(damage);
        }
    }

    /// Adds a page that is not on disk yet.
    pub(super) fn create(&self, id: PageId, page: Arc<Page>, birth: u64) {
        // An earlier page of the same generation may have been written here and freed.
        self.remembered.lock().remove(&id);
        self.change_map(|map| map.add(id));
        self.dirty_pages.fetch_add(1, Ordering::Relaxed);
        self.cache.put_dirty(self.key(id), page, birth);
    }

    /// Changes a page for which [`Pager::is_dirty_since`] holds.
    pub(super) fn update<R>(&self, id: PageId, change: impl FnOnce(&mut Page) -> R) -> R {
        let changed = self.cache.update(self.key(id), change);
        changed.expect("only dirty pages are changed, and those stay in memory")
    }

    /// Changes a page if it is dirty and was made after `era`.
    pub(super) fn update_since<R>(
        &self,
        id: PageId,
        era: Option<u64>,
        change: impl FnOnce(&mut Page) -> R,
    ) -> Option<R> {
        self.cache.update_since(self.key(id), era, change)
    }

    /// Changes a page if it is dirty.
    pub(super) fn update_if_dirty(&self, id: PageId, change: impl FnOnce(&mut Page)) {
        self.cache.update(self.key(id), change);
    }

    /// Whether the page is dirty and was made after `era`.
    pub(super) fn is_dirty_since(&self, id: PageId, era: Option<u64>) -> bool {
        let birth = self.cache.birth(self.key(id));
        birth.is_some_and(|(birth, is_dirty)| is_dirty && Some(birth) > era)
    }

    /// The era in which a page was made; 0 if that is not known.
    pub(super) fn birth(&self, pointer: Pointer) -> u64 {
        match self.cache.birth(self.key(pointer.id)) {
            Some((birth, _)) if birth > 0 => birth,
            _ => self.remembered(pointer).map_or(0, |page| page.birth),
        }
    }

    /// Takes a page out of the cache. Its place is free now.
    pub(super) fn discard(&self, id: PageId) -> Option<Arc<Page>> {
        let page = self.cache.discard(self.key(id));
        self.change_map(|map| map.release(id));
        let (page, was_dirty) = page?;
        self.dirty_pages.fetch_sub(u64::from(was_dirty), Ordering::Relaxed);
        Some(page)
    }

    /// Drops a page from memory if the file has it.
    pub(super) fn evict(&self, id: PageId) {
        self.cache.evict_page(self.key(id));
    }

    /// The checksum of a page on disk, if the pager knows it.
    pub(super) fn checksum(&self, pointer: Pointer) -> Option<u32> {
        self.remembered(pointer).map(|page| page.checksum)
    }

    fn remembered(&self, pointer: Pointer) -> Option<Remembered> {
        let known = self.remembered.lock().get(&pointer.id).copied();
        known.filter(|page| page.generation == pointer.generation)
    }

    /// Returns the pointer with its checksum, which is read from the page if necessary.
    pub(super) fn settled(&self, pointer: Pointer) -> Result<Pointer, StorageError> {
        if pointer.checksum.is_some() {
            return Ok(pointer);
        }
        let checksum = match self.checksum(pointer) {
            Some(checksum) => checksum,
            None => self.read(pointer)?.sealed_checksum(),
        };
        Ok(Pointer { checksum: Some(checksum), ..pointer })
    }

    /// Forgets the checksums and births of the pages that `is_old` chooses by generation and birth.
    pub(super) fn forget_written(&self, is_old: impl Fn(u64, u64) -> bool) {
        self.remembered.lock().retain(|_, page| !is_old(page.generation, page.birth));
    }

    /// Whether there is a leaf or an overflow page that was made in the era `birth` and is not
    /// written yet.
    pub(super) fn is_unwritten(&self, id: PageId, birth: u64) -> bool {
        self.cache.is_unwritten(self.key(id), birth)
    }

    /// Writes those leaves and overflow pages that are still dirty and have the given birth.
    /// Another page, even a branch, may have taken the place since. It is not written here.
    ///
    /// Call this only from the store's writer, or for pages that the writer does not change any
    /// more. The writer may still free such pages, and give their places to other pages.
    pub(super) fn write(
        &self,
        pages: impl IntoIterator<Item = (PageId, u64)>,
    ) -> Result<(), StorageError> {
        let mut pages = pages.into_iter().peekable();
        while pages.peek().is_some() {
            // Sealing and compressing take time, so they are done before the lock is taken.
            let mut images = self.take_images(&mut pages);

            let ahead = self.write_lock.lock();
            // A page that only an older snapshot needed may be free by now, and another page may be
            // on disk in its place. The old image must not replace it.
            images.retain(|image| self.cache.is_unchanged(self.key(image.id), &image.page));
            self.write_images(&mut images, &ahead)?;
            self.mark_clean(images);
        }
        Ok(())
    }

    /// Writes the first of these pages, 1 MiB at most, as [`Pager::write`] does, but while the
    /// writer may be changing them. They stay dirty until [`Pager::mark_clean`] is called at a time
    /// when the writer does not change them.
    pub(super) fn write_some(
        &self,
        pages: &mut impl Iterator<Item = (PageId, u64)>,
    ) -> Result<Vec<Written>, StorageError> {
        let mut ahead = self.write_lock.lock();
        let mut images = self.take_images(pages);
        self.write_images(&mut images, &ahead)?;
        *ahead = images.iter().map(|image| (image.id, Arc::downgrade(&image.page))).collect();
        Ok(images)
    }

    /// The size of the image that [`Pager::write`] would write for this page now.
    pub(super) fn image_bytes(&self, id: PageId, birth: u64) -> Option<u64> {
        Some(self.take_images(&mut std::iter::once((id, birth))).pop()?.image?.len() as u64)
    }

    /// Takes and seals images of the first of these pages, 1 MiB at most.
    fn take_images(&self, pages: &mut impl Iterator<Item = (PageId, u64)>) -> Vec<Written> {
        let mut images = Vec::new();
        for (id, birth) in pages {
            let Some((page, found)) = self.cache.dirty_page(self.key(id)) else { continue };
            if found != birth || page.kind() == Kind::Branch {
                continue;
            }
            // A page can be on the list twice, if its id was freed and taken again.
            if images.iter().any(|taken: &Written| taken.id == id) {
                continue;
            }
            let mut sealed = page.clone();
            Arc::make_mut(&mut sealed).seal(id);
            images.push(Written { id, birth, page, image: self.image_of(&sealed), sealed });
            if images.len() * PAGE_BYTES >= WRITE_BYTES {
                break;
            }
        }
        images
    }

    /// Marks pages as clean that are on disk, except those that were changed since their images
    /// were taken, or were written before the file changed its version.
    pub(super) fn mark_clean(&self, written: Vec<Written>) {
        for Written { id, birth, page, sealed, image } in written {
            let key = self.key(id);
            if !self.cache.is_unchanged(key, &page) || image.is_some() != self.is_compressed() {
                continue;
            }
            // The checksum must be known before the page can be dropped from memory, since reading
            // it back needs the checksum.
            let generation = sealed.generation();
            let checksum = sealed.sealed_checksum();
            self.remembered.lock().insert(id, Remembered { generation, birth, checksum });
            let was_dirty = self.cache.mark_clean(key, &page, sealed);
            self.dirty_pages.fetch_sub(u64::from(was_dirty), Ordering::Relaxed);
        }
    }

    /// Writes a dirty branch. Its children are written already, and it does not change any more.
    pub(super) fn write_branch(&self, id: PageId) -> Result<(), StorageError> {
        let Some((page, birth)) = self.cache.dirty_page(self.key(id)) else { return Ok(()) };
        let mut sealed = page.clone();
        let branch = Arc::make_mut(&mut sealed);
        self.settle_children(branch)?;
        branch.seal(id);

        let mut written = vec![Written { id, birth, page, image: self.image_of(&sealed), sealed }];
        self.write_images(&mut written, &self.write_lock.lock())?;
        self.mark_clean(written);
        Ok(())
    }

    /// Writes a sealed page of a checkpoint's lists, without keeping it in memory. If it
    /// `is_vital`, one damaged block of the disk does not take it from both checkpoints.
    pub(super) fn write_list(
        &self,
        id: PageId,
        page: &Page,
        is_vital: bool,
    ) -> Result<(), StorageError> {
        let mut image = self.image_of(page);
        image.iter_mut().filter(|_| is_vital).for_each(image::isolate);
        // An earlier page of this id may just be on its way to disk, written ahead.
        let _write_guard = self.write_lock.lock();
        self.change_map(|map| map.add(id));
        self.store(&[(id, image.as_deref().unwrap_or(page.bytes()))])
    }

    /// Fills in the missing checksums of a branch's children.
    fn settle_children(&self, branch: &mut Page) -> Result<(), StorageError> {
        for at in 0..branch.children() {
            let child = branch.child(at);
            if child.checksum.is_none() {
                branch.set_child(at, self.settled(child)?);
            }
        }
        Ok(())
    }

    /// Writes pages, except those that were just written `ahead` as they are: a second image would
    /// need room that was not asked for. The caller holds `write_lock`.
    fn write_images(&self, written: &mut [Written], ahead: &Ahead) -> Result<(), StorageError> {
        let is_new = |written: &&Written| {
            let page = Arc::as_ptr(&written.page);
            !ahead.iter().any(|(id, known)| *id == written.id && known.as_ptr() == page)
        };
        let new = written.iter().filter(is_new);
        let pages: Vec<_> =
            new.map(|it| (it.id, it.image.as_deref().unwrap_or(it.sealed.bytes()))).collect();
        self.store(&pages)?;

        for written in written {
            Arc::make_mut(&mut written.sealed).add_hints();
        }
        Ok(())
    }

    /// Returns the image of a sealed page; `None` in version 1.
    fn image_of(&self, page: &Page) -> Option<Vec<u8>> {
        self.is_compressed().then(|| image::of(page, self.keyring()))
    }

    /// Makes everything that was written durable.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        self.check_usable()?;
        let synced = self.file.sync();
        synced.map_err(|error| self.fail(StorageError::io("sync", &self.path, error)))
    }

    /// Notes that the file cannot be trusted any more because of `error`, and returns the error.
    pub(super) fn fail(&self, error: StorageError) -> StorageError {
        self.failure.lock().get_or_insert_with(|| error.clone());
        self.has_failed.store(true, Ordering::Release);
        error
    }

    /// Fails if an earlier operation has failed.
    pub(super) fn check_usable(&self) -> Result<(), StorageError> {
        if self.has_failed.load(Ordering::Acquire) { Err(StorageError::Poisoned) } else { Ok(()) }
    }
}

impl Drop for Pager {
    fn drop(&mut self) {
        self.cache.remove_store(self.store);
    }
}

#[cfg(test)]
mod tests {
    //! Proves that an old image never replaces a newer page, and that holes keep their room.

    use std::iter::{from_fn, once};

    use super::*;
    use crate::env::{Disk, Env, OpenMode, SimDisk};
    use crate::storage::headroom::Headroom;

    #[tokio::test(start_paused = true)]
    async fn the_room_of_skipped_places_is_not_promised_to_another_file() {
        const PAGE: u64 = PAGE_BYTES as u64;
        // The file is elsewhere, so this disk counts no holes, as a real one does not.
        let measured = SimDisk::new();
        measured.set_capacity(Some(100 * PAGE));
        let headroom = Arc::new(Headroom::new(&Env::simulated(1, measured), Path::new("/")));
        let (own, other) = (Arc::new(FileRoom::new(&headroom)), FileRoom::new(&headroom));
        let path = Path::new("/pages");
        let disk = SimDisk::new();
        let file = disk.open(path, OpenMode::Create).unwrap();
        let pager = Pager::new(&disk, file, path, PageCache::new(1 << 20));
        pager.grow_into(&own);

        assert!(own.secure(pager.missing_bytes(60, 0)));
        pager.write_bytes(&[1; PAGE_BYTES], 59 * PAGE).unwrap();
        assert_eq!(pager.missing_bytes(60, 0), 59 * PAGE);
        assert!(!other.secure(50 * PAGE));

        pager.fill_holes().unwrap();
        assert_eq!(pager.missing_bytes(60, 0), 0);
        assert!(other.secure(50 * PAGE));

        pager.write_bytes(&[1; PAGE_BYTES], 69 * PAGE).unwrap();
        pager.begin_cut(62);
        pager.cut().unwrap();
        assert_eq!(pager.missing_bytes(62, 0), 2 * PAGE);
    }

    #[test]
    fn an_old_image_does_not_replace_a_newer_page() {
        let path = Path::new("/pages");
        let disk = SimDisk::new();
        let file = disk.open(path, OpenMode::Create).unwrap();
        let pager = Pager::new(&disk, file, path, PageCache::new(1 << 20));
        let place = PageId(5);
        pager.create(place, Arc::new(Page::leaf(1)), 1);

        // After the image is taken, the place gets another page, and that page is written.
        let mut replaced = false;
        let replace = from_fn(|| {
            if !std::mem::replace(&mut replaced, true) {
                pager.discard(place);
                pager.create(place, Arc::new(Page::leaf(2)), 2);
                pager.write([(place, 2)]).unwrap();
            }
            None
        });
        pager.write(once((place, 1)).chain(replace)).unwrap();

        let newer = Pointer { id: place, generation: 2, checksum: None };
        pager.read(newer).expect("the newer page is still there");
    }
}
