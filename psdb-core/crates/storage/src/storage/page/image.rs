//! Images: pages as a file of version 2 stores them, in whole sectors.
//!
//! ```text
//! up to 15 sectors   | length u16 | the page as one LZ4 block | zeros |
//! 16 sectors         | the page itself |
//! encrypted          | sectors u8 | one of these, with other padding, as a record | zeros |
//! ```
//! The unused bytes of a page are zero, so they take almost no room. An image needs no checksum,
//! because its page has one. An encrypted one fills its sectors, so it shows no exact length. Its
//! page has the id and the generation, so it cannot stand in for another.
//!
//! Invariant: any bytes expand to exactly one page or to an error.
//!
//! **See also:** `page_map` for where images are.

use bytes::Bytes;
use lz4_flex::block;

use super::{PAGE_BYTES, Page, runs};
use crate::env::encryption::Keyring;

/// The unit in which images take room.
pub(in crate::storage) const SECTOR_BYTES: usize = 512;
/// The sectors of a page that is not compressed.
pub(in crate::storage) const PAGE_SECTORS: u64 = (PAGE_BYTES / SECTOR_BYTES) as u64;
/// A disk loses at least this much at once.
const BLOCK_BYTES: usize = 4096;
const LENGTH_BYTES: usize = 2;
const ENCRYPTION_BYTES: usize = 1 + Keyring::OVERHEAD_BYTES;
const CONTEXT: &[u8] = b"page";

/// The sectors of the longest image.
pub(in crate::storage) fn most_sectors(keyring: Option<&Keyring>) -> u64 {
    PAGE_SECTORS + u64::from(keyring.is_some())
}

/// Returns the image of a sealed page.
pub(in crate::storage) fn of(page: &Page, keyring: Option<&Keyring>) -> Vec<u8> {
    encrypt(compress(page.bytes()), keyring)
}

/// As [`of`] for a page that each start reads. A small gain is not worth the time of LZ4 there.
pub(in crate::storage) fn of_frequent(page: &Page, keyring: Option<&Keyring>) -> Vec<u8> {
    let image = Some(compress(page.bytes())).filter(|image| image.len() <= PAGE_BYTES / 2);
    encrypt(image.unwrap_or_else(|| page.bytes().to_vec()), keyring)
}

/// Whether an image is encrypted with an earlier key.
pub(in crate::storage) fn has_old_key(image: &[u8], keyring: Option<&Keyring>) -> bool {
    keyring.is_some_and(|keyring| Keyring::key_of(&image[1..]) != Some(keyring.current()))
}

fn encrypt(mut plain: Vec<u8>, keyring: Option<&Keyring>) -> Vec<u8> {
    let Some(keyring) = keyring else { return plain };
    let compressed = content(&plain).filter(|_| plain.len() < PAGE_BYTES);
    let used = compressed.map_or(PAGE_BYTES, |compressed| LENGTH_BYTES + compressed.len());
    let sectors = (used + ENCRYPTION_BYTES).div_ceil(SECTOR_BYTES);
    plain.resize(sectors * SECTOR_BYTES - ENCRYPTION_BYTES, 0);
    let mut image = vec![sectors as u8];
    keyring.encrypt(CONTEXT, &plain, &mut image);
    image
}

fn decrypt<'a>(image: &'a mut [u8], keyring: &Keyring) -> Option<&'a [u8]> {
    let length = usize::from(*image.first()?) * SECTOR_BYTES;
    let plain = keyring.decrypt(CONTEXT, image.get_mut(1..length)?)?;
    Some(&plain[..plain.len().min(PAGE_BYTES)])
}

/// Compresses other bytes as if they were pages, so that they take about as much room as in a page
/// file. The last page is filled with zeros.
pub fn compress_as_pages(mut bytes: Vec<u8>) -> Vec<Bytes> {
    bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
    bytes.chunks(PAGE_BYTES).map(|page| compress(page).into()).collect()
}

/// Reverses [`compress_as_pages`], and leaves the zeros. The error describes the damage.
pub fn expand_pages(images: &[Bytes]) -> Result<Vec<u8>, String> {
    let pages: Result<Vec<_>, _> = images.iter().map(|image| decompress(&image[..])).collect();
    Ok(pages?.concat())
}

fn compress(page: &[u8]) -> Vec<u8> {
    let mut buffer = [0; block::get_maximum_output_size(PAGE_BYTES)];
    let length = block::compress_into(page, &mut buffer).expect("it has the maximum size");
    let padded = (LENGTH_BYTES + length).next_multiple_of(SECTOR_BYTES);
    if padded >= PAGE_BYTES {
        return page.to_vec();
    }
    runs::shorten_offsets(&mut buffer[..length], page);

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
pub(in crate::storage) fn possible_lengths(bytes: &[u8], keyring: Option<&Keyring>) -> Vec<usize> {
    if keyring.is_some() {
        return Vec::from_iter(bytes.first().map(|sectors| usize::from(*sectors) * SECTOR_BYTES));
    }
    let length = content(bytes).map_or(0, <[u8]>::len);
    vec![(LENGTH_BYTES + length).next_multiple_of(SECTOR_BYTES).min(PAGE_BYTES), PAGE_BYTES]
}

/// Returns the bytes of the page in an image, which are not checked yet.
pub(in crate::storage) fn expand(
    mut image: Vec<u8>,
    keyring: Option<&Keyring>,
) -> Result<Vec<u8>, String> {
    match keyring {
        Some(keyring) => {
            decompress(decrypt(&mut image, keyring).ok_or("a page cannot be decrypted")?)
        }
        None => decompress(image),
    }
}

fn decompress(image: impl AsRef<[u8]> + Into<Vec<u8>>) -> Result<Vec<u8>, String> {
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
