//! Measures what TLS and users cost: a cluster with both beside the same cluster without, in turns.
//!
//! It runs only if `PSDB_COST_ROUNDS` is set, since a loaded machine says nothing. Use it with
//! optimized programs:
//! `PSDB_COST_ROUNDS=7 cargo test --release --workspace --test server cost -- --nocapture`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use psdb::access::{NewToken, hash_password};
use psdb::internal::protocol::{AccessChange, Right};
use psdb::{Client, Connector};
use serde_json::json;

use super::support::certificates::Certificates;
use super::support::deadline::eventually;
use super::support::processes::Processes;

/// How many clients write and read at the same time.
const CLIENTS: usize = 32;
/// How long one measurement takes.
const ROUND: Duration = Duration::from_secs(4);

/// A cluster of three masters and three workers with TLS and users, and a client with a token.
async fn secured(certificates: &Certificates) -> (Processes, Client) {
    let mut cluster = Processes::describe(3, 3, 4);
    for (name, node) in &mut cluster.nodes {
        node.add_arguments(certificates.flags(name));
    }
    cluster.start_all().await;
    let url = format!("psdbs://{},{}", cluster.clients["m1"], cluster.clients["w1"]);
    let connector = || Connector::new(&url).authority(certificates.path("ca.pem"));
    let first = connector().connect().await.expect("it is accepted");

    let rights = ["admin", "cluster"].map(|right| Right::parse(right).expect("a right"));
    let password = hash_password("correct horse").expect("it is long enough");
    let user = AccessChange::CreateUser { name: "ada".into(), password, rights: rights.into() };
    super::support::users::make_users_optional(&first).await;
    eventually("users can be created", Duration::from_mins(1), || {
        first.change_access(user.clone())
    })
    .await;
    let token = NewToken::random().expect("the system has random numbers");
    let change = AccessChange::CreateToken {
        user: "ada".into(),
        name: "load".into(),
        hash: token.hash,
        lifetime: Duration::from_hours(1),
    };
    first.change_access(change).await.expect("ada exists");
    first.change_access(AccessChange::Require(true)).await.expect("ada may administer");
    let client = connector().token(&token.text.0).connect().await.expect("the token is valid");
    (cluster, client)
}

/// How many documents are written and read again in a second.
async fn rate(client: &Client) -> f64 {
    let stop = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicU64::new(0));
    let begun = Instant::now();
    let writers: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let (stop, done) = (stop.clone(), done.clone());
            let database = client.database("load");
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let text = "x".repeat(1_000);
                    let kept = database.insert_one(&json!({"text": text})).await.expect("inserts");
                    assert!(database.get(&kept.id).await.expect("reads").is_some());
                    done.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    let _over = tokio::time::timeout(ROUND, std::future::pending::<()>()).await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.expect("no request fails");
    }
    done.load(Ordering::Relaxed) as f64 / begun.elapsed().as_secs_f64()
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_and_users_cost_little() {
    let rounds = std::env::var("PSDB_COST_ROUNDS").ok().and_then(|rounds| rounds.parse().ok());
    let Some(rounds) = rounds else { return println!("SKIPPED cost: PSDB_COST_ROUNDS is not set") };
    let certificates = Certificates::make();
    let plain = Processes::start(3, 3, 4).await;
    let (_secured, with) = secured(&certificates).await;
    let without = plain.client(&["m1", "w1"]).await;
    for client in [&without, &with] {
        let create = || client.create_database("load").into_future();
        eventually("the cluster serves", Duration::from_mins(1), create).await;
        rate(client).await;
    }

    let mut ratios = Vec::new();
    for _ in 0..rounds {
        let (without, with) = (rate(&without).await, rate(&with).await);
        println!("without {without:.0}/s, with TLS and users {with:.0}/s");
        ratios.push(with / without);
    }
    ratios.sort_by(f64::total_cmp);
    let median = ratios[ratios.len() / 2];
    println!("median: {:.1} % of the rate without", median * 100.0);
    assert!(median >= 0.85, "TLS and users cost more than 15 %");
}
