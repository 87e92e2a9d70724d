//! Clients move money between a few accounts in transactions, and add up all accounts in each way
//! of reading. The total never changes, not even in an attempt that is repeated.
//!
//! An account is `{"_id": "account-1-0", "round": 1, "balance": 100, "transfers": 0}`. It counts
//! its transfers, so one that is lost or applied twice shows although it keeps the total.
//!
//! The same workload runs in simulations and against a running cluster (`psdb verify`).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::client::{Client, Database, Document, Group, Transaction};
use crate::query::Aggregate;
use crate::types::{DocumentId, Outcome, Result, Value};
use crate::world::World;

/// What each account has at first. A balance may become negative.
const FIRST_BALANCE: i64 = 100;
/// How long a client waits between two reads at most, so that others come in between.
const LONGEST_DELAY: Duration = Duration::from_millis(3);

#[derive(Serialize, Deserialize)]
struct Account {
    #[serde(rename = "_id")]
    id: String,
    round: u64,
    balance: i64,
    transfers: u64,
}

/// Some accounts in one database. Clones are the same accounts.
#[derive(Clone, Debug)]
pub struct Bank {
    world: World,
    database: String,
    /// Distinguishes these accounts from earlier ones in the same database.
    round: u64,
    accounts: u64,
    findings: Arc<Findings>,
}

#[derive(Debug, Default)]
struct Findings {
    /// The transfers that have begun, and were not reported as not applied.
    possible: AtomicU64,
    committed: AtomicU64,
    audits: AtomicU64,
    violation: OnceLock<String>,
}

/// What the clients of a bank have shown.
#[derive(Debug, Default)]
pub struct Judgement {
    /// How many transfers were committed.
    pub transfers: u64,
    /// How many transfers have an unknown outcome.
    pub unknown: u64,
    /// How often all accounts were added up.
    pub audits: u64,
    /// The first contradiction.
    pub violation: Option<String>,
}

impl Bank {
    /// Inserts at least two accounts into an existing database.
    ///
    /// # Errors
    ///
    /// As for [`Database::insert_all_or_none`].
    pub async fn create(
        world: &World,
        database: &Database,
        round: u64,
        accounts: u64,
    ) -> Result<Bank> {
        let name = database.name().to_owned();
        let findings = Arc::default();
        let bank = Bank { world: world.clone(), database: name, round, accounts, findings };

        let mut all = Vec::new();
        for number in 0..accounts {
            let id = bank.id(number).to_string();
            all.push(Account { id, round, balance: FIRST_BALANCE, transfers: 0 });
        }
        database.insert_all_or_none(all).await?;
        Ok(bank)
    }

    fn id(&self, number: u64) -> DocumentId {
        DocumentId::from(format!("account-{}-{number}", self.round))
    }

    /// Makes one transfer or one audit. The future may be dropped at any moment.
    ///
    /// # Errors
    ///
    /// The error of the request. It is no violation.
    pub async fn use_once(&self, client: &Client) -> Result<()> {
        let database = client.database(&self.database);
        match self.world.random_below(13) {
            0 => self.audit("a query at one moment", &database.at_one_moment()).await,
            1 => {
                let snapshot = client.snapshot([&self.database]).await?;
                self.audit_by_ids("a snapshot", &snapshot.database(&self.database)).await?;
                self.audit("a query of a snapshot", &snapshot.database(&self.database)).await
            }
            2 => {
                let bank = self.clone();
                client.transaction(move |tx: Transaction| bank.clone().audit_within(tx)).await
            }
            3 => self.audit("a plain query", &database).await,
            4 => self.audit_by_sum(&database).await,
            5 => self.audit_all(&database).await,
            _ => {
                let Findings { possible, committed, .. } = &*self.findings;
                possible.fetch_add(1, Ordering::Relaxed);
                let from = self.world.random_below(self.accounts);
                let to = (from + 1 + self.world.random_below(self.accounts - 1)) % self.accounts;
                let bank = self.clone();
                let transfer = move |tx: Transaction| bank.clone().transfer(tx, from, to);

                let result = client.transaction(transfer).await;
                if result.is_ok() {
                    committed.fetch_add(1, Ordering::Relaxed);
                } else if result.as_ref().is_err_and(|e| e.outcome() == Outcome::NotApplied) {
                    possible.fetch_sub(1, Ordering::Relaxed);
                }
                result
            }
        }
    }

    /// Uses the bank until `is_over`, whatever fails. Waits for a random time up to
    /// `longest_pause` between two uses.
    pub async fn use_until(
        &self,
        client: Client,
        longest_pause: Duration,
        is_over: impl Fn() -> bool,
    ) {
        while !is_over() {
            // The outcome is counted, and `judge` tells whether enough was answered.
            drop(self.use_once(&client).await);
            self.pause(longest_pause).await;
        }
    }

