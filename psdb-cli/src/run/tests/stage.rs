//! A real cluster for the tests of commands, whose answers a test can replace.
//!
//! Its transport asks the test's rules first. So a test gets a failure, or a state that a cluster
//! has only for a moment, exactly when it wants.

use std::collections::VecDeque;
use std::fmt;
use std::io::{Cursor, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use clap::Parser;
use psdb::client::ClientOptions;
use psdb::internal::protocol::{
    Envelope, Framed, MasterRequest, MasterResponse, Reply, ShardEnvelope, ShardRequest,
    ShardResponse,
};
use psdb::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb::{Address, Client, Cluster, Error, Outcome};

use crate::connection::ShellConnection;
use crate::output::Output;
use crate::run::Runner;
use crate::script;
use crate::settings::args::CliArguments;
use crate::settings::config::Config;
use crate::settings::{Settings, Terminal};

/// Returns the reply to a message, or `None` to leave it to the next rule or to the cluster.
type Rule = Box<dyn FnMut(&Message) -> Option<Bytes> + Send>;

/// A cluster in memory, and a client whose messages pass the rules.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) client: Client,
    transport: Arc<Scripted>,
}

struct Scripted {
    network: Arc<dyn Transport>,
    /// The newest one is asked first.
    rules: Mutex<Vec<Rule>>,
    /// Whether a rule has just failed a request. The client then gives up instead of trying again.
    has_failed: AtomicBool,
}

/// The result of a script.
pub(super) struct Ran {
    pub(super) exit: u8,
    pub(super) out: String,
    pub(super) err: String,
}

/// A stream that a test can read back.
#[derive(Clone, Default)]
pub(super) struct Captured(Arc<Mutex<Vec<u8>>>);

impl Stage {
    pub(super) async fn empty() -> Stage {
        let cluster = Cluster::memory().await.expect("it starts");
        let network = cluster.transport("shell");
        let transport =
            Arc::new(Scripted { network, rules: Mutex::default(), has_failed: false.into() });
        let (env, masters) = (cluster.env().clone(), vec![Address::from("node-1")]);
        let client = Client::new(env, transport.clone(), masters, ClientOptions::default());
        Stage { cluster, client, transport }
    }

    /// With a database `films` of one shard and two documents.
    pub(super) async fn films() -> Stage {
        let stage = Stage::empty().await;
        let films = stage.client.create_database("films").shards(1).await.expect("created");
        for document in [r#"{"_id": "a", "x": 1}"#, r#"{"_id": "b"}"#] {
            films.insert_json(document).await.expect("inserted");
        }
        stage
    }

    /// Runs a script with these options.
    pub(super) async fn run(&self, options: &[&str], script: impl AsRef<[u8]>) -> Ran {
        run_on(ShellConnection::of_client(self.client.clone()), &settings(options), script).await
    }

    /// Runs a script on `films`.
    pub(super) async fn run_as(&self, format: &str, script: impl AsRef<[u8]>) -> Ran {
        self.run(&["-d", "films", "-o", format], script).await
    }

    /// Answers the requests to the masters for which `rule` has a result.
    pub(super) fn on_master(
        &self,
        mut rule: impl FnMut(MasterRequest) -> Option<psdb::Result<MasterResponse>> + Send + 'static,
    ) {
        self.add_rule(Service::Master, move |body| {
            Some(encode(rule(Envelope::from_frame(body).expect("a request").request)?))
        });
    }

    /// Answers the requests to shards for which `rule` has a result.
    pub(super) fn on_shard(
        &self,
        mut rule: impl FnMut(ShardRequest) -> Option<psdb::Result<ShardResponse>> + Send + 'static,
    ) {
        self.on_envelope(move |envelope| rule(envelope.request));
    }

