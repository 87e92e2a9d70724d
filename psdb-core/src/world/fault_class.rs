//! The classes of faults that a world can have.

use std::fmt;

/// A class of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultClass {
    /// A node stops, loses what it has not synced, and starts again.
    NodeCrash,
    /// All nodes lose power at the same moment.
    PowerCut,
    /// An application stops at an `await`, and starts again; see
    /// [`World::application`](super::World::application).
    ApplicationCrash,
    /// A node neither sends nor receives.
    Pause,
    /// The network between two parts of the cluster is cut.
    Partition,
    /// Messages are lost in one direction only.
    OneWayCut,
    /// Messages arrive late, and overtake each other.
    Delay,
    /// Some messages are lost.
    Loss,
    /// Some messages arrive twice.
    Duplication,
    /// The disk of a node is slow.
    SlowDisk,
    /// The disk of a node is full, or nearly full.
    FullDisk,
    /// A sync fails, and it is not known what is on the disk.
    FailedSync,
    /// A read from the disk returns a wrong byte.
    DamagedRead,
    /// The clock of a node or of the application jumps ahead, and later back.
    ClockStep,
}

impl FaultClass {
    /// All classes.
    pub const ALL: [FaultClass; 14] = [
        FaultClass::NodeCrash,
        FaultClass::PowerCut,
        FaultClass::ApplicationCrash,
        FaultClass::Pause,
        FaultClass::Partition,
        FaultClass::OneWayCut,
        FaultClass::Delay,
        FaultClass::Loss,
        FaultClass::Duplication,
        FaultClass::SlowDisk,
        FaultClass::FullDisk,
        FaultClass::FailedSync,
        FaultClass::DamagedRead,
        FaultClass::ClockStep,
    ];

    /// Its name in reports, such as `node crash`.
    pub fn as_str(self) -> &'static str {
        match self {
            FaultClass::NodeCrash => "node crash",
            FaultClass::PowerCut => "power cut",
            FaultClass::ApplicationCrash => "application crash",
            FaultClass::Pause => "pause",
            FaultClass::Partition => "partition",
            FaultClass::OneWayCut => "one-way cut",
            FaultClass::Delay => "delay",
            FaultClass::Loss => "loss",
            FaultClass::Duplication => "duplication",
            FaultClass::SlowDisk => "slow disk",
            FaultClass::FullDisk => "full disk",
            FaultClass::FailedSync => "failed sync",
            FaultClass::DamagedRead => "damaged read",
            FaultClass::ClockStep => "clock step",
        }
    }

    /// The class with this name.
    pub fn from_name(name: &str) -> Option<FaultClass> {
        FaultClass::ALL.into_iter().find(|class| class.as_str() == name)
    }
}

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
