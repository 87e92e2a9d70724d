//! Proves that queries use an index on a lambda, and that they find what they find without it.

use psdb_core::client::{Find, Group};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::{Cluster, Database, Document, Error};
use serde_json::{Value, json};

use crate::{TIMEOUT, restart_everything, three_and_three};

const AT: &str = "lambda d: datetime.fromisoformat(d['at'])";

/// Times with offsets and decimals. Some have no offset, and some are no times.
fn events() -> Vec<Value> {
    let event = |n: usize| {
        let ends = ["Z", ".5+02:00", "-05:30", ".000000+00:00", "-0100", "+01"];
        // Comparisons raise on these few.
        let end = match n % 280 {
            14 => " o'clock",
            21 => "",
            _ => ends[n % 6],
        };
        let at = format!("2024-03-{:02}T{:02}:00:00{end}", 1 + n % 25, n * 7 % 24);
        let name = format!("{} {}", ["Ada", "ADA", "Bob"][n % 3], n % 50);
        json!({"_id": format!("e{n:03}"), "at": at, "name": name, "kind": n % 4, "n": n})
    };
    (0..600).map(event).chain([json!({"_id": "empty"})]).collect()
}

/// Two databases with the same documents, which skip errors. The first has this index.
async fn pair(cluster: &Cluster, fields: &[&str], documents: &[Value]) -> [Database; 2] {
    let client = cluster.client();
    let indexed = client.create_database("indexed").shards(2).await.expect("creates");
    let plain = client.create_database("plain").await.expect("creates");

    // The index is built for one half, and gets the other half by inserts.
    let (early, late) = documents.split_at(documents.len() / 2);
    indexed.insert_all(early).await.expect("inserts");
    indexed.create_index_on(fields.iter().copied()).name("computed").await.expect("builds");
    indexed.insert_all(late).await.expect("inserts");
    plain.insert_all(documents).await.expect("inserts");
    [indexed.skip_errors(), plain.skip_errors()]
}

async fn ids(find: Find<Document>) -> Vec<String> {
    let found: Vec<Document> = find.await.expect("finds").try_collect().await.expect("reads");
    found.iter().map(|document| document.id().to_string()).collect()
}

async fn check([indexed, plain]: &[Database; 2], query: impl Fn(&Database) -> Find<Document>) {
    let plan = query(indexed).explain().await.expect("explains").to_string();
    assert!(plan.contains("index computed"), "{plan}");
    let expected = ids(query(plain)).await;
    assert!(!expected.is_empty(), "{plan}");
    assert_eq!(ids(query(indexed)).await, expected, "{plan}");
}

#[tokio::test(start_paused = true)]
async fn conditions_on_the_same_expression_use_the_index() {
    let time = |text| format!("datetime.fromisoformat('2024-03-{text}')");
    let at = "datetime.fromisoformat(e['at'])";
    let lower = "lambda d: d['name'].lower()";
    let day = format!("{AT}.date()");
    let shifted = format!("lambda e: ({at} + timedelta(hours=9)).weekday()");
    let cases: [(&[&str], String); 14] = [
        (&[AT], format!("{} <= {at} < {}", time("03T01:00+01:00"), time("05T00:00Z"))),
        (&[AT], format!("{at} == {}", time("01T05:30:00.000+05:30"))),
        (&[AT], format!("{at} > {}", time("24T00:00Z"))),
        (&["kind", AT], format!("e['kind'] == 1 and {at} > {}", time("20T00:00Z"))),
        (&[AT], format!("{at} > datetime(2024, 3, 20, tzinfo=timezone.utc) + timedelta(hours=5)")),
        (&[&day], format!("{at}.date() >= date(2024, 3, 31) - timedelta(weeks=1)")),
        (&[&shifted], format!("({at} + timedelta(hours=9)).weekday() == 6")),
        (&[lower], "e['name'].lower() in ('ada 1', 'bob 2')".into()),
        (&[lower, "kind"], "e['name'].lower().startswith('bob 1') and e['kind'] > 1".into()),
        (&["lambda d: d['name'].split()"], "'17' in e['name'].split()".into()),
        (&["lambda d: d['n'] < 5"], "e['n'] < 5".into()),
        (&["lambda d: d.get('n')"], "e['n'] == 5".into()),
        // Some of these values are infinite, or too large for a document.
        (&["lambda d: d['n'] * 3.01e305"], "e['n'] * 3.01e305 > 1.79e308".into()),
        (
            &["lambda d: d['n'] * 30_900_000_000_000_000"],
            "e['n'] * 30_900_000_000_000_000 > 1.84e19".into(),
        ),
    ];
    for (fields, condition) in cases {
        let cluster = Cluster::memory().await.expect("opens");
        let both = pair(&cluster, fields, &events()).await;
        let filter = format!("lambda e: {condition}");
        check(&both, |database| database.find(filter.as_str())).await;

        let count = async |at: usize| both[at].count(filter.as_str()).await.expect("counts").count;
        assert_eq!(count(0).await, count(1).await, "{filter}");
    }
}

