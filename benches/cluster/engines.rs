//! What is compared. Each engine starts with new files, stores some documents, and is measured.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Client, Cluster, Database};
use psdb_benches::grpc::{self, ECHO, ETCD_PUT, ETCD_RANGE};
use psdb_benches::{Etcd, Measured, Round, Servers, in_tasks, in_threads, scratch};
use serde_json::json;
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::load::{Operation, STORED, document, stored_id};

const DATABASE: &str = "people";
/// The default of `psdb-server`.
const SHARDS: u32 = 16;
/// The size of the file for synced writes.
const LOG_BYTES: u64 = 16 << 20;

/// The name of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Psdb,
    Gateway,
    Etcd,
    Embedded,
    Sqlite,
    Echo,
    Sync,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Psdb => "PSDB",
            Kind::Gateway => "PSDB, plain gRPC",
            Kind::Etcd => "etcd",
            Kind::Embedded => "PSDB, embedded",
            Kind::Sqlite => "SQLite",
            Kind::Echo => "floor: gRPC echo",
            Kind::Sync => "floor: synced append",
        }
    }
}

/// An engine that runs.
pub enum Engine {
    Psdb(Servers, Database),
    Gateway(Servers, Arc<[Channel]>),
    Etcd(Etcd, Channel),
    Embedded { cluster: Cluster, people: Database, _folder: TempDir },
    Sqlite { connection: Mutex<rusqlite::Connection>, _folder: TempDir },
    Echo(Channel),
    Sync { file: std::fs::File, _folder: TempDir },
}

impl Engine {
    /// `server` is the program `psdb-server`.
    pub async fn start(kind: Kind, server: &Path) -> Engine {
        match kind {
            // Clusters of processes.
            Kind::Psdb => {
                let servers = Servers::start(server, SHARDS).await;
                let people = filled(&servers.client).await;
                Engine::Psdb(servers, people)
            }
            Kind::Gateway => {
                let servers = Servers::start(server, SHARDS).await;
                filled(&servers.client).await;
                let channels = servers.worker_urls.iter().map(|url| grpc::connect(url));
                let channels = futures_util::future::join_all(channels).await;
                Engine::Gateway(servers, channels.into())
            }
            Kind::Etcd => {
                let etcd = Etcd::start().await;
                let leader = grpc::connect(&etcd.url(etcd.leader().await)).await;
                let put = |number| grpc::call(&leader, ETCD_PUT, stored_id(number), text());
                futures_util::stream::iter(0..STORED).map(put).buffer_unordered(256).count().await;
                Engine::Etcd(etcd, leader)
            }

            // Libraries in this process.
            Kind::Embedded => {
                let folder = scratch();
                let cluster = Cluster::open(folder.path()).await.expect("a database");
                let people = filled(&cluster.client()).await;
                Engine::Embedded { cluster, people, _folder: folder }
            }
            Kind::Sqlite => {
                let folder = scratch();
                Engine::Sqlite { connection: Mutex::new(sqlite(folder.path())), _folder: folder }
            }

            // The floors.
            Kind::Echo => Engine::Echo(grpc::echo_server().await),
            Kind::Sync => {
                // The file has its blocks already, as that of a log has.
                let folder = scratch();
                let file = std::fs::File::create(folder.path().join("log")).expect("a file");
                for offset in (0..LOG_BYTES).step_by(4_096) {
                    file.write_all_at(&[0; 4_096], offset).expect("a write");
                }
                file.sync_all().expect("a sync");
                Engine::Sync { file, _folder: folder }
            }
        }
    }

    pub async fn measure(&self, operation: Operation, clients: usize, time: Duration) -> Measured {
        let text = text();
        let round = Round::begin(self.servers_time());

        let latencies = match self {
            // These clients are tasks.
            Engine::Psdb(_, people) | Engine::Embedded { people, .. } => {
                let shared = Arc::new((people.clone(), document()));
                in_tasks(clients, time, move |n| with_client(shared.clone(), operation, n)).await
            }
            Engine::Gateway(_, channels) => {
                let channels = channels.clone();
                let call = move |number: u64| {
                    let channel = channels[number as usize % channels.len()].clone();
                    with_grpc(channel, operation, number, text.clone())
                };
                in_tasks(clients, time, call).await
            }
            Engine::Etcd(_, leader) => {
                let leader = leader.clone();
                let call = move |number| with_etcd(leader.clone(), operation, number, text.clone());
                in_tasks(clients, time, call).await
            }
            Engine::Echo(channel) => {
                let channel = channel.clone();
                let call = move |_| {
                    let channel = channel.clone();
                    let text = text.clone();
                    async move { drop(grpc::call(&channel, ECHO, String::new(), text).await) }
                };
                in_tasks(clients, time, call).await
            }

            // These clients block, so they are threads.
            Engine::Sqlite { connection, .. } => {
                let text = document().to_string();
                return in_threads(clients, time, |number| {
                    with_sqlite(&connection.lock().expect("a lock"), operation, number, &text);
                });
            }
            Engine::Sync { file, .. } => {
                return in_threads(clients, time, |number| {
                    file.write_all_at(&text, number * 1_024 % LOG_BYTES).expect("a write");
                    file.sync_data().expect("a sync");
                });
            }
        };

        round.end(self.servers_time(), latencies)
    }

