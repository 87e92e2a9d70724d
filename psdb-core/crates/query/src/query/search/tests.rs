//! Proves what the functions of `search` return, that the analysis does not change, and that no
//! vector is better than the bound of its code.

use std::ops::ControlFlow;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::analysis::Analyzer;
use super::best::Passes;
use super::codes::{self, Probe};
use super::postings::{self, OPEN, Posting};
use super::text_query::TextQuery;
use super::{Language, Metric, SearchField, is_used_by};
use crate::codec::EncodedDocument;
use crate::codec::digest::Hasher;
use crate::query::{Lambda, Meter, Predicate, Program, index_lambda, lambda};
use crate::types::{Limits, Timestamp, Value};

const DOCUMENT: &str =
    r#"{"_id": "own", "t": "Tron", "n": 1982, "o": {"l": ["red", 1.5]}, "v": [3, 4.0]}"#;

/// The value of a lambda as JSON, or why it has none.
fn run(lambda: &Lambda) -> String {
    let document = EncodedDocument::from_json(DOCUMENT.as_bytes(), &Limits::DEFAULT).unwrap();
    match lambda.compile_at(Timestamp(0)).map(|program| program.evaluate(&document)) {
        Ok(Ok(value)) => value.to_json(),
        Ok(Err(raised)) => format!("{raised:?}"),
        Err(refused) => refused.to_string(),
    }
}

fn terms(text: &str, language: Language) -> Vec<String> {
    let mut terms = Vec::new();
    let read = Analyzer::new(language).words(text, &Meter::default(), &mut |word| {
        terms.extend(word.terms().map(str::to_owned));
        Ok(ControlFlow::Continue(()))
    });
    assert!(read.is_ok());
    terms
}

#[test]
fn spellings_of_a_word_have_one_term() {
    for (language, text, expected) in [
        ("none", "Running, e-mail_2 don't", "running e mail 2 don t"),
        ("english", "Running RUNS résumés resume", "run run resum resum"),
        ("none", "Café Cafe\u{301} ＣＡＦＥ ca\u{ad}fe ﬁn", "cafe cafe cafe cafe fin"),
        ("none", "STRASSE Straße ΟΔΌΣ οδος Łódź", "strasse strasse οδοσ οδοσ lodz"),
        ("german", "Häuser Haus", "haus haus"),
        ("russian", "книги Книга ёж", "книг книг еж"),
        ("none", "мой мои", "мой мои"),
        ("turkish", "İSTANBUL istanbul IŞIK ışık", "istanbul istanbul isik isik"),
        ("none", "مَكْتَبَة ١٢ H₂O PSDB™ 🙂", "مكتبة 12 h2o psdb"),
        ("none", "1½ cups ⅟ 10²³ Einstein¹ ①step", "1 1 2 cups 1 10 23 einstein 1 1 step"),
        ("french", "université universite", "univers universit universit"),
        ("none", "हिन्दी भाषा", "हिन्दी भाषा"),
        ("none", "北京市2008年", "北京 京市 市 2008 年"),
        ("none", "ｶﾞｽ ガス", "ガス ス ガス ス"),
        ("none", "\u{1112}\u{1161}\u{11ab}국 กินข้าว", "한국 국 กิน นข้ ข้า าว ว"),
    ] {
        assert_eq!(terms(text, Language::named(language).unwrap()).join(" "), expected);
    }
    assert_eq!(terms(&"é".repeat(9_999), Language::NONE), ["e".repeat(64)]);
}

/// If this fails, stored indexes no longer fit their documents. A change needs a new version.
#[test]
fn the_analysis_of_version_1_stays() {
    let mut hasher = Hasher::default();
    for c in ('\0'..'\u{32000}').chain('\u{e0000}'..'\u{e0200}') {
        for term in terms(&format!("{c} a{c}\u{301}"), Language::NONE) {
            hasher.bytes(term.as_bytes());
        }
    }
    let forms = "generously nationalities hablábamos parlerions Häusern kitaplarımızdan читающими \
                 المكتبات लड़कियों taloissa ανθρώπων książkami";
    for language in Language::all() {
        for term in terms(forms, language) {
            hasher.bytes(term.as_bytes());
        }
    }
    assert_eq!(hasher.finish(), 10_595_002_335_265_836_309);
}

