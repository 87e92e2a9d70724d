//! The settings of the process. Flags override the environment, the environment overrides the
//! file, and the file overrides the defaults. The result is checked. A setting of another role is
//! a warning and no error, so that all nodes can share one file or one environment.
//!
//! **Not supported:** settings that change while a node runs. Only certificates do (`tls`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb::Address;
use psdb::env::SpillLimits;
use psdb::internal::client::parse_url;
use psdb::internal::duration;
use psdb::internal::protocol::WorkerTraits;
use psdb::internal::types::validate_database_name;

use crate::access::AuditMode;
use crate::args::{LogFormat, NodeArguments, OnOff, TlsMode, UsersMode, Values};
use crate::exit::ExitError;
use crate::tls::{ListenCertificate, TlsSettings};
use crate::web::{Proxies, Sites};

/// The kind of process, with the settings that only this kind has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProcessRole {
    Master {
        peers: BTreeMap<String, Address>,
        join: bool,
        hold_upgrade: bool,
        shards: u32,
        replicas: u32,
        replace_after: Duration,
    },
    Worker {
        masters: Vec<Address>,
        traits: WorkerTraits,
        /// A query that takes longer is logged.
        slow_query: Duration,
        /// `None` unless the worker follows the size of its stateful set.
        kubernetes: Option<KubernetesSettings>,
    },
    Dev {
        masters: u32,
        workers: u32,
        shards: u32,
        replicas: u32,
        replace_after: Duration,
        slow_query: Duration,
    },
}

impl ProcessRole {
    /// Whether other nodes connect to this process.
    pub(crate) fn has_peers(&self) -> bool {
        !matches!(self, ProcessRole::Dev { .. })
    }
}

/// How a worker reaches the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KubernetesSettings {
    pub(crate) api: Address,
    /// The directory with `token`, `ca.crt` and `namespace`.
    pub(crate) account: PathBuf,
}

/// How clients are checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Protection {
    /// Whether clients need a user from the first start on.
    pub(crate) needs_users: bool,
    pub(crate) audit: AuditMode,
    /// Whether other machines may use the node without TLS, and without a user.
    pub(crate) is_insecure: bool,
    /// The file with the first user.
    pub(crate) first_user: Option<PathBuf>,
}

/// All settings of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeSettings {
    pub(crate) role: ProcessRole,
    pub(crate) node_id: String,
    pub(crate) listen: String,
    pub(crate) peer_listen: String,
    pub(crate) advertise: Option<String>,
    pub(crate) peer_advertise: Option<String>,
    /// `None` if metrics are not served.
    pub(crate) metrics_listen: Option<String>,
    /// `None` only for a `dev` cluster in memory.
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) encryption_key_file: Option<PathBuf>,
    /// The size of the page cache; `None` for a quarter of the memory.
    pub(crate) cache_bytes: Option<u64>,
    /// The pause between two scrubs of a page file; `None` for the default.
    pub(crate) scrub_pause: Option<Duration>,
    pub(crate) spill: SpillLimits,
    /// `None` without TLS.
    pub(crate) tls: Option<TlsSettings>,
    pub(crate) protection: Protection,
    /// `None` without HTTP.
    pub(crate) sites: Option<Sites>,
    pub(crate) log_format: LogFormat,
    /// What to print instead of running.
    pub(crate) print: Option<String>,
    /// One warning for each setting that has no effect on this role.
    pub(crate) warnings: Vec<String>,
    /// `--shards` and `--replicas`, if they were given. Only a new cluster follows them.
    pub(crate) given_layout: [Option<u32>; 2],
}

impl NodeSettings {
    /// Reads the file, adds the defaults of this kind of process (`master`, `worker` or `dev`), and
    /// checks the result.
    ///
    /// # Errors
    ///
    /// Code 2 if a setting is missing or wrong, 78 if the file cannot be read or parsed.
    pub(crate) fn resolve(kind: &str, arguments: NodeArguments) -> Result<NodeSettings, ExitError> {
        let NodeArguments { config, print_config, values } = arguments;

        let file = config.as_deref().map(read_file).transpose()?.unwrap_or_default();
        let values = values.over(file);
        let warnings = of_other_roles(kind, &values);
        let given_layout = [values.shards, values.replicas];
        let values = with_defaults(kind, values);
        let print = print_config.then(|| to_toml(&values)).transpose()?;

        let mut settings = match kind {
            "master" => master(values)?,
            "worker" => worker(values)?,
            _ => dev(values)?,
        };
        settings.print = print;
        settings.warnings = warnings;
        settings.given_layout = given_layout;
        Ok(settings)
    }
}

