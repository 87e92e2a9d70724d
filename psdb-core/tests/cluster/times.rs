//! Proves that times are sorted, grouped and compared by the moment that they mean, whatever their
//! offsets. The result is the same for any number of shards, sorted or page by page.

use psdb_core::client::Group;
use psdb_core::query::pipeline::{SortKey, Summary};
use psdb_core::query::{Aggregate, lambda};
use psdb_core::{Cluster, Database, Document, Value};
use serde_json::json;

use super::pipelines::results;

const AT: &str = "lambda d: datetime.fromisoformat(d['at'])";
/// Minutes east of UTC.
const OFFSETS: [i64; 5] = [0, 60, -300, 330, 765];

/// One document: its time as text, and the minute in UTC that this text means.
struct Event {
    id: String,
    minute: i64,
    text: String,
}

/// Many documents share a moment, but have different offsets. So the texts have another order than
/// the times.
fn events() -> Vec<Event> {
    let event = |n: i64| {
        let minute = n * 37 % 20 * 30;
        let offset = OFFSETS[n as usize % 5];
        let there = minute + offset;
        let day = 10 + there.div_euclid(1_440);
        let of_day = there.rem_euclid(1_440);
        let sign = if offset < 0 { '-' } else { '+' };
        let east = offset.abs();

        let text = format!(
            "2024-03-{day:02}T{:02}:{:02}:00{sign}{:02}:{:02}",
            of_day / 60,
            of_day % 60,
            east / 60,
            east % 60
        );
        Event { id: format!("e{n:03}"), minute, text }
    };
    (0..120).map(event).collect()
}

async fn filled(cluster: &Cluster, shards: u32) -> Database {
    let creating = cluster.client().create_database(&format!("events-{shards}")).shards(shards);
    // The index has the texts in their own order. A query must not take it for the order of times.
    let events = creating.index("at").await.expect("creates");
    let documents = self::events().into_iter();
    let documents = documents.map(|e| json!({"_id": e.id, "at": e.text, "minute": e.minute}));
    events.insert_many(documents.collect::<Vec<_>>()).await.expect("inserted");
    events
}

fn ids(documents: &[Document]) -> Vec<&str> {
    documents.iter().map(|document| document.id().as_str()).collect()
}

async fn groups(database: &Database, aggregate: Aggregate) -> Vec<(Value, Value)> {
    let groups = database.group(AT, aggregate).await.expect("groups");
    let groups: Vec<Group> = groups.try_collect().await.expect("reads");
    groups.into_iter().map(|group| (group.key, group.value)).collect()
}

/// Documents are sorted by the moment that their time means, in both directions, completely, with a
/// limit, and page by page.
#[tokio::test(start_paused = true)]
async fn documents_come_in_the_order_of_their_times() {
    let cluster = Cluster::builder().workers(2).replicas(1).shards(8).seed(91).start().await;
    let cluster = cluster.expect("starts");
    for descending in [false, true] {
        let mut expected = events();
        expected.sort_by_key(|event| {
            (if descending { -event.minute } else { event.minute }, event.id.clone())
        });

        let expected: Vec<&str> = expected.iter().map(|event| event.id.as_str()).collect();
        for shards in [1, 3, 8] {
            let events = match cluster.client().get_database(&format!("events-{shards}")).await {
                Ok(_) => cluster.client().database(&format!("events-{shards}")),
                Err(_) => filled(&cluster, shards).await,
            };
            let sorted = || {
                let sorted = events.find_all().sort(AT);
                if descending { sorted.descending() } else { sorted }
            };

            let all: Vec<Document> =
                sorted().await.expect("finds").try_collect().await.expect("reads");
            assert_eq!(ids(&all), expected, "{shards} shards");

            let first: Vec<Document> =
                sorted().limit(7).await.expect("finds").try_collect().await.expect("reads");
            assert_eq!(ids(&first), expected[..7], "{shards} shards");

            let mut paged = Vec::new();
            let mut token = None;
            loop {
                let page = sorted().page_size(11).after(token).await.expect("a page");
                paged.extend(page.results);
                token = page.next_token;
                if token.is_none() {
                    break;
                }
            }
            assert_eq!(ids(&paged), expected, "{shards} shards, page by page");

            let before = format!("{} < datetime.fromisoformat('20240310T0130+0100')", &AT[10..]);
            let before = events.count(format!("lambda d: {before}")).await.expect("counts").count;
            assert_eq!(
                before,
                self::events().iter().filter(|event| event.minute < 30).count() as u64
            );
        }
    }
}

