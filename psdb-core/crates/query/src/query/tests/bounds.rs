//! Proves that every operation of a lambda uses up steps and memory in proportion to its work, and
//! that every cancelled query ends soon.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use crate::codec::EncodedDocument;
use crate::query::eval::code::Code;
use crate::query::execute::executor::tests::Memory;
use crate::query::{EvalError, Meter, Program, QuerySource, count_within};
use crate::types::Limits;

fn document(json: &str) -> EncodedDocument {
    EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).expect("a document")
}

fn compile(body: &str) -> Program {
    let program = Program::compile(&format!("lambda d: {body}"));
    program.unwrap_or_else(|error| panic!("{body:.200}: {error}"))
}

/// Expressions, each with the fewest steps that it must use up.
const WORK: [(&str, u64); 64] = [
    // Texts: characters that are read one by one, bytes that are searched, results.
    ("('a' * 100000).strip('a')", 100_000),
    ("('b' * 100000).lstrip('c' * 100000 + 'b')", 100_000),
    ("('a' * 1000).startswith(('a' * 1000 + 'b',) * 10000)", 150_000),
    ("('a' * 10000).endswith(('b' + 'a' * 9999,) * 1000)", 150_000),
    ("'b' in 'a' * 1000000", 60_000),
    ("'a' * 1000000 in 'b'", 60_000),
    ("'b'.find('a' * 1000000)", 60_000),
    ("'b'.split('a' * 1000000)", 60_000),
    ("'b'.partition('a' * 1000000)", 60_000),
    ("'b'.replace('a' * 1000000, '')", 60_000),
    ("('a' * 100000).count('a')", 100_000),
    ("('a' * 100000).replace('a', '')", 100_000),
    ("('a' * 100000).split('a')", 50_000),
    ("('a ' * 100000).split()", 50_000),
    ("('a ' * 100000).rsplit()", 50_000),
    ("('\\n' * 100000).splitlines()", 50_000),
    ("('é' * 100000).upper()", 50_000),
    ("('é' * 100000).lower()", 50_000),
    ("('é' * 100000).casefold()", 50_000),
    ("('a' * 100000).title()", 25_000),
    ("('a' * 100000).capitalize()", 25_000),
    ("('aΣ' + '.' * 100000).lower()", 100_000),
    ("('a' * 100000).isalpha()", 25_000),
    ("('a' * 100000).islower()", 25_000),
    ("('a' * 100000)[::2]", 25_000),
    ("f'{\"a\" * 100000!r}'", 25_000),
    ("f'{\"é\" * 100000!a}'", 50_000),
    ("'a' * 1000000 == 'a' * 1000000", 15_000),
    ("{'a' * 1000000: 1}", 60_000),
    ("''.join(['a'] * 100000)", 50_000),
    // Regular expressions: length of the pattern times bytes of the text.
    ("re.search('(?:a?b?c?){300}$', 'a' * 1000 + 'd')", 90_000),
    ("[re.search('(a|b){' + str(n) + '}', 'a') for n in range(100, 200)]", 1_000_000),
    ("re.findall('a', 'a' * 5000)", 1_000_000),
    ("re.sub('a', r'\\g<0>' * 1000, 'a' * 100)", 100_000),
    // Times.
    ("date.min.strftime('%c' * 10000)", 300_000),
    ("datetime.strptime('a' * 100000, 'a' * 100000)", 100_000),
    ("[timedelta(1) / (n + 0.5) for n in range(1000)]", 50_000),
    // Numbers.
    ("math.fsum([0.1] * 100000)", 200_000),
    ("math.dist([1] * 50000, [2] * 50000)", 200_000),
    ("math.gcd(*[3 ** 2500, 2 ** 4000 - 1] * 10)", 100_000),
    ("int('0' * 100000)", 100_000),
    ("float('0' * 100000)", 100_000),
    ("[(3 + i % 5) ** 1000 for i in range(50)]", 50_000),
    ("[n * n for n in [3 ** 1200] * 1000]", 50_000),
    ("[n // 3 ** 1200 for n in [3 ** 2500] * 1000]", 50_000),
    ("[str(n) for n in [3 ** 2500] * 100]", 50_000),
    ("[f'{n:x}' for n in [3 ** 2500] * 100]", 50_000),
    ("[f'{0.1:.5000f}' for i in range(100)]", 500_000),
    ("f'{1:0100000,}'", 100_000),
    ("('{}' * 10000).format(*range(10000))", 100_000),
    // Containers: elements, and pairs of elements whose hashes are equal.
    ("{range(0, 3 * s, s) for s in range(1, 1000)}", 400_000),
    ("{(lambda: i) for i in range(1000)}", 400_000),
    ("[0] * 100000 == [0] * 100000", 100_000),
    ("[0] * 100000 < [0] * 100000", 100_000),
    ("1 in [0] * 100000", 100_000),
    ("([0] * 100000).count(0)", 100_000),
    ("set(range(10000)) & set(range(10000))", 30_000),
    ("set(range(10000)) <= set(range(10000))", 30_000),
    ("sorted(range(100000))", 100_000),
    ("sorted([i * 7919 % 10007 for i in range(10000)])", 100_000),
    ("min([0] * 100000)", 100_000),
    ("min([0] * 10000, key=lambda x: x)", 20_000),
    ("sum(range(100000))", 100_000),
    ("list(zip(range(10000), map(str, range(10000)), filter(None, range(10001))))", 50_000),
];

