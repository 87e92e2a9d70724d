//! Limits for documents, names and paths, and their checks.
//!
//! A limit is checked when a request arrives, before anything is proposed. So a refused request has
//! certainly changed nothing. Every error names the limit and the actual size.
//!
//! **See also:** `query::limits`, and the configuration of each layer for its queues and batches.

use std::time::Duration;

use super::{Error, FieldPath, Result};

/// The limits of one document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest size of a document as JSON, in bytes; 16 MiB by default. Spaces and metadata do
    /// not count. Its stored form, and a text with spaces and metadata, may have twice as many.
    pub document_bytes: usize,
    /// The deepest nesting of arrays and objects, including the document itself; 100 by default.
    pub nesting: usize,
}

impl Limits {
    /// The default limits.
    pub const DEFAULT: Limits = Limits { document_bytes: 16 << 20, nesting: 100 };
    /// The largest stored form of a document without its metadata, in bytes: 32 MiB.
    pub const STORED_BYTES: usize = Limits::DEFAULT.stored_bytes();
    /// The longest text that is read as one document, in bytes: 32 MiB. Spaces and metadata count.
    /// The export of a document within the limits is always shorter.
    pub const TEXT_BYTES: usize = Limits::DEFAULT.text_bytes();
    /// The longest `_id`, in bytes.
    pub const ID_BYTES: usize = 512;
    /// The longest database name, in bytes.
    pub const DATABASE_NAME_BYTES: usize = 64;
    /// Up to how many shards a cluster can grow.
    pub const SHARDS: u32 = 1_024;
    /// The largest number of indexes of a database.
    pub const INDEXES: usize = 64;
    /// The largest number of fields of an index.
    pub const INDEX_FIELDS: usize = 16;
    /// The most bytes of the texts of one document whose words a text index has. Every search reads
    /// the documents with longer texts.
    pub const INDEXED_TEXT_BYTES: usize = 1 << 20;
    /// The most elements of the vectors in an index.
    pub const VECTOR_ELEMENTS: u32 = 16_384;
    /// The longest name of an index, in bytes.
    pub const INDEX_NAME_BYTES: usize = 256;
    /// The largest number of rules of a database.
    pub const RULES: usize = 16;
    /// The longest name of a rule, in bytes.
    pub const RULE_NAME_BYTES: usize = 64;
    /// The longest lambda of a rule, or of the condition of a unique index, in bytes.
    pub const RULE_BYTES: usize = 4_096;
    /// The longest name of a lock, in bytes.
    pub const LOCK_NAME_BYTES: usize = 256;
    /// The longest name of a lock's holder, in bytes.
    pub const LOCK_HOLDER_BYTES: usize = 256;
    /// The shortest lease of a lock.
    pub const LOCK_TTL_MIN: Duration = Duration::from_millis(100);
    /// The longest lease of a lock, and the longest wait for one.
    pub const LOCK_TIME_MAX: Duration = Duration::from_hours(24);
    /// The largest number of locks that are held at the same time.
    pub const LOCKS: usize = 10_000;
    /// The largest number of claims that wait for one lock.
    pub const LOCK_QUEUE: usize = 256;
    /// The largest number of users.
    pub const USERS: usize = 1_000;
    /// The largest number of tokens of all users together, in a cluster without the limit for each
    /// user.
    pub const TOKENS: usize = 1_000;
    /// The largest number of tokens of one user.
    pub const USER_TOKENS: usize = 100;
    /// The longest lifetime of a token: 10 years.
    pub const TOKEN_LIFETIME_MAX: Duration = Duration::from_hours(24 * 3_650);
    /// The largest number of claims that wait for all locks together.
    pub const LOCK_CLAIMS: usize = 10_000;
    /// The most documents that one transaction writes.
    pub const TRANSACTION_DOCUMENTS: usize = 10_000;
    /// The most bytes of the documents that one transaction writes, unless it writes only one. Each
    /// counts in its stored form, before or after the change, whichever is larger.
    pub const TRANSACTION_BYTES: usize = 16 << 20;
    /// The longest time from the beginning of a transaction to its commit.
    pub const TRANSACTION_TIME: Duration = Duration::from_mins(1);
    /// The shortest retention of a feed.
    pub const FEED_AGE_MIN: Duration = Duration::from_secs(1);
    /// The smallest retention of a feed.
    pub const FEED_BYTES_MIN: u64 = 1 << 10;