/// Equal moments with different offsets are one group. Its key has the offset of the first document
/// of the group.
#[tokio::test(start_paused = true)]
async fn equal_times_with_different_offsets_are_one_group() {
    let cluster = Cluster::builder().workers(2).replicas(1).shards(8).seed(92).start().await;
    let cluster = cluster.expect("starts");

    let mut moments = events();
    moments.sort_by_key(|event| (event.minute, event.id.clone()));
    let of_moment: Vec<&[Event]> = moments.chunk_by(|a, b| a.minute == b.minute).collect();
    let text = |text: &str| Value::String(text.to_owned());

    for shards in [1, 3, 8] {
        let events = filled(&cluster, shards).await;
        let counted: Vec<_> = of_moment
            .iter()
            .map(|same| (text(&same[0].text), Value::Int(same.len() as i128)))
            .collect();
        assert_eq!(groups(&events, Aggregate::Count).await, counted, "{shards} shards");

        let distinct = events.distinct(AT).await.expect("finds");
        let distinct: Vec<Group> = distinct.try_collect().await.expect("reads");
        assert!(distinct.iter().map(|group| &group.key).eq(counted.iter().map(|(key, _)| key)));

        // The smallest and the largest time are found by their minutes.
        for (aggregate, wanted) in
            [(Aggregate::min(AT), &of_moment[0]), (Aggregate::max(AT), &of_moment[19])]
        {
            let found = events.group("lambda d: 0", aggregate).await.expect("groups");
            let found: Vec<Group> = found.try_collect().await.expect("reads");
            // Of several equal times the same one is returned for any number of shards.
            let shown = wanted.iter().map(|event| &event.text).min().expect("there are some");
            assert_eq!(found[0].value, text(shown), "{shards} shards");
        }
    }
}

/// A time without an offset is a different value from the same time in UTC.
#[tokio::test]
async fn times_without_an_offset_are_different_values() {
    let cluster = Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").shards(2).await.expect("creates");
    let at = ["2024-03-10T12:00", "20240310T120000Z", "2024-03-10 12:00:00", "2024-03-10T11:30Z"];
    let documents = at.iter().map(|at| json!({"at": at}));
    notes.insert_many(documents.collect::<Vec<_>>()).await.expect("inserts");

    let keys: Vec<_> = groups(&notes, Aggregate::Count).await;
    let expected = [
        ("2024-03-10T11:30:00+00:00", 1),
        ("2024-03-10T12:00:00", 2),
        ("2024-03-10T12:00:00+00:00", 1),
    ];
    let expected = expected.map(|(key, count)| (Value::String(key.into()), Value::Int(count)));
    assert_eq!(keys, expected);

    // A text that looks like a time is still a text.
    let both = "lambda d: datetime.fromisoformat(d['at']) if d['at'][-1] == 'Z' else \
                '2024-03-10T12:00:00+00:00'";
    let distinct = notes.distinct(both).await.expect("finds");
    let distinct: Vec<Group> = distinct.try_collect().await.expect("reads");
    assert_eq!(distinct.len(), 3, "{distinct:?}");
}

