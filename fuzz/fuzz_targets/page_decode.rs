//! Opens and checks page files with any content. This must return trees or report damage, and must
//! not panic. The files have compressed pages, and a page map.
#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use psdb_core::env::SimDisk;
use psdb_core::internal::storage::{PageCache, StorageError, Store};
use psdb_fuzz::with_changed_file;

const PATH: &str = "/pages";

fn sound_file() -> SimDisk {
    let disk = SimDisk::volatile();
    let (mut store, _) =
        Store::open(&disk, Path::new(PATH), PageCache::new(1 << 20)).expect("opens");
    for n in 0..200_u32 {
        store.insert(b"t", format!("key {n}").as_bytes(), &[n as u8; 60]).expect("a write");
    }
    store.insert(b"t", b"long", &[1; 9_000]).expect("a write");
    store.compact(b"note").expect("compacts");
    store.close(b"note").expect("closes");
    disk
}

fn read_all(disk: &SimDisk) -> Result<usize, StorageError> {
    let (store, _) = Store::open(disk, Path::new(PATH), PageCache::new(1 << 20))?;
    let _ = store.check()?;
    let snapshot = store.snapshot();
    let mut entries = 0;
    for name in snapshot.trees() {
        for entry in snapshot.tree(name)?.range(
            std::ops::Bound::Unbounded,
            std::ops::Bound::Unbounded,
            psdb_core::internal::storage::Direction::Ascending,
        ) {
            let (key, _) = entry?;
            snapshot.get(name, &key)?;
            entries += 1;
        }
    }
    Ok(entries)
}

fuzz_target!(|input: &[u8]| {
    static SOUND: std::sync::LazyLock<SimDisk> = std::sync::LazyLock::new(sound_file);
    let disk = with_changed_file(&SOUND, "/", input);
    drop(Store::check_file(&disk, Path::new(PATH)));
    drop(Store::salvage(&disk, Path::new(PATH), &mut |_, _, _| ()));
    if let Err(error) = read_all(&disk) {
        let is_known = matches!(
            error,
            StorageError::Corrupt { .. }
                | StorageError::NewerFormat { .. }
                | StorageError::WrongKey { .. }
        );
        assert!(is_known, "{error}");
    }
});