#[tokio::test(start_paused = true)]
async fn times_come_in_the_order_of_the_index_after_changes_and_restarts() {
    let cluster = three_and_three(2_100).start().await.expect("starts");
    let both = pair(&cluster, &[AT], &events()).await;
    for database in &both {
        let earliest = json!({"at": "2024-03-01T01:00+14:00"});
        database.update_many("lambda d: d['n'] % 100 == 5", &earliest).await.expect("updates");
        database.delete_many("lambda d: d['n'] % 7 == 0").await.expect("deletes");
    }
    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    check_trees(&cluster).await.expect("every replica has the entries of its documents");

    check(&both, |database| database.find_all().sort(AT).limit(20)).await;
    check(&both, |database| database.find_all().sort(AT).descending().limit(20)).await;
    assert_eq!(ids(both[0].find_all().sort(AT).limit(2)).await, ["empty", "e005"]);
    assert_eq!(both[0].list_indexes().await.expect("lists")[0].fields, [AT]);

    let groups = async |at: usize| -> Vec<Group> {
        both[at].distinct(AT).await.expect("groups").try_collect().await.expect("reads")
    };
    assert_eq!(groups(0).await, groups(1).await);
}

/// The index has no value for a document that needs too many steps. Queries still find it.
#[tokio::test(start_paused = true)]
async fn a_slow_document_is_found_and_sorted() {
    let cluster = Cluster::memory().await.expect("opens");
    let document = |n: u64| json!({"_id": n.to_string(), "n": n});
    let documents: Vec<Value> = (0..100).chain([100_000]).map(document).collect();
    let key = "lambda d: -len([x for x in range(d['n'])])";
    let both = pair(&cluster, &[key], &documents).await;

    check(&both, |database| database.find(format!("{key} == -100000"))).await;
    assert_eq!(ids(both[0].find_all().sort(key).limit(2)).await, ["100000", "99"]);
}

#[tokio::test(start_paused = true)]
async fn wrong_lambdas_are_refused_and_similar_names_stay_names() {
    let cluster = Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    for wrong in [
        "d['a'] +",
        "d.a ** 0.3",
        "d['a'] + other",
        "re.match('a', d.a)",
        "f'{re.match(d.a, d.b)}'",
    ] {
        let refused = notes.create_index(format!("lambda d: {wrong}")).await;
        assert!(matches!(refused, Err(Error::InvalidQuery { .. })), "{wrong}: {refused:?}");
    }

    for (lambda, reason) in [
        ("lambda doc: now.year - 1", "'now' cannot be used here"),
        ("lambda d: nosuch", "unknown name"),
        ("lambda d: 1", "does not use its document"),
    ] {
        let refused = notes.create_index(lambda).await.expect_err(lambda).to_string();
        assert!(refused.contains(reason), "{refused}");
    }
    notes.create_index("\"lambda d: 2\"").await.expect("it is the name of a field");
    notes.create_index("lambda max: nm").await.expect("it is the name of a field");
    let plan = notes.explain("lambda d: d['lambda max: nm'] == 1").await.expect("explains");
    assert!(plan.to_string().contains("index lambda max: nm"), "{plan}");
}

/// Conditions on fields stay as they are, whatever lambdas have an index.
#[tokio::test(start_paused = true)]
async fn other_indexes_still_serve() {
    let cluster = Cluster::memory().await.expect("opens");
    let both = pair(&cluster, &["n"], &events()).await;
    both[0].create_index_on(["kind", "lambda d: d['n'] < 5"]).await.expect("builds");
    both[0].create_index("lambda d: 'd'").await.expect("builds");

    check(&both, |database| database.find("lambda d: d['n'] < 5")).await;
    let none = both[0].count("lambda d: d['n'] == 1 and d['name'] == 'd'").await;
    assert_eq!(none.expect("counts").count, 0);
}
