//! `feed`, `history` and `copy`.
//!
//! **See also:** [`watch`](super::watch) and [`undo`](super::undo).

use std::time::Duration;

use psdb::client::{FeedInfo, FeedPlace};
use psdb::{DocumentId, Error, Timestamp};

use super::{Done, Runner};
use crate::command::Feed;
use crate::failure::Failure;
use crate::output::simple::{age, bytes, plural};
use crate::output::{Json, UnwrittenDocuments, events};
use crate::termination::GracefulStop;

/// How long an interrupted copy may take to delete its database.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the masters are asked whether it is deleted.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Runner {
    pub(super) async fn feed(&mut self, feed: Feed) -> Done {
        let name = self.current()?;
        let database = self.client().database(&name);
        let (retention, info) = match feed {
            Feed::Show => {
                let info = database.feed_info().await?;
                (info.as_ref().map(|info| info.retention), info)
            }
            Feed::Token => {
                let token = database.feed_token().await?;
                let fields = vec![("database", Json::text(&name)), ("token", Json::text(&token))];
                return self.output.answer("feed", &token, fields);
            }
            Feed::On { age, bytes } => (Some(database.adjust_feed(age, bytes).await?), None),
            Feed::Off { .. } => {
                database.disable_feed().await?;
                (None, None)
            }
        };

        let mut fields =
            vec![("database", Json::text(&name)), ("enabled", Json::Bool(retention.is_some()))];
        let Some(retention) = retention else {
            return self.output.answer("feed", &format!("The feed of '{name}' is off"), fields);
        };
        let mut text = format!(
            "The feed of '{name}' is on, and keeps changes for {}, up to {}",
            age(retention.age),
            bytes(retention.bytes)
        );
        fields.push(("max_age_millis", Json::Raw(retention.age.as_millis().to_string())));
        fields.push(("max_bytes", retention.bytes.into()));
        if let Some(FeedInfo { changes, bytes: size, since, .. }) = info {
            text = format!(
                "{text}\nIt has {} ({}), and is complete since {since}",
                plural(changes, "changes"),
                bytes(size)
            );
            fields.push(("changes", changes.into()));
            fields.push(("bytes", size.into()));
            fields.push(("since", Json::text(since.to_string())));
        }
        self.output.answer("feed", &text, fields)
    }

    pub(super) async fn history(&mut self, id: &str) -> Done {
        let database = self.client().database(&self.current()?);
        let mut history = database.history(&DocumentId::new(id)).await?;
        let mut list = UnwrittenDocuments::default();
        while !self.output.is_closed()
            && let Some(event) = history.next().await.transpose()?
        {
            self.output.push_row(&mut list, event.to_json(), || events::text(&event))?;
        }

        let since = history.since().to_string();
        self.output.finish("history", "events", list, vec![("since", Json::text(&since))])?;
        self.note_beside_json(&format!("note: the history is complete since {since}"));
        Ok(())
    }

    pub(super) async fn copy(&mut self, name: &str, time: &str, with_constraints: bool) -> Done {
        let source = self.current()?;
        let place = self.place(time).await?;
        let time = place.millisecond().map(|time| time.to_string());
        let database = self.client().database(&source);
        let stop = GracefulStop::begin();
        let copy = async {
            if with_constraints {
                database.copy_with_constraints(place, name).await
            } else {
                database.copy_as_of(place, name).await
            }
        };
        let count = tokio::select! {
            count = copy => count?,
            () = stop.asked() => {
                self.wait_for_cleanup(name).await;
                return Err(Failure::Interrupted);
            }
        };

        let documents = plural(count, "documents");
        let at = time.as_deref().unwrap_or("the token");
        let text = format!("Database '{name}' created with {documents} of '{source}' at {at}");
        let fields = vec![
            ("database", Json::text(name)),
            ("time", time.map_or(Json::Null, Json::text)),
            ("documents", count.into()),
        ];
        self.output.answer("copy", &text, fields)
    }

    /// A copy that is dropped deletes its database in a task, which would end with this process.
    async fn wait_for_cleanup(&mut self, name: &str) {
        let client = self.client();
        let deleted = async {
            while !matches!(client.get_database(name).await, Err(Error::DatabaseNotFound { .. })) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(CLEANUP_TIMEOUT, deleted).await.is_err() {
            self.output.note(&format!("note: '{name}' may exist, but is not a complete copy"));
        }
    }

    /// Reads a token, a time, an age that counts back from now, or `start`.
    pub(super) async fn place(&self, text: &str) -> Result<FeedPlace, Failure> {
        match text {
            "start" => Ok(self.feed_start().await?.into()),
            _ => Ok(psdb::internal::duration::parse_place(text, self.client().now())?),
        }
    }

    /// The time since which the feed has all changes.
    pub(super) async fn feed_start(&self) -> Result<Timestamp, Failure> {
        let database = self.current()?;
        let info = self.client().database(&database).feed_info().await?;
        Ok(info.ok_or(Error::FeedOff { database })?.since)
    }
}
