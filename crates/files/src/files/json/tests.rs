//! Proves which parts of a JSON text are documents, however lines end, and that no part of a text
//! that is refused becomes one.

use std::io::{Cursor, Read};

use super::JsonDocuments;
use crate::files::document::Converter;
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::source::Remarks;
use crate::files::window::ReadWindow;

/// Returns at most `1` bytes at a time.
struct Steps(Cursor<Vec<u8>>, usize);

impl Read for Steps {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let room = buffer.len().min(self.1);
        self.0.read(&mut buffer[..room])
    }
}

type Read1 = (u64, Result<String, String>);

fn open(text: &str, step: usize, path: Option<&str>, remarks: &Remarks) -> JsonDocuments {
    let window = ReadWindow::new(Box::new(Steps(Cursor::new(text.as_bytes().to_vec()), step)));
    JsonDocuments::new(window, false, path, Converter::default(), remarks.clone())
}

fn read_with(text: &str, step: usize, path: Option<&str>) -> Vec<Read1> {
    let mut json = open(text, step, path, &Remarks::default());
    let mut all = Vec::new();
    while let Some(record) = json.next_record().expect("no I/O error") {
        let document = record.document.map(|(_, body)| body.to_json());
        all.push((record.line, document.map_err(|error| error.to_string())));
    }
    all
}

/// The documents of a text, which are the same for every size of its parts.
fn read(text: &str) -> Vec<Read1> {
    let whole = read_with(text, usize::MAX, None);
    for step in [1, 2, 5] {
        assert_eq!(read_with(text, step, None), whole, "{text}");
    }
    whole
}

fn stored(text: &str) -> Vec<String> {
    read(text).into_iter().filter_map(|(_, document)| document.ok()).collect()
}

fn errors(text: &str) -> Vec<(u64, String)> {
    read(text).into_iter().filter_map(|(line, read)| Some((line, read.err()?))).collect()
}

