//! Nodes as processes: started, killed, restarted, and ended with the test.
//!
//! Ports are chosen before any node starts, since masters have to know each other's addresses.
//!
//! **See also:** `namespaces`, for nodes whose network can be cut.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use psdb::client::CreateDatabase;
use tonic::transport::Channel;

use super::deadline::eventually;

/// The program under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_psdb-server");
/// How long a process may take to print that it is ready.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// One node: how it is started, and its process while it runs.
pub(crate) struct Process {
    /// The program and its arguments.
    command: Vec<String>,
    /// The file with its standard error.
    errors: PathBuf,
    child: Option<Child>,
    /// Its ready line.
    pub(crate) ready: String,
}

impl Process {
    /// Describes a process without starting it.
    pub(crate) fn new(command: Vec<String>, errors: PathBuf) -> Process {
        Process { command, errors, child: None, ready: String::new() }
    }

    /// Runs `program` from its next start on, instead of another build of the same binary.
    pub(crate) fn replace_program(&mut self, program: &str) {
        let name = Path::new(BINARY).file_name();
        let is_program = |word: &&mut String| Path::new(word.as_str()).file_name() == name;
        let place = self.command.iter_mut().find(is_program).expect("it runs one");
        program.clone_into(place);
    }

    /// Adds arguments for its next starts.
    pub(crate) fn add_arguments(&mut self, arguments: impl IntoIterator<Item = String>) {
        self.command.extend(arguments);
    }

    /// Removes these arguments, which follow each other, from its next starts.
    pub(crate) fn remove_arguments(&mut self, arguments: &[&str]) {
        let place = self.command.windows(arguments.len()).position(|words| words == arguments);
        let place = place.expect("it has them");
        self.command.drain(place..place + arguments.len());
    }

    /// Starts it and waits for its ready line.
    pub(crate) async fn start(&mut self) {
        assert!(self.child.is_none(), "it runs already");
        let errors = std::fs::OpenOptions::new().create(true).append(true).open(&self.errors);
        let mut child = Command::new(&self.command[0])
            .args(&self.command[1..])
            .stdout(Stdio::piped())
            .stderr(errors.expect("the file for errors can be written"))
            .spawn()
            .expect("the binary starts");

        // Read the ready line in a thread, since the read blocks.
        let output = child.stdout.take().expect("its output is piped");
        let line = tokio::task::spawn_blocking(move || {
            let mut line = String::new();
            let _closed = BufReader::new(output).read_line(&mut line);
            line
        });
        let line = tokio::time::timeout(READY_TIMEOUT, line).await;
        self.child = Some(child);

        match line {
            Ok(Ok(line)) if line.contains(" ready: ") => {
                line.trim_end().clone_into(&mut self.ready);
            }
            other => {
                let said = std::fs::read_to_string(&self.errors).unwrap_or_default();
                panic!("{:?} did not get ready: {other:?}\n{said}", self.command);
            }
        }
    }

    /// Adds arguments, which count from its next start on.
    pub(crate) fn add_flags(&mut self, flags: &[&str]) {
        self.command.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }

    /// Runs it until it ends by itself.
    pub(crate) fn run(&self) -> std::process::Output {
        let ran = Command::new(&self.command[0]).args(&self.command[1..]).output();
        ran.expect("the binary starts")
    }

    /// Kills it with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("it can be killed");
            child.wait().expect("it ends");
        }
    }

    /// Asks it to stop with `signal` and waits for its end.
    pub(crate) async fn stop(&mut self, signal: &str) -> ExitStatus {
        self.signal(signal);
        self.end().await
    }

    /// Sends it a signal.
    pub(crate) fn signal(&self, signal: &str) {
        let child = self.child.as_ref().expect("it runs");
        let sent = Command::new("kill").arg(signal).arg(child.id().to_string()).status();
        assert!(sent.expect("kill can be run").success());
    }

    /// Its standard error, from all its starts.
    pub(crate) fn errors(&self) -> String {
        std::fs::read_to_string(&self.errors).unwrap_or_default()
    }

    /// Waits for its end.
    pub(crate) async fn end(&mut self) -> ExitStatus {
        eventually("the process ends", Duration::from_secs(20), || {
            let ended = self.try_end();
            async move { ended.ok_or("it still runs") }
        })
        .await
    }

    /// Its exit status, if it has ended.
    pub(crate) fn try_end(&mut self) -> Option<ExitStatus> {
        let child = self.child.as_mut().expect("it runs");
        let ended = child.try_wait().expect("it can be waited for");
        if ended.is_some() {
            self.child = None;
        }
        ended
    }

    /// The address after `what` in the ready line.
    pub(crate) fn address(&self, what: &str) -> String {
        let begin = self.ready.find(what).expect("the ready line names it") + what.len();
        let rest = self.ready[begin..].trim_start();
        rest.split(',').next().unwrap_or_default().trim().to_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A connection to the server at `address`.
pub(crate) async fn channel(address: &str) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{address}")).expect("it is an address");
    endpoint.connect().await.expect("a server listens there")
}

