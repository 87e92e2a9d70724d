//! The program as its users run it: real processes on loopback.
//!
//! - `processes` starts, kills and restarts them; `deadline` waits for conditions.
//! - `import_under_crashes` proves that no acknowledged document is lost when a whole cluster
//!   crashes.
//! - `program` proves what scripts rely on: the ready line, exit codes, draining.
//! - `api` proves the edges of the protocol: details of errors, limits, retries, versions.
//! - `answers` proves that each response is short enough for clients with their usual limits.
//! - `backups` proves that a cluster is saved while it serves, and that a new one gets the backup.
//! - `health` proves that a node reports whether it serves, and whether it can take writes.
//! - `querying` proves that programs without our client can make every kind of query.
//! - `indexing` proves the same of indexes, policies and pages.
//! - `pipelines` proves the same of pipelines, and that they need the rights for all databases.
//! - `transactions` proves the same of transactions, and that each has one user and one outcome.
//! - `constraints` proves the same of unique indexes, expiry and rules.
//! - `feeds` proves the same of feeds, and that each ends with its right and with its node.
//! - `encryption` proves that connections use TLS, and that each refusal says what to do.
//! - `certificates` proves that certificates are renewed, reloaded, and separate for clients.
//! - `kubernetes` proves that probes need no TLS, and that workers follow their stateful set.
//! - `cost` measures what TLS and users cost, if you ask for it.
//! - `building` proves that an index whose builders were killed is completed.
//! - `conformance` proves that a database behaves the same in one process and in a cluster.
//! - `python` proves that clients in another language are served, with the options that the manual
//!   names.
//! - `shell` proves that the shell prints the same on a cluster and on an embedded database.
//! - `members` proves that workers and masters can be added and removed over gRPC.
//! - `addresses` proves that workers can start at other addresses.
//! - `releases` proves that a new cluster has all features, and that each node shows its release.
//! - `metrics` proves that Prometheus can read the state of a node.
//! - `web` proves what HTTP promises, and who may use each route.
//! - `revoking` proves that a wait for a lock ends with its right.
//! - `rights` proves who may do what, for every call and every message.
//! - `idempotency_keys` proves that the key of a write is its user's own.
//! - `tokens` proves that a token makes nothing that outlives it.
//! - `audit` proves that the audit log has the true result of each stream.
//! - `exposure` proves that no port outside loopback opens a cluster to everyone.
//! - `securing` proves that a running cluster gets TLS and users while clients write.
//! - `rolling_membership` proves that no document is lost while workers are replaced, either.
//! - `partition` proves what happens when the network is cut.
//! - `outcomes` proves that clients learn the true outcome of failed writes while nodes fail.
//! - `options` proves that nodes start with the command lines of earlier releases.
//! - `waiting` proves that thousands of waiting clients do not stop the node at which they wait.
//! - `stopping` proves that a node ends in time, whatever its clients do.
//! - `descriptors` proves that idle clients do not use up the open files that a node needs.
//! - `unopened` proves that no data is lost when a page file cannot be opened or a log is missing.
//! - `upgrade` proves that a node of an earlier release is refused, and that `status` names it.
//! - `ways_back` proves the recoveries, with the commands of the manual.
//! - `replaced_databases` proves that the requests of users follow a database to its new id.
//! - `slow_queries` proves that slow queries are logged with their plans and requests.
//! - `traces` proves that an OpenTelemetry collector gets the spans of requests.
//! - `document_limits` proves that connections carry every document that can be stored.
//! - `slow_link` proves that large documents go through a slow link.
//! - `docs` proves that the manual has every option, exit code and metric.
//! - `soak` runs all kinds of requests at the same time, for as long as you choose.
//!
//! **See also:** the core's simulated clusters, which have seeded faults.

mod addresses;
mod answers;
mod api;
mod audit;
mod authorities;
mod backups;
mod building;
mod certificates;
mod conformance;
mod constraints;
mod cost;
mod damage;
mod descriptors;
mod docs;
mod document_limits;
mod encryption;
mod exposure;
mod feeds;
mod health;
mod idempotency_keys;
mod import_under_crashes;
mod indexing;
mod kubernetes;
mod members;
mod metrics;
mod options;
mod outcomes;
mod partition;
mod pipelines;
mod program;
mod python;
mod querying;
mod releases;
mod replaced_databases;
mod revoking;
mod rights;
mod rolling_membership;
mod securing;
mod shell;
mod slow_link;
mod slow_queries;
mod soak;
mod stopping;
mod support;
mod tokens;
#[cfg(feature = "opentelemetry")]
mod traces;
mod transactions;
mod unopened;
mod upgrade;
mod waiting;
mod ways_back;
mod web;