    async fn transfer(self, tx: Transaction, from: u64, to: u64) -> Result<()> {
        let database = tx.database(&self.database);
        let amount = 1 + self.world.random_below(20) as i64;
        for (number, amount) in [(from, -amount), (to, amount)] {
            let id = self.id(number);
            let Some(document) = database.get(&id).await? else {
                self.note(format!("{id} was inserted and never deleted, and is lost"));
                return Ok(());
            };
            let mut account: Account = document.deserialize()?;
            account.balance += amount;
            account.transfers += 1;
            database.replace_one(&id, &account).await?;
            self.pause(LONGEST_DELAY).await;
        }

        if self.world.random_below(8) == 0 {
            self.audit("a query after own writes", &database).await?;
        }
        Ok(())
    }

    async fn audit_within(self, tx: Transaction) -> Result<()> {
        let database = tx.database(&self.database);
        if self.world.random_below(2) == 0 {
            self.audit("a query of a transaction", &database).await
        } else {
            self.audit_by_ids("a transaction", &database).await
        }
    }

    /// Adds up what one query of `database` finds. `reader` names it in a violation.
    ///
    /// # Errors
    ///
    /// As for [`Database::find`].
    pub async fn audit(&self, reader: &str, database: &Database) -> Result<()> {
        self.add_up(reader, &self.find(database).await?).map(drop)
    }

    /// Lets the shards add up.
    async fn audit_by_sum(&self, database: &Database) -> Result<()> {
        let sums = database.group("lambda d: d['round']", Aggregate::sum("lambda d: d['balance']"));
        let sums = sums.filter("lambda d: d.get('round') == number").bind("number", &self.round);
        let sums: Vec<Group> = sums.await?.try_collect().await?;

        self.findings.audits.fetch_add(1, Ordering::Relaxed);
        let right = Value::from(FIRST_BALANCE * self.accounts as i64);
        if !sums.iter().map(|group| &group.value).eq([&right]) {
            self.note(format!("a sum saw the totals {sums:?}, not {right:?}"));
        }
        Ok(())
    }

    /// Reads all documents, as an export does.
    async fn audit_all(&self, database: &Database) -> Result<()> {
        let mut found: Vec<Document> = database.find_all().await?.try_collect().await?;
        let own = format!("account-{}-", self.round);
        found.retain(|document| document.id().as_str().starts_with(&own));
        self.add_up("an export", &found).map(drop)
    }

    async fn audit_by_ids(&self, reader: &str, database: &Database) -> Result<()> {
        let mut found = Vec::new();
        for number in 0..self.accounts {
            found.extend(database.get(&self.id(number)).await?);
            self.pause(LONGEST_DELAY).await;
        }
        self.add_up(reader, &found).map(drop)
    }

    async fn find(&self, database: &Database) -> Result<Vec<Document>> {
        let find = database.find("lambda d: d.get('round') == number").bind("number", &self.round);
        find.await?.try_collect().await
    }

    /// Checks the total, and returns how many transfers the accounts have counted.
    fn add_up(&self, reader: &str, found: &[Document]) -> Result<u64> {
        let mut total = 0;
        let mut transfers = 0;
        for document in found {
            let account: Account = document.deserialize()?;
            total += account.balance;
            transfers += account.transfers;
        }

        self.findings.audits.fetch_add(1, Ordering::Relaxed);
        let right = FIRST_BALANCE * self.accounts as i64;
        if total != right || found.len() as u64 != self.accounts {
            let found: Vec<String> = found.iter().map(Document::to_json).collect();
            let found = found.join("\n");
            self.note(format!("{reader} saw a total of {total}, not {right}:\n{found}"));
        }
        Ok(transfers / 2)
    }

    /// The first contradiction so far.
    pub fn violation(&self) -> Option<String> {
        self.findings.violation.get().cloned()
    }

    /// Reads the accounts once more, after all clients have ended.
    ///
    /// # Errors
    ///
    /// As for [`Database::find`], unless there is a violation already.
    pub async fn judge(&self, client: &Client) -> Result<Judgement> {
        let Findings { possible, committed, audits, .. } = &*self.findings;
        let least = committed.load(Ordering::Relaxed);
        let most = possible.load(Ordering::Relaxed);
        if self.violation().is_none() {
            let found = self.find(&client.database(&self.database).at_one_moment()).await?;
            let stored = self.add_up("the last reader", &found)?;
            if !(least..=most).contains(&stored) {
                self.note(format!(
                    "{stored} transfers are stored, but {least} to {most} were made"
                ));
            }
        }

        let audits = audits.load(Ordering::Relaxed);
        Ok(Judgement {
            transfers: least,
            unknown: most - least,
            audits,
            violation: self.violation(),
        })
    }

    fn note(&self, violation: String) {
        self.findings.violation.get_or_init(|| violation);
    }

    async fn pause(&self, longest: Duration) {
        self.world.sleep(longest.mul_f64(self.world.env().random_unit())).await;
    }
}
