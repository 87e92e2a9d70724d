//! Proves that fields can be indexed whatever their names are, and that the index which `explain`
//! advises helps. An older node would take such a name for another field, so it is detected before
//! it builds an index.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use psdb_core::codec::frame;
use psdb_core::protocol::{Reply, ShardRequest, ShardResponse};
use psdb_core::query::PlanTree;
use psdb_core::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::{Address, Client, ClientOptions, Cluster, Code, Database, Error, FieldPath, Value};
use serde_json::json;

use crate::three_and_three;

const NAMES: [&str; 8] =
    ["zip.code", "a,b", "first name", "it's", "5\" wide", "\"x\"", "$HOME", "tab\there"];

/// The fields of the command that a plan advises, read as this shell and other shells read them.
fn advised(plan: &PlanTree) -> Option<Vec<String>> {
    let Some(Value::String(advice)) = plan.find("scan")?.get("advice") else { return None };
    let command = advice.strip_suffix(" would help").expect("it says so");
    let command = &command[1..command.len() - 1];

    let argument = command.strip_prefix("index create ").expect("a command");
    let inside = argument.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let word = inside.unwrap_or(argument);
    assert!(!word.contains('\''), "one word: {command}");

    let fields = FieldPath::split_list(word).expect("a list of fields");
    Some(fields.into_iter().map(str::to_owned).collect())
}

async fn filled(database: &Database, name: &str) {
    let documents = (0..60).map(|n| json!({name: n % 20, "in": {name: n % 30}}));
    database.insert_many(documents.collect::<Vec<_>>()).await.expect("inserts");
}

/// For fields with unusual names, `explain` advises an index that the query then uses.
#[tokio::test]
async fn the_index_that_explain_advises_helps_whatever_the_name_is() {
    let cluster = Cluster::memory().await.expect("opens");
    for (number, name) in NAMES.into_iter().enumerate() {
        let fields = cluster.client().create_database(&format!("d{number}")).shards(2);
        let fields = fields.await.expect("creates");
        filled(&fields, name).await;

        let key = Value::String(name.to_owned()).to_json();
        for (lambda, count) in
            [(format!("lambda d: d[{key}] == 3"), 3), (format!("lambda d: d['in'][{key}] == 3"), 2)]
        {
            let plan = fields.find(lambda.clone()).explain().await.expect("explains");
            let wanted = advised(&plan).unwrap_or_else(|| panic!("{name}: no advice in\n{plan}"));
            let index = fields.create_index_on(wanted.clone()).await.expect("is built");
            assert_eq!(index.entries, 60);

            let plan = fields.find(lambda.clone()).explain().await.expect("explains");
            assert!(plan.find("index").is_some(), "{name}: {wanted:?} does not help\n{plan}");
            assert_eq!(fields.count(lambda).await.expect("counts").count, count, "{name}");

            // Creating the index again with the fields as they are listed changes nothing.
            let listed = fields.list_indexes().await.expect("lists").pop().expect("there is one");
            let again = fields.create_index_on(listed.fields.clone()).name(listed.name.as_str());
            assert_eq!(again.await.expect("is there").fields, listed.fields, "{name}");
        }

        let known = cluster.client().get_database(&format!("d{number}")).await.expect("is there");
        let shown = known.indexes.iter().flat_map(|index| &index.fields);
        assert!(shown.clone().all(|field| !field.contains('\0')), "{known:?}");
    }
}

/// A network on which workers answer as they do during an upgrade, when some do not know names in
/// quotes.
#[derive(Debug)]
struct Mixed {
    inner: Arc<dyn Transport>,
    refusal: Mutex<Option<Error>>,
}

impl Transport for Mixed {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let refusal = self.refusal.lock().expect("no test panics with it").clone();
        let refusal = refusal.filter(|_| message.service == Service::Shard);
        let refusal = refusal.and_then(|refusal| match frame::decode(&message.body) {
            Ok(ShardRequest::Level) => Some(Error::InvalidRequest { reason: "unknown".into() }),
            Ok(ShardRequest::Stale { request, .. }) if *request == ShardRequest::ReadIndex => {
                Some(refusal)
            }
            _ => None,
        });
        if let Some(refusal) = refusal {
            let reply = frame::encode(&Reply::<ShardResponse>::Failed(refusal));
            return Box::pin(async move { Ok(reply) });
        }
        self.inner.call(to, message)
    }
}

/// While some nodes are too old for names in quotes, an index with such a name is refused. Other
/// indexes can be created.
#[tokio::test(start_paused = true)]
async fn an_index_that_an_old_node_would_misread_is_refused() {
    let cluster = three_and_three(93).start().await.expect("starts");
    let masters = cluster.client().masters().await.expect("lists");
    let masters = masters.into_iter().map(|master| master.address).collect();

    let inner = cluster.transport("client-of-both");
    let refusal = Mutex::new(None);
    let transport = Arc::new(Mixed { inner, refusal });
    let options = ClientOptions { timeout: Duration::from_secs(20), ..ClientOptions::default() };
    let client = Client::new(cluster.env().clone(), transport.clone(), masters, options);

    let users = client.create_database("users").index("addr.city").await.expect("creates");
    let refusals = [
        // The answer of a leader of the first release, and of a later one with such members.
        Error::InvalidRequest { reason: "this is no simple read".into() },
        Error::NotReady {
            what: "names in quotes".into(),
            reason: "w2 is of an older release".into(),
        },
    ];
    for refusal in refusals {
        *transport.refusal.lock().expect("no test panics with it") = Some(refusal);
        let refused = users.create_index("\"zip.code\"").await.expect_err("a node is too old");
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        assert!(refused.to_string().contains("older release"), "{refused}");

        let refused = client.create_database("more").index("\"zip.code\"").await;
        assert!(matches!(refused, Err(Error::NotReady { .. })), "{refused:?}");
        assert_eq!(users.list_indexes().await.expect("lists").len(), 1);
    }

    users.create_index("role").await.expect("every release knows plain names");
    *transport.refusal.lock().expect("no test panics with it") = None;
    users.create_index("\"zip.code\"").await.expect("all nodes know quotes");
}
