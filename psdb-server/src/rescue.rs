//! `recover` and `reset-password`: the ways back that need the directory of a stopped node.
//!
//! Each prints what it will do and what may be lost, and acts only after a confirmation.
//!
//! **See also:** `StoppedMaster` and `StoppedWorker` of the core, which change the directory.

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;

use clap::Args;
use psdb::access::hash_password;
use psdb::internal::master::{PasswordReset, StoppedMaster};
use psdb::internal::protocol::Need;
use psdb::internal::worker::StoppedWorker;

use crate::exit::ExitError;
use crate::{encryption_key, init};

/// How many names of a list are shown.
const NAMES_SHOWN: usize = 20;

#[derive(Debug, Args)]
pub(crate) struct RecoverArguments {
    /// The data directory of the surviving master or worker.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The file with its key, if it is encrypted.
    #[arg(long, value_name = "FILE", env = "PSDB_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// For a worker: the names of the workers that are lost permanently.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with = "after")]
    lost: Vec<String>,
    /// Replaces recovery N, whose masters are lost too. The master names N if it is needed.
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    after: u32,
    /// Acts without asking.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ResetArguments {
    /// The data directory of one of the masters.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The file with its key, if it is encrypted.
    #[arg(long, value_name = "FILE", env = "PSDB_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// The user whose password is lost.
    #[arg(long, value_name = "NAME")]
    user: String,
    /// Reads the new password from the first line of FILE. Without this option it is in
    /// PSDB_PASSWORD, or it is asked for.
    #[arg(long, value_name = "FILE")]
    #[allow(clippy::doc_markdown)]
    password_file: Option<PathBuf>,
    /// Acts without asking.
    #[arg(long)]
    yes: bool,
}

/// Lets a stopped master or worker continue without the lost ones.
pub(crate) fn recover(arguments: &RecoverArguments) -> Result<(), ExitError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| ExitError::io(format!("could not start: {error}")))?;
    let _inside = runtime.enter();
    let path = &arguments.data_dir;
    let env = encryption_key::env(arguments.encryption_key_file.as_deref(), path)?;
    if !arguments.lost.is_empty() {
        return recover_shards(StoppedWorker::open(&env, path)?, arguments);
    }
    let master = match StoppedMaster::open(&env, path) {
        Err(_) if StoppedWorker::open(&env, path).is_ok() => {
            let advice = "this is the directory of a worker; name the lost workers with --lost";
            return Err(ExitError::usage(advice));
        }
        opened => opened?,
    };
    let name = master.name().to_owned();
    if master.is_recovered(arguments.after) {
        // The last run may have been interrupted before its last step.
        runtime.block_on(master.recover(arguments.after))?;
        println!("Master '{name}' is recovered already. Start it.");
        return Ok(());
    }

    let metadata = master.metadata();
    let rules = metadata.access();
    let others = listed(master.others().iter().map(psdb::Address::as_str));
    let databases = listed(metadata.databases().map(|record| record.info.name.as_str()));
    let workers = listed(metadata.workers().map(|worker| worker.name.as_str()));
    let users = listed(rules.users.keys().map(String::as_str));
    let required = if rules.is_required { "required" } else { "NOT required" };
    let time = master.last_change();
    println!(
        "Master '{name}' becomes the only master. These are removed permanently: {others}
Its last change is of {time}. It knows:
  databases  {databases}
  workers    {workers}
  users      {users} ({required})
Documents, indexes and the places of replicas are as the workers have them. Later changes of these
may be lost:
  - users, passwords, permissions and tokens: those that were revoked are valid again
  - 'user require on': if users are NOT required above, requests without a user are served on
    loopback, with a certificate of --client-ca, and by nodes with --insecure
  - locks: a holder may lose its lock; new fencing tokens are higher than all earlier ones
  - names of databases: a database that this master does not know is called recovered-ID
  - a restore that was not complete: its databases lack documents, and status does not say so
  - drains of workers, and deny_full_scan
Recover only one master."
    );
    confirm(arguments.yes)?;

    runtime.block_on(master.recover(arguments.after))?;
    println!("Master '{name}' is the only master now. Start it, and then add masters.");
    Ok(())
}

