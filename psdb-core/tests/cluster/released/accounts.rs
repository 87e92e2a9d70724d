//! Checks the database `accounts` that releases have from ccd684f on: its constraints and its feed.

use std::path::Path;

use psdb_core::client::{Event, Expiry, Feed};
use psdb_core::{Client, Error};
use serde_json::{Value, json};

use super::archive::read;
use super::expected::json_of;
use crate::feed::events;

/// Checks that the constraints are listed as the release has listed them, and that they hold.
pub(crate) async fn check_constraints(client: &Client, expected: &Path) {
    let accounts = client.database("accounts");
    let known = json_of(&expected.join("accounts.constraints.json"));
    let found = accounts.constraints().await.expect("lists");

    let unique = found.unique.iter().map(|it| {
        let name = it.name.as_str();
        json!({"name": name, "fields": it.fields, "condition": it.condition, "ready": it.is_ready})
    });
    assert_eq!(unique.collect::<Value>(), known["unique"]);
    let rules = found.rules.iter();
    let rules = rules.map(|it| json!({"name": it.name, "lambda": it.lambda, "ready": it.is_ready}));
    assert_eq!(rules.collect::<Value>(), known["rules"]);
    let field = known["expiry"]["field"].as_str().expect("a name");
    assert_eq!(found.expiry.map(|it| it.expiry), Some(Expiry::at(field)));

    let owner = accounts.get_by("email", "ada@example.org").await.expect("reads");
    assert_eq!(owner.expect("it is claimed").id().as_str(), "ada");
    let second = accounts.insert_one(&json!({"email": "bob@example.org", "credit": 0})).await;
    assert!(matches!(second, Err(Error::UniqueViolation { .. })), "{second:?}");
    let overdrawn = accounts.insert_one(&json!({"credit": -1})).await;
    assert!(matches!(overdrawn, Err(Error::RuleViolated { .. })), "{overdrawn:?}");
}

/// Checks that each token of the release leads to the events after it, and then to a new one.
pub(crate) async fn check_feed(client: &Client, expected: &Path) {
    let accounts = client.database("accounts");
    let lines = read(&expected.join("accounts.events.json"));
    let mut known: Vec<Value> = lines.lines().map(parsed).collect();
    let take_token = |line: &mut Value| line.as_object_mut()?.remove("token");
    let tokens: Vec<_> = known.iter_mut().map(take_token).collect();

    // The release has deleted this document, so its value is free.
    let new = json!({"_id": "new", "email": "eve@example.org", "credit": 0});
    accounts.insert_one(&new).await.expect("inserts");

    let mut checked = 0;
    for (at, token) in tokens.iter().enumerate() {
        let Some(Value::String(token)) = token else { continue };
        let feed = accounts.watch().after(token.as_str()).await.expect("the token is valid");
        assert_eq!(events_before("new", feed).await, known[at + 1..], "after line {at}");
        checked += 1;
    }
    assert_eq!(checked, 6);
}

/// The events of a feed before the first one of the document `last`.
async fn events_before(last: &str, mut feed: Feed) -> Vec<Value> {
    let mut all = Vec::new();
    loop {
        for event in events(&mut feed).await.expect("reads").iter().map(Event::to_json) {
            let event = parsed(&event);
            if event["id"] == last {
                return all;
            }
            all.push(event);
        }
    }
}

fn parsed(line: &str) -> Value {
    serde_json::from_str(line).expect("JSON")
}
