//! `workers`, `masters`, `shards` and `status`: the state of the cluster.
//!
//! `status` also answers when the cluster does not work: it says what is wrong, and in `psdb dev`
//! it lists the nodes of this process. It waits at most [`STATUS_TIMEOUT`] for each part of its
//! answer. `status --check` has the same answer, and also says by its exit code what it has found.
//! `status --wait` is such a check, after it has waited for health.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use psdb::client::{ClusterStatus, DatabaseSummary, NodeDisk, Problem};
use psdb::cluster::NodeState;
use psdb::internal::protocol::{MasterInfo, ProblemKind, ShardInfo, WorkerInfo, WorkerStatus};
use psdb::{Address, Client};

use super::{Done, Runner};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::{bytes, plural, table};

/// The pause between two checks of `status --wait`.
pub(crate) const WAIT_INTERVAL: Duration = Duration::from_millis(200);
/// What stands for the release of a node that has not told it.
const UNKNOWN: &str = "unknown";
/// What stands for the name of a worker that its address does not identify. No name has it.
const NO_NAME: &str = "?";

/// The release of each node by its name; `None` if it is not known.
type Releases = BTreeMap<String, Option<String>>;

impl Runner {
    pub(super) async fn workers(&mut self) -> Done {
        let workers = self.client().workers().await?;
        let releases = self.client().releases().await?;
        let rows: Vec<Vec<String>> = workers
            .iter()
            .map(|worker| {
                vec![
                    worker.name.clone(),
                    worker.address.to_string(),
                    worker_status(worker),
                    worker.zone.clone().unwrap_or("-".to_string()),
                    worker.shards.to_string(),
                    worker.leaders.to_string(),
                    worker.documents.to_string(),
                    bytes(worker.bytes),
                    release(&releases, &worker.name).unwrap_or(UNKNOWN).to_owned(),
                ]
            })
            .collect();
        let head = [
            "worker",
            "address",
            "status",
            "zone",
            "shards",
            "leaders",
            "documents",
            "size",
            "release",
        ];
        let objects = workers.iter().map(|worker| worker_object(worker, &releases)).collect();
        self.output.answer("workers", &table(&head, &rows), vec![("workers", Json::List(objects))])
    }

    pub(super) async fn masters(&mut self) -> Done {
        let mut masters = self.client().masters().await?;
        let releases = self.client().releases().await?;
        masters.sort_by(|one, other| one.name.cmp(&other.name));
        let rows: Vec<Vec<String>> = masters
            .iter()
            .map(|master| {
                vec![
                    master.name.clone(),
                    master.address.to_string(),
                    role(master).to_string(),
                    master.term.to_string(),
                    master.matched.to_string(),
                    release(&releases, &master.name).unwrap_or(UNKNOWN).to_owned(),
                ]
            })
            .collect();
        let head = ["master", "address", "role", "term", "log", "release"];
        let objects = masters.iter().map(|master| master_object(master, &releases)).collect();
        self.output.answer("masters", &table(&head, &rows), vec![("masters", Json::List(objects))])
    }

    pub(super) async fn shards(&mut self, by_name: bool) -> Done {
        let shards = self.client().shards().await?;
        let (workers, refusal) = match self.client().workers().await {
            // Every user may list the shards, but not the workers.
            Err(refusal @ psdb::Error::PermissionDenied { .. }) => (Vec::new(), Some(refusal)),
            workers => (workers?, None),
        };
        let shown = |address: &Address| {
            if by_name && refusal.is_none() {
                name_at(&workers, address).unwrap_or(NO_NAME).to_owned()
            } else {
                address.to_string()
            }
        };
        let rows: Vec<Vec<String>> = shards
            .iter()
            .map(|shard| {
                vec![
                    shard.shard.to_string(),
                    shard.leader.as_ref().map_or("-".to_string(), shown),
                    replicas(shard).into_iter().map(shown).collect::<Vec<_>>().join(","),
                    moving(shard, shown),
                    shard.term.to_string(),
                    shard.databases.to_string(),
                    shard.documents.to_string(),
                    bytes(shard.bytes),
                ]
            })
            .collect();
        let head =
            ["shard", "leader", "replicas", "moving", "term", "databases", "documents", "size"];
        let objects = shards.iter().map(|shard| shard_object(shard, &workers)).collect();
        self.output.answer(
            "shards",
            &table(&head, &rows),
            vec![("shards", Json::List(objects))],
        )?;
        if let Some(refusal) = refusal.filter(|_| by_name) {
            self.output.note(&format!("note: workers are shown without their names: {refusal}"));
        }
        Ok(())
    }