/// Ports on which no process listens now.
///
/// They are below the ports that systems give to outgoing connections: otherwise a client could
/// take the port of a node that is down for a while. Test programs that run at the same time begin
/// with different ports.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let begin = std::process::id() % 40 * 500;
    let next = || 10_000 + (begin + TAKEN.fetch_add(1, Ordering::Relaxed)) % 20_000;
    let ports = std::iter::repeat_with(|| u16::try_from(next()).expect("it is below 30,000"));
    ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).take(count).collect()
}

/// Masters and workers as processes.
pub(crate) struct Processes {
    pub(crate) nodes: BTreeMap<String, Process>,
    /// Where each node serves clients.
    pub(crate) clients: BTreeMap<String, String>,
    /// Where each node serves nodes.
    pub(crate) peers: BTreeMap<String, String>,
    directory: tempfile::TempDir,
}

impl Processes {
    /// Starts `masters` masters (`m1`...) and `workers` workers (`w1`...) with fresh data on
    /// loopback.
    pub(crate) async fn start(masters: usize, workers: usize, shards: u32) -> Processes {
        let mut cluster = Processes::describe(masters, workers, shards);
        cluster.start_all().await;
        cluster
    }

    /// As [`Processes::start`], without starting any of them.
    pub(crate) fn describe(masters: usize, workers: usize, shards: u32) -> Processes {
        let mut ports = free_ports(2 * (masters + workers)).into_iter();
        let mut address = || format!("127.0.0.1:{}", ports.next().expect("one for each"));
        let places = names(masters, workers).into_iter().map(|name| {
            let place = Place { command: Vec::new(), clients: address(), peers: address() };
            (name, place)
        });
        Processes::describe_at(&places.collect(), shards)
    }

    /// Starts every node where `places` has it.
    pub(crate) async fn start_at(places: BTreeMap<String, Place>, shards: u32) -> Processes {
        let mut cluster = Processes::describe_at(&places, shards);
        cluster.start_all().await;
        cluster
    }

    /// As [`Processes::start_at`], without starting any of them.
    pub(crate) fn describe_at(places: &BTreeMap<String, Place>, shards: u32) -> Processes {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let mut nodes = BTreeMap::new();
        for name in places.keys() {
            let command = command(name, places, shards, directory.path());
            let errors = directory.path().join(format!("{name}.err"));
            nodes.insert(name.clone(), Process::new(command, errors));
        }
        let addresses = |of: fn(&Place) -> &String| {
            places.iter().map(|(name, place)| (name.clone(), of(place).clone())).collect()
        };
        let clients = addresses(|place| &place.clients);
        let peers = addresses(|place| &place.peers);
        Processes { nodes, clients, peers, directory }
    }

    /// Starts one more node: a worker, or a master that waits to be added.
    pub(crate) async fn add(&mut self, name: &str) {
        let (mut process, place) = self.describe_newcomer(name);
        process.start().await;
        self.clients.insert(name.to_owned(), place.clients);
        self.peers.insert(name.to_owned(), place.peers);
        self.nodes.insert(name.to_owned(), process);
    }

    /// One more node, which does not run yet, and its addresses.
    pub(crate) fn describe_newcomer(&self, name: &str) -> (Process, Place) {
        let mut ports = free_ports(2).into_iter();
        let mut address = || format!("127.0.0.1:{}", ports.next().expect("one for each"));
        let clients = address();
        let peers = address();

        // The new node gets the addresses of all others.
        let place = |(name, clients): (&String, &String)| {
            let peers = self.peers[name].clone();
            (name.clone(), Place { command: Vec::new(), clients: clients.clone(), peers })
        };
        let mut places: BTreeMap<String, Place> = self.clients.iter().map(place).collect();
        places.insert(name.to_owned(), Place { command: Vec::new(), clients, peers });

        let mut command = command(name, &places, 1, self.directory.path());
        if name.starts_with('m') {
            command.push("--join".to_owned());
        }

        let errors = self.directory.path().join(format!("{name}.err"));
        (Process::new(command, errors), places.remove(name).expect("it was inserted"))
    }

