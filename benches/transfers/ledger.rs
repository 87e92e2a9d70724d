//! The accounts, the transfers between them, and the balances that must result.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

/// Each account begins with so much that no transfer is refused. So each of them writes.
const OPENING_BALANCE: i64 = 1_000_000_000;
const MAX_AMOUNT: u64 = 100;
const BATCH: u64 = 1_000;

/// What every engine stores, and decodes its answers into.
#[derive(Debug, Serialize, Deserialize)]
pub struct Account {
    #[serde(rename = "_id")]
    pub id: String,
    pub owner: String,
    pub balance: i64,
}

/// An amount that goes from one account to another.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    from: u64,
    to: u64,
    amount: i64,
}

impl Transfer {
    /// The ids of the account that pays, and of the one that receives.
    pub fn ids(self) -> [String; 2] {
        [id(self.from), id(self.to)]
    }

    /// Returns both accounts with their new balances, in the order of their ids. `None` if the
    /// account that pays has too little. `accounts` may have any order.
    pub fn apply(self, accounts: Vec<Account>) -> Option<[Account; 2]> {
        let mut both: [Account; 2] = accounts.try_into().expect("both accounts exist");
        both.sort_unstable_by(|a, b| a.id.cmp(&b.id));

        let payer = usize::from(self.from > self.to);
        if both[payer].balance < self.amount {
            return None;
        }
        both[payer].balance -= self.amount;
        both[1 - payer].balance += self.amount;
        Some(both)
    }
}

/// What one engine has acknowledged. All ledgers draw the same transfers.
pub struct Ledger {
    balances: Vec<AtomicI64>,
    drawn: AtomicU64,
}

impl Ledger {
    pub fn new(accounts: u64) -> Ledger {
        let balances = (0..accounts).map(|_| AtomicI64::new(OPENING_BALANCE)).collect();
        Ledger { balances, drawn: AtomicU64::new(0) }
    }

    /// Returns a new random transfer between two of the first `accounts` accounts.
    pub fn draw(&self, accounts: u64) -> Transfer {
        let first = self.drawn.fetch_add(3, Ordering::Relaxed);
        let from = random(first) % accounts;
        let to = (from + 1 + random(first + 1) % (accounts - 1)) % accounts;
        Transfer { from, to, amount: 1 + (random(first + 2) % MAX_AMOUNT) as i64 }
    }

    /// Notes the answer to a transfer.
    pub fn record(&self, transfer: Transfer, is_committed: bool) {
        assert!(is_committed, "the balance is enough for {transfer:?}");
        self.balances[transfer.from as usize].fetch_sub(transfer.amount, Ordering::Relaxed);
        self.balances[transfer.to as usize].fetch_add(transfer.amount, Ordering::Relaxed);
    }

    /// Checks the total of all stored accounts, and that each transfer was applied exactly once.
    pub fn check(&self, engine: &str, mut stored: Vec<Account>) {
        let total: i64 = stored.iter().map(|account| account.balance).sum();
        assert_eq!(stored.len(), self.balances.len(), "{engine}: the number of accounts");
        assert_eq!(total, OPENING_BALANCE * self.balances.len() as i64, "{engine}: the total");

        stored.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        for (account, expected) in stored.iter().zip(&self.balances) {
            assert_eq!(account.balance, expected.load(Ordering::Relaxed), "{engine}: {account:?}");
        }
    }
}

/// The accounts before the first transfer, in the order of their ids.
pub fn opening_batches(accounts: u64) -> impl Iterator<Item = Vec<Account>> {
    let account = |number| Account {
        id: id(number),
        owner: format!("Customer {number}"),
        balance: OPENING_BALANCE,
    };
    let firsts = (0..accounts).step_by(BATCH as usize);
    firsts.map(move |first| (first..accounts.min(first + BATCH)).map(account).collect())
}

fn id(number: u64) -> String {
    format!("a{number:09}")
}

/// The `n`-th number of SplitMix64.
fn random(n: u64) -> u64 {
    let mut mixed = (n + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}
