//! The rows of the table, and the calls that each makes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::callers::{Call, Caller};
use crate::{People, in_tasks};

pub const MOST_CLIENTS: usize = 64;
/// How many calls of an engine are checked before a row is timed.
const CHECKED_CALLS: u64 = 30;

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

    /// Checks that reads return the person that was stored, and that inserts can be read back.
    pub async fn check_answers(self, caller: &Caller, people: People) {
        for turn in 0..CHECKED_CALLS {
            let (call, number) = self.next_call(people);
            let mut found = caller.ask(&call, turn).await;
            if let Call::Insert(person) = &call {
                found = caller.ask(&Call::FindOne { email: person.email.clone() }, turn).await;
            }
            assert_eq!(found, Some(people.person(number)), "{call:?}");
        }
    }

    /// Lets its clients make calls for this time, and returns how long each took.
    pub async fn repeat(self, caller: &Caller, people: People, time: Duration) -> Vec<Duration> {
        let caller = caller.clone();
        let operation = move |turn| {
            let caller = caller.clone();
            async move {
                let (call, _) = self.next_call(people);
                let found = caller.ask(&call, turn).await;
                assert!(found.is_some() || matches!(call, Call::Insert(_)), "{call:?}");
            }
        };
        in_tasks(self.clients, time, operation).await
    }

    /// Returns a new call, and the number of the person that it reads or inserts.
    ///
    /// All engines share the counters, because several insert into the same database.
    fn next_call(self, people: People) -> (Call, u64) {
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
