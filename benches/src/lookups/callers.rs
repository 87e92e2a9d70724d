//! The ways to ask for a person: PSDB's Rust client, plain gRPC, HTTP, and MongoDB's driver.

use std::sync::Arc;

#[cfg(feature = "mongodb")]
use mongodb::{Collection, IndexModel, bson::doc};
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Database, lambda};
use tonic::transport::Channel;

use super::web::Web;
use crate::{People, Person, Servers};

pub(super) const DATABASE: &str = "people";
pub(super) const BY_EMAIL: &str = "lambda d: d['email'] == email";

/// A request with its value.
#[derive(Debug)]
pub enum Call {
    FindOne { email: String },
    Get { id: String },
    Insert(Person),
}

/// A client of a cluster. It is cheap to clone.
#[derive(Clone)]
pub enum Caller {
    Psdb(Database<Person>),
    /// Channels to the workers, which calls use in turn.
    Grpc(Arc<[Channel]>),
    Web(Arc<Web>),
    #[cfg(feature = "mongodb")]
    Mongo(Collection<Person>),
}

impl Caller {
    /// Creates the database in PSDB, with its documents.
    pub async fn load_psdb(servers: &Servers, people: People) -> Caller {
        let database = servers.client.create_database(DATABASE).index("email").await;
        let database = database.expect("a database");
        for batch in people.batches() {
            database.insert_all(&batch).await.expect("all are new");
        }
        servers.settle().await;
        Caller::Psdb(database.typed())
    }

    /// Creates the collection in MongoDB, with its documents.
    #[cfg(feature = "mongodb")]
    pub async fn load_mongo(mongo: &crate::Mongo, people: People) -> Caller {
        let collection = mongo.client.database(DATABASE).collection::<Person>(DATABASE);
        let index = IndexModel::builder().keys(doc! {"email": 1}).build();
        collection.create_index(index).await.expect("an index");
        for batch in people.batches() {
            collection.insert_many(batch).await.expect("all are new");
        }
        mongo.settle().await;
        Caller::Mongo(collection)
    }

    /// Connects to each worker, and opens at least this many connections.
    pub async fn grpc(servers: &Servers, connections: usize) -> Caller {
        let mut channels = Vec::new();
        let urls = &servers.worker_urls;
        for url in urls.iter().cycle().take(connections.max(urls.len())) {
            let endpoint = Channel::from_shared(url.clone()).expect("a URL");
            channels.push(endpoint.connect().await.expect("a connection"));
        }
        Caller::Grpc(channels.into())
    }

    pub fn web(servers: &Servers, is_http2: bool) -> Caller {
        Caller::Web(Arc::new(Web::new(servers, is_http2)))
    }

    /// Returns the person that a read finds. `number` chooses the worker for gRPC and HTTP.
    pub async fn ask(&self, call: &Call, number: u64) -> Option<Person> {
        match self {
            Caller::Psdb(people) => with_client(people, call).await,
            Caller::Grpc(channels) => {
                with_grpc(channels[number as usize % channels.len()].clone(), call).await
            }
            Caller::Web(web) => web.ask(call, number).await,
            #[cfg(feature = "mongodb")]
            Caller::Mongo(people) => with_mongo(people, call).await,
        }
    }
}

async fn with_client(people: &Database<Person>, call: &Call) -> Option<Person> {
    match call {
        Call::FindOne { email } => {
            people.find_one(lambda(BY_EMAIL).bind("email", email)).await.expect("a find")
        }
        Call::Get { id } => people.get(&id.as_str().into()).await.expect("a get"),
        Call::Insert(person) => {
            people.insert_one(person).await.expect("an insert");
            None
        }
    }
}

async fn with_grpc(channel: Channel, call: &Call) -> Option<Person> {
    let mut client = DocumentServiceClient::new(channel);
    let database = DATABASE.to_owned();
    let decode = |json: &[u8]| serde_json::from_slice::<Person>(json).expect("a person");

    match call {
        Call::FindOne { email } => {
            let email = serde_json::to_vec(email).expect("a text is JSON");
            let query = v1::QueryDocumentsRequest {
                database,
                filter: Some(BY_EMAIL.to_owned()),
                limit: Some(1),
                parameters: [("email".to_owned(), email.into())].into(),
                ..Default::default()
            };
            let mut messages = client.query_documents(query).await.expect("a query").into_inner();

            // The status of the call follows the last message.
            let mut found = None;
            while let Some(message) = messages.message().await.expect("a message") {
                found = found.or_else(|| message.documents.first().map(|json| decode(json)));
            }
            found
        }
        Call::Get { id } => {
            let get = v1::GetDocumentRequest { database, id: id.clone(), ..Default::default() };
            Some(decode(&client.get_document(get).await.expect("a get").into_inner().document))
        }
        Call::Insert(person) => {
            let document = serde_json::to_vec(person).expect("a person is JSON").into();
            let insert = v1::InsertDocumentRequest { database, document, ..Default::default() };
            client.insert_document(insert).await.expect("an insert");
            None
        }
    }
}

#[cfg(feature = "mongodb")]
async fn with_mongo(people: &Collection<Person>, call: &Call) -> Option<Person> {
    match call {
        Call::FindOne { email } => people.find_one(doc! {"email": email}).await.expect("a find"),
        Call::Get { id } => people.find_one(doc! {"_id": id}).await.expect("a find"),
        Call::Insert(person) => {
            people.insert_one(person).await.expect("an insert");
            None
        }
    }
}
