//! `check`: finds damage, and repairs what can be repaired.
//!
//! [`Offline`] does the work. With `--repair` a file is repaired only if it is damaged, and then it
//! is checked again.
//!
//! A prepared transaction is no damage. If a page file has one, the log is applied to temporary
//! copies of the shards, to say how it ends.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use psdb::codec::frame;
use psdb::env::Env;
use psdb::metadata::{Command, Metadata};
use psdb::raft::{Findings, Mended, Offline};
use psdb::shard::{Shard, prepared_writes};
use psdb::storage::store::TreeReport;
use psdb::storage::wal::WalReport;
use psdb::storage::{DataKeys, PageCache, RecoveredStream, StorageError, Store};
use psdb::{Error, GroupId};

use super::prepared::{Outcomes, Votes, trees_of};
use super::{Damage, answer, collect_damage, is_only_worker, missing, open, read_log};
use crate::failure::Failure;
use crate::output::simple::counted;
use crate::output::{Json, Output};

/// The results of a check.
#[derive(Default)]
struct Report {
    lines: Vec<String>,
    files: Vec<Json>,
    repaired: Vec<Json>,
    unrepaired: Vec<Json>,
    damages: Vec<Damage>,
}

pub(super) fn check(
    output: &mut Output,
    env: &Env,
    directory: &Path,
    repair: bool,
) -> Result<(), Failure> {
    let offline = open(env, directory)?;
    let mut report = Report::default();

    report.check_keys(&offline, directory, repair)?;
    for group in offline.groups().map_err(Error::from)? {
        report.check_file(&offline, group, repair)?;
    }

    report.damages.extend(missing::identity(&offline, directory)?);
    if offline.is_log_missing()? {
        report.missing_log(&offline, directory, repair);
        report.damages.extend(missing::page_files(&offline, directory)?);
    } else if repair && is_log_damaged(&offline)? {
        report.mend_log(&offline, directory);
    }
    let (log, streams) = read_log(&offline, &mut report.damages)?.unzip();
    if log.is_none() && !repair {
        report.lines.push(
            "the log cannot be read. A node with other replicas repairs it when it starts; \
             otherwise restore a backup, or run `check --repair`, which may drop writes"
                .into(),
        );
    }
    let streams = streams.unwrap_or_default();
    let damaged = damaged_entries(&streams);
    if damaged > 0 && report.damages.is_empty() {
        let count = counted(damaged, "damaged entries");
        report.lines.push(format!("the log has {count}, but the page files do not need them"));
    }
    let prepared = decide_prepared(&offline, directory, streams, report.damages.is_empty())?;

    let Report { mut lines, files, repaired, unrepaired, damages } = report;
    let was_repaired = !repaired.is_empty();
    let mut fields = vec![
        ("files", Json::List(files)),
        ("repaired", Json::List(repaired)),
        ("unrepaired", Json::List(unrepaired)),
        prepared.field(),
    ];
    if let Some(log) = log {
        lines.push(log_line(&log));
        fields.push(("log", log_json(&log)));
    }
    lines.extend(prepared.line("the nodes decide them when they run"));
    if damages.is_empty() && damaged == 0 {
        lines.push(if was_repaired { "no damage is left" } else { "no damage found" }.into());
    }

    answer(output, "check", lines, fields, &damages)
}

impl Report {
    /// Checks both copies of the data keys, and repairs one that is damaged if `repair` is set.
    fn check_keys(
        &mut self,
        offline: &Offline,
        directory: &Path,
        repair: bool,
    ) -> Result<(), Failure> {
        let keys = DataKeys::of(&**offline.env().disk(), directory);
        if repair && keys.repair().map_err(Error::from)? {
            let line =
                format!("{}: a damaged copy of its data keys was replaced", directory.display());
            self.repaired.push(Json::text(&*line));
            self.lines.push(line);
        }
        collect_damage(keys.check(), &mut self.damages).map(drop)
    }

    /// Checks the page file of one group, and repairs it if it is damaged and `repair` is set.
    fn check_file(
        &mut self,
        offline: &Offline,
        group: GroupId,
        repair: bool,
    ) -> Result<(), Failure> {
        let path = offline.path(group).display().to_string();
        let mut damages = Vec::new();
        let mut findings = collect_damage(check_group(offline, group), &mut damages)?;

        let is_sound = |found: &Findings| found.store.is_sound() && found.content.is_empty();
        if repair && findings.as_ref().is_some_and(has_lost_votes) {
            let reason = "it has lost outcomes of transactions".to_owned();
            self.add_repair(&path, &Mended::Impossible(reason));
        } else if repair && !findings.as_ref().is_some_and(is_sound) {
            // Only the damage that is left after the repair is reported.
            damages.clear();
            if let Some(repaired) = collect_damage(repair_group(offline, group), &mut damages)? {
                self.add_repair(&path, &repaired);
                findings = collect_damage(check_group(offline, group), &mut damages)?;
            }
        }

        self.damages.extend(damages);
        if let Some(findings) = findings {
            self.add_findings(&path, findings);
        }
        Ok(())
    }

