//! Proves that search works together with the other features, that its indexes are used, and that
//! it is right at its limits.
//!
//! **See also:** the simulation's `search`, which compares random searches with scans.

use std::sync::Arc;

use psdb_core::client::{Find, Language, Metric, Retention, SearchField, SearchKind};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::env::SimDisk;
use psdb_core::query::pipeline::{SortKey, Summary};
use psdb_core::{Cluster, Database, Document, Error, Limits, Result, Value, lambda};
use serde_json::json;

use crate::feed::events;
use crate::{restart_everything, three_and_three};

const BM25: &str = "lambda d: search.bm25(d['text'], 'red foxes', 'english')";
const FOX: &str = "lambda d: search.matches(d['text'], 'fox', 'english')";

/// 64 numbers from -1 to 1.
fn vector(n: u64) -> Vec<f64> {
    let mix = |x: u64| (x ^ x >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = |at: u64| mix(mix(mix(n * 64 + at + 1)));
    (0..64).map(|at| (mixed(at) >> 40) as f64 / f64::from(1 << 23) - 1.0).collect()
}

fn article(n: u64) -> serde_json::Value {
    let words = ["red", "fox", "foxes", "dog", "sleeps", "runs", "the", "blue"];
    let word = |x: &f64| words[(x.abs() * 8.0) as usize % 8];
    let text: Vec<_> = vector(n)[..=(n % 9) as usize].iter().map(word).collect();
    json!({"_id": format!("a{n:05}"), "n": n, "text": text.join(" "), "v": vector(n)})
}

/// A database with all kinds of search indexes, which are built for half of its documents.
async fn articles(cluster: &Cluster, name: &str, (shards, count): (u32, u64)) -> Result<Database> {
    let articles = cluster.client().create_database(name).shards(shards).await?;
    articles.insert_all((0..count / 2).map(article)).await?;
    articles.create_index("text").text("english").await?;
    articles.create_index("v").vector(64).await?;
    articles.create_index("v").signs(64).await?;
    articles.insert_all((count / 2..count).map(article)).await?;
    Ok(articles)
}

fn hybrid(articles: &Database) -> Find<Document> {
    let key = "lambda d: search.cosine(d['v'], q) + search.relevance(d['text'], 'red fox', 'en')";
    articles.find_all().sort(key).bind("q", &vector(7)).descending().limit(10)
}

async fn ids(find: Find<Document>) -> Result<Vec<String>> {
    let found: Vec<Document> = find.await?.try_collect().await?;
    Ok(found.iter().map(|document| document.id().to_string()).collect())
}

/// Checks that a query reads few documents, and finds what a strict one finds by its scan.
async fn check(query: impl Fn() -> Find<Document>, most_read: i128) -> Result<Vec<String>> {
    let plan = query().analyze().await?;
    let read = plan.find("ranked").and_then(|step| step.get("documents_read"));
    assert!(matches!(read, Some(Value::Int(read)) if *read <= most_read), "{plan}");
    let found = ids(query()).await?;
    assert_eq!(found, ids(query().strict()).await?);
    Ok(found)
}

fn refusal<T>(result: Result<T>) -> String {
    result.map(drop).expect_err("it is refused").to_string()
}

#[tokio::test(start_paused = true)]
async fn scores_are_the_same_on_1_and_on_16_shards() -> Result<()> {
    let cluster = Cluster::builder().shards(16).seed(6_101).start().await?;
    let mut answers: Vec<Vec<Value>> = Vec::new();
    for shards in [1, 16] {
        let articles = articles(&cluster, &format!("on{shards}"), (shards, 600)).await?;
        for name in ["text:text", "v:vector"] {
            let best = articles.find_all().sort(BM25).descending().limit(50).select(BM25);
            answers.push(best.await?.try_collect().await?);
            articles.drop_index(name).await?;
        }
    }
    assert!(answers[0].len() == 50 && answers.iter().all(|it| *it == answers[0]), "{answers:?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn few_documents_are_read_and_a_filter_shortens_no_answer() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 20_000)).await?;
    let near = |filter: &str| {
        let key = lambda("lambda d: search.cosine(d['v'], q)").bind("q", &vector(7));
        all.find(filter).sort(key).descending().limit(10)
    };
    assert_eq!(check(|| near("lambda d: True"), 20).await?[0], "a00007");
    assert_eq!(check(|| near("lambda d: d['n'] % 100 == 1"), 2_000).await?.len(), 10);
    assert_eq!(check(|| near(FOX), 60).await?.len(), 10);
    check(|| all.find(FOX).sort(BM25).descending().limit(10), 10).await?;
    check(|| hybrid(&all), 3_000).await?;
    let close = lambda("lambda d: search.cosine(d['v'], q) > 0.9").bind("q", &vector(7));
    let key = lambda("lambda d: search.cosine(d['v'], q)").bind("q", &vector(7));
    assert_eq!(
        check(|| all.find(close.clone()).sort(key.clone()).descending().limit(10), 1).await?.len(),
        1
    );

    // Without an index on the filter, a scan takes over. With one, only its documents count.
    let rare = "lambda d: d['n'] < 30";
    assert!(near(rare).analyze().await?.find("scan").is_some());
    let found = ids(near(rare)).await?;
    all.create_index("n").await?;
    assert_eq!(check(|| near(rare), 15).await?, found);
    assert_eq!(check_trees(&cluster).await, Ok(()));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_candidates_makes_a_search_approximate() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 2_000)).await?;
    let near = |candidates| {
        let key = SearchField::new("v").expect("a path").similarity(
            Metric::Cosine,
            &vector(7),
            candidates,
        );
        all.find("lambda d: d['n'] % 2 == 1").sort(key).descending().limit(10)
    };

    // The model ranks the 20 matches whose signs fit the query best, which is rounded to 8 bits.
    let query = vector(7);
    let mut model: Vec<u64> = (1..2_000).step_by(2).collect();
    let step = query.iter().fold(0.0, |most: f64, it| most.max(it.abs())) / 127.0;
    let misfit =
        |(a, b): (&f64, &f64)| if a * b < 0.0 { (b.abs() / step).round() as u32 } else { 0 };
    model.sort_by_key(|n| vector(*n).iter().zip(&query).map(misfit).sum::<u32>());
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    let cosine = |n: &u64| dot(&vector(*n), &query) / dot(&vector(*n), &vector(*n)).sqrt();
    model[..20].sort_by(|a, b| cosine(b).total_cmp(&cosine(a)));
    let expected: Vec<_> = model[..10].iter().map(|n| format!("a{n:05}")).collect();

    assert_eq!(ids(near(Some(20))).await?, expected);
    assert_ne!(ids(near(None)).await?, expected);
    assert!(near(Some(20)).explain().await?.to_string().contains("v:signs (approximate"));
    assert!(refusal(near(Some(20)).page_size(5).await).contains("has no pages"));
    all.drop_index("v:signs").await?;
    assert_eq!(ids(near(Some(20))).await?, ids(near(None)).await?);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn long_texts_and_wrong_vectors_count_as_in_a_scan() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 200)).await?;
    let text = |bytes: usize| format!("{} zebra fox", "x".repeat(bytes - 10));
    let (longest, indexed) = (Limits::DEFAULT.document_bytes - 100, Limits::INDEXED_TEXT_BYTES);
    all.insert_all([
        json!({"_id": "longest", "text": text(longest), "v": [1.0]}),
        json!({"_id": "long", "text": text(indexed + 1), "v": vec![0; 64]}),
        json!({"_id": "indexed", "text": text(indexed), "v": "text"}),
    ])
    .await?;

    let zebra = "lambda d: search.matches(d['text'], '\"zebra fox\"', 'en')";
    assert_eq!(ids(all.find(zebra)).await?, ["indexed", "long", "longest"]);
    assert_eq!(all.count("lambda d: search.matches(d['text'], 'zebra', 'en')").await?.count, 3);
    let key = "lambda d: search.bm25(d['text'], 'zebra dog', 'en')";
    let best = || all.find_all().sort(key).descending().limit(4);
    assert_eq!(check(best, 10).await?[..3], ["indexed", "long", "longest"]);

    let key = lambda("lambda d: search.cosine(d['v'], q)").bind("q", &vector(1));
    let nearest = |all: &Database| all.find_all().sort(key.clone()).descending().limit(300);
    assert!(refusal(ids(nearest(&all)).await).contains("a vector must be a list, not str"));
    let found = ids(nearest(&all.skip_errors())).await?;
    assert_eq!((found.len(), &found[200..]), (202, &["long", "longest"].map(String::from)[..]));

    let unindexed: Vec<_> = all.list_indexes().await?.iter().map(|it| it.unindexed).collect();
    assert_eq!(unindexed, [2, 3, 3]);
    let short = all.find_all().sort("lambda d: search.dot(d['v'], [1.0])");
    assert!(
        refusal(ids(short).await).contains("has 1 elements, but those of the index 'v:vector'")
    );

    all.update_one(&"longest".into(), &json!({"text": "zebra", "v": vector(1)})).await?;
    all.update_one(&"indexed".into(), &json!({"text": text(indexed + 1)})).await?;
    all.delete_one(&"long".into()).await?;
    assert_eq!(ids(all.find(zebra)).await?, ["indexed"]);
    assert_eq!(check_trees(&cluster).await, Ok(()));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_text_index_has_numbers_in_several_windows() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = cluster.client().create_database("many").await?;
    all.create_index("t").text("none").await?;
    let text = |n: u64| if n % 50_000 == 1 { format!("a rare{}", n % 3) } else { "a".to_owned() };
    all.insert_all((0..310_000).map(|n| json!({"_id": format!("{n:06}"), "t": text(n)}))).await?;

    let count = async |words: &str| {
        all.count(lambda("lambda d: search.matches(d['t'], words)").bind("words", words)).await
    };
    assert_eq!([count("a").await?.count, count("a rare*").await?.count], [310_000, 7]);
    let best = all.find_all().sort("lambda d: search.bm25(d['t'], 'rare* rare1 a')").descending();
    assert_eq!(ids(best.limit(4)).await?, ["000001", "150001", "300001", "050001"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn indexes_survive_restarts_moves_and_backups() -> Result<()> {
    let cluster = three_and_three(6_102).start().await?;
    let all = articles(&cluster, "articles", (2, 400)).await?;
    let (indexes, expected) = (all.search_indexes().await?, check(|| hybrid(&all), 200).await?);
    let english = SearchKind::Text(Language::named("english")?);
    let kinds: Vec<_> = indexes.iter().map(|index| index.kind).collect();
    assert_eq!(kinds, [english, SearchKind::Vector(64), SearchKind::Signs(64)]);

    restart_everything(&cluster).await;
    all.reshard(4).await?;
    let disk = Arc::new(SimDisk::new());
    cluster.backup_to("/backup").on_disk(disk.clone()).await?;
    let restored = Cluster::memory().await?;
    restored.restore_from("/backup").on_disk(disk).await?;

    for cluster in [&cluster, &restored] {
        let all = cluster.client().database("articles");
        assert_eq!(all.search_indexes().await?, indexes);
        assert_eq!(check(|| hybrid(&all), 400).await?, expected);
        assert_eq!(check_trees(cluster).await, Ok(()));
    }
    cluster.client().clear_database("articles").await?;
    assert_eq!(ids(hybrid(&all)).await?, [""; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_transaction_finds_its_own_writes_and_conflicts_only_with_matches() -> Result<()> {
    let cluster = three_and_three(6_103).start().await?;
    let all = articles(&cluster, "articles", (4, 100)).await?;
    let zebra = "lambda d: search.matches(d['text'], 'zebra', 'en')";
    for (other, runs) in [("a horse", 1), ("a zebra", 2)] {
        let attempts = std::sync::atomic::AtomicU32::new(0);
        let run = async |transaction: psdb_core::Transaction| {
            let within = transaction.database("articles");
            within.insert_one(&json!({"_id": other, "text": "Zebras"})).await?;
            let key = "lambda d: search.bm25(d['text'], 'zebra', 'en')";
            let found = ids(within.find(zebra).sort(key).descending().limit(9)).await?;
            assert!(found.iter().any(|id| id == other), "{found:?}");
            if attempts.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0 {
                all.insert_one(&json!({"text": other})).await?;
            }
            Ok(())
        };
        cluster.client().transaction(run).await?;
        assert_eq!(attempts.into_inner(), runs);
    }
    assert_eq!(all.count(zebra).await?.count, 3);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_runs_on_single_documents_can_match_but_not_score() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 0)).await?;
    all.enable_feed(Retention::default()).await?;
    all.set_rule("polite", "lambda d: not search.matches(d['text'], 'spam')").await?;
    let mut live = all.live(FOX).await?;
    assert!(events(&mut live).await?.iter().all(|event| event.id.is_none()), "it begins empty");
    all.insert_all([json!({"_id": "a", "text": "dogs"}), json!({"_id": "b", "text": "Foxes"})])
        .await?;
    let ids: Vec<_> = events(&mut live).await?.into_iter().filter_map(|event| event.id).collect();
    assert_eq!(ids, ["b".into()]);
    assert!(refusal(all.insert_one(&json!({"text": "SPAM"})).await).contains("polite"));

    let scored = format!("{BM25} > 0");
    for refused in [
        refusal(all.live(&scored).await),
        refusal(all.delete_many(&scored).await),
        refusal(all.set_rule("good", &scored).await),
        refusal(all.create_index(&scored).await),
        refusal(all.create_index("n").unique().only_if(&scored).await),
    ] {
        assert!(refused.contains("'search.bm25' cannot be used here"), "{refused}");
    }
    assert_eq!(all.count(&scored).await?.count, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_scores_the_texts_of_its_own_database() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 100)).await?;
    let few = articles(&cluster, "few", (1, 10)).await?;
    let best = |database: &Database| database.pipeline().sort([SortKey::descending(BM25)]).limit(1);
    let mut expected = Vec::new();
    for database in [&all, &few] {
        let found = database.find_all().sort(BM25).descending().limit(1).select(BM25).await?;
        expected.extend(found.try_collect::<Vec<_>>().await?);
    }
    let both = best(&all).select(BM25).union(best(&few).set("s", BM25).select("lambda d: d['s']"));
    assert_eq!(both.await?.try_collect::<Vec<Value>>().await?, expected);
    assert!(best(&all).explain().await?.find("ranked").is_some());

    for changed in [
        all.pipeline().set("text", "lambda d: 'fox'"),
        all.pipeline().group(Summary::by("text", "lambda d: d['text']")),
    ] {
        assert!(refusal(changed.select(BM25).await).contains("texts as a database stores them"));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn definitions_are_checked_and_plans_name_what_is_missing() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let all = articles(&cluster, "articles", (1, 10)).await?;
    all.create_index("text").text("en").await?;
    all.create_index("text").await?;
    for (index, expected) in [
        (all.create_index("text").text("german"), "text:text"),
        (all.create_index("text").text("en").name("again"), "text:text"),
        (all.create_index("a").text("klingon"), "no stemmer"),
        (all.create_index("a,b").text("none"), "has one field"),
        (all.create_index("a").text("none").unique(), "cannot be unique"),
        (all.create_index("a").vector(2).signs(2), "only one of"),
        (all.create_index("a").vector(Limits::VECTOR_ELEMENTS + 1), "1 to 16384"),
    ] {
        let refused = refusal(index.await);
        assert!(refused.contains(expected), "{refused}");
    }

    assert_eq!(
        all.text_field(None, None).await?,
        SearchField::new("text")?.in_language(Language::named("en")?)
    );
    let both = "lambda d: [d.get('title'), d.get('text')]";
    all.create_index(both).text("none").name("both").await?;
    assert!(refusal(all.text_field(None, None).await).contains("'text:text', 'both'"));

    all.set_deny_full_scan(true).await?;
    let field = all.text_field(Some(both), None).await?;
    assert_eq!(ids(all.find_all().sort(field.bm25("fox")).descending().limit(1)).await?.len(), 1);
    assert!(
        !ids(all.find(field.matches("fox", false, None)?).sort(field.bm25("fox")))
            .await?
            .is_empty()
    );
    let (to_create, to_change) = (
        "'index create title text=none' would help",
        "index text:text has text=english, but the query needs text=none;",
    );
    for (body, advice) in [
        ("search.matches(d['title'], 'a')", to_create),
        ("search.bm25(d['title'], 'a') > 1", to_create),
        ("search.matches(d['text'], 'a')", to_change),
    ] {
        let denied = all.count(format!("lambda d: {body}")).await;
        assert!(
            matches!(&denied, Err(Error::FullScanDenied { advice: it }) if it.starts_with(advice)),
            "{denied:?}"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn words_typed_without_accents_are_found_with_a_stemmer() -> Result<()> {
    let cluster = Cluster::builder().seed(6_112).start().await?;
    let texts = cluster.client().create_database("texts").await?;
    let all = ["première université", "universités", "universite premiere", "un univers", "rien"];
    let all = all.map(|text| format!("{text} "));
    let text = |n: usize| json!({"_id": format!("{n:03}"), "t": all[n % 5].repeat(1 + n / 90)});
    texts.insert_all((0..100).map(text)).await?;
    let field = SearchField::new("t")?.in_language(Language::named("french")?);

    let mut answers: Vec<Vec<Value>> = Vec::new();
    for is_indexed in [false, true] {
        let mut answer = Vec::new();
        for words in [
            "universite",
            "université",
            "université univers universite",
            "\"premiere universite\"",
            "\"première université\"",
            "universi*",
            "un -premiere",
            "universite -première",
        ] {
            let filter = || field.matches(words, false, None);
            answer.push(texts.count(filter()?).await?.count.into());
            let best = texts.find(filter()?).sort(field.bm25(words)).descending().limit(30);
            answer.extend(best.select(field.bm25(words)).await?.try_collect::<Vec<Value>>().await?);
        }
        answers.push(answer);
        if !is_indexed {
            texts.create_index("t").text("french").await?;
        }
    }
    assert_eq!(answers[0], answers[1]);
    let phrase = field.matches("\"premiere universite\"", false, None)?;
    assert_eq!(ids(texts.find(phrase).limit(2)).await?, ["000", "005"]);
    assert_eq!(texts.count(field.matches("première", false, None)?).await?.count, 40);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_default_counts_and_a_wrong_length_is_named() -> Result<()> {
    let cluster = Cluster::builder().seed(6_113).start().await?;
    let points = cluster.client().create_database("points").await?;
    points.insert_all([json!({"_id": "has", "v": [0, 1]}), json!({"_id": "lacks"})]).await?;
    let with_default = "lambda d: d.get('v', [1, 0])";
    points.create_index(with_default).vector(2).name("v").await?;
    points.set_deny_full_scan(true).await?;

    let field = SearchField::new(with_default)?;
    let nearest =
        |to| points.find_all().sort(field.similarity(Metric::Distance, to, None)).limit(1);
    assert_eq!(ids(nearest(&[1.0, 0.0])).await?, ["lacks"]);
    let refused = refusal(nearest(&[1.0, 0.0, 0.0]).await);
    assert!(refused.contains("has 3 elements, but those of the index 'v' have 2"), "{refused}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_vector_of_another_length_is_null_in_each_step_and_in_a_transaction() -> Result<()> {
    let cluster = Cluster::builder().seed(6_114).start().await?;
    let points = cluster.client().create_database("points").await?;
    points.insert_all([json!({"_id": "a", "v": [1, 0]}), json!({"_id": "b", "v": [1]})]).await?;
    points.create_index("v").vector(2).await?;
    let transaction = cluster.client().begin();
    let inside = points.within(&transaction);
    inside.update_one(&"b".into(), &json!({"v": [2]})).await?;

    let cosine = "lambda d: search.cosine(d['v'], [1, 0])";
    let by_id = || [SortKey::ascending("lambda d: d['_id']")];
    for points in [&points, &inside] {
        let all = || points.pipeline();
        for pipeline in [
            all().select(cosine),
            all().sort([SortKey::descending(cosine)]).limit(2).select(cosine),
            all().sort(by_id()).set("near", cosine).select("lambda d: d['near']"),
        ] {
            let found: Vec<Value> = pipeline.await?.try_collect().await?;
            assert_eq!(found, [Value::Float(1.0), Value::Null]);
        }
        let near = format!("{cosine} > 0.5");
        assert_eq!(points.count(&*near).await?.count, 1);
        assert_eq!(ids(points.find(&*near)).await?, ["a"]);
    }

    let short = points.pipeline().select("lambda d: search.cosine(d['v'], [1])");
    assert!(refusal(short.await.map(drop)).contains("has 1 elements, but those of the index"));
    Ok(())
}