    pub(super) async fn status(&mut self, check: bool, wait: Option<Duration>) -> Done {
        let begun = Instant::now();
        let mut awaited = Vec::new();
        let (nodes, summary) = loop {
            let nodes = match self.connection.dev_cluster() {
                Some(cluster) => Some(cluster.nodes().await),
                None => None,
            };
            let stopped = nodes.iter().flatten().filter(|node| !node.running).count();
            let summary = Summary::gather(&self.client(), stopped).await;

            let obstacles = match &summary {
                Ok(summary) if !summary.is_healthy() => summary.obstacles(),
                Err(error) if error.is_unavailable() => vec!["no master leads".to_owned()],
                _ => break (nodes, summary),
            };
            let Some(limit) = wait else { break (nodes, summary) };
            for new in obstacles.iter().filter(|obstacle| !awaited.contains(*obstacle)) {
                self.output.note(&format!("waiting: {new}"));
            }
            if begun.elapsed() >= limit {
                break (nodes, summary);
            }
            awaited = obstacles;
            tokio::time::sleep(WAIT_INTERVAL).await;
        };

        let (mut text, mut fields, exit) = match summary {
            Ok(summary) => {
                let exit = if summary.is_healthy() { Exit::DONE } else { Exit::UNHEALTHY };
                (summary.text(), summary.fields(), exit)
            }
            // A check and a list of nodes are answers even if the masters do not answer.
            Err(error) if error.is_unavailable() && (check || nodes.is_some()) => {
                let (text, fields) = without_masters(&error);
                (text, fields, Exit::UNAVAILABLE)
            }
            Err(error) => {
                // The library adds the advice to its own errors.
                let is_late = matches!(error, psdb::Error::DeadlineExceeded { .. });
                let hint = is_late.then_some(ProblemKind::NoMasterLeads.advice());
                return Err(Failure::Database { error, lambda: None, hint, is_write: false });
            }
        };

        if let Some(nodes) = nodes {
            text.push_str("\n\n");
            text.push_str(&table(
                &["node", "role", "state"],
                &nodes.iter().map(node_row).collect::<Vec<_>>(),
            ));
            fields.push(("nodes", Json::List(nodes.iter().map(node_object).collect())));
        }
        self.output.answer("status", &text, vec![("status", Json::Object(fields))])?;
        if check && exit != Exit::DONE { Err(Failure::Reported(exit)) } else { Ok(()) }
    }
}