#[test]
fn a_word_is_found_with_and_without_its_accents() {
    for (language, text, words) in [
        ("turkish", "İslami", "Islami"),
        ("turkish", "öncesi", "ONCESI"),
        ("turkish", "Miller", "MILLER"),
        ("turkish", "MILLER", "miller"),
        ("turkish", "ışıklar", "ISIKLAR"),
        ("turkish", "ışıklar", "IŞIK"),
        ("turkish", "öncesi", "ÖNCESI"),
        ("turkish", "İnsan", "i\u{307}nsan"),
        ("turkish", "eski arkadasi", "\"eski arkadaşı\""),
        ("french", "universite", "université"),
        ("french", "universites", "universite université"),
        ("greek", "προϊόν", "προιο*"),
    ] {
        let call = lambda("lambda d: search.matches(text, words, language)");
        let call = call.bind("text", text).bind("words", words).bind("language", language);
        assert_eq!(run(&call), "true", "{words} in {text}");
    }
}

#[test]
fn words_match_as_in_a_search_box() {
    let text = "The quick, red fox was running to 北京大学; send an e-mail or not";
    let matches = |words: &str, any_word: bool| {
        let call = lambda("lambda d: search.matches(t, w, 'english', any_word=any_word)");
        run(&call.bind("t", text).bind("w", words).bind("any_word", &any_word)) == "true"
    };
    for words in [
        "FOXES quick",
        "\"quick red\"",
        "“red fox”",
        "\"red fo\"*",
        "\"red fox",
        "runn*",
        "ran or run",
        "fox -wolf",
        "-wolf",
        "fox -\"red quick\"",
        "e-mail",
        "大学",
        "京",
        "学",
        "\"to 北\"",
        "or",
        "mail or",
        "fox or -wolf",
        "-wolf or fox",
        "fox - quick",
        "(fox,quick)",
        "wolf OR dog OR fox red",
    ] {
        assert!(matches(words, false), "{words}");
    }
    for words in [
        "",
        "\"",
        "*",
        "?!",
        "fox wolf",
        "\"red quick\"",
        "fox -quick",
        "-fox",
        "qui",
        "runw*",
        "mail-e",
        "学大",
        "北大",
        "fox -\"quick red\"",
        "fox wolf or dog",
        "fox -qu*",
        "fox or -red",
    ] {
        assert!(!matches(words, false), "{words}");
    }
    assert!(matches("wolf fox", true) && matches("清华大学", true) && matches("mail-e", true));
    assert!(!matches("wolf fox -red", true) && !matches("\"red quick\" wolf", true));
}