    pub async fn stop(self) {
        if let Engine::Embedded { cluster, _folder, .. } = self {
            cluster.close().await.expect("a close");
        }
    }

    fn servers_time(&self) -> Duration {
        match self {
            Engine::Psdb(servers, _) | Engine::Gateway(servers, _) => servers.cpu_time(),
            Engine::Etcd(etcd, _) => etcd.cpu_time(),
            _ => Duration::ZERO,
        }
    }
}

fn text() -> Bytes {
    document().to_string().into()
}

/// Ids in ascending order, as those are that PSDB makes.
fn new_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{:036}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Creates the database, with its documents.
async fn filled(client: &Client) -> Database {
    let people = client.create_database(DATABASE).await.expect("a database");
    let documents = (0..STORED).map(|number| {
        let mut document = document();
        document["_id"] = stored_id(number).into();
        document
    });
    people.insert_all(documents).await.expect("all are new");
    people
}

fn sqlite(folder: &Path) -> rusqlite::Connection {
    let connection = rusqlite::Connection::open(folder.join("sqlite")).expect("a database");
    let create =
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144;
        CREATE TABLE people (id TEXT PRIMARY KEY, doc TEXT); BEGIN";
    connection.execute_batch(create).expect("a table");
    for number in 0..STORED {
        let row = (stored_id(number), document().to_string());
        connection.execute("INSERT INTO people VALUES (?, ?)", row).expect("an insert");
    }
    connection.execute_batch("COMMIT").expect("a commit");
    connection
}

async fn with_client(shared: Arc<(Database, serde_json::Value)>, operation: Operation, n: u64) {
    let (people, document) = &*shared;
    match operation {
        Operation::Insert => drop(people.insert_one(document).await.expect("an insert")),
        Operation::Update => {
            people.update_one(&stored_id(n).into(), &json!({"n": n})).await.expect("an update");
        }
        Operation::Get => assert!(people.get(&stored_id(n).into()).await.expect("a get").is_some()),
    }
}

async fn with_grpc(channel: Channel, operation: Operation, number: u64, document: Bytes) {
    let mut client = DocumentServiceClient::new(channel);
    let database = DATABASE.to_owned();
    let id = stored_id(number);
    match operation {
        Operation::Insert => {
            let insert = v1::InsertDocumentRequest { database, document, ..Default::default() };
            client.insert_document(insert).await.expect("an insert");
        }
        Operation::Update => {
            let patch = json!({"n": number}).to_string().into();
            let update = v1::UpdateDocumentRequest { database, id, patch, ..Default::default() };
            client.update_document(update).await.expect("an update");
        }
        Operation::Get => {
            client
                .get_document(v1::GetDocumentRequest { database, id, ..Default::default() })
                .await
                .expect("a get");
        }
    }
}

/// etcd has no fields. So an update writes the whole value, without reading it first.
async fn with_etcd(leader: Channel, operation: Operation, number: u64, text: Bytes) {
    match operation {
        Operation::Insert => drop(grpc::call(&leader, ETCD_PUT, new_id(), text).await),
        Operation::Update => drop(grpc::call(&leader, ETCD_PUT, stored_id(number), text).await),
        Operation::Get => {
            let found = grpc::call(&leader, ETCD_RANGE, stored_id(number), Bytes::new()).await;
            assert!(found.len() > text.len());
        }
    }
}

fn with_sqlite(connection: &rusqlite::Connection, operation: Operation, number: u64, text: &str) {
    let prepared = |sql| connection.prepare_cached(sql).expect("a statement");
    match operation {
        Operation::Insert => {
            let mut insert = prepared("INSERT INTO people VALUES (?, ?)");
            insert.execute((new_id(), text)).expect("an insert");
        }
        Operation::Update => {
            let mut update =
                prepared("UPDATE people SET doc = json_set(doc, '$.n', ?) WHERE id = ?");
            update.execute((number, stored_id(number))).expect("an update");
        }
        Operation::Get => {
            let mut get = prepared("SELECT doc FROM people WHERE id = ?");
            get.query_row([stored_id(number)], |row| row.get::<_, String>(0)).expect("a row");
        }
    }
}