#[test]
fn work_takes_steps_in_proportion() {
    let document = document("{}");
    let too_few = WORK.iter().filter_map(|(body, least)| {
        let meter = Meter::default();
        let result = compile(body).matches_within(&document, &meter);
        let is_fine = meter.spent() >= *least && !matches!(result, Err(EvalError::Limit(_)));
        (!is_fine).then(|| format!("{body}: {} steps of {least}, {result:?}", meter.spent()))
    });
    let too_few: Vec<String> = too_few.collect();
    assert!(too_few.is_empty(), "{}", too_few.join("\n"));
}

#[test]
fn names_of_arguments_take_steps_in_proportion() {
    let each = |part: &dyn Fn(usize) -> String| (0..2_000).map(part).collect::<Vec<_>>().join(",");
    let parameters = each(&|n| format!("a{n}"));
    let arguments = each(&|n| format!("a{n}=0"));
    let meter = Meter::default();
    let body = format!("(lambda {parameters}: 1)({arguments})");
    assert_eq!(compile(&body).matches_within(&document("{}"), &meter), Ok(true));
    assert!(meter.spent() >= 1_000_000, "{} steps", meter.spent());
}

#[test]
fn what_is_made_takes_memory_before_it_is_there() {
    let long = document(&format!("{{\"a\": [{{\"b\": \"{}\"}}]}}", "x".repeat(100_000)));
    for body in [
        "[('b' + 'a' * 1000000).strip('b') for i in range(100)]",
        "[('b' + 'a' * 1000000).removeprefix('b') for i in range(100)]",
        "('a,' * 3000000).split(',')",
        "('a ' * 3000000).split()",
        "('a' * 1000000).replace('a', 'b' * 100)",
        "list(zip(*[range(1000)] * 2000))",
        "[m[0] for m in [re.search('a+', 'a' * 1000000)] * 100]",
        "f'{1:é>20000000}'",
        "[d['a']] * 1000",
        "[{'b' * 100000: 1}] * 1000",
    ] {
        match compile(body).evaluate(&long) {
            Err(EvalError::Limit(limit)) => assert!(limit.contains("memory"), "{body}: {limit}"),
            other => {
                panic!("{body}: {}", format!("{other:?}").chars().take(200).collect::<String>())
            }
        }
    }
}

#[test]
fn constants_are_not_computed_at_any_price() {
    let many = vec!["'a' * 60000000"; 3_000].join(" or ");
    let begun = Instant::now();
    compile(&many);
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
}

#[test]
fn computed_constants_take_little_memory() {
    let program = compile(&vec!["'a' * 4096"; 3_000].join(" and "));
    let Code::And(operands) = program.code() else { panic!("it is no 'and'") };
    let computed = operands.iter().filter(|code| matches!(code, Code::Str(_))).count();
    assert_eq!(computed, (1 << 20) / 4_096);
    assert_eq!(program.matches(&document("{}")), Ok(true));
}

/// The numbers below `count`, with commas.
fn numbers(count: usize) -> String {
    (0..count).map(|n| n.to_string()).collect::<Vec<_>>().join(",")
}

#[test]
fn ranges_of_indexes_take_little_memory() {
    let bodies: Vec<String> = (0..50).map(|n| format!("\"a\": [{n}], \"b\": {n}")).collect();
    let source = Memory::new(&bodies, Some("a,b"));
    let size = |filter: &Program| {
        let paths = filter.access_paths(&source.indexes()).expect("it has conditions");
        let parts = paths.unions.iter().flatten().chain([&*paths]);
        parts.flat_map(|part| &part.indexes).map(|path| path.ranges.size_bytes()).sum::<usize>()
    };

    let long = format!("d.a in ({}) and d.b == '{}'", numbers(2_000), "x".repeat(30_000));
    let elements = format!("{}d.b in ({})", "7 in d.a and ".repeat(60), numbers(8_000));
    let part = format!("d.a in ({0}) and d.b in ({0}) or ", numbers(128));
    let parts = format!("{}7 in d.a", part.repeat(60));
    for (filter, matches) in [(long, 0), (elements, 1), (parts, 1)] {
        let filter = compile(&filter);
        assert!(size(&filter) < 16 << 20, "{} bytes: {:.60}", size(&filter), filter.text());
        let counted = count_within(&source, Some(&filter), &Meter::default());
        assert_eq!(counted.map(|counted| counted.count), Ok(matches), "{:.60}", filter.text());
    }
}

