//! The rows of the table, and the calls that each makes.

use std::sync::atomic::{AtomicU64, Ordering};

use psdb_benches::People;

use crate::callers::Call;

pub const MOST_CLIENTS: usize = 64;

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    FindOne,
    Get,
    Insert,
}

/// An operation, and how many clients repeat it at once.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub operation: Operation,
    pub clients: usize,
}

impl Row {
    /// All rows. Inserts come last, so that all engines have the same documents for the others.
    pub fn all() -> Vec<Row> {
        let rows = |operation| [1, MOST_CLIENTS].map(|clients| Row { operation, clients });
        [Operation::FindOne, Operation::Get, Operation::Insert].into_iter().flat_map(rows).collect()
    }

    pub fn name(self) -> String {
        let operation = match self.operation {
            Operation::FindOne => "find one by index",
            Operation::Get => "get by id",
            Operation::Insert => "insert one",
        };
        let plural = if self.clients == 1 { "" } else { "s" };
        format!("{operation}, {} client{plural}", self.clients)
    }

    /// Returns a new call, and the number of the person that it reads or inserts.
    ///
    /// All engines share the counters, because two of them insert into the same database.
    pub fn next_call(self, people: People) -> (Call, u64) {
        static READS: AtomicU64 = AtomicU64::new(0);
        static INSERTS: AtomicU64 = AtomicU64::new(0);

        let number = match self.operation {
            Operation::Insert => people.stored + INSERTS.fetch_add(1, Ordering::Relaxed),
            _ => people.asked_in(READS.fetch_add(1, Ordering::Relaxed)),
        };
        let call = match self.operation {
            Operation::FindOne => Call::FindOne { email: People::email(number) },
            Operation::Get => Call::Get { id: People::id(number) },
            Operation::Insert => Call::Insert(people.person(number)),
        };
        (call, number)
    }
}