/// The answer of `status` when no master leads, as text and as fields.
fn without_masters(error: &psdb::Error) -> (String, Vec<(&'static str, Json)>) {
    let kind = ProblemKind::NoMasterLeads;
    let problem = error.to_string().replace(&format!("; {}", kind.advice()), "");
    let text = format!("unhealthy: {problem}\n           {}", kind.advice());
    let findings = Json::List(vec![finding(kind, &problem, false)]);
    let problem = Json::text(problem);
    (text, vec![("healthy", Json::Bool(false)), ("problem", problem), ("findings", findings)])
}

/// A problem or a warning for programs.
fn finding(kind: ProblemKind, text: &str, is_warning: bool) -> Json {
    Json::Object(vec![
        ("kind", Json::text(kind.as_str())),
        ("text", Json::text(text)),
        ("advice", Json::text(kind.advice())),
        ("warning", Json::Bool(is_warning)),
    ])
}

/// How long `status` waits for one part of its answer. People use `status` when something is wrong,
/// so it must answer before the usual time limit of a request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits for `reply`, but no longer than [`STATUS_TIMEOUT`]. `what` names who must answer.
async fn with_timeout<T>(
    what: &str,
    reply: impl Future<Output = psdb::Result<T>>,
) -> psdb::Result<T> {
    tokio::time::timeout(STATUS_TIMEOUT, reply).await.unwrap_or_else(|_elapsed| {
        Err(psdb::Error::DeadlineExceeded {
            what: what.to_owned(),
            after: STATUS_TIMEOUT,
            outcome: psdb::Outcome::NotApplied,
        })
    })
}

/// The state of the cluster, from which `status` makes its answer.
struct Summary {
    cluster: ClusterStatus,
    releases: Releases,
    /// An error if a shard does not answer, because every shard counts its own documents.
    databases: psdb::Result<Vec<DatabaseSummary>>,
    /// How many nodes of this process are stopped. The masters notice that some seconds later.
    stopped: usize,
}

impl Summary {
    async fn gather(client: &Client, stopped: usize) -> psdb::Result<Summary> {
        // All wait for nodes that do not answer, so they do it at the same time.
        let (cluster, releases, databases) = tokio::join!(
            with_timeout("the masters", client.status()),
            with_timeout("the masters", client.releases()),
            with_timeout("the shards", client.list_databases()),
        );
        let (cluster, mut releases) = (cluster?, releases?);

        // Nodes may have started while `status` waited for them.
        let has_told = |name: &String| releases.get(name).is_some_and(Option::is_some);
        let masters = cluster.masters.iter().map(|master| &master.name);
        let mut names = masters.chain(cluster.workers.iter().map(|worker| &worker.name));
        if cluster.is_healthy() && !names.all(has_told) {
            releases = with_timeout("the masters", client.releases()).await?;
        }
        Ok(Summary { cluster, releases, databases, stopped })
    }

    /// What keeps the cluster from being healthy.
    fn obstacles(&self) -> Vec<String> {
        let problems = self.cluster.problems.iter().map(ToString::to_string);
        problems.chain(self.databases.as_ref().err().map(ToString::to_string)).collect()
    }

    fn leader(&self) -> Option<&MasterInfo> {
        self.cluster.masters.iter().find(|master| master.leads)
    }

    fn masters_alive(&self) -> u64 {
        let is_lost = |problem: &&Problem| matches!(problem, Problem::Master { .. });
        let lost = self.cluster.problems.iter().filter(is_lost).count();
        self.cluster.masters.len().saturating_sub(lost) as u64
    }

    fn workers_alive(&self) -> u64 {
        let workers = self.cluster.workers.iter();
        workers.filter(|worker| worker.status == WorkerStatus::Alive).count() as u64
    }

    fn draining(&self) -> u64 {
        self.cluster.workers.iter().filter(|worker| worker.draining).count() as u64
    }

    fn moving(&self) -> u64 {
        self.cluster.shards.iter().filter(|shard| shard.moving.is_some()).count() as u64
    }

    /// How many log entries all moving replicas still lack. Replicas for which the number is not
    /// known count as 0.
    fn behind(&self) -> u64 {
        self.cluster.shards.iter().filter_map(|shard| shard.behind).sum()
    }

    /// The numbers of the shards without a leader.
    fn leaderless(&self) -> Vec<u64> {
        let shards = self.cluster.shards.iter().filter(|shard| shard.leader.is_none());
        shards.map(|shard| u64::from(shard.shard.0)).collect()
    }

    /// The number of shards with a leader.
    fn led(&self) -> u64 {
        (self.cluster.shards.len() - self.leaderless().len()) as u64
    }

    fn is_healthy(&self) -> bool {
        self.leader().is_some()
            && self.cluster.is_healthy()
            && self.databases.is_ok()
            && self.stopped == 0
    }

    fn text(&self) -> String {
        let ClusterStatus { masters, workers, shards, .. } = &self.cluster;
        let leader = self.leader().map_or("none".to_string(), |master| master.address.to_string());
        let draining = unless_zero("draining", self.draining());
        let moving =
            unless_zero("moving", self.moving()) + &unless_zero("entries to go", self.behind());

        let mut lines = vec![
            if self.is_healthy() { "healthy" } else { "unhealthy" }.to_string(),
            format!(
                "masters    {}, alive {}, leader {leader}",
                masters.len(),
                self.masters_alive()
            ),
            format!("workers    {}, alive {}{draining}", workers.len(), self.workers_alive()),
            format!("shards     {}, with a leader {}{moving}", shards.len(), self.led()),
        ];

        match &self.databases {
            Ok(databases) => {
                let (documents, size) = totals(databases);
                lines.push(format!("databases  {}", databases.len()));
                lines.push(format!("documents  {documents}, {}", bytes(size)));
            }
            Err(error) => lines.push(format!("databases  not counted: {error}")),
        }
        lines.extend(disk_line(&self.cluster.disks, &self.releases));
        lines.extend(self.cluster.backup_age.map(backup_line));
        lines.push(format!("releases   {}", releases_text(&self.releases)));

        for (problem, is_warning) in self.findings() {
            let label = if is_warning { "warning" } else { "problem" };
            lines.push(format!("{label}    {problem}"));
            lines.push(format!("           {}", problem.advice()));
        }
        lines.join("\n")
    }

    /// The problems and then the warnings, each with whether it is a warning.
    fn findings(&self) -> impl Iterator<Item = (&Problem, bool)> {
        let problems = self.cluster.problems.iter().map(|problem| (problem, false));
        problems.chain(self.cluster.warnings.iter().map(|warning| (warning, true)))
    }

    fn fields(&self) -> Vec<(&'static str, Json)> {
        let ClusterStatus { masters, workers, shards, problems, .. } = &self.cluster;
        let leader = self.leader().map_or(Json::Null, |m| Json::text(m.address.as_str()));
        let count = |count: usize| Json::Number(count as u64);

        let masters = vec![
            ("total", count(masters.len())),
            ("leader", leader),
            ("alive", self.masters_alive().into()),
        ];
        let workers = vec![
            ("total", count(workers.len())),
            ("alive", self.workers_alive().into()),
            ("draining", self.draining().into()),
        ];
        let leaderless = self.leaderless().into_iter().map(Json::from).collect();
        let shards = vec![
            ("total", count(shards.len())),
            ("led", self.led().into()),
            ("moving", self.moving().into()),
            ("behind", self.behind().into()),
            ("leaderless", Json::List(leaderless)),
        ];
        let advice = problems.iter().map(|problem| Json::text(problem.advice())).collect();
        let problems = problems.iter().map(|problem| Json::text(problem.to_string())).collect();

        let mut fields = vec![
            ("healthy", Json::Bool(self.is_healthy())),
            ("masters", Json::Object(masters)),
            ("workers", Json::Object(workers)),
            ("shards", Json::Object(shards)),
            ("problems", Json::List(problems)),
            ("advice", Json::List(advice)),
        ];
        match &self.databases {
            Ok(databases) => {
                let (documents, bytes) = totals(databases);
                fields.push(("databases", count(databases.len())));
                fields.push(("documents", documents.into()));
                fields.push(("bytes", bytes.into()));
            }
            Err(error) => fields.push(("problem", Json::text(error.to_string()))),
        }
        let warnings = self.cluster.warnings.iter();
        let warnings: Vec<_> = warnings.map(|warning| Json::text(warning.to_string())).collect();
        if !warnings.is_empty() {
            fields.push(("warnings", Json::List(warnings)));
        }
        let releases = self.releases.keys().map(|name| {
            Json::Object(vec![("id", Json::text(name)), release_field(&self.releases, name)])
        });
        fields.push(("releases", Json::List(releases.collect())));
        let findings = self.findings();
        let findings = findings.map(|(it, warning)| finding(it.kind(), &it.to_string(), warning));
        fields.push(("findings", Json::List(findings.collect())));
        fields.push(("disks", Json::List(self.cluster.disks.iter().map(disk_object).collect())));
        let millis = |age: Duration| Json::Number(age.as_millis() as u64);
        fields.push(("backup_age_millis", self.cluster.backup_age.map_or(Json::Null, millis)));
        fields
    }
}

/// The age of the last backup, in the largest unit of which it has at least two.
fn backup_line(age: Duration) -> String {
    let units = [(86_400, "days"), (3_600, "hours"), (60, "minutes")];
    let fits = |(seconds, _): &(u64, &str)| age.as_secs() >= 2 * seconds;
    let (seconds, unit) = units.into_iter().find(fits).unwrap_or((1, "seconds"));
    format!("backup     {} ago", plural(age.as_secs() / seconds, unit))
}

/// The disk space of all nodes that have reported it, and the names of the other `members`.
fn disk_line(disks: &[NodeDisk], members: &Releases) -> Option<String> {
    let sum = |part: fn(&NodeDisk) -> u64| disks.iter().map(part).sum::<u64>();
    let nodes = match disks {
        [] => return None,
        [only] => only.name.clone(),
        _ => format!("{} nodes", disks.len()),
    };
    let ratio = match sum(|disk| disk.compressed_bytes) {
        0 => String::new(),
        stored => {
            format!(", compression {:.1}", sum(|disk| disk.page_bytes) as f64 / stored as f64)
        }
    };
    let names = |is_chosen: fn(&&NodeDisk) -> bool| {
        disks.iter().filter(is_chosen).map(|disk| disk.name.as_str()).collect::<Vec<_>>()
    };
    let mut keys = match names(|disk| !disk.is_encrypted) {
        plain if plain.is_empty() => "encrypted".to_owned(),
        plain if plain.len() == disks.len() => "not encrypted".to_owned(),
        plain => format!("encrypted except {}", plain.join(", ")),
    };
    let rotating = names(|disk| disk.is_rotating);
    if !rotating.is_empty() {
        keys = format!("{keys}; key rotating on {}", rotating.join(", "));
    }
    let is_unknown = |name: &&str| disks.iter().all(|disk| disk.name != *name);
    let unknown: Vec<&str> = members.keys().map(String::as_str).filter(is_unknown).collect();
    if !unknown.is_empty() {
        keys = format!("{keys}; {UNKNOWN} on {}", unknown.join(", "));
    }
    Some(format!("disk       {} on {nodes}{ratio}, {keys}", bytes(sum(|disk| disk.bytes))))
}

fn disk_object(disk: &NodeDisk) -> Json {
    Json::Object(vec![
        ("id", Json::text(&disk.name)),
        ("bytes", disk.bytes.into()),
        ("page_bytes", disk.page_bytes.into()),
        ("compressed_bytes", disk.compressed_bytes.into()),
        ("encrypted", Json::Bool(disk.is_encrypted)),
        ("rotating", Json::Bool(disk.is_rotating)),
    ])
}

/// The end of a line: `, WHAT COUNT`, or nothing if the count is 0, as it is most of the time.
fn unless_zero(what: &str, count: u64) -> String {
    if count == 0 { String::new() } else { format!(", {what} {count}") }
}

/// The numbers of documents and bytes in all databases together.
fn totals(databases: &[DatabaseSummary]) -> (u64, u64) {
    databases.iter().fold((0, 0), |(documents, bytes), database| {
        (documents + database.documents, bytes + database.bytes)
    })
}

fn release<'a>(releases: &'a Releases, node: &str) -> Option<&'a str> {
    releases.get(node)?.as_deref()
}

