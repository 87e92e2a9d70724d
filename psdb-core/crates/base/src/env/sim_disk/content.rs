//! The bytes of one simulated file, in blocks that several copies can share.
//!
//! ```text
//! visible  | a | b | - | c' |        a, b: shared, in memory only once
//! durable  | a | b | - | c  |        -: never written, is read as zeros, takes no memory
//! ```
//!
//! So equal parts of the visible and the durable version need memory only once. A file that grows
//! is never copied.
//!
//! Invariant: in the last block, all bytes after the end of the file are zeros. So a file grows by
//! zeros.
//!
//! **Not supported:** searching for equal blocks. A block is shared only when it is copied.

use std::ops::Range;
use std::sync::Arc;

/// The size of a block: half a page of a store, and enough for most batches of a log.
const BLOCK: usize = 4 << 10;

type Block = [u8; BLOCK];

/// The bytes of a file. A clone shares all blocks.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// `None` for a block that was never written.
    blocks: Vec<Option<Arc<Block>>>,
    len: u64,
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Reads at `offset` until `buffer` is full or the file ends. Returns the number of bytes.
    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        let available = self.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let mut rest = &mut buffer[..available];
        for (block, part) in parts(offset, available) {
            let (now, later) = rest.split_at_mut(part.len());
            match &self.blocks[block] {
                Some(block) => now.copy_from_slice(&block[part]),
                None => now.fill(0),
            }
            rest = later;
        }
        available
    }

    /// Writes `data` at `offset`. The file grows if necessary.
    pub(super) fn write(&mut self, mut data: &[u8], offset: u64) {
        self.grow(offset + data.len() as u64);
        for (block, part) in parts(offset, data.len()) {
            let (now, later) = data.split_at(part.len());
            let block = &mut self.blocks[block];
            if let Ok(whole) = Block::try_from(now) {
                *block = Some(Arc::new(whole));
            } else {
                let block = block.get_or_insert_with(|| Arc::new([0; BLOCK]));
                Arc::make_mut(block)[part].copy_from_slice(now);
            }
            data = later;
        }
    }

    /// Cuts the file to `len` bytes, or extends it with zeros.
    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.blocks.truncate(blocks(len));
            let used = len as usize % BLOCK;
            if let Some(Some(last)) = self.blocks.last_mut().filter(|_| used > 0) {
                Arc::make_mut(last)[used..].fill(0);
            }
            self.len = len;
        }
        self.grow(len);
    }

    /// Shares all blocks of `other` that contain one of the `len` bytes at `offset`. The file grows
    /// as if these bytes were written.
    pub(super) fn share(&mut self, other: &Content, offset: u64, len: usize) {
        self.grow(offset + len as u64);
        for (block, _) in parts(offset, len) {
            self.blocks[block] = other.blocks.get(block).cloned().flatten();
        }
    }

    fn grow(&mut self, len: u64) {
        if len > self.len {
            self.blocks.resize(blocks(len), None);
            self.len = len;
        }
    }
}

/// The number of blocks for `len` bytes.
fn blocks(len: u64) -> usize {
    (len as usize).div_ceil(BLOCK)
}

/// The blocks that contain the `len` bytes at `offset`, each with the range of these bytes in it.
fn parts(offset: u64, len: usize) -> impl Iterator<Item = (usize, Range<usize>)> {
    let start = offset as usize;
    let end = offset as usize + len;
    let all = if len == 0 { 0..0 } else { start / BLOCK..end.div_ceil(BLOCK) };
    all.map(move |block| {
        let begins = block * BLOCK;
        (block, start.max(begins) - begins..end.min(begins + BLOCK) - begins)
    })
}

#[cfg(test)]
mod tests {
    //! Proves that a content behaves like a plain vector of bytes, and that a clone does not change
    //! when the original does.

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Write(u64, Vec<u8>),
        SetLen(u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let offset = || 0..3 * BLOCK as u64;
        let write = (offset(), 1..=u8::MAX, 0..2 * BLOCK + 2);
        let write = write.prop_map(|(offset, byte, len)| Step::Write(offset, vec![byte; len]));
        let whole = (0..3_u64, 1..=u8::MAX);
        let whole = whole.prop_map(|(at, byte)| Step::Write(at * BLOCK as u64, vec![byte; BLOCK]));
        let step = prop_oneof![write, whole, offset().prop_map(Step::SetLen)];
        prop::collection::vec(step, 0..12)
    }

    fn bytes(content: &Content) -> Vec<u8> {
        let mut bytes = vec![9; content.len() as usize + 1];
        let read = content.read(&mut bytes, 0);
        bytes.truncate(read);
        bytes
    }

    proptest! {
        #[test]
        fn content_behaves_like_a_vector_of_bytes(steps in steps(), from in 0..9_000_u64) {
            let mut content = Content::default();
            let mut model = Vec::new();
            for step in steps {
                let before = (content.clone(), model.clone());
                match step {
                    Step::Write(offset, data) => {
                        let start = offset as usize;
                        let end = offset as usize + data.len();
                        model.resize(model.len().max(end), 0);
                        model[start..end].copy_from_slice(&data);
                        content.write(&data, offset);
                    }
                    Step::SetLen(len) => {
                        model.resize(len as usize, 0);
                        content.set_len(len);
                    }
                }
                prop_assert!(bytes(&content) == model);
                prop_assert!(bytes(&before.0) == before.1, "a copy has changed");
            }

            let mut buffer = [7; 5_000];
            let read = content.read(&mut buffer, from);
            let expected = &model[model.len().min(from as usize)..];
            prop_assert_eq!(&buffer[..read], &expected[..expected.len().min(5_000)]);
        }
    }
}
