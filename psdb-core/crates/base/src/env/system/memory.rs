//! Finds out how much memory the process may use on Linux: that of the machine, or the limit of its
//! control groups.
//!
//! A process belongs to one group of a tree. This group and every group above it may have a limit,
//! and the lowest of them applies. `/proc/self/cgroup` names the group:
//!
//! ```text
//! version 2      0::/system.slice/psdb.service
//! its limit      /sys/fs/cgroup/system.slice/psdb.service/memory.max
//!
//! version 1      7:memory:/docker/4f1e
//! its limit      /sys/fs/cgroup/memory/docker/4f1e/memory.limit_in_bytes
//! ```
//!
//! In a container, the group may have the name that it has outside, while its files are those of
//! the root. So groups without files are skipped, up to the root.
//!
//! **Not supported:** how much memory is in use.

use std::fs;
use std::path::Path;

/// The folders in which groups of version 2 may be mounted, and the file with the limit.
const VERSION_2: ([&str; 2], &str) = (["sys/fs/cgroup", "sys/fs/cgroup/unified"], "memory.max");
/// The same for groups of version 1.
const VERSION_1: ([&str; 2], &str) =
    (["sys/fs/cgroup/memory", "sys/fs/cgroup"], "memory.limit_in_bytes");

/// The bytes that this process may use; `None` if the system does not provide it.
pub(super) fn limit_bytes() -> Option<u64> {
    limit_below(Path::new("/"))
}

/// As [`limit_bytes`], for a system whose files are below `root`.
fn limit_below(root: &Path) -> Option<u64> {
    let machine = fs::read_to_string(root.join("proc/meminfo")).ok();
    let machine = machine.and_then(|text| total_bytes(&text));
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let groups = groups.lines().filter_map(|line| group_limit(root, line));
    machine.into_iter().chain(groups).min()
}

/// The memory of the machine in bytes, from the text of `/proc/meminfo`.
fn total_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// The lowest limit of a group and all groups above it. `line` is the line of `/proc/self/cgroup`
/// that names the group.
fn group_limit(root: &Path, line: &str) -> Option<u64> {
    let mut fields = line.splitn(3, ':');
    let _hierarchy = fields.next()?;
    let controllers = fields.next()?;
    let group = fields.next()?;
    let (mounts, file) = match controllers {
        "" => VERSION_2,
        some if some.split(',').any(|controller| controller == "memory") => VERSION_1,
        _ => return None,
    };
    let group = Path::new(group.trim_start_matches('/'));
    let limits = mounts.into_iter().flat_map(|mount| {
        let path = move |group: &Path| root.join(mount).join(group).join(file);
        group.ancestors().filter_map(move |group| limit(&fs::read_to_string(path(group)).ok()?))
    });
    limits.min()
}

/// The limit in the file of a control group; `None` if the group has no limit.
fn limit(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|bytes| *bytes > 0)
}

#[cfg(test)]
mod tests {
    //! Proves that the files of real systems are read, that the lowest limit applies, and that any
    //! other text means no limit.

    use super::*;

    const MIB: u64 = 1 << 20;

    /// The limit in MiB on a system with 8 GiB and these files.
    fn limit_mib(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/meminfo", "MemTotal: 8388608 kB\n")].iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        limit_below(root.path()).map(|bytes| bytes / MIB)
    }

    #[test]
    fn the_lowest_limit_of_all_groups_above_applies() {
        let own = ("proc/self/cgroup", "0::/system.slice/psdb.service\n");
        let service = "sys/fs/cgroup/system.slice/psdb.service/memory.max";
        let slice = "sys/fs/cgroup/system.slice/memory.max";
        let another = ("sys/fs/cgroup/system.slice/another.service/memory.max", "1048576\n");
        assert_eq!(limit_mib(&[own, another]), Some(8192));
        assert_eq!(limit_mib(&[own, (service, "536870912\n"), (slice, "max\n")]), Some(512));
        assert_eq!(limit_mib(&[own, (service, "max\n"), (slice, "268435456\n")]), Some(256));
        assert_eq!(limit_mib(&[own, (service, "536870912\n"), (slice, "268435456")]), Some(256));
        // More than the machine has.
        assert_eq!(limit_mib(&[own, (service, "68719476736\n")]), Some(8192));
    }

    #[test]
    fn containers_and_groups_of_version_1_are_understood() {
        let root = ("sys/fs/cgroup/memory.max", "536870912\n");
        assert_eq!(limit_mib(&[("proc/self/cgroup", "0::/\n"), root]), Some(512));
        // A container in which the group has its outer name, but the files of the root.
        assert_eq!(limit_mib(&[("proc/self/cgroup", "0::/docker/4f1e\n"), root]), Some(512));

        let separate = "12:cpuset:/a\n7:memory:/docker/4f1e\n1:name=systemd:/b\n0::/c\n";
        let separate = ("proc/self/cgroup", separate);
        let limit = "sys/fs/cgroup/memory/docker/4f1e/memory.limit_in_bytes";
        let none = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit_mib(&[separate, none]), Some(8192));
        assert_eq!(limit_mib(&[separate, none, (limit, "536870912\n")]), Some(512));
        assert_eq!(limit_mib(&[("proc/self/cgroup", "nonsense\n"), root]), Some(8192));
    }

    #[test]
    fn the_files_of_real_systems_are_read() {
        let meminfo = "MemTotal:        8131544 kB\nMemFree:          209152 kB\n";
        assert_eq!(total_bytes(meminfo), Some(8_131_544 * 1024));
        for other in
            ["", "MemTotal: many kB\n", "MemTotal: 5\n", "MemTotal: 18446744073709551615 kB"]
        {
            assert_eq!(total_bytes(other), None, "{other:?}");
        }
        assert_eq!(limit("536870912\n"), Some(512 << 20));
        for other in ["max\n", "", "0\n", "-1"] {
            assert_eq!(limit(other), None, "{other:?}");
        }
    }
}
