//! Copies a database as it was at a time: first its present documents, then the old states of those
//! that have changed since. All parts of a transaction have one time, so none is cut.

use futures_util::future::BoxFuture;

use super::net::{Net, NetEffects};
use super::source::{Source, moment_lost};
use super::watch::next_piece;
use super::{Event, FeedPlace};
use crate::client::{Client, Database, Document, Transaction};
use crate::types::{DocumentId, Error, Outcome, Result, Timestamp, validate_database_name};

/// Deletes a copy that is not complete, also when its future is dropped.
struct Unfinished(Option<(Client, String)>);

impl<T> Database<T> {
    /// Creates the database `name` with the documents that this one had at a time, with their
    /// versions and times. Returns how many they are. The copy has all changes of that millisecond.
    ///
    /// The copy has the present indexes, no constraints and no feed. If the call fails, it deletes
    /// the copy.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseExists`], and those of [`super::Undo::plan`].
    pub async fn copy_at(&self, time: Timestamp, name: &str) -> Result<u64> {
        self.copy_as_of(time.into(), name).await
    }

    /// As [`Database::copy_at`], at a token or at any kind of time.
    ///
    /// # Errors
    ///
    /// Also [`Error::InvalidRequest`] if it is not known whether a change came before the time.
    pub async fn copy_as_of(&self, place: FeedPlace, name: &str) -> Result<u64> {
        let database = self.untyped();
        database.once(copy(&database, place, name)).await?;
        Ok(database.sibling(name).stats().await.map_err(Error::unsettled)?.documents)
    }
}

#[inline(never)]
fn copy<'a>(database: &'a Database, place: FeedPlace, name: &'a str) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        validate_database_name(name)?;
        let (source, states, moment) = Source::at_moment(database).await?;
        let (cut, spans) = place.for_copy(&source, &states).await?;
        let client = Client { named: None, ..database.client() };
        let indexes = client.get_database(database.name()).await?.indexes;

        // A task sees the end of the creation, also if this future is dropped.
        let create = client.create_database(name).shards(states.len() as u32);
        let created = (client.clone(), name.to_owned());
        let task = client
            .router
            .env()
            .spawn(async move { create.await.map(|_| Unfinished(Some(created))) });
        let mut unfinished =
            task.keep_running().await.map_err(|_| Error::unexpected_response("the masters"))??;
        let target = client.database(name);

        let fill = async {
            let mut present = moment.database(database.name()).find_all().await?;
            loop {
                let documents = next_piece(&mut present).await?;
                if documents.is_empty() {
                    break;
                }
                store(&target, documents).await?;
            }
            drop((present, moment));

            let is_later = |shard, event: &Event| cut.precedes(&states, shard, event);
            let mut effects = NetEffects::new(&source, &spans, &is_later);
            while let Some(batch) = effects.next_batch().await? {
                target.atomically(None, |within, _: Transaction| delete(within, &batch)).await?;
                let old = batch.into_iter().filter_map(|net| net.before).collect();
                store(&target, old).await?;
            }

            for index in indexes {
                match target.create_index_on(index.fields).name(index.name.as_str()).await {
                    // Unique indexes with conditions can have the same fields.
                    Ok(_) | Err(Error::IndexExists { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        };

        let filled = fill.await.map_err(moment_lost);
        let is_left = filled.is_err()
            && client.delete_database(name).await.is_err_and(|error| !error.is_not_found());
        unfinished.0 = None;
        match filled {
            Err(cause) if is_left => Err(Error::Unavailable {
                what: "the cluster".into(),
                reason: format!("the copy '{name}' is incomplete, so delete it: {cause}"),
                outcome: Outcome::Unknown,
            }),
            filled => filled,
        }
    })
}

async fn store(target: &Database, documents: Vec<Document>) -> Result<()> {
    let stored = documents.into_iter().map(|it| (Some(it.id().clone()), it.encoded().clone()));
    let stored = stored.collect();
    target.restore_encoded(stored).await?.into_iter().try_for_each(|result| result.map(drop))
}

/// Deletes those of these documents that exist, inside a transaction.
async fn delete(within: Database, batch: &[Net]) -> Result<()> {
    let ids: Vec<DocumentId> = batch.iter().map(|net| net.id.clone()).collect();
    for present in within.get_many(&ids).await?.into_iter().flatten() {
        within.delete_one(present.id()).await?;
    }
    Ok(())
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let Some((client, name)) = self.0.take() else { return };
        let env = client.router.env().clone();
        if let Some(task) = env.try_spawn(async move { client.delete_database(&name).await }) {
            task.detach();
        }
    }
}
