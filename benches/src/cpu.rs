//! The processor time of processes.

use std::fs;
use std::ops::RangeInclusive;
use std::time::Duration;

// Fields of `/proc/ID/stat`, counted from 1. Times are in hundredths of a second.
const AFTER_NAME: usize = 3;
const PARENT: usize = 4;
const OWN_TIME: RangeInclusive<usize> = 14..=15;
const TIME_WITH_ENDED_CHILDREN: RangeInclusive<usize> = 14..=17;

/// The processor time that this process has used so far, all threads together.
pub fn cpu_time() -> Duration {
    cpu_time_of("self")
}

/// As [`cpu_time`], of the process with this id.
pub fn cpu_time_of(process: &str) -> Duration {
    Stat::of(process).expect("the process runs").time(OWN_TIME)
}

/// As [`cpu_time_of`], together with the children of the process, also those that have ended.
pub fn cpu_time_with_children(process: u32) -> Duration {
    let names = fs::read_dir("/proc").expect("a list of processes").flatten();
    let all = names.filter_map(|entry| Stat::of(entry.file_name().to_str()?));
    let children = all.filter(|stat| stat.field(PARENT) == u64::from(process));
    let children: Duration = children.map(|child| child.time(OWN_TIME)).sum();

    let parent = Stat::of(&process.to_string()).expect("the process runs");
    parent.time(TIME_WITH_ENDED_CHILDREN) + children
}

/// The fields that follow the name of a process.
struct Stat(Vec<u64>);

impl Stat {
    fn of(process: &str) -> Option<Stat> {
        let text = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        let fields = text.rsplit_once(')')?.1.split_whitespace();
        Some(Stat(fields.map(|field| field.parse().unwrap_or(0)).collect()))
    }

    fn field(&self, number: usize) -> u64 {
        self.0[number - AFTER_NAME]
    }

    fn time(&self, fields: RangeInclusive<usize>) -> Duration {
        Duration::from_millis(10 * fields.map(|number| self.field(number)).sum::<u64>())
    }
}
