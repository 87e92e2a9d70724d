//! PSDB over a network: the gRPC protocol and the client of a running cluster.
//!
//! This crate also exports everything of `psdb_core`. So a program can embed a database today and
//! connect to a cluster tomorrow, with one dependency: the [`Client`] is the same type.
//!
//! ```no_run
//! # async fn example() -> Result<(), psdb::Error> {
//! let client = psdb::connect("psdb://127.0.0.1:50050,127.0.0.1:50051").await?;
//! let users = client.create_database("users").index("role").await?;
//! let ada = users.insert_one(&serde_json::json!({"name": "Ada", "role": "Dev"})).await?;
//! assert!(users.get(&ada.id).await?.is_some());
//! # Ok(())
//! # }
//! ```
//!
//! Several processes can have the same embedded database open:
//!
//! ```no_run
//! # async fn example() -> Result<(), psdb::Error> {
//! let shared = psdb::open("films-data").await?;
//! let client = shared.client();
//! # drop(client);
//! # Ok(())
//! # }
//! ```
//!
//! | task | start with |
//! |---|---|
//! | connect to a cluster | [`connect`] |
//! | connect with TLS, a user, or other time limits | [`Connector`] |
//! | read and write | [`Client`], [`Database`], and the front page of [`psdb_core`] |
//! | run requests that arrive as data; describe a database | [`operations`] |
//! | import and export files | the module `files`, with the feature `files` |
//! | open a directory that other processes use too | [`open`] |
//! | encrypt a directory or a backup | [`encryption`] |
//! | keep backups on S3 | [`backup_disk()`], with the feature `s3` |
//! | embed a database, or start a cluster in a test | [`Cluster`] |
//! | call the gRPC API directly | [`proto::v1`] |
//!
//! What these pages show is the API. The programs of PSDB reach the rest through the hidden module
//! `internal`, which may change in any release.
//!
//! **See also:** the crate `psdb-server` runs the nodes.

pub mod access;
mod backup_disk;
pub mod client;
pub mod encryption;
#[doc(hidden)]
pub mod internal;
pub mod proto;
mod relative_to;
#[cfg(feature = "s3")]
mod s3;
mod shared;
mod tls;
mod transport;
mod wire;

pub use backup_disk::backup_disk;
#[doc(inline)]
pub use client::{ConnectOptions, Connector, connect};
#[doc(no_inline)]
pub use psdb_core::*;
#[cfg(feature = "files")]
#[doc(inline)]
pub use psdb_files::files;
#[doc(inline)]
pub use psdb_operations::operations;
pub use shared::{OpenOptions, Shared, open, open_encrypted, open_with};

/// The README's examples are tests too.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
