//! The rows of the table, the calls that each makes, and what their answers must look like.

use psdb_benches::{People, Person, TEAM_SIZE};

/// How many documents a sorted query returns.
pub const FIRST: u64 = 10;

/// A kind of request that is timed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Row {
    Get,
    FindOne,
    FindOneInText,
    Count,
    FirstInOrder,
    FindTeam,
    Scan,
    CountUp,
    Insert,
    Open,
    InMemory,
}

/// A request with its value.
#[derive(Debug)]
pub enum Call {
    Get { id: String },
    FindOne { email: String },
    FindOneInText { email: String },
    Count { team: i64 },
    FirstInOrder { least_score: i64 },
    FindTeam { team: i64 },
    Scan { ending: String },
    CountUp { id: String },
    Insert(Person),
    Open { id: String },
    InMemory(Person),
}

/// What an engine returns.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    One(Option<Person>),
    Many(Vec<Person>),
    Count(u64),
    Written,
}

/// What PSDB aims at, as a multiple of the figure of SQLite.
#[derive(Clone, Copy)]
pub enum Goal {
    RateAtLeast(f64),
    TimeAtMost(f64),
}

impl Row {
    /// All rows, in the order in which they run. Writes come last, so that both engines have the
    /// same documents for the others.
    pub const ALL: [Row; 11] = [
        Row::Open,
        Row::InMemory,
        Row::Get,
        Row::FindOne,
        Row::FindOneInText,
        Row::Count,
        Row::FirstInOrder,
        Row::FindTeam,
        Row::Scan,
        Row::CountUp,
        Row::Insert,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Row::Get => "get by id",
            Row::FindOne => "find one by index, bound value",
            Row::FindOneInText => "find one by index, value written into the text",
            Row::Count => "count 50 by index",
            Row::FirstInOrder => "first 10 in order from a bound value",
            Row::FindTeam => "find 50 by index",
            Row::Scan => "scan with `d[\"name\"].endswith(...)`",
            Row::CountUp => "count up, durable",
            Row::Insert => "insert one, durable",
            Row::Open => "open the directory, read one, close",
            Row::InMemory => "new database in memory, one insert, close",
        }
    }

    pub fn goal(self) -> Option<Goal> {
        match self {
            Row::Get => Some(Goal::RateAtLeast(2.0)),
            Row::FindOne | Row::Count | Row::CountUp => Some(Goal::RateAtLeast(1.2)),
            Row::FindOneInText => None,
            Row::FirstInOrder | Row::Insert => Some(Goal::RateAtLeast(1.3)),
            Row::FindTeam => Some(Goal::RateAtLeast(1.5)),
            Row::Scan => Some(Goal::RateAtLeast(4.0)),
            Row::Open | Row::InMemory => Some(Goal::TimeAtMost(10.0)),
        }
    }

    /// The most processor time that PSDB aims at, as a multiple of that of SQLite.
    pub fn cpu_goal(self) -> Option<f64> {
        (self == Row::CountUp).then_some(1.0)
    }

    /// Whether each call opens a database of its own. Such a row shows a time, not a rate.
    pub fn opens(self) -> bool {
        matches!(self, Row::Open | Row::InMemory)
    }

    /// Whether each call writes to the disk.
    pub fn is_durable(self) -> bool {
        matches!(self, Row::CountUp | Row::Insert)
    }

    /// How many calls are compared between the engines before the row is timed.
    pub fn compared_calls(self) -> u64 {
        if self.opens() || self == Row::Scan { 2 } else { 50 }
    }

    /// The call with this number.
    pub fn call(self, people: People, number: u64) -> Call {
        let asked = people.asked_in(number);
        match self {
            Row::Get => Call::Get { id: People::id(asked) },
            Row::FindOne => Call::FindOne { email: People::email(asked) },
            Row::FindOneInText => Call::FindOneInText { email: People::email(asked) },
            Row::Count => Call::Count { team: people.team(asked) },
            // The highest tenth is left out, so that enough documents follow.
            Row::FirstInOrder => Call::FirstInOrder { least_score: People::score(asked) * 9 / 10 },
            Row::FindTeam => Call::FindTeam { team: people.team(asked) },
            Row::Scan => Call::Scan { ending: People::name_ending(asked) },
            Row::CountUp => Call::CountUp { id: People::id(asked) },
            Row::Insert => Call::Insert(people.person(people.stored + number)),
            Row::Open => Call::Open { id: People::id(asked) },
            Row::InMemory => Call::InMemory(people.person(asked)),
        }
    }
}

impl Call {
    /// Whether an answer has as many results as this call must have.
    pub fn is_answered_by(&self, answer: &Answer) -> bool {
        match (self, answer) {
            (Call::FirstInOrder { .. }, Answer::Many(found)) => found.len() as u64 == FIRST,
            (Call::FindTeam { .. }, Answer::Many(found)) => found.len() as u64 == TEAM_SIZE,
            (_, Answer::Many(found)) => !found.is_empty(),
            (_, Answer::One(found)) => found.is_some(),
            (_, Answer::Count(count)) => *count == TEAM_SIZE,
            (_, Answer::Written) => true,
        }
    }

    /// The call that reads what this call has written, if it changes the stored database.
    pub fn read_back(&self) -> Option<Call> {
        match self {
            Call::CountUp { id } => Some(Call::Get { id: id.clone() }),
            Call::Insert(person) => Some(Call::FindOne { email: person.email.clone() }),
            _ => None,
        }
    }
}
