//! Images: pages as a file of version 2 stores them, in whole sectors.
//!
//! ```text
//! up to 15 sectors   | length u16 | the page as one LZ4 block | zeros |
//! 16 sectors         | the page itself |
//! ```
//! The unused bytes of a page are zero, so they take almost no room. An image needs no checksum,
//! because its page has one.
//!
//! Invariant: any bytes expand to exactly one page or to an error.
//!
//! **See also:** `page_map` for where images are.

use bytes::Bytes;
use lz4_flex::block;

use super::{PAGE_BYTES, Page};

/// The unit in which images take room.
pub(in crate::storage) const SECTOR_BYTES: usize = 512;
/// The sectors of a page that is not compressed.
pub(in crate::storage) const PAGE_SECTORS: u64 = (PAGE_BYTES / SECTOR_BYTES) as u64;
/// A disk loses at least this much at once.
const BLOCK_BYTES: usize = 4096;
const LENGTH_BYTES: usize = 2;

/// Returns the image of a sealed page.
pub(in crate::storage) fn of(page: &Page) -> Vec<u8> {
    compress(page.bytes())
}

/// Compresses other bytes as if they were pages, so that they take about as much room as in a page
/// file. The last page is filled with zeros.
#[doc(hidden)]
pub fn compress_as_pages(mut bytes: Vec<u8>) -> Vec<Bytes> {
    bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
    bytes.chunks(PAGE_BYTES).map(|page| compress(page).into()).collect()
}

/// Reverses [`compress_as_pages`], and leaves the zeros. The error describes the damage.
#[doc(hidden)]
pub fn expand_pages(images: &[Bytes]) -> Result<Vec<u8>, String> {
    let pages: Result<Vec<_>, _> = images.iter().map(|image| expand(&image[..])).collect();
    Ok(pages?.concat())
}

fn compress(page: &[u8]) -> Vec<u8> {
    let mut buffer = [0; block::get_maximum_output_size(PAGE_BYTES)];
    let length = block::compress_into(page, &mut buffer).expect("it has the maximum size");
    let padded = (LENGTH_BYTES + length).next_multiple_of(SECTOR_BYTES);
    if padded >= PAGE_BYTES {
        return page.to_vec();
    }

    let mut image = Vec::with_capacity(padded);
    image.extend_from_slice(&(length as u16).to_le_bytes());
    image.extend_from_slice(&buffer[..length]);
    image.resize(padded, 0);
    image
}

/// Adds zeros to a short image, so that the next one begins in another block of the disk.
pub(in crate::storage) fn isolate(image: &mut Vec<u8>) {
    let wanted = (image.len() + BLOCK_BYTES).min(PAGE_BYTES) - SECTOR_BYTES;
    image.resize(wanted.max(image.len()), 0);
}

/// The lengths that an image can have which begins with `bytes`.
pub(in crate::storage) fn possible_lengths(bytes: &[u8]) -> [usize; 2] {
    let length = content(bytes).map_or(0, <[u8]>::len);
    [(LENGTH_BYTES + length).next_multiple_of(SECTOR_BYTES).min(PAGE_BYTES), PAGE_BYTES]
}

/// Returns the bytes of the page in an image, which are not checked yet.
pub(in crate::storage) fn expand(
    image: impl AsRef<[u8]> + Into<Vec<u8>>,
) -> Result<Vec<u8>, String> {
    if image.as_ref().len() == PAGE_BYTES {
        return Ok(image.into());
    }
    let compressed =
        content(image.as_ref()).ok_or("a compressed page is longer than its sectors")?;
    let mut bytes = vec![0; PAGE_BYTES];
    match block::decompress_into(compressed, &mut bytes) {
        Ok(PAGE_BYTES) => Ok(bytes),
        Ok(length) => Err(format!("a compressed page has only {length} bytes")),
        Err(error) => Err(format!("a page cannot be decompressed: {error}")),
    }
}

fn content(image: &[u8]) -> Option<&[u8]> {
    let (length, rest) = image.split_first_chunk()?;
    rest.get(..usize::from(u16::from_le_bytes(*length)))
}
