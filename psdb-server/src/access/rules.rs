//! Keeps this node's copy of the rules for users.
//!
//! The node asks the masters again and again, and they answer when something has changed. If they
//! do not answer, the node goes on with what it has.
//!
//! A node that starts asks the masters before it serves clients. If no master answers, it serves
//! them only on loopback, and only if there were no users at its last contact, which it has written
//! down in its directory. The same holds for its metrics.
//!
//! Invariant: that note is durably removed before the node confirms that it knows a user.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb::Client;
use psdb::internal::cluster::NodeHandler;
use psdb::internal::env::lock::Mutex;
use psdb::internal::env::{Disk, OpenMode};
use psdb::internal::master::Master;
use psdb::internal::protocol::{AccessRules, Symptom};
use psdb::internal::storage::Directory;
use tokio::sync::watch;

use super::logins::Logins;
use super::messages::Queries;
use super::{Access, AuditMode, Exposure};
use crate::tls::Tls;

/// How long the masters wait for a change before they answer.
const WAIT: Duration = Duration::from_secs(2);
/// The pause after a failed question.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a node that had no users waits for the masters at its start. Users may have been
/// created while it was down.
pub(super) const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The file in the node's directory that says that there were no users.
const MARKER: &str = "no-users";

/// Where the rules come from.
pub(crate) struct RulesSource<'a> {
    pub(crate) client: Client,
    /// The name of this node.
    pub(crate) node: &'a str,
    /// `None` for a cluster in memory.
    pub(crate) directory: Option<&'a Directory>,
    /// Whether this node refuses requests without a user from its start on.
    pub(crate) is_strict: bool,
    pub(crate) audit: AuditMode,
    pub(crate) exposure: Exposure,
    /// The certificates to warn of before they expire.
    pub(crate) tls: Option<Arc<Tls>>,
    /// The roles of the node, to warn of an upgrade that its master holds.
    pub(crate) roles: Option<Arc<NodeHandler>>,
}

impl Access {
    /// Starts to follow the rules.
    pub(crate) fn start(origin: RulesSource<'_>) -> Arc<Access> {
        let RulesSource { client, node, directory, is_strict, audit, exposure, tls, roles } =
            origin;
        let directory = directory.cloned();
        let had_no_users =
            directory.as_ref().is_some_and(|it| it.env().disk().exists(&it.path().join(MARKER)));
        let (sender, rules) = watch::channel(None);
        // Users may have been created since, also for a node with `--insecure`.
        if had_no_users && !is_strict && !exposure.has_outside_clients() {
            tokio::spawn(assume_no_users_later(sender.clone()));
        }

        if let Some(master) = roles.as_ref().and_then(|roles| roles.master.as_ref()) {
            master.expect_followers();
        }
        let node = node.to_owned();
        tokio::spawn(follow(client.clone(), node, directory, tls, roles, sender));
        Access::with(rules, is_strict, client, audit, exposure)
    }

    fn with(
        rules: watch::Receiver<Option<Arc<AccessRules>>>,
        is_strict: bool,
        client: Client,
        audit: AuditMode,
        exposure: Exposure,
    ) -> Arc<Access> {
        Arc::new(Access {
            rules,
            is_strict,
            client,
            logins: Logins::default(),
            names: Mutex::default(),
            queries: Queries::default(),
            audit,
            exposure,
        })
    }

    /// Without users: everything is allowed.
    pub(crate) fn open(client: Client) -> Arc<Access> {
        Access::with(
            watch::Sender::new(Some(Arc::default())).subscribe(),
            false,
            client,
            AuditMode::All,
            Exposure::default(),
        )
    }
}

async fn assume_no_users_later(rules: watch::Sender<Option<Arc<AccessRules>>>) {
    tokio::time::sleep(FIRST_ANSWER_TIMEOUT).await;
    rules.send_modify(|rules| {
        rules.get_or_insert_default();
    });
}

async fn follow(
    client: Client,
    node: String,
    directory: Option<Directory>,
    tls: Option<Arc<Tls>>,
    roles: Option<Arc<NodeHandler>>,
    rules: watch::Sender<Option<Arc<AccessRules>>>,
) {
    let mut warned = Vec::new();
    while !rules.is_closed() {
        let present = rules.borrow().clone();
        let mut warnings: Vec<_> = tls.iter().flat_map(|tls| tls.warnings()).collect();
        let master = roles.as_ref().and_then(|roles| roles.master.as_ref());
        if master.is_some_and(Master::holds_upgrade) {
            let rest = "open: nodes can go back, and new features wait for 'upgrade finish'";
            warnings.push(Symptom::UpgradeHeld.finding(rest));
        }
        if warnings != warned {
            for warning in &warnings {
                tracing::warn!("{warning}");
            }
            warned.clone_from(&warnings);
        }

        // The first answer has to come at once.
        let wait = if present.is_none() { Duration::ZERO } else { WAIT };
        let known = present.map_or(0, |rules| rules.version);
        let warnings = warnings.into_iter().map(String::from).collect();
        match client.follow_access(&node, known, wait, warnings).await {
            Ok(Some(newer)) => {
                let has_no_users = newer.version == 0;
                rules.send_replace(Some(Arc::new(newer)));
                note(directory.as_ref(), has_no_users).await;
            }
            Ok(None) => {
                if rules.borrow().is_none() {
                    note(directory.as_ref(), true).await;
                    rules.send_replace(Some(Arc::default()));
                }
            }
            Err(error) => {
                tracing::debug!(%error, "the masters did not return the rules for users");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Writes down whether there are no users.
async fn note(directory: Option<&Directory>, has_no_users: bool) {
    let Some(directory) = directory else { return };
    let disk = directory.env().disk().clone();
    let marker = directory.path().join(MARKER);
    let write = move || set_marker(&*disk, &marker, has_no_users);
    let noted = tokio::task::spawn_blocking(write).await;
    if let Err(error) = noted.unwrap_or_else(|error| Err(error.into())) {
        tracing::warn!(%error, "could not write down whether there are users");
    }
}

/// Creates or removes the marker. Only the removal has to be durable: a node that has lost the
/// marker waits for the masters.
fn set_marker(disk: &dyn Disk, marker: &Path, has_no_users: bool) -> io::Result<()> {
    match (has_no_users, disk.exists(marker)) {
        (true, true) => Ok(()),
        (true, false) => {
            let text = b"This node had no users at its last contact with the masters.\n";
            disk.open(marker, OpenMode::Create)?.write_at(text, 0)
        }
        (false, exists) => {
            if exists {
                disk.remove(marker)?;
            }
            // An earlier process may have ended between the removal and the sync.
            marker.parent().map_or(Ok(()), |directory| disk.sync_dir(directory))
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a loss of power does not bring the marker back.

    use psdb::env::SimDisk;

    use super::*;

    #[test]
    fn the_removal_of_the_marker_is_durable() -> io::Result<()> {
        let directory = Path::new("/node");
        let marker = directory.join(MARKER);
        for seed in 0..32 {
            let disk = SimDisk::with_seed(seed);
            disk.create_dir_all(directory)?;
            disk.sync_dir(Path::new("/"))?;
            set_marker(&disk, &marker, true)?;
            disk.sync_dir(directory)?;
            assert!(disk.exists(&marker));

            // In every second run, an earlier process has come as far as the removal.
            if seed % 2 == 0 {
                disk.remove(&marker)?;
            }
            set_marker(&disk, &marker, false)?;
            disk.power_loss(seed);
            assert!(disk.exists(directory) && !disk.exists(&marker), "seed {seed}");
        }
        Ok(())
    }
}