fn read_file(path: &Path) -> Result<Values, ExitError> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        ExitError::configuration(format!("could not read {}: {error}", path.display()))
    })?;
    let wrong = |reason: String| ExitError::configuration(format!("{}: {reason}", path.display()));
    let mut values: Values = toml::from_str(&text).map_err(|error| wrong(error.to_string()))?;

    let paths = [
        &mut values.data_dir,
        &mut values.encryption_key_file,
        &mut values.cert,
        &mut values.key,
        &mut values.listen_cert,
        &mut values.listen_key,
        &mut values.ca,
        &mut values.client_ca,
        &mut values.first_user,
        &mut values.service_account,
    ];
    psdb::internal::relative_to::resolve(values.relative_to.as_deref(), path, paths)
        .map_err(wrong)?;
    Ok(values)
}

/// Returns a warning for each setting in `values` that this kind of process does not use.
fn of_other_roles(kind: &str, values: &Values) -> Vec<String> {
    let settings: [(&str, bool, &[&str]); _] = [
        ("peer-listen", values.peer_listen.is_some(), &["master", "worker"]),
        ("peer-advertise", values.peer_advertise.is_some(), &["master", "worker"]),
        ("peers", values.peers.is_some(), &["master"]),
        ("join", values.join.is_some(), &["master"]),
        ("hold-upgrade", values.hold_upgrade.is_some(), &["master"]),
        ("masters", values.masters.is_some(), &["worker", "dev"]),
        ("workers", values.workers.is_some(), &["dev"]),
        ("zone", values.zone.is_some(), &["worker"]),
        ("capacity", values.capacity.is_some(), &["worker"]),
        ("shards", values.shards.is_some(), &["master", "dev"]),
        ("replicas", values.replicas.is_some(), &["master", "dev"]),
        ("replace-after", values.replace_after.is_some(), &["master", "dev"]),
        ("scrub-pause", values.scrub_pause.is_some(), &["master", "worker"]),
        ("slow-query", values.slow_query.is_some(), &["worker", "dev"]),
        ("kubernetes-api", values.kubernetes_api.is_some(), &["worker"]),
        ("service-account", values.service_account.is_some(), &["worker"]),
        ("ca", values.ca.is_some(), &["master", "worker"]),
    ];

    let unused =
        settings.into_iter().filter(|(_, is_set, kinds)| *is_set && !kinds.contains(&kind));
    let warnings = unused.map(|(name, _, kinds)| {
        format!(
            "--{name} has no effect on '{kind}'; it is a setting of '{}'",
            kinds.join("' and '")
        )
    });
    warnings.collect()
}

/// Adds the defaults of this kind of process. No other function has defaults.
fn with_defaults(kind: &str, mut values: Values) -> Values {
    values.log_format.get_or_insert_default();
    if kind != "worker" {
        values.shards.get_or_insert(16);
        values.replicas.get_or_insert(3);
        values.replace_after.get_or_insert_with(|| "60s".to_owned());
    }
    if kind == "worker" {
        values.capacity.get_or_insert(1);
    }
    if kind != "master" {
        values.slow_query.get_or_insert_with(|| "1s".to_owned());
    }
    if kind == "dev" {
        values.node_id.get_or_insert_with(|| "dev".to_owned());
        values.masters.get_or_insert_with(|| vec!["3".to_owned()]);
        values.workers.get_or_insert(3);
        values.listen.get_or_insert_with(|| "127.0.0.1:50050".to_owned());
    }
    values
}

fn to_toml(values: &Values) -> Result<String, ExitError> {
    toml::to_string(values)
        .map_err(|error| ExitError::configuration(format!("cannot be printed: {error}")))
}

/// Returns a value that this kind of process needs.
fn required<T>(value: Option<T>, flag: &str) -> Result<T, ExitError> {
    value.ok_or_else(|| ExitError::usage(format!("{flag} is missing")))
}

