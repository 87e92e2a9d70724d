//! `reshard`: moves the database in use to other shards, and shows or aborts that.
//!
//! The masters do the work, so Ctrl-C stops only the waiting.

use psdb::Database;
use psdb::client::Resharding;

use super::{Done, Runner};
use crate::command::Reshard;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::{bytes, grouped, plural};

impl Runner {
    pub(super) async fn reshard(&mut self, reshard: Reshard) -> Done {
        let database = self.client().database(&self.current()?);
        let state = match reshard {
            Reshard::Show => database.resharding().await?,
            Reshard::Abort => database.abort_resharding().await?,
            Reshard::Estimate { shards } => {
                let space = database.resharding_space(shards).await?;
                let fields = vec![
                    ("database", Json::text(database.name())),
                    ("shards", u64::from(shards).into()),
                    ("space_bytes", space.into()),
                ];
                let text = format!("Nothing was changed; {}", needs(space));
                return self.output.answer("reshard", &text, fields);
            }
            Reshard::Begin { shards, wait } => {
                self.begin_resharding(&database, shards, wait).await?
            }
        };
        let (text, fields) = describe(database.name(), &state);
        self.output.answer("reshard", &text, fields)
    }

    async fn begin_resharding(
        &mut self,
        database: &Database,
        shards: u32,
        wait: bool,
    ) -> Result<Resharding, Failure> {
        let space = database.resharding_space(shards).await?;
        database.begin_resharding(shards).await?;
        if space > 0 {
            self.output.note(&format!("note: {}", needs(space)));
        }
        if !wait {
            return Ok(database.resharding().await?);
        }

        let mut show = |state: &Resharding| {
            let (text, _) = describe(database.name(), state);
            self.output.progress(&format!("{text}; Ctrl-C stops only the waiting"));
        };
        let ended = database.await_resharding(shards, &mut show).await;
        self.output.clear_progress();
        match ended {
            Ok(()) => Ok(Resharding::Idle { shards }),
            Err(error) if error.is_retryable() => Err(Failure::of_progress(
                error,
                "the resharding goes on; 'reshard' shows its state",
            )),
            Err(error) => Err(error.into()),
        }
    }
}

fn needs(space: u64) -> String {
    format!("the copy needs about {} for each replica, before compression", bytes(space))
}

/// A state in words, and as fields.
fn describe(name: &str, state: &Resharding) -> (String, Vec<(&'static str, Json)>) {
    let count = |shards: &u32| ("shards", Json::from(u64::from(*shards)));
    let words = |shards: &u32| plural((*shards).into(), "shards");
    let (kind, text, more) = match state {
        Resharding::Idle { shards } => {
            ("idle", format!("has {}", words(shards)), vec![count(shards)])
        }
        Resharding::Copying { shards, copied, documents } => {
            let progress = format!("{} of {}", grouped(*copied), plural(*documents, "documents"));
            let fields = vec![
                count(shards),
                ("copied", (*copied).into()),
                ("documents", (*documents).into()),
            ];
            ("copying", format!("moves to {}: {progress} copied", words(shards)), fields)
        }
        Resharding::Switching { shards } => {
            ("switching", format!("switches to {}", words(shards)), vec![count(shards)])
        }
        Resharding::Aborted { reason } => {
            let text = format!("keeps its shards; its resharding was aborted: {reason}");
            ("aborted", text, vec![("reason", Json::text(reason))])
        }
    };
    let fields = [("database", Json::text(name)), ("state", Json::text(kind))];
    (format!("Database '{name}' {text}"), fields.into_iter().chain(more).collect())
}
