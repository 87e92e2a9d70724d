//! One or two doctors are on duty. Each client is a doctor, who leaves if two are there, and comes
//! if one is. It writes only its own document, so only what it has read protects the limits.

use psdb_core::{Client, Database, Document, DocumentId, Result, Transaction, Value};
use serde_json::json;

use super::stage::{CLIENTS, Stage};

const DATABASE: &str = "doctors";
const ON_DUTY: &str = "lambda d: d['on_duty'] == True";
/// With these, the planner prefers the index to a scan.
const RETIRED: u64 = 30;

/// How the doctors of a seed count each other.
#[derive(Clone, Copy, Debug)]
enum Counting {
    Ids,
    Find,
    Count,
}

pub(super) async fn run(stage: &Stage) {
    let counting = [Counting::Ids, Counting::Find, Counting::Count][stage.below(3) as usize];
    let create = stage.client().create_database(DATABASE).shards(stage.shards);
    let create = if stage.one_in(3) { create } else { create.index("on_duty") };
    let database = create.await.expect("creates");
    database.insert_all(vec![json!({"on_duty": false}); RETIRED as usize]).await.expect("inserts");
    database.update_one(&id(0), &json!({"on_duty": true})).upsert().await.expect("inserts");

    let work = async |doctor, client: Client| {
        let decide =
            async |tx: Transaction| decide(stage, &tx.database(DATABASE), counting, doctor).await;
        client.transaction(decide).await
    };
    stage.under_faults(work, async {}).await;

    on_duty(&database, counting).await.expect("reads");
    println!("duty: {counting:?}");
}

fn id(doctor: u64) -> DocumentId {
    format!("doctor-{doctor}").into()
}

fn is_on_duty(doctor: &Document) -> bool {
    doctor.get("on_duty") == Some(Value::Bool(true))
}

/// Counts the doctors on duty, and fails unless they are one or two.
async fn on_duty(database: &Database, counting: Counting) -> Result<usize> {
    let count = match counting {
        Counting::Ids => {
            let ids: Vec<_> = (0..CLIENTS).map(id).collect();
            database.get_many(&ids).await?.into_iter().flatten().filter(is_on_duty).count()
        }
        Counting::Find => database.find(ON_DUTY).await?.try_collect::<Vec<_>>().await?.len(),
        Counting::Count => database.count(ON_DUTY).await?.count as usize,
    };
    assert!((1..=2).contains(&count), "{count} doctors are on duty, counted by {counting:?}");
    Ok(count)
}

async fn decide(stage: &Stage, database: &Database, counting: Counting, doctor: u64) -> Result<()> {
    let id = id(doctor);
    let is_there = database.get(&id).await?.as_ref().is_some_and(is_on_duty);
    let count = on_duty(database, counting).await?;
    stage.linger().await;

    match (is_there, count) {
        (true, 2) if stage.one_in(2) => database.delete_one(&id).await?,
        (true, 2) => database.update_one(&id, &json!({"on_duty": false})).await?,
        (false, 1) => database.update_one(&id, &json!({"on_duty": true})).upsert().await?,
        _ => return Ok(()),
    };
    if stage.one_in(4) {
        assert_ne!(on_duty(database, counting).await?, count, "the own write is not counted");
    }
    Ok(())
}