/// The settings for TLS; `None` if there are none.
fn tls(values: &Values, has_peers: bool) -> Result<Option<TlsSettings>, ExitError> {
    let Values { cert, key, ca, client_ca, tls, .. } = values.clone();
    let ca = ca.filter(|_| has_peers);
    let for_clients = match (values.listen_cert.clone(), values.listen_key.clone()) {
        (Some(cert), Some(key)) => {
            let advertised = values.advertise.clone().or_else(|| values.listen.clone());
            Some(ListenCertificate {
                cert,
                key,
                advertised: required(advertised, "--listen")?.into(),
            })
        }
        (None, None) => None,
        _ => return Err(ExitError::usage("give both --listen-cert and --listen-key, or none")),
    };
    let (Some(cert), Some(key)) = (cert, key) else {
        let given = [&values.cert, &values.key, &ca, &values.client_ca, &values.listen_cert];
        if given.iter().any(|file| file.is_some()) || tls.is_some() {
            return Err(ExitError::usage("TLS needs both --cert and --key"));
        }
        return Ok(None);
    };

    let ca = ca.or_else(|| client_ca.clone());
    if has_peers && ca.is_none() {
        return Err(ExitError::usage(
            "--ca is missing: nodes accept each other by the CA of their certificates",
        ));
    }
    Ok(Some(TlsSettings {
        cert,
        key,
        for_clients,
        ca: ca.filter(|_| has_peers),
        client_ca,
        is_required: tls.unwrap_or_default() == TlsMode::Required,
    }))
}

fn protection(values: &Values) -> Protection {
    Protection {
        needs_users: values.users == Some(UsersMode::Required),
        audit: values.audit.unwrap_or_default(),
        is_insecure: values.insecure.unwrap_or(false),
        first_user: values.first_user.clone(),
    }
}

/// The names that HTTP accepts; `None` if it is off.
fn sites(values: &Values) -> Result<Option<Sites>, ExitError> {
    let own = [&values.listen, &values.advertise, &values.peer_advertise];
    let own: Vec<&str> = own.into_iter().filter_map(Option::as_deref).collect();
    let [hosts, origins, proxies] =
        [&values.http_hosts, &values.http_origins, &values.http_proxies]
            .map(|list| list.as_deref().unwrap_or_default());
    let mut sites = Sites::new(&own, hosts, origins).map_err(ExitError::usage)?;
    sites.proxies = Proxies::new(proxies).map_err(ExitError::usage)?;
    Ok((values.http != Some(OnOff::Off)).then_some(sites))
}

fn spill(values: &Values) -> SpillLimits {
    let mut usual = SpillLimits::default();
    // Without a directory the files are in memory.
    if values.data_dir.is_none() {
        usual.disk_bytes = 1 << 30;
    }
    SpillLimits {
        memory_bytes: values.spill_after_bytes.unwrap_or(usual.memory_bytes),
        disk_bytes: values.spill_disk_bytes.unwrap_or(usual.disk_bytes),
    }
}

/// The settings of a single node.
fn node(role: ProcessRole, values: Values) -> Result<NodeSettings, ExitError> {
    let protection = protection(&values);
    let spill = spill(&values);
    let tls = tls(&values, true)?;
    let sites = sites(&values)?;
    let node_id = required(values.node_id, "--node-id")?;
    validate_database_name(&node_id).map_err(|_| {
        ExitError::usage(format!("--node-id '{node_id}': 1 to 64 of A-Z a-z 0-9 _ -"))
    })?;

    let settings = NodeSettings {
        role,
        node_id,
        listen: required(values.listen, "--listen")?,
        peer_listen: required(values.peer_listen, "--peer-listen")?,
        advertise: values.advertise,
        peer_advertise: values.peer_advertise,
        metrics_listen: values.metrics_listen,
        data_dir: Some(required(values.data_dir, "--data-dir")?),
        encryption_key_file: values.encryption_key_file,
        cache_bytes: values.cache_bytes,
        scrub_pause: values.scrub_pause.as_deref().map(scrub_pause).transpose()?,
        spill,
        tls,
        protection,
        sites,
        log_format: values.log_format.unwrap_or_default(),
        print: None,
        warnings: Vec::new(),
        given_layout: [None; 2],
    };

    let advertise = settings.advertise.as_deref();
    check_reachable(&settings.listen, advertise, "--listen", "--advertise")?;
    let advertise = settings.peer_advertise.as_deref();
    check_reachable(&settings.peer_listen, advertise, "--peer-listen", "--peer-advertise")?;
    Ok(settings)
}