#[test]
fn documents_follow_each_other_in_any_way() {
    let expected = [r#"{"a": 1}"#, r#"{"a": "}]"}"#, r#"{"a": [{"b": 3}]}"#];
    for text in [
        "{\"a\":1}\n\n{\"a\":\"}]\"}\n{\"a\":[{\"b\":3}]}\n",
        "{\"a\":1}\r\n{\"a\":\"}]\"}\r\n{\"a\":[{\"b\":3}]}",
        "{\"a\":1}\r{\"a\":\"}]\"}\r{\"a\":[{\"b\":3}]}\r",
        "{\"a\":1}{\"a\":\"}]\"}\n{\"a\":[{\"b\":3}]}",
        " {\"a\":1} {\"a\":\"}]\"}  {\"a\":[{\"b\":3}]} ",
        "{\n\"a\": 1\n}\n{\"a\": \"}]\"\n} {\"a\":\n[\n{\"b\": 3}\n]\n}\n",
        "[{\"a\":1},\n{\"a\":\"}]\"},{\"a\":[{\"b\":3}]}]",
        "[{\"a\":1}][{\"a\":\"}]\"}]\n[\n{\"a\":[{\"b\":3}]},\n]\n[]",
        "{\"a\":1}\n[{\"a\":\"}]\"}]\n{\"a\":[{\"b\":3}]}",
        "\u{1e}{\"a\":1}\n\u{1e}{\"a\":\"}]\"}\n\u{1e}{\"a\":[{\"b\":3}]}\n",
    ] {
        assert_eq!(stored(text), expected, "{text}");
        assert!(errors(text).is_empty(), "{text}");
    }
    assert!(read("").is_empty() && read(" \n\n").is_empty());
}

#[test]
fn errors_have_the_line_of_the_file() {
    let text = "{\"a\": 1}\nnot json\n{\"a\": 2}\n{\n\"b\": 1,\n\"b\" 2\n}\n{\"a\": 3}\n";
    assert_eq!(stored(text), [r#"{"a": 1}"#, r#"{"a": 2}"#, r#"{"a": 3}"#]);
    let errors = errors(text);
    assert_eq!(errors.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [2, 4]);
    assert!(errors[1].1.contains("(line 6, "), "{errors:?}");
    let pasted = self::errors("```json\n// note\n{}\n");
    assert!(pasted[0].1.contains("code fence") && pasted[1].1.contains("comment"), "{pasted:?}");
    let in_array: Vec<u64> = read("[{},\n{\n\"a\": x},\n\n7, {}]").iter().map(|r| r.0).collect();
    assert_eq!(in_array, [1, 2, 5, 5]);
}

#[test]
fn a_line_that_was_cut_off_does_not_stop_the_others() {
    for cut in ["{\"a\": 1", "{\"a\": \"hel", "{\"a\": {\"b\": [1, 2"] {
        let text = format!("{{\"n\": 1}}\n{cut}\n{{\"n\": 2}}\n{{\"n\": 3}}\n");
        assert_eq!(stored(&text), [r#"{"n": 1}"#, r#"{"n": 2}"#, r#"{"n": 3}"#], "{cut}");
        assert_eq!(errors(&text).iter().map(|error| error.0).collect::<Vec<_>>(), [2], "{cut}");
    }
}

#[test]
fn no_part_of_a_refused_text_is_a_document() {
    let pets = "{\"name\": \"Rex\"},\n{\"name\": \"Tom\"}";
    for text in [
        // Copied from a MongoDB shell, or from JavaScript and Python.
        format!("{{\n  name: \"Anna\",\n  pets: [\n{pets}\n]\n}}\n"),
        format!("{{ name: \"Anna\",\n  pets: [\n{pets}\n]\n}}\n"),
        format!("var x = {{\npets: [\n{pets}\n]}}\n"),
        format!("{{'name': 'Anna', 'pets': [\n{pets}\n]}}\n"),
        // A comma too many, too few, and a missing end.
        format!("{{\"pets\": [\n{pets},\n]}}\n"),
        format!("{{\"pets\": [\n{}\n]}}\n", pets.replace(',', "")),
        format!("{{\"pets\": [\n{pets}\n"),
        format!("{{\n{pets}\n}}\n"),
        format!("{{\"pets\": [\n{pets}\n]}},\n"),
        format!("{{\"name\": \"Anna,\n\"pets\": [\n{pets}\n]}}\n"),
        format!("[{{\"name\": \"Anna, \"pets\": [\n{pets}\n"),
    ] {
        assert_eq!(stored(&text), [""; 0], "{text}");
        assert!(!errors(&text).is_empty(), "{text}");
    }
}

#[test]
fn features_are_documents_if_that_is_asked_for() {
    let text = "{ \"type\": \"FeatureCollection\",\n \"crs\": {\"features\": [{\"no\": 1}]}, \
                \"features\" : [\n{\"id\": 1},\n{\"id\": 2}\n], \"bbox\": [1, {\"no\": 2}]}\n";
    for step in [1, 3, usize::MAX] {
        let expected = [(3, Ok(r#"{"id": 1}"#.to_owned())), (4, Ok(r#"{"id": 2}"#.to_owned()))];
        assert_eq!(read_with(text, step, Some("features")), expected, "step {step}");
        assert_eq!(read_with(text, step, None).len(), 1);
        for other in ["{\"a\": 1}", "[]", "", "{\"features\": 1, \"b\": 2}"] {
            let read = read_with(other, step, Some("features"));
            assert!(read.len() == 1 && read[0].1.is_err(), "{other}: {read:?}");
        }
    }
}

#[test]
fn reading_ends_for_every_order_of_brackets() {
    let signs = ['[', ']', '{', '}', ',', '"', '\n', '1'];
    for number in 0..signs.len().pow(4) {
        let text: String = (0..4).map(|place| signs[number >> (3 * place) & 7]).collect();
        for (text, path) in [(text.clone(), None), (format!("{{\"a\":{text}"), Some("a.b"))] {
            let mut json = open(&text, usize::MAX, path, &Remarks::default());
            assert!((0..8).any(|_| json.next_record().expect("no I/O error").is_none()), "{text}");
        }
    }

    let text = "[{\"a\": 1},\n{\"b\": 2}},\n{\"c\": 3}]";
    assert_eq!(stored(text), [r#"{"a": 1}"#]);
    assert!(matches!(&errors(text)[..], [(2, error)] if error.contains("'}' closes nothing")));
}

#[test]
fn a_path_leads_to_the_documents_of_all_answers() {
    let expected = [Ok(r#"{"n": 1}"#.to_owned()), Ok(r#"{"n": 2}"#.to_owned())];
    for (text, path) in [
        (r#"{"x": "\"a\": [", "y": {"a": [{}]}, "a": [{"n": 1}, {"n": 2}], "z": [{}]}"#, "a"),
        (r#"{"b": [{}], "a" : {"a": 1, "\u0062": [{"n": 1}, {"n": 2}]}}"#, "a.b"),
        (r#"{"a": {"c": 1}, "a.b": [{"n": 1}, {"n": 2}]}"#, "a.b"),
        ("{\"a\": [{\"n\": 1}]}\n{\"a\": []}\n{\"a\": [{\"n\": 2}]}\n", ".a[]"),
        (r#"[{"a": [{"b": [{"n": 1}]}]}, {"a": []}, {"a": {"b": [{"n": 2}]}}]"#, "$.a[*].b"),
    ] {
        for step in [1, 3, usize::MAX] {
            let read = read_with(text, step, Some(path));
            assert_eq!(read.into_iter().map(|read| read.1).collect::<Vec<_>>(), expected, "{text}");
        }
    }

    for (text, reason) in [
        ("{\"a\": [{}]}\n{\"b\": [], \"c\": [1]}\n", "no array 'a'; it has 'b', 'c'"),
        ("{\"a\": [{}],\n\"b\": [", "cut off"),
        ("{\"a\": [{}],\nb: 1}", "not JSON"),
    ] {
        let read = read_with(text, 2, Some("a"));
        assert!(matches!(&read[..], [(1, Ok(_)), (2, Err(e))] if e.contains(reason)), "{read:?}");
    }
}

#[test]
fn an_answer_without_the_array_is_an_error_in_an_array_too() {
    let answers = [r#"{"a": [{}]}"#, r#"{"error": 1}"#, r#"{"b": [{}]}"#, r#"{"a": {"n": 1}}"#];
    let as_lines = read_with(&answers.join("\n"), 3, Some("a"));
    let failed: Vec<_> = as_lines.iter().filter(|read| read.1.is_err()).map(|it| it.0).collect();
    assert_eq!(failed, [2, 3, 4]);

    let list = answers.join(",\n");
    assert_eq!(read_with(&format!("[{list}]"), 3, Some("a")), as_lines);
    let inner = read_with(&format!("{{\"p\": [{list},\nnull], \"q\": {{}}}}"), 3, Some("p.a"));
    let lines: Vec<_> = inner.iter().map(|(line, read)| (*line, read.is_ok())).collect();
    assert_eq!(lines, [(1, true), (2, false), (3, false), (4, false), (5, false)]);
}

#[test]
fn a_file_that_only_wraps_an_array_gets_a_hint() {
    let many = |count: usize| vec![format!("{{\"s\": \"{}\"}}", "x".repeat(999)); count].join(",");
    for (text, path) in [
        (r#"{"total": 2, "next": "/?page=2", "items": [{"a": 1}]}"#.to_owned(), Some("items")),
        (format!("{{\n\"n\": {{\"films\": [\n{}]}}}}\n", many(2)), Some("n.films")),
        (format!("{{\"films\": [{}]}}", many(MAX_LINE_BYTES / 900)), Some("films")),
        (r#"{"schema": {"fields": [{"name": "a"}]}, "data": [{"a": 1}]}"#.to_owned(), Some("data")),
        ("{\"page\": 1, \"items\": [{\"a\": 1}]}\n".repeat(2), Some("items")),
        (r#"[{"has_more": true, "data": [{}]}, {"data": [{}]}]"#.to_owned(), Some("data")),
        (r#"{"name": "Anna", "pets": [{"name": "Rex"}]}"#.to_owned(), None),
        (r#"{"_id": "order", "items": [{"a": 1}]}"#.to_owned(), None),
        (r#"{"items": [1, 2, 3]}"#.to_owned(), None),
        (r#"[{"items": [{"a": 1}]}]"#.to_owned(), None),
        ("{\"items\": [{\"a\": 1}]}\n".repeat(2), None),
    ] {
        let remarks = Remarks::default();
        let mut json = open(&text, usize::MAX, None, &remarks);
        while json.next_record().expect("no I/O error").is_some() {}
        let remarks = remarks.take();
        assert_eq!(remarks.first().and_then(|remark| remark.split('\'').nth(1)), path);
    }
}