#[test]
fn functions_have_these_results() {
    for (body, expected) in [
        ("search.words(d)", r#"["tron", "1982", "red", "3"]"#),
        ("search.matches(d.get('x'), 'a')", "false"),
        ("search.matches([d.t, d.n], '1982 tron')", "true"),
        ("search.matches(['red', 'fox'], '\"red fox\"')", "false"),
        ("search.matches('a tron', d.t)", "true"),
        ("search.matches({1}, 'a')", "must be a str, a list or a dict, not set"),
        ("search.spans('🙂 Cafés, café', 'cafe -x', 'en')", "[[2, 7], [9, 13]]"),
        ("search.spans('red red fox fox', '\"red fox\"')", "[[4, 11]]"),
        ("search.spans('在北京大学的', '北京大学 在')", "[[0, 1], [1, 5]]"),
        ("search.spans(None, 'a')", "[]"),
        ("[search.dot(d.v, [2, -1]), search.distance((0, 0), d.v)]", "[2.0, 5.0]"),
        ("[search.cosine(d.v, [-6, -8]), search.cosine(d.v, d.v)]", "[-1.0, 1.0]"),
        ("search.cosine(d.v, [1])", "the vectors have 2 and 1 elements"),
        ("search.cosine([0 * x for x in d.v], [1, 1])", "null"),
        ("search.cosine(d.v, [1e200, 1])", "too large or too small"),
        ("search.cosine(d.v, [1e-200, 0])", "too large or too small"),
        ("search.matches('fox', 'fox or -red')", "true"),
        ("search.spans('add ½ cup', '1/2')", "[[4, 5]]"),
        ("search.dot(d.o.l, [1, 1])", "a vector must have numbers, not str"),
        ("search.dot(d.v, [1e308, 1e308])", "OverflowError"),
        ("search.dot(d.v, ['a'])", "a vector must be a list of numbers"),
        ("search.dot(d.v, [1], candidates=0)", "candidates must be"),
        ("search.matches(d.t)", "search.matches needs 'words'"),
        ("search.matches(d.t, 'a', lang='en')", "does not take this argument"),
        ("search.matches(d.t, 'a', 'klingon')", "no stemmer for 'klingon'"),
        ("search.match(d.t, 'a')", "'search.match' is not supported"),
        ("search.matches(d.t, 'a ' * 1025)", "more than 1024 words"),
        ("search.bm25(d.t, 'a')", "'search.bm25' cannot be used here"),
    ] {
        let found = run(&lambda(format!("lambda d: {body}")));
        let is_value = Value::from_json(expected).is_ok();
        assert!(
            if is_value { found == expected } else { found.contains(expected) },
            "{body}: {found}"
        );
    }
}

#[test]
fn the_name_of_the_module_stays_free() {
    let parameter = lambda("lambda d: search.lower() in d.t.lower()").bind("search", "RON");
    assert_eq!(run(&parameter), "true");
    let fields = Value::from_json(r#"{"bm25": 1, "matches": 2}"#).unwrap();
    assert_eq!(run(&lambda("lambda d: search.bm25 + search.matches").bind("search", &fields)), "3");
    assert_eq!(run(&lambda("lambda search: search.t")), "\"Tron\"");
    assert!(!is_used_by("lambda d: [search.dot for search in re.search(d.search, 'search.dot')]"));
    assert!(is_used_by("lambda d: f'{search.words(d)}'"));
}

#[test]
fn stored_lambdas_have_no_scores() {
    for score in ["bm25", "relevance"] {
        let text = format!("lambda d: search.{score}(d['t'], 'a') > 1");
        let refusals = [Predicate::checked(&text).err(), index_lambda::path(&text).err()];
        assert!(
            refusals.iter().all(|it| it.as_ref().is_some_and(|it| it.to_string().contains(score)))
        );
    }
    assert!(Predicate::checked("lambda d: not search.matches(d['t'], 'spam')").is_ok());
}

#[test]
fn a_field_joins_a_filter_with_any_name() {
    let field = SearchField::new("lambda e: [e['t'], [d for d in e['o']['l']]]").unwrap();
    let filter = |year| lambda("lambda d: d['n'] == year or None").bind("year", &year);
    assert_eq!(run(&field.matches("tron red", false, Some(filter(1982))).unwrap()), "true");
    assert_eq!(run(&field.matches("tron red", false, Some(filter(1983))).unwrap()), "null");
    let plain = SearchField::new("t").unwrap();
    assert_eq!(run(&plain.matches("tron", false, Some(filter(1982))).unwrap()), "true");
    assert_eq!(run(&field.matches("') or ('", false, None).unwrap()), "false");
    assert!(Program::compile(field.spans("a").text()).is_err(), "the words are a parameter");
}

fn vector(length: usize) -> impl Strategy<Value = Vec<f64>> {
    let element = prop_oneof![-1.0..1.0, Just(1.0), Just(0.0), -1e-9..1e-9];
    let elements = prop_oneof![prop::collection::vec(element, length), Just(vec![1.0; length])];
    (elements, -90..90)
        .prop_map(|(all, power)| all.iter().map(|it| it * 10_f64.powi(power)).collect())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(61), ..ProptestConfig::default() })]

    #[test]
    fn no_text_is_a_mistake(
        text in r#"(["*\- ]|or|[a-z]{1,9}|[а-я]{1,9}|[α-ω]{1,9}|[ا-ي]{1,9}|[अ-ॏ]{1,9}|\PC){0,30}"#,
        any_word: bool,
    ) {
        for language in Language::all() {
            let query = TextQuery::parse(&text, language, any_word).unwrap();
            let spans = query.spans(&text, &Meter::default()).unwrap();
            prop_assert!(spans.windows(2).all(|pair| pair[0].end <= pair[1].start));
            prop_assert!(terms(&text, language).iter().all(|it| !it.is_empty() && !it.contains('\0')));
        }
    }

    #[test]
    fn no_vector_is_better_than_its_bound(
        (a, b) in prop_oneof![1..9_usize, Just(1_100)].prop_flat_map(|it| (vector(it), vector(it))),
        is_same: bool,
    ) {
        let b = if is_same { &a } else { &b };
        let Some(code) = codes::exact(&a) else { return Ok(()) };
        for metric in [Metric::Cosine, Metric::Dot, Metric::Distance] {
            for (is_high, sign) in [(true, 1.0), (false, -1.0)] {
                let Some(probe) = Probe::exact(b, metric, is_high) else { continue };
                let (value, bound) = (sign * metric.of(&a, b).unwrap(), probe.bound(&code).unwrap());
                prop_assert!(value <= bound, "{:?}: {} above {}", metric, value, bound);
                prop_assert!(metric != Metric::Cosine || bound - value < 0.2);
            }
        }
    }

    #[test]
    fn passes_return_each_candidate_once_and_in_order(
        bounds in prop::collection::vec(-2..3_i8, 0..300),
        (size, parts) in (1..6_usize, 1..4_usize),
    ) {
        let all: Vec<(u64, f64)> = (0..).zip(bounds.into_iter().map(f64::from)).collect();
        let mut passes = Passes::new(size);
        let next = || passes.next(|begin| {
            let part = |some: &[(u64, f64)]| {
                let mut best = begin();
                for (key, bound) in some {
                    if best.wants(*bound) {
                        best.add(*bound, *key, 0);
                    }
                }
                best
            };
            Ok(all.chunks(all.len().div_ceil(parts).max(1)).map(part).collect())
        }).unwrap();
        let found: Vec<_> = std::iter::from_fn(next).map(|it| (it.key, it.bound)).collect();
        let mut expected = all.clone();
        expected.sort_by(|a, b| b.1.total_cmp(&a.1));
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn postings_are_read_as_they_were_written(
        numbers in prop::collection::btree_set(prop_oneof![0..300_u64, 0..1_u64 << 60], 1..128),
        (frequency, length, is_inflected) in (1..300_u32, 1..70_000_u32, any::<bool>()),
        damaged: Vec<u8>,
    ) {
        let posting = |number: &u64| Posting { number: *number, frequency, length, is_inflected };
        let (written, mut read): (Vec<_>, _) = (numbers.iter().map(posting).collect(), Vec::new());
        prop_assert!(postings::read_block(&postings::write_block(&written), |it| read.push(it)).is_some());
        prop_assert_eq!(read, written);

        let bounds: Vec<u64> = numbers.into_iter().chain([OPEN]).collect();
        let keys: Vec<_> = bounds.iter().map(|bound| postings::key_of_block("a", *bound)).collect();
        prop_assert!(keys.is_sorted());
        prop_assert!(keys.iter().filter_map(|key| postings::block_in(key)).map(|it| it.1).eq(bounds));
        let _no_panic = (postings::read_block(&damaged, |_| ()), postings::block_in(&damaged));
    }
}