    /// Reports a missing log. With `repair` it makes a new one, if that is possible.
    fn missing_log(&mut self, offline: &Offline, directory: &Path, repair: bool) {
        let path = directory.join("wal").display().to_string();
        let missing = "the log is missing, and with it all writes since the last checkpoints";
        if !repair {
            return self.damages.push(Damage::new(&path, 0, missing.into()));
        }

        match offline.renew_log(&after_lost_log()) {
            Ok(()) => {
                let line = format!(
                    "{path}: the log was missing, and a new one was made; what was written after the \
                     last checkpoints is lost"
                );
                self.repaired.push(Json::text(&*line));
                self.lines.push(line);
            }
            Err(error) => {
                let line = format!("{path}: no new log can be made: {error}");
                self.unrepaired.push(Json::text(&*line));
                self.lines.push(line);
                self.damages.push(Damage::new(&path, 0, missing.into()));
            }
        }
    }

    /// Rewrites a damaged log, and reports what that has lost.
    fn mend_log(&mut self, offline: &Offline, directory: &Path) {
        // Masters that know no shards would found a new cluster, which refuses this directory.
        let can_continue = |group, log: &RecoveredStream| {
            let metadata = || offline.salvage::<Metadata>(group, log).ok()?.state.ok();
            group != GroupId::METADATA || metadata().is_some_and(|it| !it.map().shards.is_empty())
        };
        let (text, list) = match offline.mend_log(&after_lost_log(), &can_continue) {
            Ok(lost) if lost.is_empty() => ("the log was rewritten".into(), &mut self.repaired),
            Ok(lost) => {
                let files: Vec<_> = lost.iter().map(|group| format!("g{}.psdb", group.0)).collect();
                let text = format!(
                    "the log was rewritten; what was written to {} from the damage on is lost, \
                     unless a checkpoint has it",
                    files.join(", ")
                );
                (text, &mut self.repaired)
            }
            Err(error) => {
                // The last line names the first damage, and must not advise this command again.
                if let Error::Corrupt { path, offset, reason } = &error {
                    self.damages.insert(0, Damage::new(path, *offset, reason.clone()));
                }
                (format!("the log cannot be repaired: {error}"), &mut self.unrepaired)
            }
        };
        let line = format!("{}: {text}", directory.join("wal").display());
        list.push(Json::text(&*line));
        self.lines.push(line);
    }

    /// Reports the result of a repair.
    fn add_repair(&mut self, path: &str, repaired: &Mended) {
        let (text, list) = match repaired {
            Mended::Sound => (
                "its last checkpoint is complete; the next two checkpoints replace the damaged part"
                    .to_owned(),
                &mut self.unrepaired,
            ),
            Mended::UsedPages => {
                ("its list of used pages was rebuilt".to_owned(), &mut self.repaired)
            }
            Mended::Anew(old_file) => {
                let old_file = old_file.display();
                let text =
                    format!("its indexes were rebuilt in a new file; the old file is {old_file}");
                (text, &mut self.repaired)
            }
            Mended::Impossible(reason) => {
                let text = format!(
                    "it cannot be repaired ({reason}); rebuild this node from its peers, or save \
                     what can be read with: psdb -d NAME export --offline DIR FILE"
                );
                (text, &mut self.unrepaired)
            }
        };

        let line = format!("{path}: {text}");
        list.push(Json::text(&*line));
        self.lines.push(line);
    }

    /// Reports the contents of a page file, and its damage.
    fn add_findings(&mut self, path: &str, findings: Findings) {
        let Findings { store, content, applied } = findings;
        let entries: u64 = store.trees.iter().map(|tree| tree.entries).sum();
        self.lines.push(format!(
            "{path}: {}, {} used, {}, {}, up to entry {applied} of the log",
            counted(store.pages, "pages"),
            store.used_pages,
            counted(store.trees.len() as u64, "trees"),
            counted(entries, "entries"),
        ));
        self.files.push(Json::Object(vec![
            ("file", Json::text(path)),
            ("pages", store.pages.into()),
            ("used_pages", store.used_pages.into()),
            ("trees", (store.trees.len() as u64).into()),
            ("entries", entries.into()),
            ("applied", applied.0.into()),
        ]));
        self.damages.extend(Damage::of_pages(path, store.damages));
        self.damages.extend(content.into_iter().map(|reason| Damage::new(path, 0, reason)));
    }
}