/// Makes a stopped worker continue the shards that have no majority without the lost workers.
fn recover_shards(worker: StoppedWorker, arguments: &RecoverArguments) -> Result<(), ExitError> {
    let name = worker.name().to_owned();
    let lost = arguments.lost.iter().map(|name| name.trim().to_owned());
    let lost: Vec<String> = lost.filter(|name| !name.is_empty()).collect();
    worker.check_lost(&lost)?;
    println!(
        "Worker '{name}' continues its shards that have no majority without these workers: {}
They are given up permanently. Later writes than these may be lost:",
        lost.join(", ")
    );
    for (shard, replica) in worker.replicas() {
        match replica {
            Ok(replica) => {
                let members = listed(replica.members.iter().map(psdb::Address::as_str));
                println!(
                    "  shard {shard}: all writes until {}; replicas at {members}",
                    replica.complete_until
                );
            }
            Err(error) => println!("  shard {shard} cannot be recovered from here: {error}"),
        }
    }

    let partial = worker.partial_transactions();
    let certain = partial.iter().filter(|transaction| transaction.is_certain).count();
    println!("Transactions of which only a part is here: {certain}");
    if certain < partial.len() {
        let doubtful = partial.len() - certain;
        println!("Transactions that are whole, unless the network was split: {doubtful}");
    }
    for transaction in partial {
        let shards: Vec<String> = transaction.missing_on.iter().map(ToString::to_string).collect();
        let documents = transaction.documents.iter();
        let documents: Vec<String> = documents
            .map(|(database, id)| format!("{:?} of database {database}", id.as_str()))
            .collect();
        println!(
            "  {}: {} on shard {}; it has written {}",
            transaction.time,
            if transaction.is_certain { "lost" } else { "may be lost" },
            shards.join(", "),
            listed(documents.iter().map(String::as_str))
        );
    }
    let unchecked: Vec<String> =
        worker.unchecked_shards().iter().map(ToString::to_string).collect();
    if !unchecked.is_empty() {
        println!(
            "There may be more, if these shards have missed writes; the other logs do not reach \
             back to their last one: {}",
            unchecked.join(", ")
        );
    }
    println!(
        "Indexes, constraints and users are as the masters know them. Also:
  - a constraint that may not hold on these replicas is not ready: repeat the command that set it
  - a transaction with a shard that is not listed above may be partly there, without a report
  - the feeds of these shards begin again: readers get FEED_GAP, and nothing earlier can be undone
If a lost worker can be started again, do that instead: it loses nothing."
    );
    confirm(arguments.yes)?;

    worker.recover(lost)?;
    println!(
        "Start worker '{name}'. It recovers the shards when the masters agree. Then add workers."
    );
    Ok(())
}

/// Leaves a new password in the directory of a stopped master.
pub(crate) fn reset_password(arguments: &ResetArguments) -> Result<(), ExitError> {
    let env = encryption_key::env(arguments.encryption_key_file.as_deref(), &arguments.data_dir)?;
    let master = StoppedMaster::open(&env, &arguments.data_dir)?;
    let (name, user) = (master.name(), &arguments.user);
    let rules = master.metadata().access();
    let Some(record) = rules.users.get(user) else {
        let all = rules.users.keys().map(String::as_str);
        let known = listed(all.filter(|user| rules.allows(user, Need::Cluster)));
        return Err(ExitError::usage(format!(
            "master '{name}' knows no user '{user}'; these have the permission 'cluster': {known}"
        )));
    };

    let tokens = rules.tokens.values().filter(|token| token.user == *user);
    let tokens = listed(tokens.map(|token| token.name.as_str()));
    println!(
        "User '{user}' gets a new password at the next start of master '{name}'.
Its old password is lost, and its logins end. Its permissions stay, and so do its tokens: {tokens}"
    );
    confirm(arguments.yes)?;

    let password = init::password(arguments.password_file.as_deref(), user)?;
    let password =
        hash_password(&password.0).map_err(|error| ExitError::usage(error.to_string()))?;
    master.reset_password(PasswordReset {
        user: user.clone(),
        password,
        replaces: record.since,
    })?;
    println!(
        "Start master '{name}' now. It sets the password when a majority of the masters runs."
    );
    Ok(())
}

fn confirm(yes: bool) -> Result<(), ExitError> {
    let mut answer = String::new();
    if !yes && std::io::stdin().is_terminal() {
        print!("Continue? [y/N] ");
        let asked =
            std::io::stdout().flush().and_then(|()| std::io::stdin().read_line(&mut answer));
        asked.map_err(|error| ExitError::io(format!("could not ask: {error}")))?;
    }
    if yes || ["y", "yes"].contains(&answer.trim()) {
        return Ok(());
    }
    Err(ExitError::usage("nothing was changed; --yes confirms it"))
}

fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
    match names.len() {
        0 => "none".to_owned(),
        1..=NAMES_SHOWN => names.join(", "),
        all => format!("{} and {} more", names[..NAMES_SHOWN].join(", "), all - NAMES_SHOWN),
    }
}
