//! Starts a replica.
//!
//! ```text
//! recover   reads the log and the page file. A start that fails here can be repeated
//! run       starts the engine and the other tasks of the replica
//! ```
//! **See also:** `group`, which is the running replica.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use openraft::SnapshotPolicy;

use futures_util::future::select;

use super::pieces::Collector;
use super::reads::barrier::ReadBarrier;
use super::space::DiskSpaceTask;
use super::space::admission::AdmissionControl;
use super::space::pacing::Turns;
use super::{Group, Parts};
use crate::raft::config::{GroupOptions, RaftConfig};
use crate::raft::election::{ENGINE_LEASE, Elections, until_elected};
use crate::raft::engine::members::{group_name, internal};
use crate::raft::engine::{Library, Membership, Raft};
use crate::raft::home::{LogHome, StartingLog, begins_after, links};
use crate::raft::log::store::{LogBounds, LogStore};
use crate::raft::network::Links;
use crate::raft::network::snapshot_transfer::Receiver;
use crate::raft::peers::probation::{Probation, Recovered};
use crate::raft::peers::upgrade::LevelUpgrade;
use crate::raft::peers::{PeerStatuses, Peers};
use crate::raft::proposer::{Gate, Proposer};
use crate::raft::repair::Repair;
use crate::raft::solo;
use crate::raft::state::applier::Applier;
use crate::raft::state::compactor::Compactor;
use crate::raft::state::machine::MachineKind;
use crate::raft::state::sessions::SessionLimits;
use crate::raft::state::state_machine::StateMachine;
use crate::transport::{BoxFuture, Transport};
use crate::types::{Error, GroupId, PlantedBug, Result, is_planted};

impl<S: StateMachine> Group<S> {
    /// Starts a replica from its page file and its log. A new replica waits until
    /// [`Group::initialize`] is called, or until a leader finds it. The only voter of a group leads
    /// when this returns.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] or [`Error::Storage`] when the stored data cannot be used,
    /// [`Error::InvalidRequest`] when the configuration is not valid. After these errors the start
    /// may be repeated. [`Error::Internal`] when the replica has already run since `home` was
    /// opened.
    pub async fn start(
        options: GroupOptions,
        home: &LogHome,
        transport: Arc<dyn Transport>,
    ) -> Result<Group<S>> {
        let parts = start(MachineKind::of::<S>(), options, home, transport).await?;
        let group = Group(parts, PhantomData);
        group.watch_room();
        Ok(group)
    }
}

fn start(
    kind: MachineKind,
    options: GroupOptions,
    home: &LogHome,
    transport: Arc<dyn Transport>,
) -> BoxFuture<'_, Result<Arc<Parts>>> {
    Box::pin(async move {
        options.config.validate()?;
        let group = options.group;
        let config = &options.config;
        let (recovered, log, applier) = recover(kind, group, config, home).await?;

        let integrity = applier.integrity().clone();
        let damaged_entry = log.damaged_entry();
        let links = Links { integrity, damaged_entry, ..links(&options, home, transport) };

        // A replica with other voters begins with a probation.
        let past = past_of(&options, &log, &applier);
        let past = past.filter(|_| !is_planted(PlantedBug::LeaderAfterRestart));
        if past.is_some() {
            log.step_down();
        }

        let end = log.last_index();
        let is_only_voter =
            past.is_none() && members_of(&log, &applier).voter_ids().eq([options.node]);
        let is_solo = home.is_solo()
            && members_of(&log, &applier).nodes().all(|(node, _)| *node == options.node);
        let raft = if is_solo {
            solo::start(&options, log.clone(), applier.clone()).await
        } else {
            let engine = Arc::new(engine_config(group, config)?);
            let (node, links) = (options.node, links.clone());
            Library::new(node, engine, links, log.clone(), applier.clone()).await.map(Raft::from)
        };
        // The engine replays the log before it writes to it, and may find a damaged page then.
        if let (Err(_), Some(damage @ Error::Corrupt { .. })) = (&raft, applier.failure()) {
            return Err(damage);
        }
        recovered.engine_runs();
        let failure = |fatal| applier.failure().unwrap_or_else(|| internal(group, &fatal));
        let raft = raft.map_err(failure)?;

        if applier.entries_since_checkpoint() >= config.snapshot_after {
            // The engine counts entries only from now on. Without this checkpoint, each of several
            // crashes would leave more entries to replay.
            raft.checkpoint().await.map_err(failure)?;
        }
        if is_only_voter {
            // A replica that has led goes on in its term. Otherwise there is no leader to wait for.
            if is_solo || !log.has_led(options.node) {
                raft.elect().await.map_err(failure)?;
            }
            until_elected(&raft).await;
        }
        Ok(run(options, home, (raft, log, applier, links), past, (kind, end)))
    })
}

