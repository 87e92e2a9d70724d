//! One client creates databases and deletes them again. An acknowledged change is seen by all
//! later requests, also by those of other clients. An idempotency key names one change.

use std::collections::BTreeMap;

use psdb_core::client::{Expiry, NamedRequest};
use psdb_core::env::Task;
use psdb_core::{Client, Database, Error, Outcome};
use serde_json::json;

use crate::Setting;
use crate::repeater::Repeater;

/// The client. It returns the databases that exist or not; `None` if that is unknown.
pub(crate) struct Catalog(Task<BTreeMap<String, Option<bool>>>);

impl Catalog {
    pub(crate) fn start(setting: &Setting) -> Catalog {
        Catalog(setting.world.spawn(change(setting.clone())))
    }

    pub(crate) async fn judge(self, setting: &Setting) {
        let expected = self.0.await.expect("the client does not panic");
        let databases = setting.cluster.new_client().list_databases().await.expect("lists");
        let exists = |name: &str| databases.iter().any(|database| database.info.name == name);
        for (name, is_there) in expected {
            if let Some(is_there) = is_there {
                assert_eq!(exists(&name), is_there, "database {name}");
            }
        }
    }
}

/// What a change has done: whether the database exists now, if that is known.
fn after<T>(changed: Result<T, Error>, exists: bool) -> Option<bool> {
    match changed.map(drop).map_err(|error| error.outcome()) {
        Ok(()) => Some(exists),
        Err(Outcome::NotApplied) => Some(!exists),
        Err(Outcome::Unknown) => None,
    }
}

async fn change(setting: Setting) -> BTreeMap<String, Option<bool>> {
    let mut databases = BTreeMap::new();
    let client = setting.new_client();
    for number in 0.. {
        if setting.is_over() {
            break;
        }
        setting.pause(1_500).await;

        let name = format!("passing-{number}");
        let created = keyed(&client, &name).create_database(&name).index("n").await;
        let mut exists = after(created, true);
        if exists == Some(true) {
            let database = setting.new_client().database(&name);
            match database.insert_one(&json!({"n": number})).await {
                Err(error) if error.is_not_found() => panic!("{name} was created: {error}"),
                _ => {}
            }
            if number % 2 > 0 {
                reuse_keys(&setting, &client, &name).await;
            }
            if number % 3 > 0 {
                exists = after(client.delete_database(&name).await, false);
            }
        }
        databases.insert(name, exists);
    }
    databases
}

/// Sets expiry under a key. Then tries to delete the database with that key, and with the key of
/// its creation.
async fn reuse_keys(setting: &Setting, client: &Client, name: &str) {
    let second = format!("{name}-expiry");
    let expire = |database: Database| async move { database.set_expiry(Expiry::at("at")).await };
    let is_set = Repeater::new(setting, name).send(&second, expire).await.is_some();

    for key in [name].into_iter().chain(is_set.then_some(second.as_str())) {
        match keyed(client, key).delete_database(name).await {
            Err(Error::KeyReused) => {}
            Err(error) if error.is_retryable() => {}
            other => panic!("a deletion with the used key {key}: {other:?}"),
        }
    }
    if let Ok(constraints) = client.database(name).constraints().await {
        assert!(!is_set || constraints.expiry.is_some(), "{name} has lost its expiry");
    }
}

fn keyed(client: &Client, key: &str) -> Client {
    client.named(NamedRequest::new(key, false).expect("it is a valid key"))
}
