//! Clients read and write a few documents, and record what they were answered. Then the checker for
//! linearizability judges it.
//!
//! Each document is a register: `{"_id": "register-0", "value": 41}`. Every value is written once.
//! So its version stands for its value, and a write with `if_version` is a compare-and-set.
//!
//! The same workload runs in simulations and against a running cluster (`psdb verify`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use serde::Serialize;

use super::linearizability::{
    History, Operation, Register, RegisterAnswer, RegisterCall, Violation, check,
};
use crate::client::{Client, Database, Document};
use crate::sorted::SortedSet;
use crate::types::{DocumentId, Error, Outcome, Result, Value};
use crate::world::World;

/// Now and then a client only reads, this many times. A write would make it leave a leader that is
/// cut off, before that could return an old value.
const READS_IN_A_ROW: u64 = 150;

/// The content of a register.
#[derive(Serialize)]
struct Content {
    value: i64,
}

type RegisterOperation = Operation<RegisterCall, RegisterAnswer>;

/// Some registers in one database. Clones are the same registers.
#[derive(Clone, Debug)]
pub struct Registers {
    database: String,
    /// Distinguishes these registers from earlier ones in the same database.
    round: u64,
    histories: Vec<History<RegisterCall, RegisterAnswer>>,
    next_value: Arc<AtomicI64>,
}

/// What the operations on some registers have shown.
#[derive(Debug)]
pub struct Judgement {
    /// How many operations were answered.
    pub answered: usize,
    /// How many operations have an unknown outcome.
    pub unknown: usize,
    /// The first register that is not linearizable, and why. A write of -1 stands for one of
    /// unknown outcome whose value no client has seen.
    pub violation: Option<(DocumentId, Violation<Register>)>,
}

