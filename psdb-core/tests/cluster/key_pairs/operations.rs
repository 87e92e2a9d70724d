//! Every operation that takes an idempotency key, with what it needs beforehand.
//!
//! Each one has two forms that differ in an argument. After [`Call::prepare`] it changes something
//! that [`state`] shows, whichever other operation has run before.

use std::time::Duration;

use psdb_core::client::{Expiry, Retention, Transaction};
use psdb_core::internal::protocol::{AccessChange, Hidden, Right};
use psdb_core::query::lambda;
use psdb_core::{Client, Database, DocumentId, Result};
use serde_json::json;

/// The keys among which a key is compared (`docs/errors.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Those of the writes of documents to one database.
    Documents,
    /// The names of transactions.
    Transactions,
    /// Those of all other writes of a user.
    Masters,
}

pub(super) const DOCUMENTS: [&str; 15] = [
    "insert",
    "insert_unique",
    "insert_many",
    "insert_many_unique",
    "update",
    "update_unique",
    "count_up",
    "replace",
    "delete",
    "update_many",
    "update_many_unique",
    "delete_many",
    "claim_unique",
    "claim_delete",
    "upsert_by",
];
pub(super) const TRANSACTIONS: [&str; 2] = ["insert_all_or_none", "transaction"];
/// The changes that are one request to the masters.
pub(super) const REQUESTS: [&str; 18] = [
    "create",
    "delete_database",
    "clear",
    "create_index",
    "drop_index",
    "deny_full_scan",
    "drop_rule",
    "acquire",
    "renew",
    "release",
    "create_user",
    "set_password",
    "grant",
    "revoke",
    "delete_user",
    "create_token",
    "revoke_token",
    "require_users",
];
/// The changes that the client makes with several requests.
pub(super) const LONG_CHANGES: [&str; 7] = [
    "unique_index",
    "set_rule",
    "set_expiry",
    "drop_expiry",
    "enable_feed",
    "disable_feed",
    "copy",
];

const HOUR: Duration = Duration::from_hours(1);

/// One operation with its target and its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) operation: &'static str,
    /// The database, after which its locks and users are named too.
    pub(super) target: &'static str,
    /// Selects one of two arguments.
    pub(super) form: u8,
}

/// What [`Call::prepare`] has learned for its call: a fencing token, or a time.
pub(super) type Prepared = u64;

/// Creates a database with a unique index and one document, unless it is there.
pub(super) async fn open(client: &Client, name: &str) -> Database {
    let database = client.open_or_create(name).shards(1).unique("email").await.expect("opens");
    database.update_one(&"any".into(), &json!({"n": 0})).upsert().await.expect("writes");
    database
}

impl Call {
    pub(super) fn scope(self) -> Scope {
        match self.operation {
            it if DOCUMENTS.contains(&it) => Scope::Documents,
            it if TRANSACTIONS.contains(&it) => Scope::Transactions,
            _ => Scope::Masters,
        }
    }

    /// Whether its two forms differ.
    pub(super) fn has_arguments(self) -> bool {
        !["delete_database", "clear", "drop_expiry", "disable_feed"].contains(&self.operation)
    }

    /// The database that it creates or changes; `None` for a lock or a user.
    pub(super) fn database(self) -> Option<String> {
        let others = &REQUESTS[REQUESTS.iter().position(|it| *it == "acquire")?..];
        match self.operation {
            it if others.contains(&it) => None,
            "create" => Some(self.made()),
            _ => Some(self.target.into()),
        }
    }

    /// The name of what it makes or changes: a database, a lock or a user.
    pub(super) fn made(self) -> String {
        format!("{}-{}", self.target, self.operation)
    }

    /// The id of its document, or the name of its index, rule or token.
    fn own(self) -> String {
        format!("{}_{}", self.operation, self.form)
    }

