//! PSDB as an application embeds it: the public API, with default settings.

use std::path::Path;

use psdb::{Cluster, Database, Error, lambda};
use psdb_benches::{People, Person};

use crate::rows::{Answer, Call, FIRST};

const DATABASE: &str = "people";

/// An open database.
pub struct Embedded {
    cluster: Cluster,
    people: Database<Person>,
}

impl Embedded {
    /// Stores the people in a new database, and closes it.
    pub async fn load(folder: &Path, people: People) -> Result<(), Error> {
        let embedded = Embedded::create(Cluster::open(folder).await?).await?;
        for batch in people.batches() {
            embedded.people.insert_all(&batch).await?;
        }
        embedded.close().await
    }

    pub async fn open(folder: &Path) -> Result<Embedded, Error> {
        let cluster = Cluster::open(folder).await?;
        let people = cluster.client().database(DATABASE).typed();
        Ok(Embedded { cluster, people })
    }

    pub async fn close(self) -> Result<(), Error> {
        self.cluster.close().await
    }

    /// Answers a call that opens a database of its own.
    pub async fn open_and_ask(folder: &Path, call: &Call) -> Result<Answer, Error> {
        let embedded = match call {
            Call::InMemory(_) => Embedded::create(Cluster::memory().await?).await?,
            _ => Embedded::open(folder).await?,
        };
        let answer = embedded.ask(call).await?;
        embedded.close().await?;
        Ok(answer)
    }

    pub async fn ask(&self, call: &Call) -> Result<Answer, Error> {
        let people = &self.people;
        Ok(match call {
            Call::Get { id } | Call::Open { id } => {
                Answer::One(people.get(&id.as_str().into()).await?)
            }
            Call::FindOne { email } => {
                let filter = lambda("lambda d: d['email'] == email").bind("email", email);
                Answer::One(people.find_one(filter).await?)
            }
            Call::FindOneInText { email } => {
                Answer::One(people.find_one(format!("lambda d: d['email'] == '{email}'")).await?)
            }
            Call::Count { team } => {
                let filter = lambda("lambda d: d['team'] == team").bind("team", team);
                Answer::Count(people.count(filter).await?.count)
            }
            Call::FirstInOrder { least_score } => {
                let filter = lambda("lambda d: d['score'] >= least").bind("least", least_score);
                let first = people.find(filter).sort("lambda d: d['score']").limit(FIRST);
                Answer::Many(first.await?.try_collect().await?)
            }
            Call::FindTeam { team } => {
                let filter = lambda("lambda d: d['team'] == team").bind("team", team);
                Answer::Many(people.find(filter).await?.try_collect().await?)
            }
            Call::Scan { ending } => {
                let filter = lambda("lambda d: d['name'].endswith(ending)").bind("ending", ending);
                Answer::Many(people.find(filter).await?.try_collect().await?)
            }
            Call::CountUp { id } => {
                let patch = "lambda d: {'visits': d['visits'] + 1}";
                people.update_one(&id.as_str().into(), patch).await?;
                Answer::Written
            }
            Call::Insert(person) | Call::InMemory(person) => {
                people.insert_one(person).await?;
                Answer::Written
            }
        })
    }

    async fn create(cluster: Cluster) -> Result<Embedded, Error> {
        let client = cluster.client();
        let people = client.create_database(DATABASE).index("email").index("team").index("score");
        Ok(Embedded { people: people.await?.typed(), cluster })
    }
}