#[tokio::test]
async fn a_time_of_one_step_is_a_time_for_the_next() {
    let cluster = Cluster::memory().await.expect("starts");
    let events = filled(&cluster, 3).await;
    let timed = || events.pipeline().set("t", AT);
    let (t, minute) = ("lambda d: d['t']", "lambda d: d['minute']");
    let in_minutes = "lambda d: (d.last - d.first).total_seconds() / 60";

    let by_minute = timed().sort([SortKey::ascending(minute)]).select("lambda d: d._id");
    let by_time = timed().sort([SortKey::ascending(t)]).select("lambda d: d._id");
    let by_minute = results(by_minute).await.expect("runs");
    assert_eq!(results(by_time).await.expect("runs"), by_minute);
    let groups = timed().group(Summary::by("t", t)).group(Summary::all().count("n"));
    assert_eq!(results(groups).await.expect("runs"), r#"[{"n": 20}]"#);
    let copied = timed().select("lambda d: {k: v for k, v in d.items() if k != 'at'}");
    let by_copy = copied.sort([SortKey::ascending(t)]).select("lambda d: d._id");
    assert_eq!(results(by_copy).await.expect("runs"), by_minute);

    // Without an offset the other text has no instant, and the two compare as texts.
    let early = |bound: &str| {
        let early = timed().filter(format!("lambda d: d.t < '{bound}'"));
        results(early.group(Summary::all().count("n")))
    };
    assert_eq!(early("2024-03-10T02:00+01:00").await.expect("runs"), r#"[{"n": 12}]"#);
    assert_eq!(early("2025-01-01T00:00").await.expect("runs"), r#"[{"n": 120}]"#);
    for body in [
        "max(d.t, '2001-01-01T00:00') == d.t and (d.t, 1) > ('2001-01-01T00:00', 1)",
        "d.t > '2001-01-01 (or so)' and max([d.t, d.t[:10]]) == d.t",
        "len({d.t, None} - {d.at}) == 1 and d.t in {d.at, 1} and {d.t: 1} == {d.at: 1}",
        "sorted({d.t}.union([d.t])) == [d.t] and ''.join({d.t} & {d.at}).startswith('2024')",
        "min(d.t, '2024-03-10T13:59+14:00').endswith('13:59+14:00')",
    ] {
        let counted = timed().filter(format!("lambda d: {body}")).group(Summary::all().count("n"));
        assert_eq!(results(counted).await.expect("runs"), r#"[{"n": 120}]"#, "{body}");
    }
    let span = timed().group(Summary::all().min("first", t).max("last", t)).select(in_minutes);
    assert_eq!(results(span).await.expect("runs"), "[570.0]");
}

#[tokio::test]
async fn a_time_inside_a_result_is_a_time_for_the_next_step() {
    let cluster = Cluster::memory().await.expect("starts");
    let events = filled(&cluster, 3).await;
    let (time, id) = (&AT["lambda d: ".len()..], "lambda d: d._id");
    let by_minute = events.pipeline().sort([SortKey::ascending("lambda d: d.minute")]).select(id);
    let by_minute = results(by_minute).await;
    let wide = (0..300).map(|n| format!("'f{n}': str({n}), ")).collect::<Vec<_>>().concat();

    for (inside, first) in [
        (format!("({time}, 1)"), "('2024-03-10T00:00Z', 1)"),
        (format!("[{time} for _ in 'ab']"), "['2024-03-10T00:00Z', '2024-03-10T01:00+01:00']"),
        (format!("[{{'at': {time}}}]"), "[{'at': '2024-03-10T00:00Z'}]"),
    ] {
        let made = format!("lambda d: {{{wide} '_id': d._id, 'v': {inside}}}");
        let made = || events.pipeline().select(made.as_str());
        let equal = made().filter(format!("lambda d: d.v == list({first})"));
        let counted = results(equal.group(Summary::all().count("n"))).await;
        assert_eq!(counted.expect("runs"), r#"[{"n": 6}]"#, "{inside}");
        let groups = made().group(Summary::by("v", "lambda d: d.v"));
        let counted = results(groups.group(Summary::all().count("n"))).await;
        assert_eq!(counted.expect("runs"), r#"[{"n": 20}]"#, "{inside}");
        let sorted = made().sort([SortKey::ascending("lambda d: d.v")]).select(id);
        assert_eq!(results(sorted).await, by_minute, "{inside}");
    }
}

/// Each place of a tuple is ordered by time if Python can order its times, and else by text.
#[tokio::test]
async fn tuples_of_computed_times_are_always_ordered() {
    let cluster = Cluster::memory().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_one(&json!({"empty": ""})).await.expect("inserts");
    let times = "lambda d: {'day': date(2024, 3, 2), 'naive': datetime(2024, 3, 1, 1), \
        'empty': d.empty, 'earlier': '2024-03-01T16:00+05:00', \
        'later': '2024-03-01T12:00Z', 'same': '2024-03-01T13:00+01:00', \
        'both': {'a': datetime.fromisoformat('2024-03-01T16:00+05:00'), \
        'b': datetime.fromisoformat('2024-03-01T12:00Z')}, \
        'east': datetime.fromisoformat('2024-03-01T16:00+05:00'), \
        'noon': datetime.fromisoformat('2024-03-01T12:00Z')}";
    for body in [
        "max([(d.east, 'a'), (d.day, 'b'), (d.naive, 'c')])[1]",
        "max((d.east, d.day, 'a'), (d.noon, d.naive, 'b'))[2]",
        "sorted([(0, None, 'c'), (1, d.noon, 'b'), (1, d.east, 'a')])[-1][2]",
        "'ab'[max(d.noon, d.empty) == d.noon]",
        "max([(d.east, 'a'), (d.noon, 'b')], key=lambda it: it[0])[1]",
        "min((d.noon, 'a'), (d.east, 'b'), key=lambda it: (0, it[0]))[1]",
        "sorted([(d.day, 'b'), (d.naive, 'a')], key=lambda it: it[0], reverse=True)[0][1]",
        "max([('a', d.east), ('b', d.noon)], key=lambda it: it[-1])[0]",
        "max([(d.east, 'a'), (d.noon, 'b')], key=None)[1]",
        "max([(d.east, 'a'), (d.noon, 'b')], key=list)[1]",
        "max(d.both.items(), key=lambda it: it[1])[0]",
        "max(d.both, key=d.both.get)",
        "'ab'[max(d.both.values()) == d.noon]",
        // Beside them, two stored texts stay texts.
        "'ab'[(d.noon, d.later) < (d.noon, d.earlier)]",
        "'ab'[[(d.noon, d.later)] != [(d.noon, d.same)]]",
        "'ab'[(d.noon, d.later) not in [(d.noon, d.same)]]",
        "'ab'[{'t': d.noon, 'x': d.later} != {'t': d.noon, 'x': d.same}]",
        "'ab'[{(d.noon, d.later)}.isdisjoint([(d.noon, d.same)])]",
        "'ab'[(d.noon, {'t': [d.noon]}) == (d.same, {'t': [d.same]})]",
        "max(tuple(it[1:] + [0]) for it in [[0, d.east, 'a'], [0, d.noon, 'b']])[1]",
        "'ab'[max([[t for _ in 'xy'] for t in (d.naive, d.day)]) == [d.day, d.day]]",
        "'ab'[max([[t for _ in 'xy'] for t in (d.east, d.noon)]) == [d.noon, d.noon]]",
    ] {
        let last = notes.pipeline().strict().select(times).select(format!("lambda d: {body}"));
        assert_eq!(results(last).await.expect("runs"), r#"["b"]"#, "{body}");
    }
}

#[tokio::test]
async fn a_parameter_may_have_the_name_of_what_reads_a_time() {
    let cluster = Cluster::memory().await.expect("starts");
    let events = filled(&cluster, 3).await;
    let bound = "2024-03-10T02:00+01:00";

    let early = lambda("lambda d: d.t < min and len(min) > 3").bind("min", bound);
    let early = events.pipeline().set("t", AT).filter(early).group(Summary::all().count("n"));
    assert_eq!(results(early).await.expect("runs"), r#"[{"n": 12}]"#);

    // The key of the sort hides `len` from the filter, too.
    let same = || events.find("lambda d: d.at == datetime.fromisoformat(type)").bind("type", bound);
    let sorted = || same().sort("lambda d: d.minute * len").bind("len", &1);
    let found: Vec<Document> = sorted().await.expect("asks").try_collect().await.expect("reads");
    assert_eq!(found.len(), 6);
    let first = sorted().page_size(4).await.expect("reads");
    let second = sorted().page_size(4).after(first.next_token).await.expect("reads");
    assert_eq!([first.results, second.results].concat(), found);
}
