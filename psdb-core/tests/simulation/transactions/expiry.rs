//! Clients insert tickets that expire within two seconds, and keep some of them: one by a plain
//! update, or two in a transaction. The clocks of the workers differ a little, and that of one
//! worker is sometimes so far ahead that all tickets are due by it.
//!
//! A ticket that is gone never comes back, one that was kept stays, and all others are gone in the
//! end. The stage compares the replicas all the time.

use std::cell::RefCell;
use std::time::Duration;

use psdb_core::client::{Expiry, TimeUnit};
use psdb_core::world::FaultClass;
use psdb_core::{Client, DocumentId, Error, Result, Timestamp, Transaction, lambda};
use serde_json::json;

use super::stage::{Stage, WORKERS};
use crate::{all_documents, eventually};

const DATABASE: &str = "tickets";
/// Longer than a seed lasts.
const KEPT_FOR: Duration = Duration::from_mins(30);
const WRONG_BY: Duration = Duration::from_hours(1);

/// What clients were told about a ticket that was inserted.
#[derive(Clone, Debug)]
struct Ticket {
    id: DocumentId,
    is_kept: bool,
    is_gone: bool,
}

struct Tickets<'a> {
    stage: &'a Stage,
    all: RefCell<Vec<Ticket>>,
}

pub(super) async fn run(stage: &Stage) {
    let database =
        stage.client().create_database(DATABASE).shards(stage.shards).await.expect("creates");
    // Texts mean the same times in each unit.
    let unit = if stage.one_in(2) { TimeUnit::Seconds } else { TimeUnit::Milliseconds };
    database.set_expiry_in(Expiry::at("expires"), unit).await.expect("sets it");
    let tickets = Tickets { stage, all: RefCell::default() };

    // Such small differences count as right clocks, so each leader goes on deleting.
    for worker in WORKERS.into_iter().filter(|_| !stage.is_embedded) {
        let ahead = Duration::from_millis(stage.below(1_000));
        stage.setting.cluster.set_clock_ahead(worker, ahead).await.expect("it exists");
    }
    // Several wrong clocks may delete early, so only this one is wrong.
    stage.forbid(FaultClass::ClockStep);
    let step_clock = async {
        let worker = WORKERS[stage.below(3) as usize];
        while !stage.is_embedded && stage.next_turn().await {
            let ahead = if stage.one_in(2) { WRONG_BY } else { Duration::ZERO };
            stage.setting.cluster.set_clock_ahead(worker, ahead).await.expect("it exists");
            stage.setting.pause(3_000).await;
        }
    };
    stage.under_faults(async |_, client| tickets.use_once(&client).await, step_clock).await;

    stage.setting.world.sleep(Duration::from_secs(2)).await;
    let now = tickets.time_in(Duration::ZERO);
    let is_due = lambda("lambda d: d['expires'] < now").bind("now", &now);
    let are_gone = async || database.count(is_due.clone()).await.expect("counts").count == 0;
    eventually(&stage.setting, "due tickets are deleted", are_gone).await;

    let left = all_documents(&stage.setting, DATABASE).await;
    let all = tickets.all.take();
    for ticket in &all {
        let is_right =
            if left.contains_key(&ticket.id) { !ticket.is_gone } else { !ticket.is_kept };
        assert!(is_right, "{ticket:?} is {:?}", left.get(&ticket.id));
    }
    println!("expiry: {} of {} tickets are left", left.len(), all.len());
}

impl Tickets<'_> {
    fn time_in(&self, time: Duration) -> String {
        let now = self.stage.setting.world.env().now();
        Timestamp(now.as_millis() + time.as_millis() as u64).to_string()
    }

    /// The place of one of the newest tickets, and what is known about it now.
    fn any(&self) -> (usize, Ticket) {
        let all = self.all.borrow();
        let place = all.len() - 1 - self.stage.below(all.len().min(25) as u64) as usize;
        (place, all[place].clone())
    }

    /// Notes an answer to a request that began when `before` was known.
    fn note(&self, (place, before): &(usize, Ticket), is_there: bool) {
        assert!(if is_there { !before.is_gone } else { !before.is_kept }, "{before:?}: {is_there}");
        self.all.borrow_mut()[*place].is_gone |= !is_there;
    }

    async fn use_once(&self, client: &Client) -> Result<()> {
        let database = client.database(DATABASE);
        if self.all.borrow().is_empty() || self.stage.one_in(3) {
            let expires = self.time_in(Duration::from_millis(self.stage.below(2_000)));
            let id = database.insert_one(&json!({"expires": expires})).await?.id;
            self.all.borrow_mut().push(Ticket { id, is_kept: false, is_gone: false });
            return Ok(());
        }

        let tickets = [self.any(), self.any()];
        let first = &tickets[0];
        let keep = json!({"expires": self.time_in(KEPT_FOR)});
        let (kept, result) = match self.stage.below(6) {
            0 => (&tickets[..1], database.update_one(&first.1.id, &keep).await.map(drop)),
            1 => {
                let keep_both = async |tx: Transaction| {
                    for (_, ticket) in &tickets {
                        tx.database(DATABASE).update_one(&ticket.id, &keep).await?;
                    }
                    self.stage.linger().await;
                    Ok(())
                };
                (&tickets[..], client.transaction(keep_both).await)
            }
            _ => {
                self.note(first, database.get(&first.1.id).await?.is_some());
                return Ok(());
            }
        };

        if matches!(result, Err(Error::DocumentNotFound { .. })) {
            assert!(kept.iter().any(|(_, ticket)| !ticket.is_kept), "one of {kept:?} is gone");
            return Ok(());
        }
        result?;
        for ticket in kept {
            self.note(ticket, true);
            self.all.borrow_mut()[ticket.0].is_kept = true;
        }
        Ok(())
    }
}
