//! Clients write a few documents of two databases in every way, and record what they were told.
//!
//! Each write stores a new number in the field `n`. Its remainder is the colour of the document,
//! which filters ask for.

use std::cell::{Cell, RefCell};

use psdb_core::testing::feed::{Effect, Event, Write, check_writes};
use psdb_core::testing::serializability::End;
use psdb_core::{Client, Database, DocumentId, Error, Result, Timestamp, Transaction, lambda};
use serde_json::json;

use super::{COLOURS, DATABASES, ITEMS, Received, assert_holds};
use crate::transactions::stage::{Stage, end_of};
use crate::{assert_no_mistake, number};

const OLDER_OF_COLOUR: &str = "lambda d: d['n'] % colours == colour and d['n'] < n";

pub(super) struct Writers<'a> {
    stage: &'a Stage,
    /// How many ids each database has.
    ids: u64,
    attempts: RefCell<Vec<Attempt>>,
    /// The number of each `update_many` with a known outcome, and how many documents it changed.
    sweeps: RefCell<Vec<(u64, u64)>>,
    clears: RefCell<Vec<End>>,
}

/// A plain write or one attempt of a transaction. Each effect has the name of its database.
struct Attempt {
    effects: Vec<(&'static str, Effect<DocumentId, u64>)>,
    end: End,
}

impl<'a> Writers<'a> {
    pub(super) fn new(stage: &'a Stage) -> Self {
        Writers {
            stage,
            ids: 6 << stage.below(3),
            attempts: RefCell::default(),
            sweeps: RefCell::default(),
            clears: RefCell::default(),
        }
    }

    pub(super) fn any_id(&self) -> DocumentId {
        self.stage.below(self.ids).to_string().into()
    }

    pub(super) async fn write_once(&self, client: &Client) -> Result<()> {
        let items = client.database(ITEMS);
        let result = match self.stage.below(20) {
            0..9 => self.transaction(client).await,
            9..17 => self.store(&items).await,
            17 => self.delete(&items).await,
            _ => self.sweep(&items).await,
        };
        match result {
            Err(Error::DocumentExists { .. } | Error::DocumentNotFound { .. }) => Ok(()),
            other => other,
        }
    }

    /// Clears the items now and then, while the others write.
    pub(super) async fn clear_sometimes(&self) {
        while self.stage.next_turn().await {
            self.stage.setting.pause(200).await;
            let result = self.stage.client().clear_database(ITEMS).await;
            self.clears.borrow_mut().push(end_of(&result.inspect_err(assert_no_mistake)));
            self.stage.setting.pause(if self.stage.one_in(3) { 10 } else { 5_000 }).await;
        }
    }

    /// Compares all events of a database with what the writers were told.
    pub(super) fn judge(&self, database: &str, whole: &Received) {
        let write = |attempt: &Attempt| {
            let effects = attempt.effects.iter().filter(|(name, _)| *name == database);
            Write { effects: effects.map(|(_, effect)| effect.clone()).collect(), end: attempt.end }
        };
        let writes: Vec<_> = self.attempts.borrow().iter().map(write).collect();
        assert_holds(database, check_writes(whole, &writes, |document| number(document, "n")));
        if database != ITEMS {
            return;
        }

        let events = whole.batches.iter().flatten();
        let stored = events.clone().filter_map(|event| match event {
            Event::Change { after: Some(after), .. } => Some(number(after, "n")),
            _ => None,
        });
        let stored: Vec<u64> = stored.collect();
        for (n, modified) in self.sweeps.borrow().iter() {
            let arrived = stored.iter().filter(|other| *other == n).count() as u64;
            assert_eq!(arrived, *modified, "the events of update_many {n}");
        }

        let clears = self.clears.borrow();
        let least = clears.iter().filter(|end| **end == End::Committed).count();
        let most = clears.iter().filter(|end| **end != End::Aborted).count();
        let arrived = events.filter(|event| **event == Event::Clear).count();
        assert!((least..=most).contains(&arrived), "{arrived} events for the clears {clears:?}");
    }

