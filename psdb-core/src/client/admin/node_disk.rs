//! The disk space of each node, as `status` reports it.

use crate::protocol::NodeCheck;
use crate::sorted::SortedMap;

/// The disk space that one node uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDisk {
    /// The name of the node.
    pub name: String,
    /// The size of its page files and its log, including their unused space.
    pub bytes: u64,
    /// What its pages would take without compression: 8 KiB each. Recent writes are only in the
    /// log, so this can be 0.
    pub page_bytes: u64,
    /// What these pages take. The compression ratio is `page_bytes` divided by this.
    pub compressed_bytes: u64,
    /// Whether its directory is encrypted.
    pub is_encrypted: bool,
    /// Whether its key was rotated, and not all its data have the new data key yet.
    pub is_rotating: bool,
}

impl NodeDisk {
    /// One for each node that has measured its files. A master and a worker with the same name
    /// share a directory.
    pub(super) fn of<'a>(checks: impl Iterator<Item = &'a NodeCheck>) -> Vec<NodeDisk> {
        let mut disks: SortedMap<&str, NodeDisk> = SortedMap::new();
        for check in checks {
            let Some(files) = check.files else { continue };
            let disk = disks.entry(&check.name).or_default();
            (disk.name, disk.bytes) = (check.name.clone(), files.bytes);
            (disk.is_encrypted, disk.is_rotating) = (files.is_encrypted, files.is_rotating);
            for replica in &check.replicas {
                disk.page_bytes += replica.page_bytes;
                disk.compressed_bytes += replica.compressed_bytes;
            }
        }
        disks.into_values().collect()
    }
}
