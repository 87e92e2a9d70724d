//! A small file system in memory for each node, which a test can fill. That needs root.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use super::namespaces::run;
use super::processes::Processes;

const FILLER: &str = "filler";

/// The file systems. They are unmounted on drop.
pub(crate) struct SmallDisks {
    directory: PathBuf,
    nodes: Vec<String>,
}

impl SmallDisks {
    /// Mounts one at the directory of each node. Call this before the nodes start.
    pub(crate) fn mount(cluster: &Processes) -> Result<SmallDisks, String> {
        let mut disks = SmallDisks { directory: cluster.directory().to_owned(), nodes: Vec::new() };
        for node in cluster.nodes.keys() {
            let path = disks.directory.join(node);
            fs::create_dir(&path).map_err(|error| error.to_string())?;
            run(&format!("mount -t tmpfs -o size=512m tmpfs {}", path.display()))?;
            disks.nodes.push(node.clone());
        }
        Ok(disks)
    }

    /// Takes the last free byte, as another program could.
    pub(crate) fn fill(&self, node: &str) {
        let mut filler = File::create(self.directory.join(node).join(FILLER)).expect("a file");
        let full = io::copy(&mut io::repeat(0), &mut filler).expect_err("the disk has an end");
        assert_eq!(full.kind(), ErrorKind::StorageFull);
    }

    pub(crate) fn free(&self, node: &str) {
        fs::remove_file(self.directory.join(node).join(FILLER)).expect("the disk was filled");
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        for node in &self.nodes {
            let _gone = run(&format!("umount --lazy {}", self.directory.join(node).display()));
        }
    }
}