    /// As [`Stage::on_shard`], with the options of the request.
    pub(super) fn on_envelope(
        &self,
        mut rule: impl FnMut(ShardEnvelope) -> Option<psdb::Result<ShardResponse>> + Send + 'static,
    ) {
        self.add_rule(Service::Shard, move |body| {
            Some(encode(rule(Envelope::from_frame(body).expect("a request"))?))
        });
    }

    /// Lets the cluster answer all requests again.
    pub(super) fn heal(&self) {
        self.transport.rules.lock().expect("not poisoned").clear();
    }

    fn add_rule(
        &self,
        to: Service,
        mut rule: impl FnMut(&Bytes) -> Option<Bytes> + Send + 'static,
    ) {
        let rule = move |message: &Message| (message.service == to).then(|| rule(&message.body))?;
        self.transport.rules.lock().expect("not poisoned").push(Box::new(rule));
    }
}

impl Transport for Scripted {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let mut rules = self.rules.lock().expect("not poisoned");
        match rules.iter_mut().rev().find_map(|rule| rule(&message)) {
            Some(reply) => {
                let is_failure = matches!(Framed::from_frame(&reply), Ok(Reply::<()>::Failed(_)));
                self.has_failed.store(is_failure, Ordering::Relaxed);
                Box::pin(std::future::ready(Ok(reply)))
            }
            None => self.network.call(to, message),
        }
    }

    fn has_ended(&self) -> Option<String> {
        self.has_failed.swap(false, Ordering::Relaxed).then(|| "no leader".to_owned())
    }
}

impl fmt::Debug for Scripted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Scripted")
    }
}

impl Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().expect("not poisoned").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Captured {
    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().expect("not poisoned").clone()).expect("text")
    }
}

pub(super) fn settings(options: &[&str]) -> Settings {
    let words = std::iter::once("psdb").chain(options.iter().copied());
    let arguments = CliArguments::try_parse_from(words).expect("valid options");
    let pipe = Terminal { stdin: false, stdout: false, stderr: false };
    Settings::resolve(arguments, |_| None, Config::default(), pipe).expect("valid settings")
}

/// Runs a script. The times in its answers become `TIME`.
pub(super) async fn run_on(
    connection: ShellConnection,
    settings: &Settings,
    script: impl AsRef<[u8]>,
) -> Ran {
    let (out, err) = (Captured::default(), Captured::default());
    let output = Output::new(settings, Box::new(out.clone()), Box::new(err.clone()));
    let runner = Runner::new(connection, output, settings.database.clone(), true);
    let mut runner = runner.skipping_errors(settings.skip_errors);
    let source = Box::new(Cursor::new(script.as_ref().to_vec()));
    let exit = Box::pin(script::run(&mut runner, source, None, settings.keep_going)).await;
    Ran { exit: exit.0, out: without_times(out.text()), err: err.text() }
}

/// Returns the answers one after the other, and then the last one again.
pub(super) fn in_turn<T: Clone>(answers: impl IntoIterator<Item = T>) -> impl FnMut() -> T {
    let mut answers: VecDeque<T> = answers.into_iter().collect();
    move || match answers.len() {
        1 => answers[0].clone(),
        _ => answers.pop_front().expect("an answer"),
    }
}

pub(super) fn unavailable(outcome: Outcome) -> Error {
    Error::Unavailable { what: "shard 3".into(), reason: "no leader".into(), outcome }
}

fn encode<T>(result: psdb::Result<T>) -> Bytes
where
    Reply<T>: Framed,
{
    result.map_or_else(Reply::Failed, Reply::Done).to_frame()
}

fn without_times(mut text: String) -> String {
    const BYTES: usize = "2026-11-22T08:15:30.250Z".len();
    let is_time = |text: &str, at: usize| text.get(at..at + BYTES).and_then(psdb::Timestamp::parse);
    while let Some(at) = (0..text.len()).find(|at| is_time(&text, *at).is_some()) {
        text.replace_range(at..at + BYTES, "TIME");
    }
    text
}
