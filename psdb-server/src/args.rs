//! The command line.
//!
//! **See also:** `settings` combines it with the file and the defaults, and checks the result.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use crate::access::AuditMode;
use crate::init::InitArguments;
use crate::rescue::{RecoverArguments, ResetArguments};
use crate::tls::certs::CertsArguments;
use crate::tls::renew::RenewArguments;

/// Runs a node of PSDB.
#[derive(Debug, Parser)]
#[command(name = "psdb-server", version, about)]
pub(crate) struct ServerArguments {
    #[command(subcommand)]
    pub(crate) role: RoleArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RoleArguments {
    /// Runs a master: the masters keep the metadata of the cluster.
    Master(NodeArguments),
    /// Runs a worker: it holds documents.
    Worker(NodeArguments),
    /// Runs a whole cluster in this process, for development.
    Dev(NodeArguments),
    /// Prepares a new cluster with TLS and users: a directory for each node.
    Init(InitArguments),
    /// Renews the certificates that `init` or `certs` has made, with the same hosts and keys.
    Renew(RenewArguments),
    /// Makes a CA, and certificates of nodes and clients.
    Certs(CertsArguments),
    /// Continues from a stopped master or worker, after most of the others were lost permanently.
    Recover(RecoverArguments),
    /// Gives a user a new password, through the directory of a stopped master.
    ResetPassword(ResetArguments),
    /// Prints the script that completes commands in a system shell.
    Completion { shell: clap_complete::Shell },
    /// Prints the manual page.
    Man,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

/// Which connections a node with a certificate serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TlsMode {
    // With doc comments here, `--help` would have several lines for each option.
    // Only those with TLS.
    #[default]
    Required,
    // Also those without TLS, while a cluster changes to it.
    Optional,
}

/// Which requests a node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum UsersMode {
    // With doc comments here, `--help` would have several lines for each option.
    // Only those of users, also before there is one.
    Required,
    // Also those from this machine without a user, until users are required.
    Optional,
}

/// Whether a part of a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OnOff {
    On,
    Off,
}

#[derive(Debug, Args)]
pub(crate) struct NodeArguments {
    /// Reads settings from this file; flags and environment variables override it.
    #[arg(long, value_name = "FILE", env = "PSDB_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Prints the resulting settings in the format of the file, and exits.
    #[arg(long)]
    pub(crate) print_config: bool,
    #[command(flatten)]
    pub(crate) values: Values,
}

