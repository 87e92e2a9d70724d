//! Runs the examples of `docs/constraints.md`.

use std::time::Duration;

use psdb_core::{Cluster, Error};
use serde_json::json;

#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the example begins with its import")]
async fn an_offer_of_the_past_is_gone() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let client = cluster.client();

    use psdb_core::client::Expiry;

    let offers = client.open_or_create("offers").await?;
    offers.set_expiry(Expiry::at("ends")).await?;
    offers.insert_one(&json!({"item": "lamp", "ends": "2020-12-24T18:00+01:00"})).await?;
    assert_eq!(offers.count_all().await?.count, 0);

    let sessions = client.open_or_create("sessions").await?;
    sessions.set_expiry(Expiry::after("_updated_at", Duration::from_mins(30))).await?;
    Ok(())
}

#[tokio::test]
async fn a_rule_keeps_the_stock() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let client = cluster.client();

    let items = client.open_or_create("items").await?;
    items.set_rule("stock", "lambda d: d['stock'] >= 0").await?;

    let lamp = items.insert_one(&json!({"stock": 1})).await?.id;
    let sold = items.update_one(&lamp, "lambda d: {'stock': d['stock'] - 2}").await;
    assert!(matches!(sold, Err(Error::RuleViolated { rule, .. }) if rule == "stock"));
    Ok(())
}

#[tokio::test]
async fn an_address_has_one_user() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let client = cluster.client();

    let users = client.open_or_create("users").unique("email").await?;
    users.insert_one(&json!({"email": "ada@example.com"})).await?;

    let second = users.insert_one(&json!({"email": "ada@example.com"})).await;
    assert!(matches!(second, Err(Error::UniqueViolation { .. })));

    users.upsert_by("email", &json!({"email": "ada@example.com", "name": "Ada"})).await?;
    let ada = users.get_by("email", &"ada@example.com").await?;
    assert_eq!(ada.map(|ada| ada.version()), Some(2));
    Ok(())
}
