//! The operations that clients repeat, and their documents.

use serde_json::{Value, json};

/// How many documents there are for reads and updates.
pub const STORED: u64 = 10_000;

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Insert,
    Update,
    Get,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Operation::Insert => "insert",
            Operation::Update => "update",
            Operation::Get => "get",
        }
    }
}

/// A document of 1 KB.
pub fn document() -> Value {
    json!({"name": "Ada Lovelace", "role": "Dev", "n": 0, "text": "x".repeat(950)})
}

/// The id of a stored document. Numbers that follow each other have ids that are far apart.
pub fn stored_id(number: u64) -> String {
    format!("stored-{:05}", number * 7_919 % STORED)
}
