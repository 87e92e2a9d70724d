//! Reading and repairing damaged files. Every page of a file is damaged in turn. All entries except
//! those on the damaged page can still be read, and lost lists are made again.

use super::*;
use crate::env::{Disk, OpenMode};
use crate::storage::page::image::SECTOR_BYTES;
use crate::storage::store::Repaired;

fn example(disk: &SimDisk, compresses: bool) -> Trees {
    let (mut store, _) = open_as(disk, compresses).unwrap();
    let mut trees = Trees::new();
    for n in 0..60_u32 {
        let key = format!("key-{n:05}").into_bytes();
        let length = if n == 30 { 20_000 } else { 700 };
        Change::Insert(key, noise(n, length)).apply(&mut store, &mut trees, b"documents");
    }
    store.close(b"note").unwrap();
    trees
}

fn salvaged(disk: &SimDisk) -> Result<(Trees, bool), StorageError> {
    let mut trees = Trees::new();
    let report = Store::salvage(disk, path(), &mut |tree, key, value| {
        trees.entry(tree.to_vec()).or_default().insert(key.to_vec(), value.to_vec());
    })?;
    Ok((trees, report.is_sound()))
}

fn invert(disk: &SimDisk, sector: u64) {
    let file = disk.open(path(), OpenMode::Write).unwrap();
    let at = sector * SECTOR_BYTES as u64 + 5;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_at(&[!byte[0]], at).unwrap();
}

#[test]
fn everything_but_the_damaged_page_is_read() {
    for compresses in [false, true] {
        let disk = disk();
        let trees = example(&disk, compresses);
        let sectors =
            disk.open(path(), OpenMode::Read).unwrap().len().unwrap() / SECTOR_BYTES as u64;
        let mut whole = 0;
        let mut partial = 0;
        let mut nothing = 0;

        for sector in 0..sectors {
            invert(&disk, sector);
            match salvaged(&disk) {
                Ok((found, true)) => {
                    assert_eq!(found, trees, "sector {sector}");
                    whole += 1;
                }
                Ok((found, false)) => {
                    let entries = found.get(&b"documents"[..]).cloned().unwrap_or_default();
                    assert!(
                        entries.iter().all(|(key, value)| trees[&b"documents"[..]][key] == *value)
                    );
                    // The damaged page is one leaf, or the branch above all, or a page of a chain.
                    assert!(entries.len() >= 45 || entries.is_empty(), "sector {sector}");
                    let repaired = Store::repair_file(&disk, path()).unwrap();
                    assert!(
                        matches!(repaired, Repaired::Impossible(_)),
                        "sector {sector}: {repaired:?}"
                    );
                    partial += 1;
                }
                Err(StorageError::Corrupt { .. }) => nothing += 1,
                Err(error) => panic!("{error}"),
            }
            invert(&disk, sector);
        }

        assert!(whole > 3 && partial > 6, "{whole} whole, {partial} partial, {nothing} nothing");
        assert_eq!(nothing, 0, "closing leaves two catalogs");
    }
}

#[test]
fn a_lost_list_of_used_pages_is_made_again() {
    for compresses in [false, true] {
        let disk = disk();
        let trees = example(&disk, compresses);
        assert_eq!(Store::repair_file(&disk, path()).unwrap(), Repaired::Sound);

        let (store, _) = open(&disk).unwrap();
        let lists: Vec<u64> = {
            let progress = store.shared.progress.lock();
            let older = progress.older.as_ref().unwrap();
            [&progress.newest, older]
                .map(|block| store.shared.pager.extent(block.used_pages.head.id).unwrap().start())
                .to_vec()
        };
        drop(store);

        for sector in lists {
            invert(&disk, sector);
        }
        assert!(matches!(open(&disk), Err(StorageError::Corrupt { .. })));
        assert_eq!(Store::repair_file(&disk, path()).unwrap(), Repaired::UsedPages);

        let (mut store, opened) = open(&disk).unwrap();
        assert_eq!(&opened.note[..], b"note");
        assert_eq!(contents(&store.snapshot()), trees);
        check(&store);

        for n in 0..200_u32 {
            store.insert(b"documents", &n.to_be_bytes(), &[1; 500]).unwrap();
        }
        store.close(b"").unwrap();
        assert!(Store::check_file(&disk, path()).unwrap().is_sound());
    }
}

/// The file has older images of the same ids and generation, which must not be taken.
#[test]
fn a_lost_page_map_is_made_again() {
    let disk = disk();
    let trees = example(&disk, true);
    let file = disk.open(path(), OpenMode::Read).unwrap();
    for superblock_end in [8_192, 16_384] {
        // The first sector of its map, by `docs/internals/format.md`.
        let mut sector = [0; 8];
        file.read_exact_at(&mut sector[..5], superblock_end - 17).unwrap();
        invert(&disk, u64::from_le_bytes(sector));
    }
    assert!(matches!(open(&disk), Err(StorageError::Corrupt { .. })));
    assert!(salvaged(&disk).unwrap() == (trees.clone(), true));
    assert_eq!(Store::repair_file(&disk, path()).unwrap(), Repaired::UsedPages);

    let (store, _) = open(&disk).unwrap();
    assert!(contents(&store.snapshot()) == trees);
    store.close(b"").unwrap();
    assert!(Store::check_file(&disk, path()).unwrap().is_sound());
}

#[test]
fn no_block_of_the_disk_has_both_catalogs() {
    for sectors in 0..16_u32 {
        let disk = disk();
        let (mut store, _) = open(&disk).unwrap();
        store.insert(b"t", b"k", &noise(0, 512 * sectors as usize)).unwrap();
        store.close(b"note").unwrap();
        let length = disk.open(path(), OpenMode::Read).unwrap().len().unwrap();
        for offset in (0..length).step_by(4_096) {
            let copy = disk.backup();
            copy.open(path(), OpenMode::Write).unwrap().write_at(&[0xa5; 4_096], offset).unwrap();
            salvaged(&copy).unwrap_or_else(|error| panic!("{sectors}, at {offset}: {error}"));
        }
    }
}
