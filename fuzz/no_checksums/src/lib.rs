//! Replaces `crc32fast` while fuzzing: all bytes have the same checksum. So changed bytes reach the
//! decoders, which a real checksum would keep them from.

const CHECKSUM: u32 = 1;

pub fn hash(_bytes: &[u8]) -> u32 {
    CHECKSUM
}

#[derive(Clone, Debug, Default)]
pub struct Hasher;

impl Hasher {
    pub fn new() -> Hasher {
        Hasher
    }

    pub fn new_with_initial_len(_checksum: u32, _bytes: u64) -> Hasher {
        Hasher
    }

    pub fn update(&mut self, _bytes: &[u8]) {}

    pub fn combine(&mut self, _other: &Hasher) {}

    pub fn reset(&mut self) {}

    pub fn finalize(self) -> u32 {
        CHECKSUM
    }
}
