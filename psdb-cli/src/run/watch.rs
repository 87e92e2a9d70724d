//! `watch` and `live`.
//!
//! Events are written and flushed as they arrive, never through the pager. Only `json` and `csv`
//! hold them until the end, so they need a limit.
//!
//! Invariants:
//! 1. A token is written only after all events before it.
//! 2. The command ends only between two batches, so a limit or a signal cuts no transaction.

use std::time::Duration;

use psdb::Error;
use psdb::client::{Event, Feed};

use super::queries::skipped_fields;
use super::{Done, Runner};
use crate::command::{Start, Watch};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{self, Json, UnwrittenDocuments, events};
use crate::settings::Format;
use crate::termination::GracefulStop;

/// The pause after a retryable error, which may have come at once.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The next note about skipped documents comes when there are this many times as many.
const SKIPPED_GROWTH: u64 = 10;

/// A feed, and what the user has of it.
struct Reader {
    feed: Feed,
    /// The events that wait for the end, in `json` and `csv`.
    held: Vec<String>,
    /// The number of skipped documents in the last note.
    noted_skipped: u64,
}

impl Runner {
    pub(super) async fn watch(&mut self, watch: Watch) -> Done {
        let command = if watch.is_live { "live" } else { "watch" };
        let limit = watch.limit;
        if limit.is_none() && matches!(self.output.format(), Format::Json | Format::Csv) {
            return Err(Failure::usage(format!(
                "json and csv are written at the end, so '{command}' needs 'limit N'; -o ndjson \
                 prints each event at once"
            )));
        }

        let feed = self.open_feed(watch).await?;
        let mut reader = Reader { feed, held: Vec::new(), noted_skipped: 0 };
        let stop = GracefulStop::begin();
        if self.output.is_read_by_a_person() {
            self.output.note(&format!("Watching '{}'. Ctrl-C stops.", self.current()?));
        }
        let ended = tokio::select! {
            biased;
            () = stop.asked() => Err(Failure::Interrupted),
            () = output::pipe_closed() => Err(Failure::OutputClosed),
            ended = self.follow(&mut reader, limit) => ended,
        };
        match ended {
            // It is not known which events have reached the user, so no token is right.
            Err(Failure::OutputClosed | Failure::File { .. }) => ended,
            _ => self.end_watch(command, reader, ended),
        }
    }

    async fn open_feed(&self, watch: Watch) -> Result<Feed, Failure> {
        let database = self.database_named(&self.current()?);
        let request = match watch.filter {
            Some(filter) if watch.is_live => database.live(filter),
            Some(filter) => database.watch().filter(filter),
            None => database.watch(),
        };
        let request = match watch.start {
            Some(Start::After(token)) => request.after(token),
            Some(Start::Since(time)) => request.starting_at(self.place(&time).await?),
            Some(Start::Snapshot) => request.snapshot(),
            None => request,
        };
        Ok(if watch.strict { request.strict() } else { request }.await?)
    }

    /// Writes events until the limit. Whenever it waits, it has written all that it has read.
    async fn follow(&mut self, reader: &mut Reader, limit: Option<u64>) -> Done {
        let mut token = reader.feed.token();
        self.write_events(&[], token.as_deref(), &mut reader.held)?;

        let mut count = 0;
        let mut is_failing = false;
        // There is no token during a snapshot.
        while token.is_none() || limit.is_none_or(|limit| count < limit) {
            // A feed with a backlog may never wait, and Ctrl-C would not be noticed.
            tokio::task::yield_now().await;
            let batch = match reader.feed.next().await {
                Some(Ok(batch)) => batch,
                Some(Err(error)) if error.is_retryable() && token.is_some() => {
                    if !std::mem::replace(&mut is_failing, true) {
                        let reason = Failure::from(error).message();
                        self.output.note(&format!("note: trying again after an error: {reason}"));
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                Some(Err(error)) => return Err(error.into()),
                None => break,
            };

            is_failing = false;
            if token.is_some() {
                count += batch.events.len() as u64;
            }
            token = batch.token();
            self.write_events(&batch.events, token.as_deref(), &mut reader.held)?;

            let skipped = reader.feed.skipped();
            if skipped.count >= reader.noted_skipped.saturating_mul(SKIPPED_GROWTH) {
                reader.noted_skipped = skipped.count;
                self.note_skipped(&skipped);
            }
        }
        Ok(())
    }

    /// Writes one batch. Only its last event has the token.
    fn write_events(
        &mut self,
        batch: &[Event],
        token: Option<&str>,
        held: &mut Vec<String>,
    ) -> Done {
        let objects = batch.iter().enumerate().map(|(position, event)| {
            events::with_token(event, token.filter(|_| position + 1 == batch.len()))
        });
        match self.output.format() {
            Format::Simple | Format::Table => self.output.lines(batch.iter().map(events::text)),
            Format::Ndjson if batch.is_empty() => self.output.lines(token.map(events::progress)),
            Format::Ndjson => self.output.lines(objects),
            Format::Json | Format::Csv => {
                held.extend(objects);
                Ok(())
            }
        }
    }

    /// Writes the events that are held, and says how to continue.
    fn end_watch(&mut self, command: &'static str, reader: Reader, ended: Done) -> Done {
        let Reader { feed, held, noted_skipped } = reader;
        let skipped = feed.skipped();
        if self.output.format() == Format::Json {
            let mut fields = vec![
                ("events", Json::List(held.into_iter().map(Json::Raw).collect())),
                ("token", feed.token().map_or(Json::Null, Json::text)),
            ];
            fields.extend(skipped_fields(&skipped));
            let Err(failure) = ended else { return self.output.answer(command, "", fields) };
            self.output.failed_answer(command, "", &failure, fields)?;
            return Err(Failure::Reported(failure.exit()));
        }

        if self.output.format() == Format::Csv {
            let mut list = UnwrittenDocuments::default();
            held.into_iter().try_for_each(|event| self.output.push(&mut list, event))?;
            self.output.finish(command, "events", list, Vec::new())?;
        }
        if skipped.count > noted_skipped {
            self.note_skipped(&skipped);
        }
        match feed.token() {
            _ if ended.as_ref().is_err_and(invalidates_tokens) => {}
            Some(token) => {
                self.output.note(&format!("note: to continue from here, use: after {token}"));
            }
            None => self.output.note("note: the snapshot is not complete, so there is no token"),
        }
        match ended {
            // This is the usual end, so it is not shown as an error.
            Err(Failure::Interrupted) => Err(Failure::Reported(Exit::INTERRUPTED)),
            _ => ended,
        }
    }
}

fn invalidates_tokens(failure: &Failure) -> bool {
    let Failure::Database { error, .. } = failure else { return false };
    matches!(error, Error::FeedOff { .. } | Error::FeedGap { .. } | Error::DatabaseNotFound { .. })
}