fn release_field(releases: &Releases, node: &str) -> (&'static str, Json) {
    ("release", release(releases, node).map_or(Json::Null, Json::text))
}

/// The release that all nodes have, or else each release with its nodes.
fn releases_text(releases: &Releases) -> String {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, release) in releases {
        nodes.entry(release.as_deref().unwrap_or(UNKNOWN)).or_default().push(node);
    }
    let describe = |(release, names): (&&str, &Vec<&str>)| match nodes.len() {
        1 => format!("{release} on all nodes"),
        _ => format!("{release} on {}", names.join(", ")),
    };
    nodes.iter().map(describe).collect::<Vec<_>>().join("; ")
}

fn role(master: &MasterInfo) -> &'static str {
    if master.leads { "leader" } else { "follower" }
}

fn state(node: &NodeState) -> &'static str {
    if node.running { "running" } else { "stopped" }
}

/// The addresses of a shard's replicas, sorted.
fn replicas(shard: &ShardInfo) -> Vec<&Address> {
    let mut replicas: Vec<&Address> = shard.replicas.iter().collect();
    replicas.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
    replicas
}

/// The name of the worker that has replicas at `address`; `None` if that is not certain.
///
/// A new worker may have the address of a dead one that is not removed yet.
fn name_at<'a>(workers: &'a [WorkerInfo], address: &Address) -> Option<&'a str> {
    let mut found: Vec<_> = workers.iter().filter(|worker| worker.address == *address).collect();
    if found.len() > 1 {
        found.retain(|worker| worker.shards > 0);
    }
    match found[..] {
        [worker] => Some(&worker.name),
        _ => None,
    }
}

