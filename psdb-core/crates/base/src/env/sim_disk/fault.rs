//! Planned faults of a simulated disk: which operation fails, and how.
//!
//! A fault is planned for the n-th operation to which it applies, counted from the moment of
//! planning. Several faults may be planned; each has its own count.
//!
//! **Not supported:** random faults. A test chooses `n` from its own seed.

use std::io;

/// A fault of a [`SimDisk`](super::SimDisk).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// An operation that changes the disk fails halfway: a write, sync, create, rename or remove.
    IoError,
    /// A write, or a change of length, fails halfway.
    WriteError,
    /// A sync of a file or of a directory fails. Only a part of the changes becomes durable.
    SyncError,
    /// A write, or a change of length, fails because the disk is full.
    NoSpace,
    /// The power is lost at a sync, before or after its effect.
    PowerLossAtSync,
    /// The power is lost at any operation that changes the disk, before or after its effect.
    PowerLoss,
}

/// The kinds of operations that a fault may apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Changing a file's content or length.
    Write,
    /// Syncing a file or a directory.
    Sync,
    /// Creating, renaming or removing a file.
    Name,
}

/// How an operation ends.
pub(super) enum Verdict {
    Succeed,
    Fail(io::Error),
    LosePower,
}

/// The faults that have not happened yet. The number is how many operations are left until then.
#[derive(Debug, Default)]
pub(super) struct Faults(Vec<(u64, Fault)>);

impl Faults {
    pub(super) fn plan(&mut self, n: u64, fault: Fault) {
        assert!(n > 0, "operations are counted from 1");
        self.0.push((n, fault));
    }

    pub(super) fn are_planned(&self) -> bool {
        !self.0.is_empty()
    }

    /// Counts one operation, and returns how it ends.
    pub(super) fn count(&mut self, operation: Operation) -> Verdict {
        let mut due = None;
        self.0.retain_mut(|(left, fault)| {
            if fault.applies_to(operation) {
                *left -= 1;
            }
            if *left == 0 {
                due = Some(*fault);
            }
            *left > 0
        });
        due.map_or(Verdict::Succeed, Fault::verdict)
    }
}

impl Fault {
    fn applies_to(self, operation: Operation) -> bool {
        match self {
            Fault::IoError | Fault::PowerLoss => true,
            Fault::WriteError | Fault::NoSpace => operation == Operation::Write,
            Fault::SyncError | Fault::PowerLossAtSync => operation == Operation::Sync,
        }
    }

    fn verdict(self) -> Verdict {
        match self {
            Fault::IoError | Fault::WriteError | Fault::SyncError => {
                Verdict::Fail(io::Error::other("injected input/output error"))
            }
            Fault::NoSpace => Verdict::Fail(io::ErrorKind::StorageFull.into()),
            Fault::PowerLossAtSync | Fault::PowerLoss => Verdict::LosePower,
        }
    }
}
