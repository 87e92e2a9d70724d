//! The content of one simulated file: the visible version, the durable version, and the pending
//! changes.
//!
//! Invariants:
//! 1. Unless a sync has failed since the last power loss, `durable` with all `pending` changes in
//!    order is equal to `visible`, and synced data is in memory only once.
//! 2. A torn write is durable in some of its sectors of 512 bytes. It may also have made the file
//!    longer without writing the data there. Bytes that were never written are read as zeros.
//!
//! **Not supported:** old data of other files at the end of a file that became longer. File systems
//! with a journal do not show it either.

use std::io;

use rand::Rng;
use rand::rngs::SmallRng;

use super::content::Content;

const SECTOR: u64 = 512;
/// No simulated file grows beyond this: 64 GiB.
const MAX_LEN: u64 = 1 << 36;

#[derive(Debug, Default)]
pub(super) struct Image {
    visible: Content,
    durable: Content,
    pending: Vec<Change>,
    /// Whether a failed sync has left changes that are visible but will never be durable.
    has_lost_changes: bool,
}

#[derive(Debug)]
enum Change {
    Write { offset: u64, data: Vec<u8> },
    SetLen(u64),
}

/// What happens to the pending changes of a file or directory.
#[derive(Clone, Copy)]
pub(super) enum Fate {
    AllLost,
    AllKept,
    /// It is decided for each change separately.
    Mixed,
}

impl Fate {
    pub(super) fn random(rng: &mut SmallRng) -> Fate {
        match rng.gen_range(0..4) {
            0 => Fate::AllLost,
            1 => Fate::AllKept,
            _ => Fate::Mixed,
        }
    }
}

impl Image {
    pub(super) fn len(&self) -> u64 {
        self.visible.len()
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        self.visible.read(buffer, offset)
    }

    /// Writes to the visible version. `tracked` is true if the disk has a durable version too.
    pub(super) fn write(&mut self, data: &[u8], offset: u64, tracked: bool) -> io::Result<()> {
        check_len(offset.saturating_add(data.len() as u64))?;
        self.visible.write(data, offset);
        if tracked {
            self.pending.push(Change::Write { offset, data: data.to_vec() });
        }
        Ok(())
    }

    pub(super) fn set_len(&mut self, len: u64, tracked: bool) -> io::Result<()> {
        check_len(len)?;
        self.visible.set_len(len);
        if tracked {
            self.pending.push(Change::SetLen(len));
        }
        Ok(())
    }

    /// Makes all pending changes durable.
    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                Change::Write { offset, data } if !self.has_lost_changes => {
                    // This also shares later changes of these blocks. They are in this list too,
                    // and become durable in any case.
                    self.durable.share(&self.visible, offset, data.len());
                }
                change => change.apply(&mut self.durable),
            }
        }
    }

    /// Makes some pending changes durable and drops the others. All of them stay visible.
    pub(super) fn fail_sync(&mut self, rng: &mut SmallRng) {
        let fate = Fate::random(rng);
        self.has_lost_changes = true;
        for change in self.pending.drain(..) {
            match fate {
                Fate::AllLost => {}
                Fate::AllKept => change.apply(&mut self.durable),
                Fate::Mixed => change.apply_partly(&mut self.durable, rng),
            }
        }
    }

    /// Drops all pending changes, because the file can never be synced again.
    pub(super) fn drop_pending(&mut self) {
        self.pending = Vec::new();
        self.visible.clone_from(&self.durable);
        self.has_lost_changes = false;
    }

    /// Decides which pending changes become durable, and makes the durable version visible.
    pub(super) fn lose_power(&mut self, rng: &mut SmallRng) {
        self.fail_sync(rng);
        self.visible.clone_from(&self.durable);
        self.has_lost_changes = false;
    }
}

impl Change {
    fn apply(&self, content: &mut Content) {
        match self {
            Change::Write { offset, data } => content.write(data, *offset),
            Change::SetLen(len) => content.set_len(*len),
        }
    }