/// The move of one replica as `FROM>TO`, with the number of log entries that the new replica lacks.
fn moving(shard: &ShardInfo, shown: impl Fn(&Address) -> String) -> String {
    let Some((from, to)) = &shard.moving else { return "-".to_string() };
    let behind = shard.behind.map_or(String::new(), |behind| format!(",behind {behind}"));
    format!("{}>{}{behind}", shown(from), shown(to))
}

/// The status of a worker, and whether it is draining.
fn worker_status(worker: &WorkerInfo) -> String {
    let draining = if worker.draining { ",draining" } else { "" };
    format!("{}{draining}", worker.status.as_str())
}

fn worker_object(worker: &WorkerInfo, releases: &Releases) -> Json {
    Json::Object(vec![
        ("id", Json::text(&worker.name)),
        ("address", Json::text(worker.address.as_str())),
        ("status", Json::text(worker.status.as_str())),
        ("draining", Json::Bool(worker.draining)),
        ("zone", worker.zone.as_ref().map_or(Json::Null, Json::text)),
        ("shards", worker.shards.into()),
        ("leaders", worker.leaders.into()),
        ("documents", worker.documents.into()),
        ("bytes", worker.bytes.into()),
        release_field(releases, &worker.name),
    ])
}

fn master_object(master: &MasterInfo, releases: &Releases) -> Json {
    Json::Object(vec![
        ("id", Json::text(&master.name)),
        ("address", Json::text(master.address.as_str())),
        ("role", Json::text(role(master))),
        ("term", master.term.0.into()),
        ("matched", master.matched.0.into()),
        release_field(releases, &master.name),
    ])
}

