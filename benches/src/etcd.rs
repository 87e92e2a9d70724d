//! etcd as a rival: three members, each a process. This module uses their HTTP gateway.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::process::{Process, own_host};
use crate::scratch;
use crate::until::until;

/// How long a request may take before another member is asked. A member sends writes on to its
/// leader. If the leader is dead and the member has not noticed that, the caller waits for 7 s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// A cluster of three members with default timers.
pub struct Etcd {
    members: Vec<Member>,
    http: reqwest::Client,
    _directory: tempfile::TempDir,
}

struct Member {
    host: String,
    process: Process,
}

/// What a member reports about itself.
struct Status {
    member: String,
    leader: String,
    applied: String,
}

impl Etcd {
    /// The version that is installed, if one is.
    pub fn version() -> Option<String> {
        let output = Command::new("etcd").arg("--version").output().ok()?;
        Some(String::from_utf8_lossy(&output.stdout).lines().next()?.replace(" Version:", ""))
    }

    /// Starts a new cluster.
    pub async fn start() -> Etcd {
        let directory = scratch();
        let hosts: Vec<String> = (0..3).map(|_| own_host()).collect();

        let named = hosts.iter().map(|host| format!("{host}=http://{host}:2380"));
        let cluster = named.collect::<Vec<_>>().join(",");

        let member = |host: String| {
            let clients = format!("http://{host}:2379");
            let peers = format!("http://{host}:2380");
            let mut command = Command::new("etcd");
            command.args(["--name", &host, "--initial-cluster", &cluster]);
            command.arg("--data-dir").arg(directory.path().join(&host));
            command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
            command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
            Member { host, process: Process::start(command) }
        };

        let members = hosts.into_iter().map(member).collect();
        let http = reqwest::Client::builder().no_proxy().build().expect("a client");
        let etcd = Etcd { members, http, _directory: directory };
        etcd.settle().await;
        etcd
    }

    /// Waits until every member runs and has applied as much as the leader.
    pub async fn settle(&self) {
        until("all members have the same state", || async {
            let mut statuses = Vec::new();
            for member in 0..self.members.len() {
                statuses.extend(self.status(member).await);
            }

            let alike = |status: &Status| {
                (&status.leader, &status.applied) == (&statuses[0].leader, &statuses[0].applied)
            };
            let leads = |status: &Status| status.member == status.leader;
            statuses.len() == self.members.len()
                && statuses.iter().all(alike)
                && statuses.iter().any(leads)
        })
        .await;
    }

    /// The member that leads.
    pub async fn leader(&self) -> usize {
        let mut member = 0;
        while self.status(member).await.is_none_or(|status| status.member != status.leader) {
            member = (member + 1) % self.members.len();
        }
        member
    }

    /// Where a member serves gRPC.
    pub fn url(&self, member: usize) -> String {
        format!("http://{}:2379", self.members[member].host)
    }

    /// Writes through any member except `dead`.
    pub async fn put_without(&self, dead: usize) {
        let put = json!({"key": "a2V5", "value": "dmFsdWU="});
        for member in (0..self.members.len()).cycle().filter(|member| *member != dead) {
            if self.ask(member, "kv/put", &put).await.is_some() {
                return;
            }
        }
    }

    /// The process of a member.
    pub fn process(&mut self, member: usize) -> &mut Process {
        &mut self.members[member].process
    }

    /// The processor time that all members have used so far.
    pub fn cpu_time(&self) -> Duration {
        self.members.iter().map(|member| member.process.cpu_time()).sum()
    }

    async fn status(&self, member: usize) -> Option<Status> {
        let answer = self.ask(member, "maintenance/status", &json!({})).await?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        Some(Status {
            member: text(&answer["header"]["member_id"])?,
            leader: text(&answer["leader"])?,
            applied: text(&answer["raftAppliedIndex"])?,
        })
    }

    /// Returns the answer, or `None` if it comes too late or is an error.
    async fn ask(&self, member: usize, what: &str, request: &Value) -> Option<Value> {
        let url = format!("http://{}:2379/v3/{what}", self.members[member].host);
        let answer = self.http.post(url).timeout(ATTEMPT_TIMEOUT).json(request).send().await;
        answer.ok()?.error_for_status().ok()?.json().await.ok()
    }
}