    /// Starts every node that does not run.
    pub(crate) async fn start_all(&mut self) {
        for process in self.nodes.values_mut().filter(|process| process.child.is_none()) {
            process.start().await;
        }
    }

    /// Stops all nodes, and gives them another program for their next start.
    pub(crate) async fn stop_for(&mut self, program: &str) {
        for (name, node) in &mut self.nodes {
            assert_eq!(node.stop("-TERM").await.code(), Some(0), "{name}: {}", node.errors());
            node.replace_program(program);
        }
    }

    /// The directory that contains the directories of all nodes.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn node(&mut self, name: &str) -> &mut Process {
        self.nodes.get_mut(name).expect("the node is in the cluster")
    }

    /// A client that knows only these nodes at first.
    pub(crate) async fn client(&self, nodes: &[&str]) -> psdb::Client {
        let seeds: Vec<&str> = nodes.iter().map(|name| self.clients[*name].as_str()).collect();
        let url = format!("psdb://{}", seeds.join(","));
        psdb::connect(&url).await.expect("a node answers")
    }

    /// As [`Processes::client`], but waits until the cluster serves and the database is created.
    pub(crate) async fn serving(
        &self,
        nodes: &[&str],
        create: impl Fn(&psdb::Client) -> CreateDatabase,
    ) -> psdb::Client {
        let client = self.client(nodes).await;
        eventually("the cluster serves", READY_TIMEOUT, || create(&client).into_future()).await;
        client
    }

    /// The name of the leading master.
    pub(crate) async fn leading_master(&self, client: &psdb::Client) -> String {
        let masters =
            eventually("the masters answer", 2 * READY_TIMEOUT, || client.masters()).await;
        let leader = masters.iter().find(|master| master.leads).expect("one of them leads");
        self.name_of(leader.address.as_str())
    }

    /// The node with this peer address.
    pub(crate) fn name_of(&self, peer: &str) -> String {
        let found = self.peers.iter().find(|(_, address)| *address == peer);
        found.map(|(name, _)| name.clone()).expect("the address is one of the cluster's")
    }
}

/// Where a node runs.
pub(crate) struct Place {
    /// The command that runs the binary, or nothing to run it directly.
    pub(crate) command: Vec<String>,
    /// Where it serves clients.
    pub(crate) clients: String,
    /// Where it serves nodes.
    pub(crate) peers: String,
}

/// The names `m1`, `m2`... and `w1`, `w2`...
pub(crate) fn names(masters: usize, workers: usize) -> Vec<String> {
    let masters = (1..=masters).map(|n| format!("m{n}"));
    masters.chain((1..=workers).map(|n| format!("w{n}"))).collect()
}

/// The program and the arguments of a node.
fn command(
    name: &str,
    places: &BTreeMap<String, Place>,
    shards: u32,
    directory: &Path,
) -> Vec<String> {
    let place = &places[name];
    let (masters, workers): (Vec<_>, Vec<_>) =
        places.iter().partition(|(name, _)| name.starts_with('m'));

    let data = directory.join(name).display().to_string();
    let mut flags = vec![
        ("--node-id", name.to_owned()),
        ("--listen", place.clients.clone()),
        ("--peer-listen", place.peers.clone()),
        ("--metrics-listen", "127.0.0.1:0".to_owned()),
        ("--data-dir", data),
    ];

    let role = if name.starts_with('m') {
        let named = masters.iter().map(|(name, place)| format!("{name}={}", place.peers));
        flags.push(("--peers", named.collect::<Vec<_>>().join(",")));
        flags.push(("--shards", shards.to_string()));
        flags.push(("--replicas", workers.len().min(3).to_string()));
        "master"
    } else {
        let named = masters.iter().map(|(_, place)| place.peers.clone());
        flags.push(("--masters", named.collect::<Vec<_>>().join(",")));
        "worker"
    };

    let flags = flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
    let program = [BINARY.to_owned(), role.to_owned()];
    // Nodes in network namespaces have other addresses.
    let insecure = (!place.clients.starts_with("127.")).then(|| "--insecure".to_owned());
    place.command.iter().cloned().chain(program).chain(flags).chain(insecure).collect()
}
