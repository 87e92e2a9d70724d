//! What the benchmarks of PSDB and its rivals share. Each benchmark has a folder of its own.
//!
//! `cargo bench --manifest-path benches/Cargo.toml --bench FOLDER`

mod clients;
mod cpu;
mod etcd;
pub mod grpc;
pub mod lookups;
mod machine;
#[cfg(feature = "mongodb")]
mod mongo;
mod options;
mod people;
#[cfg(feature = "postgres")]
mod postgres;
mod process;
mod rate;
mod report;
mod scratch;
mod servers;
mod stopped;
mod until;
mod written;

pub use clients::{Measured, Round, in_tasks, in_threads, written_bytes_each};
pub use cpu::cpu_time;
pub use etcd::Etcd;
#[cfg(feature = "mongodb")]
pub use mongo::Mongo;
pub use options::Options;
pub use people::{People, Person, TEAM_SIZE};
#[cfg(feature = "postgres")]
pub use postgres::Postgres;
pub use rate::{Rate, median_rate, rate, rate_of_many, rate_of_rounds};
pub use report::{Report, benchmark_page, with_commas};
pub use scratch::scratch;
pub use servers::{Servers, psdb_server};
pub use stopped::unless_stopped;
pub use until::{TIMEOUT, until};
