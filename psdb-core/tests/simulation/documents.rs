//! Clients insert documents, most of them with an idempotency key. They try again through other
//! nodes while the outcome is unknown, and record each outcome. Each client is another user, and
//! all of them use the same keys.

use std::time::Duration;

use psdb_core::client::NamedRequest;
use psdb_core::cluster::invariants::Ledger;
use psdb_core::env::Task;
use psdb_core::internal::protocol::UserKey;
use psdb_core::{Client, DocumentId, Outcome};
use serde_json::json;

use crate::Setting;

const CLIENTS: u64 = 4;
const DATABASE: &str = "documents";

/// The clients. Each returns its outcomes.
pub(crate) struct Documents(Vec<Task<Ledger>>);

impl Documents {
    pub(crate) async fn start(setting: &Setting) -> Documents {
        let client = setting.cluster.client();
        client.create_database(DATABASE).shards(2).await.expect("creates");
        let writers = (0..CLIENTS).map(|n| setting.world.spawn(write(setting.clone(), n)));
        Documents(writers.collect())
    }

    /// Every acknowledged document is there, and none that was reported as not applied.
    pub(crate) async fn judge(self, setting: &Setting) {
        let mut ledger = Ledger::default();
        for task in self.0 {
            ledger.merge(task.await.expect("no client panics"));
        }
        let database = setting.cluster.client().database(DATABASE);
        ledger.verify(&database).await.unwrap_or_else(|breach| panic!("{breach}"));
    }
}

/// Inserts one document with an idempotency key. While the outcome is unknown, it tries again
/// through the client of another node.
async fn insert_with_key(
    setting: &Setting,
    clients: &[Client],
    key: &str,
    id: &str,
) -> Result<u64, Outcome> {
    let mut outcome = Outcome::NotApplied;
    for (attempt, client) in clients.iter().cycle().take(6).enumerate() {
        let name = NamedRequest::new(key, attempt > 0).expect("a name");
        let wait = Duration::from_millis([40, 150, 1_000][setting.world.random_below(3) as usize]);
        let client = client.with_timeout(wait).named(name);
        match client.database(DATABASE).insert_one(&json!({"_id": id})).await {
            Ok(inserted) => return Ok(inserted.version),
            Err(error) => outcome = error.outcome(),
        }
        if outcome == Outcome::NotApplied {
            break;
        }
    }
    Err(outcome)
}

async fn write(setting: Setting, writer: u64) -> Ledger {
    let mut ledger = Ledger::default();
    let clients = [(); 3].map(|()| setting.new_client().on_behalf_of(UserKey([writer as u8; 16])));
    for number in 0.. {
        if setting.is_over() {
            break;
        }

        let id = DocumentId::from(format!("w{writer}-{number}"));
        let outcome = if number % 4 > 0 {
            insert_with_key(&setting, &clients, &format!("order-{number}"), id.as_str()).await
        } else {
            let database = clients[0].database(DATABASE);
            let inserted = database.insert_one(&json!({"_id": id.as_str()})).await;
            inserted.map(|inserted| inserted.version).map_err(|error| error.outcome())
        };
        match outcome {
            Ok(version) => ledger.acknowledged(&id, version),
            Err(Outcome::Unknown) => ledger.uncertain(&id),
            // The document must not exist in the end. The ledger checks that.
            Err(Outcome::NotApplied) => {}
        }
        setting.pause(60).await;
    }
    ledger
}