/// Reads the log and the page file of a replica.
async fn recover(
    kind: MachineKind,
    group: GroupId,
    config: &RaftConfig,
    home: &LogHome,
) -> Result<(StartingLog, LogStore, Applier)> {
    let place = home.place(group);
    let mut recovered = home.take_log(group).await?;
    let bounds = LogBounds { message: config.message_bytes, tail: config.tail_bytes };
    let mut log = LogStore::new(group, home.wal().clone(), &recovered, bounds);
    if log.is_err() {
        recovered.purge_damaged().await?;
        log = LogStore::new(group, home.wal().clone(), &recovered, bounds);
    }
    let log = log.map_err(|error| Error::Corrupt {
        path: place.dir.with_file_name("wal").display().to_string(),
        offset: 0,
        reason: format!("the log of {} does not decode: {error}", group_name(group)),
    })?;

    let limits = SessionLimits {
        clients: config.sessions,
        answers: config.answers_per_session,
        bytes: config.session_bytes,
    };
    let applier =
        Applier::load(kind, place, (home.lock(), home.pacer()), limits, log.clone()).await?;
    check_continuous(group, &applier, &recovered)?;
    Ok((recovered, log, applier))
}

/// Starts the tasks that work with the engine. `end` is the last index of the log at the start.
fn run(
    options: GroupOptions,
    home: &LogHome,
    (raft, log, applier, links): (Raft, LogStore, Applier, Links),
    past: Option<Recovered>,
    (kind, end): (MachineKind, Option<u64>),
) -> Arc<Parts> {
    let env = &options.env;
    let group = options.group;
    let config = &options.config;
    let has_led = past.as_ref().is_some_and(|past| past.led);
    let probation = Arc::new(past.map_or_else(Probation::none, |past| {
        Probation::begin(env, past, (log.clone(), links.clone()), config)
    }));

    // Requests.
    let gate = Gate::default();
    let proposer = Proposer::start(
        env,
        group,
        (raft.clone(), applier.clone(), log.clone()),
        config,
        gate.clone(),
    );
    let proposer = Arc::new(proposer);
    let barrier =
        ReadBarrier::start(env, group, raft.clone(), (log.clone(), end), config, gate.clone());

    // Elections, and the upkeep of the log and of the page file.
    let join =
        |library: &Library| home.heartbeat_timer().join(env, config.heartbeat, library.clone());
    let heartbeats = raft.library().map(join);
    let engine = (raft.clone(), log.clone(), links.clone());
    let (elections, campaigns) =
        Elections::start(&options, engine, probation.clone(), gate, has_led);
    let purges = links.retention.start(raft.clone(), log.clone(), applier.snapshots());
    let checkpoints = env.spawn(checkpoint_when_due(applier.clone(), raft.clone()));
    let compactor = Compactor::new(applier.clone());
    let compactions = compactor.clone().run(raft.clone());
    let compactions = match home.key_rotation() {
        Some(rotation) => {
            let renewals = rotation.serve(group, compactor.clone());
            env.spawn(async { drop(select(Box::pin(compactions), Box::pin(renewals)).await) })
        }
        None => env.spawn(compactions),
    };

    // Reports of the other members.
    let peer_statuses = PeerStatuses::default();
    let upgrade = Arc::new(LevelUpgrade::new(home.permitted().clone()));
    let peers = Peers {
        env: env.clone(),
        node: options.node,
        raft: raft.clone(),
        links: links.clone(),
        applier: applier.clone(),
        proposer: proposer.clone(),
        peer_statuses: peer_statuses.clone(),
        upgrade: upgrade.clone(),
    };
    let peers = env.spawn(peers.run());

    let repair = Repair::start((kind, &options), home, (&raft, &log, &applier, &links), &elections);

    Arc::new(Parts {
        repair,
        compactor,
        options,
        raft,
        applier,
        log,
        probation,
        peer_statuses,
        upgrade,
        proposer,
        barrier,
        receiver: Receiver::new(links.place.clone()),
        collector: Collector::default(),
        elections,
        wal: home.wal().clone(),
        turns: Turns::default(),
        admission: AdmissionControl::new(kind.stores, home.wal().claim_room()),
        links,
        disk_space_task: DiskSpaceTask::new(),
        is_stopping: AtomicBool::new(false),
        _owned: (heartbeats, [campaigns, checkpoints, purges, compactions, peers]),
    })
}