fn master(mut values: Values) -> Result<NodeSettings, ExitError> {
    let shards = required(values.shards, "--shards")?;
    let replicas = required(values.replicas, "--replicas")?;
    if shards == 0 || replicas == 0 {
        return Err(ExitError::usage("--shards and --replicas must be at least 1"));
    }

    let join = values.join.unwrap_or(false);
    let peers = parse_peers(&values.peers.take().unwrap_or_default())?;
    let replace_after = replace_after(&values)?;
    let hold_upgrade = values.hold_upgrade.unwrap_or(false);
    let role = ProcessRole::Master {
        peers: peers.clone(),
        join,
        hold_upgrade,
        shards,
        replicas,
        replace_after,
    };
    let settings = node(role, values)?;

    if join && peers.len() < 2 {
        return Err(ExitError::usage("--join needs --peers with the masters of the cluster"));
    }
    if !peers.is_empty() && !peers.contains_key(&settings.node_id) {
        let id = &settings.node_id;
        return Err(ExitError::usage(format!("--peers names all masters, '{id}' included")));
    }
    Ok(settings)
}

fn worker(mut values: Values) -> Result<NodeSettings, ExitError> {
    let list = required(values.masters.take(), "--masters")?.join(",");
    let masters =
        parse_url(&list).map_err(|error| ExitError::usage(format!("--masters: {error}")))?;
    let capacity = required(values.capacity, "--capacity")?;
    if capacity == 0 {
        return Err(ExitError::usage("--capacity must be at least 1"));
    }
    let traits = WorkerTraits { zone: values.zone.take(), capacity };
    let slow_query = slow_query(&values)?;
    let kubernetes = match (values.kubernetes_api.take(), values.service_account.take()) {
        (Some(api), Some(account)) => Some(KubernetesSettings { api: api.into(), account }),
        (None, None) => None,
        _ => {
            return Err(ExitError::usage(
                "give both --kubernetes-api and --service-account, or none",
            ));
        }
    };
    node(ProcessRole::Worker { masters, traits, slow_query, kubernetes }, values)
}

fn slow_query(values: &Values) -> Result<Duration, ExitError> {
    let text = required(values.slow_query.as_deref(), "--slow-query")?;
    duration::parse(text).map_err(|wrong| ExitError::usage(format!("--slow-query {wrong}")))
}

fn replace_after(values: &Values) -> Result<Duration, ExitError> {
    let text = required(values.replace_after.as_deref(), "--replace-after")?;
    duration::parse(text).map_err(|wrong| ExitError::usage(format!("--replace-after {wrong}")))
}

fn dev(values: Values) -> Result<NodeSettings, ExitError> {
    let protection = protection(&values);
    let spill = spill(&values);
    let tls = tls(&values, false)?;
    let sites = sites(&values)?;
    let slow_query = slow_query(&values)?;
    let replace_after = replace_after(&values)?;

    let masters = values.masters.unwrap_or_default().join(",");
    let masters = masters
        .parse()
        .map_err(|_| ExitError::usage(format!("--masters '{masters}': how many, for dev")))?;
    let workers = required(values.workers, "--workers")?;
    let shards = required(values.shards, "--shards")?;
    let replicas = required(values.replicas, "--replicas")?;
    let replicas = replicas.min(workers);

    Ok(NodeSettings {
        role: ProcessRole::Dev { masters, workers, shards, replicas, replace_after, slow_query },
        node_id: required(values.node_id, "--node-id")?,
        listen: required(values.listen, "--listen")?,
        peer_listen: String::new(),
        advertise: values.advertise,
        peer_advertise: None,
        metrics_listen: values.metrics_listen,
        data_dir: values.data_dir,
        encryption_key_file: values.encryption_key_file,
        cache_bytes: values.cache_bytes,
        scrub_pause: None,
        spill,
        tls,
        protection,
        sites,
        log_format: values.log_format.unwrap_or_default(),
        print: None,
        warnings: Vec::new(),
        given_layout: [None; 2],
    })
}

fn parse_peers(peers: &[String]) -> Result<BTreeMap<String, Address>, ExitError> {
    let mut found = BTreeMap::new();
    for peer in peers {
        let wrong = |what: &str| ExitError::usage(format!("--peers '{peer}': {what}"));
        let (id, address) = peer.split_once('=').ok_or_else(|| wrong("write ID=HOST:PORT"))?;
        let addresses = parse_url(address).map_err(|error| wrong(&error.to_string()))?;
        validate_database_name(id).map_err(|_| wrong("an ID is 1 to 64 of A-Z a-z 0-9 _ -"))?;
        for address in addresses {
            if found.insert(id.to_owned(), address).is_some() {
                return Err(wrong("this ID occurs twice"));
            }
        }
    }
    Ok(found)
}