fn shard_object(shard: &ShardInfo, workers: &[WorkerInfo]) -> Json {
    let leader = shard.leader.as_ref().map_or(Json::Null, |leader| Json::text(leader.as_str()));
    let replicas = replicas(shard);
    let addresses = replicas.iter().map(|address| Json::text(address.as_str())).collect();
    let moving = shard.moving.as_ref().map_or(Json::Null, |(from, to)| {
        Json::Object(vec![
            ("from", Json::text(from.as_str())),
            ("to", Json::text(to.as_str())),
            ("behind", shard.behind.map_or(Json::Null, Json::from)),
        ])
    });

    let name = |address: &Address| name_at(workers, address).map_or(Json::Null, Json::text);
    let moving_names = shard.moving.as_ref().map_or(Json::Null, |(from, to)| {
        Json::Object(vec![("from", name(from)), ("to", name(to))])
    });

    Json::Object(vec![
        ("id", u64::from(shard.shard.0).into()),
        ("leader", leader),
        ("replicas", Json::List(addresses)),
        ("moving", moving),
        ("term", shard.term.0.into()),
        ("applied", shard.applied.0.into()),
        ("databases", shard.databases.into()),
        ("documents", shard.documents.into()),
        ("bytes", shard.bytes.into()),
        ("leader_name", shard.leader.as_ref().map_or(Json::Null, name)),
        ("replica_names", Json::List(replicas.into_iter().map(name).collect())),
        ("moving_names", moving_names),
    ])
}

fn node_row(node: &NodeState) -> Vec<String> {
    vec![node.name.clone(), node.role.as_str().to_owned(), state(node).to_string()]
}

fn node_object(node: &NodeState) -> Json {
    Json::Object(vec![
        ("name", Json::text(&node.name)),
        ("role", Json::text(node.role.as_str())),
        ("running", Json::Bool(node.running)),
    ])
}