    pub(super) async fn prepare(self, client: &Client) -> Prepared {
        let (database, name, own) = (open(client, self.target).await, self.made(), self.own());
        let change = async |change| drop(client.change_access(change).await);
        match self.operation {
            "drop_index" => drop(database.create_index(&own).name(&own).await.expect("creates")),
            "drop_rule" => database.set_rule(&own, "lambda d: 'x' not in d").await.expect("sets"),
            "drop_expiry" => database.set_expiry(Expiry::at("ends")).await.expect("sets"),
            "disable_feed" | "copy" => {
                database.enable_feed(Retention::default()).await.expect("enables");
                tokio::time::advance(Duration::from_millis(5)).await;
                return client.now().0 - 2;
            }
            "renew" | "release" => {
                let name = format!("{name}{}", self.form);
                let held = client.locks().await.expect("lists").into_iter();
                return match held.into_iter().find(|lock| lock.name == name) {
                    Some(lock) => lock.token,
                    None => client.lock(&name).ttl(HOUR).acquire().await.expect("is free").token(),
                };
            }
            "set_password" | "grant" | "revoke" | "delete_user" | "create_token"
            | "revoke_token" | "require_users" => {
                let name = self.user();
                let rights = ["cluster", "read:f0", "read:f1"].map(right).into();
                let password = Hidden("$first$salt$hash".into());
                change(AccessChange::CreateUser { name: name.clone(), password, rights }).await;
                if self.operation == "revoke_token" {
                    change(self.new_token(name)).await;
                }
            }
            it if DOCUMENTS.contains(&it) && !it.starts_with("insert") && it != "upsert_by" => {
                let id = DocumentId::from(own);
                database.update_one(&id, &json!({"n": 0})).upsert().await.expect("writes");
            }
            _ => {}
        }
        0
    }

    /// Makes the call, and returns what a retry has to return too.
    pub(super) async fn run(self, client: &Client, prepared: Prepared) -> Result<String> {
        match self.scope() {
            Scope::Documents | Scope::Transactions => Box::pin(self.write(client)).await,
            Scope::Masters if self.database().is_some() => {
                Box::pin(self.administer(client, prepared)).await
            }
            Scope::Masters => Box::pin(self.lock_or_change_users(client, prepared)).await,
        }
    }

    async fn write(self, client: &Client) -> Result<String> {
        let (database, own) = (client.database(self.target), self.own());
        let (id, only) = (DocumentId::from(&*own), lambda("lambda d: d['_id'] == id"));
        let only = only.bind("id", &own);
        let (plain, unique) = (json!({"n": 1}), json!({"email": own}));
        let two = |email: bool| {
            let document = |id: String| json!({"_id": id, "email": email.then_some(&id)});
            [document(own.clone()), document(format!("{own}+"))]
        };
        match self.operation {
            "insert" => shown(database.insert_one(&json!({"_id": own})).await),
            "insert_unique" => shown(database.insert_one(&unique).await),
            "insert_many" => shown(database.insert_all(two(false)).await),
            "insert_many_unique" => shown(database.insert_all(two(true)).await),
            "update" => shown(database.update_one(&id, &plain).await),
            "update_unique" => shown(database.update_one(&id, &unique).returning_old().await),
            "count_up" => shown(database.update_one(&id, "lambda d: {'n': d['n'] + 1}").await),
            "replace" => shown(database.replace_one(&id, &plain).await),
            "delete" => shown(database.delete_one(&id).await),
            "update_many" => shown(database.update_many(only, &plain).await),
            "update_many_unique" => shown(database.update_many(only, &unique).await),
            "delete_many" => shown(database.delete_many(only).await),
            "claim_unique" => shown(database.find_one_and_update(only, &unique).await),
            "claim_delete" => shown(database.find_one_and_delete(only).await),
            "upsert_by" => shown(database.upsert_by("email", &unique).await),
            "insert_all_or_none" => shown(database.insert_all_or_none(two(true)).await),
            _ => {
                let name = self.target;
                let insert = async move |transaction: Transaction| {
                    transaction.database(name).insert_one(&json!({})).await.map(drop)
                };
                shown(client.transaction(insert).await)
            }
        }
    }