    fn apply_partly(&self, content: &mut Content, rng: &mut SmallRng) {
        match (rng.gen_range(0..3), self) {
            (0, _) => {}
            (1, _) | (_, Change::SetLen(_)) => self.apply(content),
            (_, Change::Write { offset, data }) => {
                let end = offset + data.len() as u64;
                if content.len() < end && rng.gen_bool(0.5) {
                    content.set_len(end);
                }
                for (at, sector) in sectors(*offset, data) {
                    if rng.gen_bool(0.5) {
                        content.write(sector, at);
                    }
                }
            }
        }
    }
}

/// Splits a write into its sectors. Each part has its offset in the file.
fn sectors(offset: u64, mut data: &[u8]) -> Vec<(u64, &[u8])> {
    let mut parts = Vec::new();
    let mut at = offset;
    while !data.is_empty() {
        let room = (SECTOR - at % SECTOR) as usize;
        let (part, rest) = data.split_at(room.min(data.len()));
        parts.push((at, part));
        at += part.len() as u64;
        data = rest;
    }
    parts
}

fn check_len(len: u64) -> io::Result<()> {
    if len > MAX_LEN { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    //! Proves that synced bytes survive every power loss, that unsynced bytes may be lost, kept or
    //! torn, and that a write is torn only between sectors.

    use super::*;
    use rand::SeedableRng;

    fn bytes(image: &Image) -> Vec<u8> {
        let mut bytes = vec![0; image.len() as usize];
        image.read(&mut bytes, 0);
        bytes
    }

    /// Writes and syncs one byte `a`, writes `b`s after it into the sectors 0 to 3, and loses
    /// power.
    fn after_power_loss(seed: u64) -> Vec<u8> {
        let mut image = Image::default();
        image.write(b"a", 0, true).unwrap();
        image.sync();
        image.write(&[b'b'; 2_000], 1, true).unwrap();
        image.lose_power(&mut SmallRng::seed_from_u64(seed));
        bytes(&image)
    }

    #[test]
    fn writes_are_lost_kept_or_torn_between_sectors() {
        let mut lost = 0;
        let mut kept = 0;
        let mut partly = 0;
        for seed in 0..200 {
            let bytes = after_power_loss(seed);
            assert_eq!(bytes[0], b'a');
            for sector in bytes[1..].chunk_by(|a, b| a == b) {
                let start = sector.as_ptr() as usize - bytes.as_ptr() as usize;
                assert!(start == 1 || start.is_multiple_of(512), "torn at byte {start}");
            }
            let all_written = bytes.len() == 2_001 && !bytes.contains(&0);
            match (bytes.contains(&b'b'), all_written) {
                (false, _) => lost += 1,
                (true, true) => kept += 1,
                (true, false) => partly += 1,
            }
        }
        assert!(lost > 20 && kept > 20 && partly > 20, "{lost} {kept} {partly}");
    }

    #[test]
    fn synced_bytes_are_those_that_were_visible() {
        let mut rng = SmallRng::seed_from_u64(1);
        for _ in 0..200 {
            let mut image = Image::default();
            for step in 0..20 {
                let at = rng.gen_range(0..20_000);
                let byte = rng.gen_range(1..=u8::MAX);
                match rng.gen_range(0..10) {
                    0..6 => image.write(&vec![byte; rng.gen_range(0..9_000)], at, true).unwrap(),
                    6..8 => image.set_len(at, true).unwrap(),
                    8 => image.fail_sync(&mut rng),
                    _ => image.lose_power(&mut rng),
                }
                if step % 3 == 0 && !image.has_lost_changes {
                    let visible = bytes(&image);
                    image.sync();
                    image.lose_power(&mut rng);
                    assert!(bytes(&image) == visible, "step {step}");
                }
            }
        }
    }

    #[test]
    fn a_failed_sync_is_not_repaired_by_the_next() {
        let lost = (0..100).any(|seed| {
            let mut rng = SmallRng::seed_from_u64(seed);
            let mut image = Image::default();
            image.write(b"gone", 0, true).unwrap();
            image.fail_sync(&mut rng);
            assert_eq!(bytes(&image), b"gone");
            image.write(b" kept", 4, true).unwrap();
            image.sync();
            image.lose_power(&mut rng);
            bytes(&image) == b"\0\0\0\0 kept"
        });
        assert!(lost);
    }
}