/// Takes checkpoints when the log or the changed pages have grown enough.
async fn checkpoint_when_due(applier: Applier, raft: Raft) {
    loop {
        applier.checkpoint_due().await;
        if raft.checkpoint().await.is_err() {
            return;
        }
    }
}

/// Refuses a replica that lacks entries between its page file and its log.
fn check_continuous(
    group: GroupId,
    applier: &Applier,
    recovered: &crate::storage::RecoveredStream,
) -> Result<()> {
    let applied = applier.applied().0;
    let begins_after = begins_after(recovered).0;
    if begins_after <= applied {
        return Ok(());
    }

    let name = group_name(group);
    let reason = if applied == 0 {
        format!(
            "the page file of {name} is missing or empty, but its log begins after entry \
             {begins_after}"
        )
    } else {
        format!(
            "the page file of {name} ends at entry {applied}, but its log begins after entry \
             {begins_after}"
        )
    };
    Err(Error::Corrupt { path: applier.place().path().display().to_string(), offset: 0, reason })
}

/// Returns the members at the start. The log may have a later change than the page file.
fn members_of(log: &LogStore, applier: &Applier) -> Membership {
    log.recovered_members().unwrap_or_else(|| applier.opened().1)
}

/// Returns what a restarted replica needs for its probation. `None` for a new replica, or for one
/// without other voters.
fn past_of(options: &GroupOptions, log: &LogStore, applier: &Applier) -> Option<Recovered> {
    let (applied, _) = applier.opened();
    let members = members_of(log, applier);
    let summary = log.summary();
    let led = summary.leader == Some((summary.term, options.node));
    let past = Recovered { group: options.group, node: options.node, members, led, applied };
    (!past.others().is_empty()).then_some(past)
}

fn engine_config(group: GroupId, config: &RaftConfig) -> Result<openraft::Config> {
    let millis = |duration: Duration| duration.as_millis() as u64;
    let engine = openraft::Config {
        cluster_name: format!("group {group}"),
        heartbeat_interval: millis(config.heartbeat),
        // `HeartbeatTimer` requests them.
        enable_heartbeat: false,
        // `Elections` starts them.
        enable_elect: false,
        election_timeout_min: millis(config.election_min),
        election_timeout_max: millis(config.election_max),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
        // `Retention` decides which entries are kept.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: config.snapshot_after + config.keep_entries,
        ..openraft::Config::default()
    };
    let engine = engine
        .validate()
        .map_err(|error| Error::InvalidRequest { reason: format!("Raft settings: {error}") })?;

    // The engine's own timeouts now only set its lease. Its check would refuse such a short one.
    let election_timeout_max = millis(ENGINE_LEASE);
    Ok(openraft::Config { election_timeout_min: 0, election_timeout_max, ..engine })
}