    /// As [`Limits::STORED_BYTES`], for these limits.
    pub(crate) const fn stored_bytes(&self) -> usize {
        self.document_bytes.saturating_mul(2)
    }

    /// As [`Limits::TEXT_BYTES`], for these limits.
    pub(crate) const fn text_bytes(&self) -> usize {
        self.document_bytes.saturating_mul(2)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits::DEFAULT
    }
}

/// Checks that `name` has 1 to 64 characters, each one of `A-Z a-z 0-9 _ -`.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
///
/// # Examples
///
/// ```
/// # use psdb_core_base as psdb_core;
/// assert!(psdb_core::types::validate_database_name("users-2").is_ok());
/// assert!(psdb_core::types::validate_database_name("../users").is_err());
/// ```
pub fn validate_database_name(name: &str) -> Result<()> {
    let refuse = |reason: String| {
        Err(Error::InvalidName { kind: "database name".into(), name: name.into(), reason })
    };
    if name.is_empty() {
        return refuse("it is empty".into());
    }
    if name.len() > Limits::DATABASE_NAME_BYTES {
        return refuse(format!("it has {} bytes, the limit is 64", name.len()));
    }
    match name.chars().find(|c| !c.is_ascii_alphanumeric() && *c != '_' && *c != '-') {
        Some(c) => refuse(format!("{c:?} is not allowed; use A-Z, a-z, 0-9, '_' and '-'")),
        None => Ok(()),
    }
}

/// Checks that `name` has 1 to 256 characters, each one of `A-Z a-z 0-9 _ - / . :`.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
///
/// # Examples
///
/// ```
/// # use psdb_core_base as psdb_core;
/// assert!(psdb_core::types::validate_lock_name("jobs/nightly:report.pdf").is_ok());
/// assert!(psdb_core::types::validate_lock_name("two words").is_err());
/// ```
pub fn validate_lock_name(name: &str) -> Result<()> {
    let refuse = |reason: String| {
        let name = name.chars().take(Limits::LOCK_NAME_BYTES).collect();
        Err(Error::InvalidName { kind: "lock name".into(), name, reason })
    };
    if name.is_empty() {
        return refuse("it is empty".into());
    }
    if name.len() > Limits::LOCK_NAME_BYTES {
        return refuse(format!(
            "it has {} bytes, the limit is {}",
            name.len(),
            Limits::LOCK_NAME_BYTES
        ));
    }
    match name.chars().find(|c| !c.is_ascii_alphanumeric() && !"_-/.:".contains(*c)) {
        Some(c) => {
            refuse(format!("{c:?} is not allowed; use A-Z, a-z, 0-9, '_', '-', '/', '.' and ':'"))
        }
        None => Ok(()),
    }
}

/// Checks that the name of a lock's holder has 1 to 256 bytes and no control characters.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
pub fn validate_lock_holder(holder: &str) -> Result<()> {
    let refuse = |reason: String| {
        let name = holder.chars().take(40).collect();
        Err(Error::InvalidName { kind: "lock holder".into(), name, reason })
    };
    if holder.is_empty() || holder.len() > Limits::LOCK_HOLDER_BYTES {
        return refuse(format!(
            "it has {} bytes; 1 to {} are allowed",
            holder.len(),
            Limits::LOCK_HOLDER_BYTES
        ));
    }
    match holder.chars().find(|c| c.is_control()) {
        Some(c) => refuse(format!("{c:?} is not allowed")),
        None => Ok(()),
    }
}

/// Checks the duration of a lock's lease: 100 ms to 24 h are allowed.
///
/// # Errors
///
/// [`Error::InvalidRequest`] with the limit that is broken.
pub fn validate_lock_ttl(ttl: Duration) -> Result<()> {
    if ttl < Limits::LOCK_TTL_MIN || ttl > Limits::LOCK_TIME_MAX {
        return Err(Error::InvalidRequest {
            reason: format!(
                "a lock's ttl of {} ms; {} ms to {} ms are allowed",
                ttl.as_millis(),
                Limits::LOCK_TTL_MIN.as_millis(),
                Limits::LOCK_TIME_MAX.as_millis()
            ),
        });
    }
    Ok(())
}