    /// Records an attempt. Its outcome is unknown until it ends, so its client may be dropped.
    fn begin(&self, effects: Vec<(&'static str, Effect<DocumentId, u64>)>) -> usize {
        let mut attempts = self.attempts.borrow_mut();
        attempts.push(Attempt { effects, end: End::Unknown });
        attempts.len() - 1
    }

    fn end(&self, place: usize, end: End) {
        self.attempts.borrow_mut()[place].end = end;
    }

    async fn store(&self, items: &Database) -> Result<()> {
        let id = self.any_id();
        let n = self.stage.next_number();
        let place = self.begin(vec![(ITEMS, Effect::Stores(id.clone(), n))]);
        let soon = self.stage.setting.world.env().now().as_millis() + self.stage.below(500);
        let expiring = json!({"n": n, "expires": Timestamp(soon).to_string()});
        // Some documents are too large for a leaf.
        let text = "x".repeat(if self.stage.one_in(8) { 3_000 } else { 100 });

        let result = match self.stage.below(5) {
            0 => items.insert_one(&json!({"_id": id.to_string(), "n": n})).await.map(drop),
            1 => items.update_one(&id, &json!({"n": n})).await.map(drop),
            2 => items.update_one(&id, "lambda d: {'n': n}").bind("n", &n).await.map(drop),
            3 => items.replace_one(&id, &expiring).upsert().await.map(drop),
            _ => items.replace_one(&id, &json!({"n": n, "text": text})).upsert().await.map(drop),
        };
        self.end(place, end_of(&result));
        result
    }

    async fn delete(&self, items: &Database) -> Result<()> {
        let id = self.any_id();
        let old = items.delete_one(&id).returning_old().await?.expect("it was deleted");
        let place = self.begin(vec![(ITEMS, Effect::Removes(id, number(&old, "n")))]);
        self.end(place, End::Committed);
        Ok(())
    }

    async fn sweep(&self, items: &Database) -> Result<()> {
        let n = self.stage.next_number();
        let filter = lambda(OLDER_OF_COLOUR).bind("colours", &COLOURS).bind("n", &n);
        let filter = filter.bind("colour", &self.stage.below(COLOURS));
        if self.stage.one_in(4) {
            return items.delete_many(filter).await.map(drop);
        }

        let modified = items.update_many(filter, &json!({"n": n})).await?.modified;
        self.sweeps.borrow_mut().push((n, modified));
        Ok(())
    }

    async fn transaction(&self, client: &Client) -> Result<()> {
        let target = |_| (DATABASES[usize::from(self.stage.one_in(4))], self.any_id());
        let mut targets: Vec<_> = (0..2 + self.stage.below(2)).map(target).collect();
        targets.sort();
        targets.dedup();

        let place = Cell::new(None);
        let attempt = async |tx: Transaction| {
            if let Some(repeated) = place.take() {
                self.end(repeated, End::Aborted);
            }
            let mut effects = Vec::new();
            for (name, id) in &targets {
                effects.extend(self.step(&tx.database(name), id).await?.map(|it| (*name, it)));
            }
            place.set(Some(self.begin(effects)));
            Ok(())
        };
        let result = client.transaction(attempt).await;
        if let Some(last) = place.get() {
            self.end(last, end_of(&result));
        }
        result
    }

    /// Uses one document in a transaction. Some steps change nothing.
    async fn step(
        &self,
        database: &Database,
        id: &DocumentId,
    ) -> Result<Option<Effect<DocumentId, u64>>> {
        match (self.stage.below(8), database.get(id).await?) {
            (0, _) => Ok(None),
            (1, Some(old)) => {
                database.delete_one(id).await?;
                Ok(Some(Effect::Removes(id.clone(), number(&old, "n"))))
            }
            (1, None) => {
                database.insert_one(&json!({"_id": id.to_string(), "n": 0})).await?;
                database.delete_one(id).await.map(|_| None)
            }
            _ => {
                let n = self.stage.next_number();
                database.replace_one(id, &json!({"n": n})).upsert().await?;
                Ok(Some(Effect::Stores(id.clone(), n)))
            }
        }
    }
}
