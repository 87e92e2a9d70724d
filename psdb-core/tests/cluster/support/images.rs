//! Finds compressed pages in the bytes of a page file, by `docs/internals/format.md`.

/// The offsets of the superblocks and images that have `text`, including those in free sectors.
pub(crate) fn images_with(file: &[u8], text: &str) -> Vec<u64> {
    let has_text = |at: &usize| {
        let length = usize::from(u16::from_le_bytes([file[*at], file[at + 1]]));
        let block = file[at + 2..].get(..length).unwrap_or_default();
        let mut page = [0; 8_192];
        lz4_flex::block::decompress_into(block, &mut page).is_ok_and(|bytes| bytes == page.len())
            && String::from_utf8_lossy(&page).contains(text)
    };
    let superblocks = [0, 8_192].into_iter().filter(|at| file[*at..].starts_with(text.as_bytes()));
    superblocks
        .chain((16_384..file.len()).step_by(512).filter(has_text))
        .map(|at| at as u64)
        .collect()
}
