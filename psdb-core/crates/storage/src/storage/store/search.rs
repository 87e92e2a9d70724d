//! Makes a lost page map again, by a search through all sectors of the file.
//!
//! Free sectors can have older images of the same id. The checksum in a pointer says which one is
//! meant, so the map is filled by a walk from the superblock down.
//!
//! **See also:** `salvage`, which needs this.

use std::collections::HashMap;

use super::catalog;
use crate::storage::StorageError;
use crate::storage::page::image::{self, SECTOR_BYTES};
use crate::storage::page::{Kind, Page, Pointer};
use crate::storage::page_map::{Extent, FIRST_SECTOR, StoredMap};
use crate::storage::pager::Pager;
use crate::storage::superblock::Superblock;

/// Returns the extents of all pages of a checkpoint's trees and catalog that are intact.
pub(super) fn find_pages(
    pager: &Pager,
    superblock: &Superblock,
) -> Result<StoredMap, StorageError> {
    let mut images = all_images(pager)?;
    let mut map = StoredMap::default();
    let mut read = |pointer: Pointer| {
        let extent = images.remove(&pointer).filter(|_| pointer.id.0 < superblock.page_count)?;
        map.insert(pointer.id, extent);
        pager.read_extent(extent, pointer).ok()
    };

    let mut list = Vec::new();
    let mut next = Some(superblock.catalog.head);
    while let Some(page) = next.and_then(&mut read).filter(|page| page.kind() == Kind::Overflow) {
        list.extend_from_slice(page.payload());
        next = page.next();
    }

    let trees = catalog::decode(&list).unwrap_or_default();
    let mut wanted: Vec<Pointer> = trees.iter().filter_map(|(_, root)| root.page).collect();
    while let Some(pointer) = wanted.pop() {
        if let Some(page) = read(pointer) {
            wanted.extend(page.pointers());
        }
    }
    Ok(map)
}

fn all_images(pager: &Pager) -> Result<HashMap<Pointer, Extent>, StorageError> {
    let end = pager.file_bytes()?;
    let mut images = HashMap::new();
    for start in FIRST_SECTOR..end / SECTOR_BYTES as u64 {
        let offset = start * SECTOR_BYTES as u64;
        let mut bytes =
            vec![0; (end - offset).min(pager.place_sectors() * SECTOR_BYTES as u64) as usize];
        let read = pager.file().read_exact_at(&mut bytes, offset);
        read.map_err(|error| StorageError::io("read", pager.path(), error))?;

        for length in image::possible_lengths(&bytes, pager.keyring()) {
            let expand = |image: &[u8]| image::expand(image.to_vec(), pager.keyring());
            let Some(Ok(page)) = bytes.get(..length).map(expand) else { continue };
            let pointer = Pointer::in_header(&page);
            if Page::decode(page, pointer).is_ok() {
                images.insert(pointer, Extent::new(start, (length / SECTOR_BYTES) as u64));
            }
        }
    }
    Ok(images)
}
