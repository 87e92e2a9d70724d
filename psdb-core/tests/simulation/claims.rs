//! Clients take jobs from queues with `find_one_and_update` and `find_one_and_delete`. Each claim
//! has a name and is sent several times. It must take one job, which no other claim gets.
//!
//! The jobs of a queue are spread over the shards. So an attempt often finds the first job on
//! another shard than the attempt before it did.

use std::collections::BTreeMap;

use futures_util::future::join;
use psdb_core::env::Task;
use psdb_core::{Database, Document, DocumentId, Result};
use serde_json::json;

use crate::repeater::Repeater;
use crate::{Setting, all_documents, insert_documents};

const DATABASE: &str = "jobs";
/// A queue has up to this many jobs, and two claims. So some claims find nothing.
const MOST_JOBS: u64 = 5;

/// What must be left of each job in the end.
type Jobs = BTreeMap<DocumentId, Job>;

#[derive(Debug)]
enum Job {
    Waiting,
    /// A claim has updated it, and has returned this document.
    Taken(Document),
    Deleted,
}

/// The client that fills queues and claims their jobs.
pub(crate) struct Claims(Task<Jobs>);

impl Claims {
    pub(crate) async fn start(setting: &Setting) -> Claims {
        let client = setting.cluster.client();
        client.create_database(DATABASE).index("queue").shards(2).await.expect("creates");
        Claims(setting.world.spawn(work(setting.clone())))
    }

    /// A job has changed only if a claim has returned it.
    pub(crate) async fn judge(self, setting: &Setting) {
        let jobs = self.0.await.expect("the client does not panic");
        let last = all_documents(setting, DATABASE).await;
        for (id, job) in jobs {
            let found = last.get(&id);
            let is_right = match &job {
                Job::Waiting => found.is_some_and(|found| found.version() == 1),
                Job::Taken(returned) => found == Some(returned),
                Job::Deleted => found.is_none(),
            };
            assert!(is_right, "job {id} is {found:?}, but the answers say {job:?}");
        }
    }
}

async fn work(setting: Setting) -> Jobs {
    let producer = setting.new_client().database(DATABASE);
    let repeater = Repeater::new(&setting, DATABASE);
    let mut all = Jobs::new();
    for queue in 0_u64.. {
        setting.pause(2_000).await;
        if setting.is_over() {
            break;
        }

        let count = 1 + setting.world.random_below(MOST_JOBS);
        let jobs = (0..count).map(|n| json!({"queue": queue, "at": n, "taken_by": ""})).collect();
        let Some(ids) = insert_documents(&producer, jobs).await else { continue };
        let mut jobs: Jobs = ids.into_iter().map(|id| (id, Job::Waiting)).collect();

        let [one, other] = ["a", "b"].map(|letter| Claim {
            name: format!("claim-{queue}-{letter}"),
            queue,
            deletes: setting.world.random_below(2) == 0,
        });
        let answers = join(one.repeat(&repeater), other.repeat(&repeater)).await;

        // A claim without any answer was not applied.
        let mut found_nothing = false;
        for (claim, answer) in [(one, answers.0), (other, answers.1)] {
            match answer {
                Some(Some(job)) => claim.note(job, &mut jobs),
                Some(None) => found_nothing = true,
                None => {}
            }
        }
        let is_any_left = jobs.values().any(|job| matches!(job, Job::Waiting));
        assert!(!(found_nothing && is_any_left), "a claim has found nothing among {jobs:?}");
        all.extend(jobs);
    }
    all
}

struct Claim {
    name: String,
    queue: u64,
    deletes: bool,
}

impl Claim {
    async fn repeat(&self, repeater: &Repeater) -> Option<Option<Document>> {
        repeater.send(&self.name, |database| self.attempt(database)).await
    }

    async fn attempt(&self, database: Database) -> Result<Option<Document>> {
        let filter = format!("lambda d: d['queue'] == {} and d['taken_by'] == ''", self.queue);
        let claim = if self.deletes {
            database.find_one_and_delete(filter)
        } else {
            database.find_one_and_update(filter, &json!({"taken_by": self.name}))
        };
        claim.sort("lambda d: d['at']").await
    }

    /// Notes the job that this claim has returned.
    fn note(&self, job: Document, jobs: &mut Jobs) {
        let name = &self.name;
        let (version, taken_by) = if self.deletes { (1, "") } else { (2, name.as_str()) };
        let content = (job.version(), job.get("taken_by"));
        assert_eq!(content, (version, Some(taken_by.into())), "{name} returns {job}");

        let id = job.id().clone();
        let after = if self.deletes { Job::Deleted } else { Job::Taken(job) };
        let before = jobs.insert(id.clone(), after);
        assert!(matches!(before, Some(Job::Waiting)), "{name} takes {id}, which is {before:?}");
    }
}
