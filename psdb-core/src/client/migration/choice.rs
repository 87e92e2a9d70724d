//! Finds the databases that a call of a migration is about.
//!
//! Invariant: a call gets all databases of a migration, or is refused.

use futures_util::{StreamExt as _, stream};

use super::DATABASES_AT_ONCE;
use super::mark::Marked;
use crate::client::Client;
use crate::protocol::{MigrationPhase, calls};
use crate::sorted::{Sort as _, SortedSet};
use crate::types::{Error, Result};

/// All databases that a client may see, with their marks. A list lacks those.
pub(super) async fn all_of(client: &Client) -> Result<Vec<Marked>> {
    let listed = client.ask(calls::ListDatabases {}).await?.into_iter();
    let asked: Vec<_> =
        listed.map(|info| client.ask(calls::GetDatabase { name: info.name })).collect();
    let mut all = Vec::new();
    for found in stream::iter(asked).buffered(DATABASES_AT_ONCE).collect::<Vec<_>>().await {
        match found {
            Ok(info) => all.push(Marked::new(client, info)),
            Err(Error::DatabaseNotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// The same without the copies of migrations.
pub(super) async fn sources_of(client: &Client) -> Result<Vec<Marked>> {
    let mut all = all_of(client).await?;
    all.retain(|it| it.phase().is_none_or(MigrationPhase::is_of_source));
    Ok(all)
}

/// The named databases or all, and those that migrate to `peer` with one of them already.
pub(super) async fn to_copy(client: &Client, peer: u64, names: &[String]) -> Result<Vec<Marked>> {
    let mut all = named_among(all_of(client).await?, names)?;
    let is_chosen = |it: &Marked| match names {
        [] => it.phase() != Some(MigrationPhase::Moved),
        names => names.contains(&it.info.name),
    };
    let numbers = numbers_of(&all, &is_chosen);
    all.retain(|it| is_chosen(it) || it.mark().is_some_and(|mark| numbers.contains(&mark.number)));

    for source in &all {
        let Some(mark) = source.mark() else { continue };
        let reason = match mark.phase {
            MigrationPhase::Moved => "it has moved already",
            _ if mark.peer != peer || numbers.len() > 1 => {
                "it is in another migration; undo that first"
            }
            MigrationPhase::Leaving => continue,
            _ => "a switch or an undo is not complete; repeat that",
        };
        return Err(refusal(&format!("copying database '{}'", source.name()), reason));
    }
    if all.is_empty() {
        return Err(Error::InvalidRequest { reason: "there is no database to migrate".into() });
    }
    check_whole(client, &all).await?;
    Ok(all)
}

/// The databases of a migration to `peer` that has not ended. One of all databases also gets the
/// new ones.
pub(super) async fn to_switch(client: &Client, peer: u64, names: &[String]) -> Result<Vec<Marked>> {
    let what = "the switch";
    let all = named_among(all_of(client).await?, names)?;
    let (new, mut marked): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.mark().is_none());
    marked.retain(|it| it.mark().is_some_and(|mark| mark.peer == peer));
    let unfinished = numbers_of(&marked, &|it| it.phase() != Some(MigrationPhase::Moved));
    let has_ended = |it: &Marked| it.mark().is_some_and(|mark| !unfinished.contains(&mark.number));
    let is_meant = |it: &Marked| match names {
        [] => unfinished.is_empty(),
        names => names.contains(&it.info.name),
    };
    if let Some(name) = marked.iter().find(|it| is_meant(it) && has_ended(it)).map(Marked::name) {
        let reason = format!("it is complete already for database '{name}'; nothing was changed");
        return Err(refusal(what, &reason));
    }
    marked.retain(|it| !has_ended(it));

    let mut sources = one_migration(marked, names, what)?;
    check_whole(client, &sources).await?;
    let marks = || sources.iter().filter_map(Marked::mark);
    if let Some(mark) = marks().find(|mark| mark.phase.is_on_way_back()) {
        mark.check_accepts_writes()?;
    }
    if marks().any(|mark| mark.takes_all) && !sources.iter().any(Marked::has_switched) {
        sources.extend(new);
        sources.sort_small_by(|a, b| a.name().cmp(b.name()));
    }
    Ok(sources)
}

/// The databases of a migration to `peer`, or to any cluster. The user may change all of them.
pub(super) async fn to_undo(
    client: &Client,
    peer: Option<u64>,
    names: &[String],
) -> Result<Vec<Marked>> {
    let mut all = named_among(all_of(client).await?, names)?;
    all.retain(|it| it.mark().is_some_and(|mark| peer.is_none_or(|peer| mark.peer == peer)));
    let sources = one_migration(all, names, "undoing the migration")?;
    check_whole(client, &sources).await?;
    for source in &sources {
        source.check_permission().await?;
    }
    Ok(sources)
}

/// The sources among all databases, if each of these names is one of them.
fn named_among(mut all: Vec<Marked>, names: &[String]) -> Result<Vec<Marked>> {
    let is_source = |it: &Marked| it.phase().is_none_or(MigrationPhase::is_of_source);
    for name in names {
        let found = all.iter().find(|it| it.name() == name);
        if !is_source(found.ok_or_else(|| Error::DatabaseNotFound { name: name.clone() })?) {
            let reason =
                "it is the copy of a migration; run the command on its source, or delete it";
            return Err(refusal(&format!("migrating database '{name}'"), reason));
        }
    }
    all.retain(is_source);
    Ok(all)
}

/// Among marked databases, those of the migration that has these names, or else of the only one.
fn one_migration(mut all: Vec<Marked>, names: &[String], what: &str) -> Result<Vec<Marked>> {
    if let Some(name) = names.iter().find(|name| all.iter().all(|it| it.name() != *name)) {
        return Err(refusal(what, &format!("database '{name}' is in no migration to this target")));
    }
    let numbers = numbers_of(&all, &|it| names.is_empty() || names.contains(&it.info.name));
    match numbers.len() {
        0 => return Err(refusal(what, "no database is in a migration to this target")),
        1 => all.retain(|it| it.mark().is_some_and(|mark| numbers.contains(&mark.number))),
        _ => return Err(refusal(what, "there are several migrations; name a database of one")),
    }
    Ok(all)
}

/// Refuses a user who does not see all databases of a migration.
async fn check_whole(client: &Client, sources: &[Marked]) -> Result<()> {
    let mut marked = sources.iter().filter(|source| source.mark().is_some());
    let Some(first) = marked.next() else { return Ok(()) };
    let size = client.ask(calls::GetMigrationSize { name: first.name().into() }).await?;
    if size <= 1 + marked.count() as u64 {
        return Ok(());
    }
    let reason = format!("it has {size} databases, and needs the permission 'admin' for each");
    Err(refusal(&format!("changing the migration of database '{}'", first.name()), &reason))
}

fn numbers_of(all: &[Marked], is_chosen: &dyn Fn(&Marked) -> bool) -> SortedSet<u64> {
    all.iter().filter(|it| is_chosen(it)).filter_map(Marked::mark).map(|it| it.number).collect()
}

fn refusal(what: &str, reason: &str) -> Error {
    Error::NotReady { what: what.into(), reason: reason.into() }
}