/// The command that keeps the ids of lost databases from being used again.
fn after_lost_log() -> BTreeMap<GroupId, Bytes> {
    [(GroupId::METADATA, frame::encode(&Command::LogWasLost))].into()
}

/// Whether the log does not open, or has a damaged entry.
fn is_log_damaged(offline: &Offline) -> Result<bool, Failure> {
    let log = collect_damage(offline.log(), &mut Vec::new())?;
    Ok(log.is_none_or(|(_, streams)| damaged_entries(&streams) > 0))
}

fn damaged_entries(streams: &BTreeMap<GroupId, RecoveredStream>) -> u64 {
    let payloads = streams.values().flat_map(|stream| stream.entries.values());
    payloads.filter(|payload| !frame::is_intact(payload)).count() as u64
}

/// Whether votes or receipts of transactions cannot be read. A file that is rebuilt without them
/// would look sound, and apply a transaction in part or twice.
fn has_lost_votes(findings: &Findings) -> bool {
    let has_votes = |tree: &&TreeReport| {
        tree.name.starts_with(b"transactions") || tree.name.starts_with(b"receipts")
    };
    findings.store.trees.iter().filter(has_votes).any(|tree| tree.missing > 0)
}

/// Decides the prepared transactions, if a page file has any.
fn decide_prepared(
    offline: &Offline,
    directory: &Path,
    mut log: BTreeMap<GroupId, RecoveredStream>,
    is_sound: bool,
) -> Result<Outcomes, Failure> {
    let env = offline.env();
    let cache = PageCache::for_process(env, None);
    let checkpoint = |group| Store::view_file(&**env.disk(), &offline.path(group), cache.clone());
    let has_prepared = |group: &GroupId| {
        checkpoint(*group).is_ok_and(|trees| prepared_writes(&trees).is_ok_and(|it| !it.is_empty()))
    };
    let groups = offline.groups().map_err(Error::from)?;
    if !groups.iter().any(has_prepared) {
        return Ok(Outcomes::default());
    }

    for group in groups {
        log.entry(group).or_default();
    }
    let stream = log.remove(&GroupId::METADATA).unwrap_or_default();
    let metadata = offline.salvage::<Metadata>(GroupId::METADATA, &stream).ok();
    let metadata = metadata.and_then(|salvaged| salvaged.state.ok());
    let mut is_whole = is_sound && metadata.is_some_and(|state| is_only_worker(&state, directory));

    let mut votes = Votes::default();
    for (group, stream) in log {
        // Without space or the permission for a copy, only the checkpoint is known.
        let shard = offline.salvage::<Shard>(group, &stream).ok();
        let trees = shard.as_ref().map(trees_of).cloned().or_else(|| checkpoint(group).ok());
        let is_read = trees.is_some_and(|trees| votes.add(group, &trees).is_ok());
        is_whole &= is_read && shard.is_some_and(|shard| shard.state.is_ok());
    }
    Ok(votes.outcomes(is_whole))
}

fn check_group(offline: &Offline, group: GroupId) -> Result<Findings, StorageError> {
    match group {
        GroupId::METADATA => offline.check::<Metadata>(group),
        _ => offline.check::<Shard>(group),
    }
}

fn repair_group(offline: &Offline, group: GroupId) -> Result<Mended, StorageError> {
    match group {
        GroupId::METADATA => offline.repair::<Metadata>(group),
        _ => offline.repair::<Shard>(group),
    }
}

fn log_line(log: &WalReport) -> String {
    let end = if log.is_sealed { "closed in good order" } else { "not closed" };
    format!(
        "the log: {}, {}, {end}, {}",
        counted(log.segments, "segments"),
        counted(log.entries, "entries"),
        counted(log.torn_bytes, "torn bytes")
    )
}

fn log_json(log: &WalReport) -> Json {
    Json::Object(vec![
        ("segments", log.segments.into()),
        ("entries", log.entries.into()),
        ("torn_bytes", log.torn_bytes.into()),
        ("sealed", Json::Bool(log.is_sealed)),
    ])
}
