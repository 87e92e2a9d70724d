//! Proves that the first request of a connected user succeeds after its database has got another
//! id: by a resharding, by a deletion and a creation, or by a restore.

use std::time::Duration;

use psdb::query::pipeline::Summary;
use psdb::{Client, Database, Document, Error, Value};
use serde_json::json;

use super::support::users::{Served, create_user};

const ALL: &str = "lambda d: d['n'] >= 0";
const FILMS: u64 = 1_500;
/// How many ways [`films_found`] has.
const WAYS: usize = 10;

async fn connect(served: &Served, token: &str) -> Client {
    psdb::Connector::new(&served.address).token(token).connect().await.expect("it is valid")
}

async fn create(root: &Client) -> Result<(), Error> {
    let films = root.create_database("films").shards(1).await?;
    films.insert_all((0..FILMS).map(|n| json!({"_id": n.to_string(), "n": n}))).await.map(drop)
}

/// How many films one way to read or write finds. A way that finds one counts for all.
async fn films_found(way: usize, films: &Database) -> Result<u64, Error> {
    let (patch, all_if) = (json!({"seen": true}), |is_found| u64::from(is_found) * FILMS);
    Ok(match way {
        0 => films.count(ALL).await?.count,
        1 => {
            let all: Vec<Document> = films.find(ALL).await?.try_collect().await?;
            all.len() as u64
        }
        2 => films.stale_ok(Duration::from_secs(5)).count(Some(ALL)).await?.value.count,
        3 => {
            let by_n = Summary::by("n", "lambda d: d['n']").count("films");
            let groups: Vec<Value> = films.pipeline().group(by_n).await?.try_collect().await?;
            groups.len() as u64
        }
        4 => films.find(ALL).explain().await.map(|_| FILMS)?,
        5 => films.update_many(ALL, &patch).await?.matched,
        6 => films.delete_many("lambda d: d['n'] < 0").await.map(|_| FILMS)?,
        7 => all_if(films.find_one_and_update(ALL, &patch).await?.is_some()),
        8 => all_if(films.get(&"7".into()).await?.is_some()),
        _ => films.update_one(&"7".into(), &patch).await.map(|_| FILMS)?,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_request_of_each_kind_finds_the_new_database() -> Result<(), Error> {
    let (served, saved) = (Served::start().await, tempfile::tempdir().expect("a directory"));
    let of_cluster = connect(&served, &served.tokens[4]).await;
    let root = connect(&served, &create_user(&of_cluster, "root", "admin").await).await;
    create(&root).await?;
    root.backup_to(saved.path()).await?;

    for change in ["reshard", "create", "restore"] {
        let mut programs = Vec::new();
        for _ in 0..WAYS {
            let films = connect(&served, &served.tokens[2]).await.database("films");
            assert_eq!(films.count_all().await?.count, FILMS);
            programs.push(films);
        }
        if change == "reshard" {
            root.database("films").reshard(2).await?;
        } else {
            root.delete_database("films").await?;
        }
        match change {
            "create" => create(&root).await?,
            "restore" => drop(root.restore_from(saved.path()).databases(["films"]).await?),
            _ => {}
        }

        for (way, films) in programs.iter().enumerate() {
            assert_eq!(films_found(way, films).await, Ok(FILMS), "way {way} after {change}");
        }
    }
    Ok(())
}

/// No shard is asked before the deletion, so the node never learns the name of the first id.
#[tokio::test(flavor = "multi_thread")]
async fn a_permission_for_a_name_holds_after_an_id_that_the_node_does_not_know() -> Result<(), Error>
{
    let served = Served::start().await;
    let [owner, reader] = [&served.tokens[3], &served.tokens[1]];
    let (owner, reader) = (connect(&served, owner).await, connect(&served, reader).await);
    let films = owner.create_database("films").await?;
    let other = connect(&served, &served.tokens[3]).await;
    other.delete_database("films").await?;
    other.create_database("films").await?;

    let id = films.insert_one(&json!({"n": 1})).await?.id;
    let refused = reader.database("films").delete_one(&id).await;
    assert!(matches!(refused, Err(Error::PermissionDenied { .. })), "{refused:?}");
    assert_eq!(reader.database("films").count(ALL).await?.count, 1);
    Ok(())
}