/// All settings. What is absent comes from the next source.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Values {
    /// The name of the node. It is unique in the cluster and never changes.
    #[arg(long, value_name = "ID", env = "PSDB_NODE_ID")]
    pub(crate) node_id: Option<String>,
    /// The address for clients; with port 0 the system chooses a port.
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_LISTEN")]
    pub(crate) listen: Option<String>,
    /// The address for other nodes; with port 0 the system chooses a port.
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_PEER_LISTEN")]
    pub(crate) peer_listen: Option<String>,
    /// The address to which clients connect, if it differs from --listen.
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// The address to which other nodes connect, if it differs from --peer-listen.
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_PEER_ADVERTISE")]
    pub(crate) peer_advertise: Option<String>,
    /// The address for Prometheus, which reads /metrics; with port 0 the system chooses a port.
    /// Without this option there are no metrics.
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_METRICS_LISTEN")]
    pub(crate) metrics_listen: Option<String>,
    /// Whether the port for clients also serves HTTP with JSON, and the console; on.
    #[arg(long, value_enum, value_name = "WHETHER", env = "PSDB_HTTP")]
    pub(crate) http: Option<OnOff>,
    /// Further names of this node, by which HTTP may reach it while users are not required.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', env = "PSDB_HTTP_HOSTS")]
    pub(crate) http_hosts: Option<Vec<String>>,
    /// The sites whose pages may use this node, such as `https://app.example.com`.
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',', env = "PSDB_HTTP_ORIGINS")]
    pub(crate) http_origins: Option<Vec<String>>,
    /// The addresses or networks of the proxies whose X-Forwarded-For is believed.
    #[arg(long, value_name = "IP[/BITS],...", value_delimiter = ',', env = "PSDB_HTTP_PROXIES")]
    pub(crate) http_proxies: Option<Vec<String>>,
    /// The names and peer addresses of all masters, this one included (master).
    #[arg(long, value_name = "ID=HOST:PORT,...", value_delimiter = ',', env = "PSDB_PEERS")]
    pub(crate) peers: Option<Vec<String>>,
    /// Joins an existing cluster: waits until the master is added to it (master).
    #[arg(long, num_args = 0, default_missing_value = "true")]
    pub(crate) join: Option<bool>,
    /// Allows a rollback to the earlier release until `psdb upgrade finish` (master).
    #[arg(long, num_args = 0, default_missing_value = "true", env = "PSDB_HOLD_UPGRADE")]
    pub(crate) hold_upgrade: Option<bool>,
    /// The peer addresses of the masters (worker), or the number of masters (dev).
    #[arg(long, value_name = "HOST:PORT,...|N", value_delimiter = ',', env = "PSDB_MASTER_PEERS")]
    pub(crate) masters: Option<Vec<String>>,
    /// The rack or data centre of this worker; the replicas of a shard are in different zones
    /// (worker).
    #[arg(long, value_name = "NAME", env = "PSDB_ZONE")]
    pub(crate) zone: Option<String>,
    /// The share of this worker: one with 2 gets twice as much data as one with 1 (worker); 1.
    #[arg(long, value_name = "N")]
    pub(crate) capacity: Option<u32>,
    /// The number of workers (dev).
    #[arg(long, value_name = "N")]
    pub(crate) workers: Option<u32>,
    /// The directory for all data of this node.
    #[arg(long, value_name = "DIR", env = "PSDB_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// The file with the key of the data directory; a new directory is encrypted with it. The key
    /// can also be in PSDB_ENCRYPTION_KEY.
    #[arg(long, value_name = "FILE", env = "PSDB_ENCRYPTION_KEY_FILE")]
    pub(crate) encryption_key_file: Option<PathBuf>,
    /// The size of the page cache in bytes; a quarter of the memory that the process may use.
    #[arg(long, value_name = "BYTES", env = "PSDB_CACHE_BYTES")]
    pub(crate) cache_bytes: Option<u64>,
    /// The pause between two scrubs of a page file, which look for damage; 10m.
    #[arg(long, value_name = "DURATION", env = "PSDB_SCRUB_PAUSE")]
    pub(crate) scrub_pause: Option<String>,
    /// The memory of each sort or group, beyond which it spills to disk; 16 MiB.
    #[arg(long, value_name = "BYTES", env = "PSDB_SPILL_AFTER_BYTES")]
    pub(crate) spill_after_bytes: Option<u64>,
    /// The most disk space for all that the queries of this node spill; 64 GiB.
    #[arg(long, value_name = "BYTES", env = "PSDB_SPILL_DISK_BYTES")]
    pub(crate) spill_disk_bytes: Option<u64>,
    /// How many shards a new cluster gets; 'shard grow' adds more later (master, dev); 16.
    #[arg(long, value_name = "N")]
    pub(crate) shards: Option<u32>,
    /// How many replicas each shard of a new cluster gets (master, dev); 3.
    #[arg(long, value_name = "N")]
    pub(crate) replicas: Option<u32>,
    /// After this time the data of a dead worker is copied to other workers (master, dev); 60s.
    #[arg(long, value_name = "DURATION", env = "PSDB_REPLACE_AFTER")]
    pub(crate) replace_after: Option<String>,
    /// Logs each query that takes longer on one shard, with its plan (worker, dev); 1s.
    #[arg(long, value_name = "DURATION", env = "PSDB_SLOW_QUERY")]
    pub(crate) slow_query: Option<String>,
    /// The certificate of this node in PEM, which switches TLS on.
    #[arg(long, value_name = "FILE", env = "PSDB_CERT")]
    pub(crate) cert: Option<PathBuf>,
    /// The private key of the certificate, in PEM.
    #[arg(long, value_name = "FILE", env = "PSDB_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// The certificate that clients see instead of --cert, such as one of a public CA.
    #[arg(long, value_name = "FILE", env = "PSDB_LISTEN_CERT")]
    pub(crate) listen_cert: Option<PathBuf>,
    /// The private key of that certificate, in PEM.
    #[arg(long, value_name = "FILE", env = "PSDB_LISTEN_KEY")]
    pub(crate) listen_key: Option<PathBuf>,
    /// The CA of the nodes' certificates; that of --client-ca (master, worker).
    #[arg(long, value_name = "FILE", env = "PSDB_CA")]
    pub(crate) ca: Option<PathBuf>,
    /// The CA of clients' certificates. With this option every client needs one.
    #[arg(long, value_name = "FILE", env = "PSDB_CLIENT_CA")]
    pub(crate) client_ca: Option<PathBuf>,
    /// Whether connections without TLS are served too: 'optional' is for the time in which a
    /// cluster changes to TLS; required.
    #[arg(long, value_enum, value_name = "WHEN", env = "PSDB_TLS")]
    pub(crate) tls: Option<TlsMode>,
    /// Whether this node serves clients without a user: 'required' refuses them from the first
    /// start on, as a port outside loopback does by itself; by default `psdb user require` decides.
    #[arg(long, value_enum, value_name = "WHEN", env = "PSDB_USERS")]
    pub(crate) users: Option<UsersMode>,
    /// What the audit log has besides refusals: 'admin' for administration, 'writes' also for
    /// writes of documents, 'all' also for reads; admin.
    #[arg(long, value_enum, value_name = "WHAT", env = "PSDB_AUDIT")]
    pub(crate) audit: Option<AuditMode>,
    /// Lets other machines use this node without TLS, and without a user while users are not
    /// required. Everyone who reaches its ports can then read and delete all data.
    #[arg(long, num_args = 0, default_missing_value = "true")]
    pub(crate) insecure: Option<bool>,
    /// The file with the name and the password hash of the first user, which `psdb-server init`
    /// writes (master, dev).
    #[arg(long, value_name = "FILE", env = "PSDB_FIRST_USER")]
    pub(crate) first_user: Option<PathBuf>,
    /// The API server of Kubernetes. On SIGTERM the worker asks it whether its stateful set was
    /// scaled down, and if so it moves its data away and leaves the cluster (worker).
    #[arg(long, value_name = "HOST:PORT", env = "PSDB_KUBERNETES_API")]
    pub(crate) kubernetes_api: Option<String>,
    /// The directory with the pod's token, ca.crt and namespace for that server (worker).
    #[arg(long, value_name = "DIR", env = "PSDB_SERVICE_ACCOUNT")]
    pub(crate) service_account: Option<PathBuf>,
    /// The format of log lines.
    #[arg(long, value_enum, env = "PSDB_LOG_FORMAT")]
    pub(crate) log_format: Option<LogFormat>,
    /// Where the relative paths of the file begin.
    #[arg(skip)]
    #[serde(skip_serializing)]
    pub(crate) relative_to: Option<String>,
    /// The part of the file that is for the shell.
    #[arg(skip)]
    #[serde(skip_serializing)]
    pub(crate) client: Option<Ignored>,
}