#[test]
fn long_lambdas_are_compiled_and_planned_in_linear_time() {
    let prefixes: Vec<String> = (0..40_000).map(|n| format!("'{n:05}',")).collect();
    for (what, body) in [
        ("line ends at the end", format!("d.a == 1{}", "\n".repeat(60_000))),
        ("line ends in brackets", format!("d.a in [1,{}]", "\n".repeat(500_000))),
        ("prefixes", format!("d.a.startswith(({}))", prefixes.concat())),
    ] {
        let (ends, ended) = channel();
        std::thread::spawn(move || ends.send(compile(&body).known_condition().is_some()));
        assert_eq!(ended.recv_timeout(Duration::from_secs(10)), Ok(true), "{what}");
    }
}

#[test]
fn the_message_of_an_exception_is_short() {
    for body in ["{'a': 1}['é' * 100000]", "float('x' * 100000)", "[].index('x' * 100000)"] {
        let Err(EvalError::Raised(raised)) = compile(body).evaluate(&document("{}")) else {
            panic!("{body} does not raise");
        };
        assert!(raised.to_string().len() < 5_000, "{body}");
    }
}

#[test]
fn a_scan_of_large_documents_sees_that_it_was_cancelled() {
    let large = document(&format!("{{\"a\": \"{}\"}}", "x".repeat(4 << 20)));
    for body in ["d['a'] == 'x'", "len(d) == 2"] {
        let program = compile(body);
        let cancelled = Arc::new(AtomicBool::new(false));
        let meter = Meter::new(Some(Arc::clone(&cancelled)));
        assert_eq!(program.matches_within(&large, &meter), Ok(false));
        cancelled.store(true, Ordering::Relaxed);
        let looked_at = (0..100).take_while(|_| program.matches_within(&large, &meter).is_ok());
        assert!(looked_at.count() <= 4, "{body}");
    }
}

/// Expressions in which a single step takes very long.
const SLOW: [&str; 22] = [
    "('a' * 15000000).strip('b' * 15000000 + 'a')",
    "('a' * 15000000).startswith(('a' * 15000000 + 'b',) * 1000000)",
    "'a' * 1000000 + 'b' + 'a' * 1000000 in 'a' * 20000000",
    "('a' * 20000000).rfind('b' + 'a' * 1000000)",
    "('a' * 20000000).count('aa')",
    "('a' * 20000000).replace('a', 'b')",
    "('é' * 15000000).title()",
    "('aΣ' + '.' * 30000000).lower()",
    "('é' * 15000000).isalpha()",
    "f'{\"é\" * 10000000!r}'",
    "int('0' * 30000000)",
    "int('0' * 1000000)",
    "f'{1:030000000,}'",
    "re.search('(?:a?b?c?){3000}$', 'a' * 10000000)",
    "re.search('(?:a?b?c?){300}$', 'a' * 12000 + 'd')",
    "re.search('1[01]{20}x', ''.join([str(i * i // 7 % 2) for i in range(80000)]))",
    "[re.search('(a?){100}' + str(i), 'a' * 1000) for i in range(1000)]",
    "[n * n for n in [3 ** 1200] * 1000000]",
    "{range(0, 3 * s, s) for s in range(1, 300000)}",
    "sorted([i * 7919 % 1000003 for i in range(500000)], key=lambda i: {i})",
    "[0] * 2000000 == [0] * 2000000",
    "[[0] * 1000000 for i in range(1000)]",
];

#[test]
fn no_expression_keeps_a_cancelled_query_waiting() {
    // The limit is 100 ms. Code without optimization takes many times as long, and other tests run
    // at the same time.
    let deadline = Duration::from_millis(if cfg!(debug_assertions) { 10_000 } else { 500 });
    for body in SLOW {
        let program = compile(body);
        for moment in [1, 20, 100] {
            let cancelled = Arc::new(AtomicBool::new(false));

            let program = program.clone();
            let flag = Arc::clone(&cancelled);
            let (ends, ended) = channel();
            std::thread::spawn(move || {
                let result = program.matches_within(&document("{}"), &Meter::new(Some(flag)));
                let _ = ends.send(result);
            });
            if ended.recv_timeout(Duration::from_millis(moment)).is_ok() {
                break;
            }

            cancelled.store(true, Ordering::Relaxed);
            let waiting = Instant::now();
            let result = ended.recv_timeout(deadline);
            println!("{:?} after {moment} ms: {body}", waiting.elapsed());
            assert!(result.is_ok(), "{body} after {moment} ms");
        }
    }
}

#[test]
fn counting_by_keys_sees_that_it_was_cancelled() {
    let bodies: Vec<String> = (0..5_000).map(|n| format!("\"n\": {n}")).collect();
    let source = Memory::new(&bodies, Some("n")).with_inflated_count();
    let filter = compile("d['n'] >= 10");
    let counted = count_within(&source, Some(&filter), &Meter::default());
    assert_eq!(counted.map(|counted| counted.count), Ok(4_990));
    let meter = Meter::new(Some(Arc::new(AtomicBool::new(true))));
    let error = count_within(&source, Some(&filter), &meter).expect_err("it was cancelled");
    assert!(error.to_string().contains("cancelled"), "{error}");
}