    async fn administer(self, client: &Client, time: Prepared) -> Result<String> {
        let (database, own, is_second) = (client.database(self.target), self.own(), self.form == 1);
        match self.operation {
            "create" => shown(client.create_database(&self.made()).shards(1).index(own).await),
            "delete_database" => shown(client.delete_database(self.target).await),
            "clear" => shown(client.clear_database(self.target).await),
            "create_index" => shown(database.create_index(own).await.map(|it| it.name)),
            "drop_index" => shown(database.drop_index(&own).await),
            "deny_full_scan" => shown(database.set_deny_full_scan(!is_second).await),
            "drop_rule" => shown(database.drop_rule(&own).await),
            "unique_index" => shown(database.create_index(own).unique().await.map(|it| it.name)),
            "set_rule" => {
                shown(database.set_rule("new", format!("lambda d: '{own}' not in d")).await)
            }
            "set_expiry" => shown(database.set_expiry(Expiry::at(own)).await),
            "drop_expiry" => shown(database.drop_expiry().await),
            "enable_feed" => {
                let retention = Retention { age: HOUR, bytes: (1 << 20) << self.form };
                shown(database.enable_feed(retention).await)
            }
            "disable_feed" => shown(database.disable_feed().await),
            _ => {
                let time = psdb_core::Timestamp(time + u64::from(self.form));
                shown(database.copy_at(time, &self.made()).await)
            }
        }
    }

    async fn lock_or_change_users(self, client: &Client, token: Prepared) -> Result<String> {
        let held = client.lock(&format!("{}{}", self.made(), self.form));
        let name = self.user();
        let password = Hidden(format!("$second$salt$hash{}", self.form));
        let change = match self.operation {
            "acquire" => {
                let lock = client.lock(&self.made()).ttl(HOUR / (1 + u32::from(self.form)));
                return shown(lock.acquire().await.map(|guard| guard.token()));
            }
            "renew" => return shown(held.ttl(HOUR / 4).renew(token).await.map(|it| it.token)),
            "release" => return shown(held.release(token).await),
            "create_user" => AccessChange::CreateUser { name, password, rights: [].into() },
            "set_password" => AccessChange::SetPassword { name, password },
            "grant" => AccessChange::Grant { name, right: right(&format!("write:f{}", self.form)) },
            "revoke" => {
                AccessChange::Revoke { name, right: right(&format!("read:f{}", self.form)) }
            }
            "delete_user" => AccessChange::DeleteUser { name },
            "create_token" => self.new_token(name),
            "revoke_token" => AccessChange::RevokeToken { user: name, name: self.own() },
            // It has no target, so that counts as an argument too.
            _ => AccessChange::Require(self.form == 0 && self.target == super::TARGET),
        };
        shown(client.change_access(change).await)
    }

    fn user(self) -> String {
        let form = if self.operation == "delete_user" { self.form } else { 0 };
        format!("{}{form}", self.made())
    }

    fn new_token(self, user: String) -> AccessChange {
        let mut hash = [self.form; 32];
        hash[..user.len()].copy_from_slice(user.as_bytes());
        AccessChange::CreateToken { user, name: self.own(), hash: Hidden(hash), lifetime: HOUR }
    }
}

/// Everything that a write can change.
pub(super) async fn state(client: &Client) -> Vec<String> {
    let mut state = vec![format!("users: {}", client.access().await.expect("lists").version)];
    for lock in client.locks().await.expect("lists") {
        let minutes = (lock.expires_at.0 - client.now().0).div_ceil(300_000) * 5;
        state.push(format!("lock {}: {} for {minutes} minutes", lock.name, lock.token));
    }
    for summary in client.list_databases().await.expect("every database is open") {
        let database = client.database(&summary.info.name);
        let constraints = database.constraints().await.expect("lists");
        let feed = database.feed_info().await.expect("answers").map(|feed| feed.retention);
        let all = database.find("lambda d: d['_id'] > ''").await.expect("finds");
        let documents: Vec<_> = all.try_collect().await.expect("reads");
        state.push(format!("{:?} {constraints:?} {feed:?} {documents:?}", summary.info));
    }
    state
}

fn right(text: &str) -> Right {
    Right::parse(text).expect("a right")
}

fn shown<T: std::fmt::Debug>(result: Result<T>) -> Result<String> {
    result.map(|value| format!("{value:?}"))
}