/// Checks that other machines can connect: an address such as 0.0.0.0 means all interfaces of this
/// machine, so it needs another one to advertise.
fn check_reachable(
    listen: &str,
    advertise: Option<&str>,
    flag: &str,
    advertise_flag: &str,
) -> Result<(), ExitError> {
    let is_wildcard = ["0.0.0.0:", "[::]:"].iter().any(|prefix| listen.starts_with(prefix));
    match advertise {
        Some(address) => parse_url(address)
            .map(|_| ())
            .map_err(|error| ExitError::usage(format!("{advertise_flag}: {error}"))),
        None if is_wildcard => Err(ExitError::usage(format!(
            "other machines cannot connect to {listen} ({flag}); set {advertise_flag} too"
        ))),
        None => Ok(()),
    }
}

fn scrub_pause(text: &str) -> Result<Duration, ExitError> {
    match duration::parse(text) {
        Ok(pause) if pause >= Duration::from_millis(100) => Ok(pause),
        Ok(_) => Err(ExitError::usage("--scrub-pause must be at least 100ms")),
        Err(wrong) => Err(ExitError::usage(format!("--scrub-pause {wrong}"))),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a flag overrides the file, and that each mistake has a message that names it.

    use clap::Parser as _;

    use super::*;
    use crate::args::{RoleArguments, ServerArguments};

    fn resolve(line: &str) -> Result<NodeSettings, ExitError> {
        let words = std::iter::once("psdb-server").chain(line.split_whitespace());
        let (kind, arguments) = match ServerArguments::try_parse_from(words).expect(line).role {
            RoleArguments::Master(arguments) => ("master", arguments),
            RoleArguments::Worker(arguments) => ("worker", arguments),
            RoleArguments::Dev(arguments) => ("dev", arguments),
            _ => panic!("{line} is no node"),
        };
        NodeSettings::resolve(kind, arguments)
    }

    #[test]
    fn flags_win_over_the_file() {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let file = directory.path().join("psdb.toml");
        let text = "node-id = \"m9\"\nlisten = \"127.0.0.1:1\"\npeer-listen = \"127.0.0.1:2\"\n\
                    data-dir = \"d\"\nshards = 4\nreplace-after = \"2m\"\n";
        std::fs::write(&file, text).expect("the file can be written");

        let settings = resolve(&format!("master --node-id m1 --config {}", file.display()));
        let settings = settings.expect("it is complete");
        assert_eq!((settings.node_id.as_str(), settings.listen.as_str()), ("m1", "127.0.0.1:1"));
        assert_eq!(
            settings.role,
            ProcessRole::Master {
                peers: BTreeMap::new(),
                join: false,
                hold_upgrade: false,
                shards: 4,
                replicas: 3,
                replace_after: Duration::from_mins(2),
            }
        );
    }

    #[test]
    fn mistakes_are_named() {
        let node = "--node-id a --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --data-dir d";
        for (line, said) in [
            ("worker --listen a:1".to_owned(), "--masters is missing"),
            (format!("worker {node} --masters nonsense"), "'nonsense' has no port"),
            (format!("master {node} --peers b=h:1"), "'a' included"),
            (format!("master {node} --peers b"), "write ID=HOST:PORT"),
            (format!("master {node} --shards 0"), "at least 1"),
            (format!("master {node} --join"), "--join needs --peers"),
            (format!("master {node} --replace-after 60"), "--replace-after '60' is no duration"),
            ("dev --replace-after soon".to_owned(), "'soon' is no duration"),
            (
                node.replace("127.0.0.1:0 --data", "0.0.0.0:1 --data").replacen("", "master ", 1),
                "--peer-advertise",
            ),
            ("dev --listen-cert c.pem".to_owned(), "both --listen-cert and --listen-key"),
            (format!("worker {node} --masters h:1 --kubernetes-api h:1"), "--service-account"),
            ("dev --masters x".to_owned(), "how many"),
            ("dev --cert c.pem".to_owned(), "both --cert and --key"),
            (format!("master {node} --tls optional"), "both --cert and --key"),
            (format!("master {node} --cert c.pem --key k.pem"), "--ca is missing"),
        ] {
            let failure = resolve(&line).expect_err(&line);
            assert_eq!(failure.code, 2, "{line}");
            assert!(failure.message.contains(said), "{line}: {}", failure.message);
        }
        // A setting of another role does not even ask for the settings that belong to it.
        assert_eq!(resolve("dev --ca ca.pem").expect("it starts").warnings.len(), 1);
    }
}
