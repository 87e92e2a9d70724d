//! MongoDB as a rival: a replica set of three members, each a process.

use std::fs;
use std::process::Command;
use std::time::Duration;

use mongodb::Client;
use mongodb::bson::{Document, doc};

use crate::process::{Process, own_host};
use crate::scratch;
use crate::until::until;

const PORT: &str = "27017";
const SET: &str = "bench";
const GUARANTEES: &str = "w=majority&journal=true&readConcernLevel=majority";

/// A replica set with default settings.
pub struct Mongo {
    /// Its writes wait for the journal of a majority, and its reads see only such writes.
    pub client: Client,
    place: String,
    members: Vec<Process>,
    _directory: tempfile::TempDir,
}

impl Mongo {
    /// The version that is installed, if one is.
    pub fn version() -> Option<String> {
        let output = Command::new("mongod").arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        Some(text.lines().next()?.replace("db version v", "MongoDB "))
    }

    /// Starts a new replica set. The client opens up to `connections` to each member.
    pub async fn start(connections: usize) -> Mongo {
        let directory = scratch();
        let hosts: Vec<String> = (0..3).map(|_| own_host()).collect();

        let member = |host: &String| {
            let data = directory.path().join(host);
            fs::create_dir(&data).expect("a directory");
            let mut command = Command::new("mongod");
            command.args(["--replSet", SET, "--bind_ip", host, "--port", PORT, "--nounixsocket"]);
            command.arg("--dbpath").arg(data);
            Process::start(command)
        };
        let members = hosts.iter().map(member).collect();

        // The command fails until all members listen.
        let addresses: Vec<String> = hosts.iter().map(|host| format!("{host}:{PORT}")).collect();
        let listed: Vec<Document> =
            (0..).zip(&addresses).map(|(id, address)| doc! {"_id": id, "host": address}).collect();
        let initiate = doc! {"replSetInitiate": {"_id": SET, "members": listed}};
        let first = connect(&format!("{}/?directConnection=true", addresses[0])).await;
        until("the replica set is formed", || async {
            first.database("admin").run_command(initiate.clone()).await.is_ok()
        })
        .await;

        let options = format!("replicaSet={SET}&{GUARANTEES}&maxPoolSize={connections}");
        let place = format!("{}/?{options}", addresses.join(","));
        let client = connect(&place).await;
        let mongo = Mongo { client, place, members, _directory: directory };
        mongo.settle().await;
        mongo
    }

    /// Waits until one member leads, and the others follow it and have applied as much.
    pub async fn settle(&self) {
        until("all members have the same state", || async { self.is_level().await == Some(true) })
            .await;
    }

    /// Returns a client with connections of its own.
    pub async fn new_client(&self) -> Client {
        connect(&self.place).await
    }

    /// The processor time that all members have used so far.
    pub fn cpu_time(&self) -> Duration {
        self.members.iter().map(Process::cpu_time).sum()
    }

    async fn is_level(&self) -> Option<bool> {
        let admin = self.client.database("admin");
        let status = admin.run_command(doc! {"replSetGetStatus": 1}).await.ok()?;
        let members = status.get_array("members").ok()?;
        let members: Vec<&Document> = members.iter().filter_map(|one| one.as_document()).collect();

        let is_level = |member: &&Document| {
            matches!(member.get_str("stateStr"), Ok("PRIMARY" | "SECONDARY"))
                && member.get("optime") == members[0].get("optime")
        };
        Some(members.len() == self.members.len() && members.iter().all(is_level))
    }
}

async fn connect(place: &str) -> Client {
    Client::with_uri_str(format!("mongodb://{place}")).await.expect("a valid address")
}