/// Any value. Nodes accept it and do not use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ignored;

impl<'de> Deserialize<'de> for Ignored {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Ignored, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_anything| Ignored)
    }
}

impl Values {
    /// Returns these values; those that are absent come from `file`.
    pub(crate) fn over(self, file: Values) -> Values {
        Values {
            node_id: self.node_id.or(file.node_id),
            listen: self.listen.or(file.listen),
            peer_listen: self.peer_listen.or(file.peer_listen),
            advertise: self.advertise.or(file.advertise),
            peer_advertise: self.peer_advertise.or(file.peer_advertise),
            metrics_listen: self.metrics_listen.or(file.metrics_listen),
            http: self.http.or(file.http),
            http_hosts: self.http_hosts.or(file.http_hosts),
            http_origins: self.http_origins.or(file.http_origins),
            http_proxies: self.http_proxies.or(file.http_proxies),
            peers: self.peers.or(file.peers),
            join: self.join.or(file.join),
            hold_upgrade: self.hold_upgrade.or(file.hold_upgrade),
            masters: self.masters.or(file.masters),
            zone: self.zone.or(file.zone),
            capacity: self.capacity.or(file.capacity),
            workers: self.workers.or(file.workers),
            data_dir: self.data_dir.or(file.data_dir),
            encryption_key_file: self.encryption_key_file.or(file.encryption_key_file),
            cache_bytes: self.cache_bytes.or(file.cache_bytes),
            scrub_pause: self.scrub_pause.or(file.scrub_pause),
            spill_after_bytes: self.spill_after_bytes.or(file.spill_after_bytes),
            spill_disk_bytes: self.spill_disk_bytes.or(file.spill_disk_bytes),
            shards: self.shards.or(file.shards),
            replicas: self.replicas.or(file.replicas),
            replace_after: self.replace_after.or(file.replace_after),
            slow_query: self.slow_query.or(file.slow_query),
            cert: self.cert.or(file.cert),
            key: self.key.or(file.key),
            listen_cert: self.listen_cert.or(file.listen_cert),
            listen_key: self.listen_key.or(file.listen_key),
            kubernetes_api: self.kubernetes_api.or(file.kubernetes_api),
            service_account: self.service_account.or(file.service_account),
            ca: self.ca.or(file.ca),
            client_ca: self.client_ca.or(file.client_ca),
            tls: self.tls.or(file.tls),
            users: self.users.or(file.users),
            audit: self.audit.or(file.audit),
            insecure: self.insecure.or(file.insecure),
            first_user: self.first_user.or(file.first_user),
            log_format: self.log_format.or(file.log_format),
            relative_to: None,
            client: None,
        }
    }
}
