//! Makes runs of one byte in an LZ4 block quick to decompress.
//!
//! The compressor writes the unused part of a page as a match with the offset 2. The decompressor
//! copies such a match byte by byte, which takes longer than all the rest of reading the page. With
//! the offset 1 it fills the run at once.
//!
//! ```text
//! sequence   | token: two lengths | more length | literals | offset u16 | more length |
//! ```
//! The last sequence of a block ends behind its literals.
//!
//! Invariant: the block keeps its length, and decompresses to the same bytes.

/// The length of a match whose token says 0.
const SHORTEST_MATCH: usize = 4;
/// A length of this value in a token continues in more bytes.
const LONG: u8 = 15;
/// From this offset on, the decompressor copies many bytes at a time.
const QUICK_OFFSET: usize = 16;

/// Sets the offset of each long match that repeats one byte to 1. `block` is `plain`, compressed.
pub(super) fn shorten_offsets(block: &mut [u8], plain: &[u8]) {
    let (mut at, mut position) = (0, 0);
    loop {
        let token = block[at];
        at += 1;
        let literals = length(token >> 4, block, &mut at);
        at += literals;
        position += literals;

        let Some(field) = block[at..].first_chunk_mut() else { return };
        let offset = usize::from(u16::from_le_bytes(*field));
        if token & LONG == LONG && offset < QUICK_OFFSET {
            let source = &plain[position - offset..position];
            if source.iter().all(|byte| *byte == source[0]) {
                *field = 1_u16.to_le_bytes();
            }
        }
        at += 2;
        position += SHORTEST_MATCH + length(token & LONG, block, &mut at);
    }
}

/// Reads a length that begins in a token.
fn length(in_token: u8, block: &[u8], at: &mut usize) -> usize {
    let mut length = usize::from(in_token);
    let mut continues = in_token == LONG;
    while continues {
        length += usize::from(block[*at]);
        continues = block[*at] == u8::MAX;
        *at += 1;
    }
    length
}

#[cfg(test)]
mod tests {
    //! Proves the invariant for runs and repeated patterns of any length.

    use lz4_flex::block;
    use proptest::prelude::*;

    use super::*;

    fn compressed(plain: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; block::get_maximum_output_size(plain.len())];
        let length = block::compress_into(plain, &mut bytes).unwrap();
        bytes.truncate(length);
        shorten_offsets(&mut bytes, plain);
        bytes
    }

    proptest! {
        #[test]
        fn the_bytes_stay_the_same(
            parts in prop::collection::vec(
                prop_oneof![
                    (prop::collection::vec(0..2_u8, 1..18), 0..600_usize),
                    (prop::collection::vec(any::<u8>(), 600), 0..600_usize),
                ],
                0..12,
            ),
        ) {
            let repeated = parts.iter().flat_map(|(bytes, n)| bytes.iter().cycle().take(*n));
            let plain: Vec<u8> = repeated.copied().collect();
            let mut expanded = vec![0; plain.len()];
            let length = block::decompress_into(&compressed(&plain), &mut expanded).unwrap();
            prop_assert_eq!(&expanded[..length], plain);
        }
    }
}