/// Checks how long a claim may wait for a lock: at most 24 h are allowed.
///
/// # Errors
///
/// [`Error::InvalidRequest`] with the limit that is broken.
pub fn validate_lock_wait(wait: Duration) -> Result<()> {
    if wait > Limits::LOCK_TIME_MAX {
        return Err(Error::InvalidRequest {
            reason: format!(
                "a wait of {} ms for a lock; at most {} ms are allowed",
                wait.as_millis(),
                Limits::LOCK_TIME_MAX.as_millis()
            ),
        });
    }
    Ok(())
}

/// Checks that the `name` of a node has 1 to 64 characters, each one of `A-Z a-z 0-9 _ - .`.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
pub fn validate_node_name(name: &str) -> Result<()> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    if (1..=64).contains(&name.len()) && name.bytes().all(allowed) {
        return Ok(());
    }
    Err(Error::InvalidName {
        kind: "node name".into(),
        name: name.to_owned(),
        reason: "1 to 64 letters, digits, '_', '-' or '.' are allowed".into(),
    })
}

/// Checks that `id` has 1 to 512 bytes.
///
/// # Errors
///
/// [`Error::InvalidName`] with the id's length.
pub fn validate_document_id(id: &str) -> Result<()> {
    if id.is_empty() || id.len() > Limits::ID_BYTES {
        let shown: String = id.chars().take(40).collect();
        return Err(Error::InvalidName {
            kind: "_id".into(),
            name: shown,
            reason: format!("it has {} bytes; 1 to {} are allowed", id.len(), Limits::ID_BYTES),
        });
    }
    Ok(())
}

/// Checks that `name` has 1 to 256 bytes and no control characters.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
pub fn validate_index_name(name: &str) -> Result<()> {
    let refuse = |reason: String| {
        let name = name.chars().take(40).collect();
        Err(Error::InvalidName { kind: "index name".into(), name, reason })
    };
    if name.is_empty() || name.len() > Limits::INDEX_NAME_BYTES {
        return refuse(format!(
            "it has {} bytes; 1 to {} are allowed, so give the index a name",
            name.len(),
            Limits::INDEX_NAME_BYTES
        ));
    }
    match name.chars().find(|c| c.is_control()) {
        Some(c) => refuse(format!("{c:?} is not allowed")),
        None => Ok(()),
    }
}

/// Checks that `name` has 1 to 64 bytes and no control characters.
pub fn validate_rule_name(name: &str) -> Result<()> {
    let limit = Limits::RULE_NAME_BYTES;
    if (1..=limit).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(Error::InvalidName {
        kind: "rule name".into(),
        name: name.chars().take(limit).collect(),
        reason: format!("1 to {limit} bytes without control characters are allowed"),
    })
}

/// Checks the path of a field to index. It must have 1 to 256 bytes without NUL, and
/// [`FieldPath::parse`] must accept it.
///
/// # Errors
///
/// [`Error::InvalidName`] with the rule that is broken.
pub fn validate_field_path(path: &str) -> Result<()> {
    read_field_path(path).map(|_| ())
}

/// Checks and reads the path of a field to index.
///
/// # Errors
///
/// As for [`validate_field_path`].
pub fn read_field_path(path: &str) -> Result<FieldPath> {
    validate_path_bytes(path)?;
    FieldPath::parse(path).map_err(|reason| wrong_path(path, reason))
}

/// Checks the text of a path in an index definition.
///
/// # Errors
///
/// As for [`validate_field_path`].
pub fn validate_defined_path(text: &str) -> Result<()> {
    match FieldPath::quoted_in(text) {
        Some(written) => validate_field_path(written),
        // Here a quote is part of the name.
        None => validate_path_bytes(FieldPath::lambda_in(text).unwrap_or(text)),
    }
}

fn validate_path_bytes(path: &str) -> Result<()> {
    if path.is_empty() || path.len() > 256 {
        let reason = format!("it has {} bytes; 1 to 256 are allowed", path.len());
        return Err(wrong_path(path, reason));
    }
    if path.contains('\0') {
        return Err(wrong_path(path, "NUL is not allowed".into()));
    }
    Ok(())
}

fn wrong_path(path: &str, reason: String) -> Error {
    Error::InvalidName { kind: "index field".into(), name: path.into(), reason }
}