impl Registers {
    /// Inserts `count` registers into an existing database.
    ///
    /// # Errors
    ///
    /// As for [`Database::insert_one`].
    pub async fn create(client: &Client, database: &str, round: u64, count: usize) -> Result<Self> {
        let histories = (0..count).map(|_| History::default()).collect();
        let next_value = Arc::new(AtomicI64::new(1));
        let registers = Registers { database: database.to_owned(), round, histories, next_value };

        let database = client.database(database);
        for register in 0..count {
            let id = registers.id(register);
            database.insert_json(&format!(r#"{{"_id": "{id}", "value": 0}}"#)).await?;
        }
        Ok(registers)
    }

    fn id(&self, register: usize) -> DocumentId {
        DocumentId::from(format!("register-{}-{register}", self.round))
    }

    /// Uses random registers through `client` until `is_over`. Waits for a random time up to
    /// `longest_pause` between two operations.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] when a register is lost, or has no number.
    pub async fn use_until(
        &self,
        world: &World,
        (name, client): (&str, Client),
        longest_pause: Duration,
        is_over: impl Fn() -> bool,
    ) -> Result<()> {
        let mut user = User {
            name,
            database: client.database(&self.database),
            registers: self,
            seen: vec![None; self.histories.len()],
        };
        let mut only_reads = 0_u64;
        while !is_over() {
            only_reads = match only_reads {
                0 if world.random_below(READS_IN_A_ROW) == 0 => READS_IN_A_ROW,
                left => left.saturating_sub(1),
            };
            let choice = if only_reads > 0 { 0 } else { world.random_below(4) };
            let register = world.random_below(self.histories.len() as u64) as usize;
            user.use_one(register, choice).await?;
            world.sleep(longest_pause.mul_f64(world.env().random_unit())).await;
        }
        Ok(())
    }

    /// Reads each register once more and checks everything that was recorded.
    ///
    /// # Errors
    ///
    /// As for [`Database::get`], and as for [`Registers::use_until`].
    pub async fn judge(&self, client: &Client) -> Result<Judgement> {
        let database = client.database(&self.database);
        let mut judgement = Judgement { answered: 0, unknown: 0, violation: None };
        for (register, history) in self.histories.iter().enumerate() {
            let id = self.id(register);
            let read = history.call("the last reader", RegisterCall::Read);
            let document = database.get(&id).await?;
            let (value, _) = content(&id, document)?;
            history.answer(read, RegisterAnswer::Value(Some(value)));

            let operations = merge_unseen(history.operations());
            let answered = operations.iter().filter(|operation| operation.answer.is_some()).count();
            judgement.answered += answered;
            judgement.unknown += operations.len() - answered;
            if judgement.violation.is_none() {
                let violation = check(&Register { initial: Some(0) }, &operations).err();
                judgement.violation = violation.map(|violation| (id, violation));
            }
        }
        Ok(judgement)
    }
}

/// Gives one value to all writes of unknown outcome whose values no client has seen. No answer can
/// tell them apart, so the verdict stays. Otherwise each of them could explain each refused
/// compare-and-set, and the checker would try all combinations.
fn merge_unseen(mut operations: Vec<RegisterOperation>) -> Vec<RegisterOperation> {
    let seen = operations.iter().filter_map(|it| match (&it.call, &it.answer) {
        (RegisterCall::CompareAndSet { expected, .. }, _) => Some(*expected),
        (_, Some(RegisterAnswer::Value(value))) => *value,
        _ => None,
    });
    let seen: SortedSet<i64> = seen.collect();
    let unseen = (1..=i64::MAX).map(|n| -n).find(|value| !seen.contains(value)).unwrap_or(i64::MIN);

    for operation in operations.iter_mut().filter(|operation| operation.answer.is_none()) {
        if let RegisterCall::Write(new) | RegisterCall::CompareAndSet { new, .. } =
            &mut operation.call
            && !seen.contains(new)
        {
            *new = unseen;
        }
    }
    operations
}

/// The value and the version of a register.
fn content(id: &DocumentId, document: Option<Document>) -> Result<(i64, u64)> {
    let value = document.as_ref().and_then(|document| document.get("value"));
    match (document, value) {
        (Some(document), Some(Value::Int(value))) => Ok((value as i64, document.version())),
        (found, _) => Err(Error::Corrupt {
            path: format!("document {id}"),
            offset: 0,
            reason: match found {
                Some(found) => format!("it has no number: {found}"),
                None => "it was inserted and never deleted, and is lost".to_owned(),
            },
        }),
    }
}

/// One client of the registers.
struct User<'a> {
    name: &'a str,
    database: Database,
    registers: &'a Registers,
    /// The value and the version that this client has read last from each register.
    seen: Vec<Option<(i64, u64)>>,
}

impl User<'_> {
    /// Reads, writes or sets a register; `choice` is from 0 to 3.
    async fn use_one(&mut self, register: usize, choice: u64) -> Result<()> {
        let id = self.registers.id(register);
        let history = &self.registers.histories[register];
        if choice < 2 {
            let call = history.call(self.name, RegisterCall::Read);
            match self.database.get(&id).await {
                Ok(document) => {
                    let (value, version) = content(&id, document)?;
                    self.seen[register] = Some((value, version));
                    history.answer(call, RegisterAnswer::Value(Some(value)));
                }
                // A read without an answer says nothing.
                Err(_) => history.remove(call),
            }
            return Ok(());
        }

        let new = self.registers.next_value.fetch_add(1, Ordering::Relaxed);
        let update = self.database.update_one(&id, &Content { value: new });
        let (call, update) = match self.seen[register].filter(|_| choice == 2) {
            Some((expected, version)) => {
                (RegisterCall::CompareAndSet { expected, new }, update.if_version(version))
            }
            None => (RegisterCall::Write(new), update),
        };
        let call = history.call(self.name, call);
        match update.await {
            Ok(_) => history.answer(call, RegisterAnswer::Done),
            // It stays in the history, without an answer.
            Err(error) if error.outcome() == Outcome::Unknown => {}
            Err(Error::VersionConflict { .. }) => history.answer(call, RegisterAnswer::Different),
            Err(_not_applied) => history.remove(call),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! Proves that many writes of unknown outcome are judged at once, and each counts once.

    use super::*;

    #[test]
    fn each_unseen_write_explains_one_refusal() {
        for (refusals, is_linearizable) in [(60, true), (61, false)] {
            let history = History::default();
            for value in 1_000..1_060 {
                let _unknown = history.call("ada", RegisterCall::Write(value));
            }
            for expected in 1..=refusals {
                let write = history.call("bob", RegisterCall::Write(expected));
                history.answer(write, RegisterAnswer::Done);
                let set = history.call("bob", RegisterCall::CompareAndSet { expected, new: 0 });
                history.answer(set, RegisterAnswer::Different);
            }
            let verdict = check(&Register::default(), &merge_unseen(history.operations()));
            assert_eq!(verdict.is_ok(), is_linearizable);
        }
    }
}
