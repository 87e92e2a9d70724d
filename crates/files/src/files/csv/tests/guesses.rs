//! Proves each guess about a file of another program: its result, its note, and its option.

use std::fmt::Write as _;

use serde_json::{Value, json};

use super::read_and_notes;
use crate::files::csv::{ColumnType, CsvOptions, Header, Mark};

/// The documents as an array, with the text of the error for a refused row, and the notes.
pub(super) fn read(text: &str, options: &CsvOptions) -> (Value, Vec<String>) {
    let (read, notes) = read_and_notes(text, options);
    (read.into_iter().map(|(_, read)| read.unwrap_or_else(Value::from)).collect(), notes)
}

/// Checks that there is exactly one note for each of `expected`, and that it has this text.
#[track_caller]
fn assert_notes(text: &str, notes: &[String], expected: &[&str]) {
    let has_all = notes.iter().zip(expected).all(|(note, part)| note.contains(part));
    assert!(has_all && notes.len() == expected.len(), "{text:?}: {notes:#?}");
}

#[track_caller]
pub(super) fn check_with(
    options: &CsvOptions,
    text: &str,
    expected: &Value,
    expected_notes: &[&str],
) {
    let (documents, notes) = read(text, options);
    assert_eq!(&documents, expected, "{text:?}: {notes:#?}");
    assert_notes(text, &notes, expected_notes);
}

#[track_caller]
pub(super) fn check(text: &str, expected: &Value, expected_notes: &[&str]) {
    check_with(&CsvOptions::default(), text, expected, expected_notes);
}

/// The values of a column `x` beside a column of words, and the notes.
pub(super) fn column(
    cells: &[&str],
    delimiter: char,
    options: &CsvOptions,
) -> (Value, Vec<String>) {
    let mut text = format!("name{delimiter}x\n");
    for cell in cells {
        let quote = if cell.contains(delimiter) { "\"" } else { "" };
        writeln!(text, "a{delimiter}{quote}{cell}{quote}").expect("memory");
    }
    let (documents, notes) = read(&text, options);
    (documents.as_array().expect("an array").iter().map(|row| row["x"].clone()).collect(), notes)
}

fn as_number() -> CsvOptions {
    CsvOptions { types: vec![("x".into(), ColumnType::Number)], ..CsvOptions::default() }
}

#[test]
fn plain_numbers_are_numbers_without_a_note() {
    for (cells, delimiter, expected) in [
        (&["19.99", "120.50", "45.00", "45"][..], ',', json!([19.99, 120.5, 45.0, 45])),
        (&[".5", "-.25", "+1.5", "−3", "-0"], ',', json!([0.5, -0.25, 1.5, -3, 0])),
        (&["0.10000000000000001", "999.739990"], ',', json!([0.1, 999.739_99])),
        (&["1.5e-07", "1e+05", "2.5E3"], ',', json!([1.5e-7, 1e5, 2500.0])),
        (&["18446744073709551615", "-9223372036854775808"], ',', json!([u64::MAX, i64::MIN])),
        (&["1.234", "2.345"], ',', json!([1.234, 2.345])),
        (&["12,50", "1234,5", "1000"], ';', json!([12.5, 1234.5, 1000])),
        (&["12.345", "0.125"], ';', json!([12.345, 0.125])),
        (&["True", "FALSE", "null"], ',', json!([true, false, null])),
    ] {
        assert_eq!(
            column(cells, delimiter, &CsvOptions::default()),
            (expected, vec![]),
            "{cells:?}"
        );
    }
}

#[test]
fn a_number_that_can_be_a_list_is_told_once() {
    let usual = CsvOptions::default;
    for (cells, delimiter, expected, option) in [
        (&["12,345", "1,203,417", "987"][..], ',', json!([12_345, 1_203_417, 987]), "--thousands"),
        (&["1,234", "1,234.50"], '\t', json!([1234, 1234.5]), "--thousands none"),
        (&["1.234,5", "12,50", "1.000"], ';', json!([1234.5, 12.5, 1000]), "--thousands none"),
        (&["1\u{a0}234", "1 234,5", "1'000"], ';', json!([1234, 1234.5, 1000]), "--thousands none"),
        (&["1,100", "1.1"], '|', json!([1100, 1.1]), "--thousands none"),
        (&["4,6", "5,8", "9"], '\t', json!([4.6, 5.8, 9]), "--decimal ','"),
    ] {
        let (values, notes) = column(cells, delimiter, &usual());
        assert_eq!(values, expected);
        assert_notes(cells[0], &notes, &[&format!("'{}' in line 2 is read as the", cells[0])]);
        assert!(notes[0].contains("--text 'x'") && notes[0].contains(option), "{notes:?}");
        assert_eq!(column(cells, delimiter, &as_number()), (expected, vec![]));
    }

    let lists = ["10,200,250", "20,100,150"];
    let none = CsvOptions { thousands: Mark::None, ..usual() };
    assert_eq!(column(&lists, ',', &none), (json!(lists), vec![]));
    let comma = CsvOptions { thousands: Mark::Char(','), ..usual() };
    assert_eq!(column(&lists, ',', &comma), (json!([10_200_250, 20_100_150]), vec![]));
    let comma = CsvOptions { decimal: Some(','), ..usual() };
    assert_eq!(column(&["4,6"], '\t', &comma), (json!([4.6]), vec![]));
}

#[test]
fn null_is_advised_only_for_words_for_missing_values() {
    let advises = |odd: &str| {
        let (_, notes) = column(&["1", odd, "2"], ';', &CsvOptions::default());
        assert_notes(odd, &notes, &["stays text"]);
        notes[0].contains("--null")
    };
    for word in ["-", "?", "...", "n. a.", "Missing", "no data", "#DIV/0!", "(null)"] {
        assert!(advises(word), "{word}");
    }
    for value in ["Y", "N", "12abc", "true", "4 ,", ",", "n,a", "#12", "Inf", "about 5"] {
        assert!(!advises(value), "{value}");
    }

    let expected = json!([{"m": "1", "n": "2"}, {"m": "\u{feff}m", "n": "n"}]);
    check("m,n\n1,2\n\u{feff}m,n\n", &expected, &["repeats the header"; 2]);
}

#[test]
fn files_of_r_have_a_first_column_of_row_names() {
    let expected =
        json!([{"column_1": "1", "a": "u", "b": 5}, {"column_1": "2", "a": "v", "b": 6}]);
    let rows = "\"1\",\"u\",5\n\"2\",\"v\",6\n";
    check(&format!("\"\",\"a\",\"b\"\n{rows}"), &expected, &[]);
    let short = format!("\"a\",\"b\"\n{rows}");
    for delimiter in [",", "\t", ";"] {
        check(&short.replace(',', delimiter), &expected, &["one more value than line 1"]);
    }

    let given = CsvOptions { header: Header::Line(1), ..CsvOptions::default() };
    assert!(read(&short, &given).0[0].is_string());
    for text in ["a,b\n1,2,3\n4,5\n", "price\n1,5\n2,5\n"] {
        assert!(read(text, &CsvOptions::default()).0[0].is_string(), "{text}");
    }
    check("a,b\n1,2,\n", &json!([{"a": 1, "b": 2}]), &[]);

    let notes = |cells: &[&str]| column(cells, ',', &CsvOptions::default()).1;
    assert_notes("", &notes(&["0.5", "Inf", "-Inf"]), &["'Inf' in line 3 is infinite"]);
    assert_notes("", &notes(&["INF", "INF"]), &[]);
}

#[test]
fn a_backslash_before_a_quote_is_named_as_the_cause() {
    for (cell, is_named) in [(r#""a \"b\" c""#, true), (r#""5\"""#, true), (r#""a\b"#, false)] {
        let (rows, _) = read(&format!("n,t\n1,{cell}\n2,x\n"), &CsvOptions::default());
        assert_eq!(rows[0].as_str().map(|error| error.contains("backslash")), Some(is_named));
    }
}

#[test]
fn a_column_that_is_mostly_numbers_says_why_it_stays_text() {
    for (odd, why, number) in [
        ("02134", "would change", Some(json!(2134))),
        ("123e4", "would change", Some(json!(1_230_000.0))),
        ("+4930123456", "would change", Some(json!(4_930_123_456_u64))),
        ("12345678901234567890123", "would change", None),
        ("9007199254740993.0", "would change", None),
        ("1.5e400", "would change", None),
        ("1.5e-400", "would change", None),
        ("192.168.100.200", "would change", None),
        ("+5", "is an unusual", Some(json!(5))),
        ("5.", "is an unusual", Some(json!(5.0))),
        ("601 234 567", "is an unusual", Some(json!(601_234_567))),
        ("1,23,456", "is an unusual", Some(json!(123_456))),
        ("1.1000000000000001", "would become equal", Some(json!(1.1))),
        ("2,5", "has another decimal mark", Some(json!(2.5))),
        ("$5", "has a unit", None),
        ("(5)", "has a unit", None),
        ("n.a.", "is not a number; --null 'n.a.'", None),
        ("1,23,4", "is not a number", None),
        ("0x10", "is not a number", None),
        ("٣", "is not a number", None),
    ] {
        let cells = ["1.1", odd, "7"];
        let (values, notes) = column(&cells, ',', &CsvOptions::default());
        assert_eq!(values, json!(cells));
        assert_notes(odd, &notes, &[&format!("column 'x' stays text: '{odd}' in line 3 {why}")]);
        if let Some(number) = number {
            assert_eq!(column(&cells, ',', &as_number()), (json!([1.1, number, 7]), vec![]));
        }
    }

    // Columns of codes and of words are what they look like.
    for cells in [["02134", "04103", "80331"], ["FR", "DE", "7"], ["true", "maybe", "false"]] {
        assert_eq!(column(&cells, ',', &CsvOptions::default()), (json!(cells), vec![]));
    }
}

#[test]
fn zeros_at_the_end_matter_only_in_versions() {
    let table = |name: &str| format!("{name}\n1.1\n1.10\n0.0\n0.00\n");
    for name in ["rain", "conversion_rate", "adConversions", "inversion", "cover"] {
        check(&table(name), &json!([{name: 1.1}, {name: 1.1}, {name: 0.0}, {name: 0.0}]), &[]);
    }
    for name in ["version", "App Version", "javaVersion", "pluginversion", "os_ver"] {
        let texts = json!([{name: "1.1"}, {name: "1.10"}, {name: "0.0"}, {name: "0.00"}]);
        check(&table(name), &texts, &["'1.10' in line 3 would become equal"]);
    }

    // A value with two dots shows versions under any name.
    for third in ["1.2.3", "1.100.200"] {
        let cells = ["1.1", "1.10", third];
        assert_eq!(column(&cells, ',', &CsvOptions::default()).0, json!(cells));
    }
    let padded = column(&["0.5", "0.50000000000000000000"], ',', &CsvOptions::default());
    assert_eq!(padded, (json!([0.5, 0.5]), vec![]));
}

#[test]
fn an_ambiguous_number_is_told_and_can_be_overruled() {
    for (cell, delimiter, guess, fraction, whole) in [
        ("12.345", ';', json!("12.345"), 12.345, 12_345),
        ("12.345", ',', json!(12.345), 12.345, 12_345),
        ("12.345", '\t', json!(12.345), 12.345, 12_345),
        ("1,234", ';', json!(1.234), 1.234, 1234),
        ("1,234", ',', json!(1234), 1.234, 1234),
        ("1,234", '\t', json!("1,234"), 1.234, 1234),
    ] {
        let read = |options: CsvOptions| {
            let (values, notes) = column(&[cell, "987"], delimiter, &options);
            (values[0].clone(), notes)
        };
        let (value, notes) = read(CsvOptions::default());
        assert_eq!(value, guess);
        let note = format!("'{cell}' in line 2 is ambiguous");
        assert_notes(cell, &notes, &[&note]);
        assert_notes(cell, &read(as_number()).1, &[&note]);

        let mark = if cell.contains('.') { '.' } else { ',' };
        let usual = CsvOptions::default;
        assert_eq!(read(CsvOptions { decimal: Some(mark), ..usual() }), (json!(fraction), vec![]));
        assert_eq!(
            read(CsvOptions { thousands: Mark::Char(mark), ..usual() }),
            (json!(whole), vec![])
        );
    }

    // Another column shows the decimal mark.
    check("a;b\n1,25;1.234\n", &json!([{"a": 1.25, "b": 1234}]), &["as 1234; --decimal '.'"]);
    check("a;b\n1,5;1.234\n", &json!([{"a": 1.5, "b": "1.234"}]), &["is ambiguous"]);
    let expected = json!([{"a": 1.5, "b": 1.234}, {"a": 2, "b": 900}]);
    check("a,b\n1.5,1.234\n2,900\n", &expected, &["'1.234' in line 2 is ambiguous"]);
    check("a;b\n1,5;1,234\n2;900\n", &expected, &["'1,234' in line 2 is ambiguous"]);
    let expected = json!([{"a": "1,5", "b": "1,234"}]);
    check("a,b\n\"1,5\",\"1,234\"\n", &expected, &["another decimal mark", "is ambiguous"]);
    let points = CsvOptions { thousands: Mark::Char('.'), ..CsvOptions::default() };
    check_with(&points, "a;b\n1.5;1.234\n", &json!([{"a": "1.5", "b": 1234}]), &["other marks"]);
    check("a;b\n1.5;1.234\n", &json!([{"a": 1.5, "b": 1.234}]), &[]);
    check("a\tb\n1.5\t1,2\n", &json!([{"a": 1.5, "b": "1,2"}]), &["another decimal mark"]);
}

#[test]
fn null_words_and_rounding_are_told() {
    let text = "n,land\n5,NA\nn/a,-\nNA,DE\n";
    let expected =
        json!([{"n": 5, "land": "NA"}, {"n": null, "land": "-"}, {"n": null, "land": "DE"}]);
    check(text, &expected, &["column 'n': 'n/a' in line 3 is read as null"]);

    let null = |words: &[&str]| CsvOptions {
        null_words: Some(words.iter().map(ToString::to_string).collect()),
        ..CsvOptions::default()
    };
    let expected = json!([{"n": 5, "t": null}, {"n": null, "t": "null"}]);
    check_with(&null(&["-", "-999"]), "n,t\n5,-\n-999,null\n", &expected, &[]);
    check_with(&null(&[]), "n\n5\nNA\n", &json!([{"n": "5"}, {"n": "NA"}]), &["--null 'NA'"]);
    check("n\n5\nNA\n?\n", &json!([{"n": "5"}, {"n": "NA"}, {"n": "?"}]), &["--null 'NA,?'"]);

    check("n\n0.50000000000000000001\n", &json!([{"n": 0.5}]), &["line 2 is rounded"]);
}

#[test]
fn quotes_mean_text_unless_everything_has_them() {
    let text = "\"a\",\"n\",\"zip\"\n\"x\",\"5\",\"01\"\n\"\",\"1.50\",\"02\"\n\"\",\"\",\"\"\n";
    check(text, &json!([{"a": "x", "n": 5, "zip": "01"}, {"n": 1.5, "zip": "02"}]), &[]);
    check("\"a\",\"b\"\n\"\",\n", &json!([{"a": ""}]), &[]);
    check(
        "\"id\",\"n\"\n\"7\",5\n",
        &json!([{"id": "7", "n": 5}]),
        &["'7' in line 2 is in quotes"],
    );
}

#[test]
fn the_delimiter_makes_the_most_regular_table() {
    check("a, b;c\nx, y;z\n", &json!([{"a, b": "x, y", "c": "z"}]), &["--delimiter ','"]);
    check("a, b, c;d\nx, y, z;1\n", &json!([{"a, b, c": "x, y, z", "d": 1}]), &["be ';'"]);
    check("id|name\n1|a;b\n", &json!([{"id": 1, "name": "a;b"}]), &[]);
    check("n;t\n1;a,b,c\n2;d,e,f\n", &json!([{"n": 1, "t": "a,b,c"}, {"n": 2, "t": "d,e,f"}]), &[]);
    check("\"a;b\",c\n1,2\n", &json!([{"a;b": 1, "c": 2}]), &[]);
    check("1,5;2,5\n", &json!([{"column_1": 1.5, "column_2": 2.5}]), &["be ';'", "no header"]);
    check("Sales, May\n\na;b\n1;2\n", &json!([{"a": 1, "b": 2}]), &["begins in line 3"]);

    check("a b\nx 2\n", &json!([{"a b": "x 2"}]), &["--delimiter ' '"]);
    check("a~b\nx~y\n", &json!([{"a~b": "x~y"}]), &["--delimiter '~'"]);
    check("full name\nAda King\n", &json!([{"full name": "Ada King"}]), &[]);
    check("'a','b'\n1,2\n", &json!([{"'a'": 1, "'b'": 2}]), &["--quote \"'\""]);

    let tsv = CsvOptions { has_tabs: true, ..CsvOptions::default() };
    check_with(&tsv, "a,b\n1,2\n", &json!([{"a": 1, "b": 2}]), &["--delimiter '\\t'"]);
    check_with(&tsv, "a\nx, y, z\nu, v, w\n", &json!([{"a": "x, y, z"}, {"a": "u, v, w"}]), &[]);
    let given = CsvOptions { delimiter: Some(' '), quote: Mark::Char('\''), ..tsv };
    check_with(&given, "a b c\n1  'x ''y'''\n", &json!([{"a": 1, "c": "x 'y'"}]), &[]);
}

#[test]
fn text_above_the_header_is_left_out_with_a_note() {
    for (above, line) in [
        ("Sales 2024\n", 2),
        ("Sales 2024,,\n,,\n", 3),
        ("Account:,Savings,\nPeriod:,May,\n", 3),
        ("Bank\nAccount,12345\nFrom,2024-01-01\n\n", 5),
        ("# made by a, b, c, d\n# today\n", 3),
        ("Who,,How much\n", 2),
        ("Account:,Savings,EUR\nPeriod:,May,June\n", 3),
        ("Report,May,2024\n\n", 3),
        ("\"Open\" \"quote\n", 2),
        (&"#\n".repeat(80), 81),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("{above}id,name,size\n1,Anna,5\n").replace('\n', end);
            let expected = json!([{"id": 1, "name": "Anna", "size": 5}]);
            check(&text, &expected, &[&format!("begins in line {line};")]);
            let given = CsvOptions { header: Header::Line(line), ..CsvOptions::default() };
            check_with(&given, &text, &expected, &[]);
        }
    }

    let beyond = CsvOptions { header: Header::Line(9), ..CsvOptions::default() };
    assert!(read("a\n1\n", &beyond).0[0].as_str().is_some_and(|error| error.contains("line 9")));
}

#[test]
fn the_first_row_is_the_header_unless_it_has_values() {
    for (text, name, notes) in [
        ("country,2019,2020\nDE,1.5,2.5\n", "2020", &[][..]),
        ("country,2019,2020\nDE,2018,2021\n", "2020", &[]),
        ("country,2019\nDE,83\n", "2019", &["--no-header"]),
        ("land,2024-01-01\nDE,5\n", "2024-01-01", &[]),
        ("id,10,20\n1,5,6\n", "10", &["--no-header"]),
        (",0,1\n0,5,6\n", "1", &["--no-header"]),
        (",a\nx,y\nz,w\n", "a", &[]),
        ("#,name\n1,Anna\n", "#", &[]),
        ("# of items,name\n1,Anna\n", "# of items", &[]),
        ("Anna,Rome\nBob,Rome\n", "Rome", &["'Rome' looks like a value"]),
        ("Anna,NaN\nBob,5\n", "NaN", &["'NaN' looks like a value"]),
        ("Anna,\nBob,5\n", "Anna", &["empty cell 2 looks like a value"]),
        ("Anna,€4\nBob,5\n", "€4", &["'€4' looks like a value"]),
        ("Anna,4%\nBob,5%\n", "column_2", &["no header", "has a unit"]),
        ("mean,25%,NA,\n1,2,3,4\n", "25%", &[]),
        (",a\n0,y\n1,w\n", "a", &[]),
        ("1,2,3\n4,5,6\n", "column_3", &["no header: '1' in line 1"]),
        ("Anna,1984,2020\nBob,1990,2021\n", "column_3", &["--header-line 1"]),
        ("2024-03-01,Rent\n2024-03-02,Pay\n", "column_2", &["no header"]),
        ("Anna,NA,true\nBob,5,false\n", "column_2", &["no header", "read as null"]),
        ("# by me\n1,2\n3,4\n", "column_2", &["begins in line 2", "no header"]),
    ] {
        let (documents, found) = read(text, &CsvOptions::default());
        assert!(documents[0].get(name).is_some(), "{text}: {documents}");
        assert_notes(text, &found, notes);
    }

    let with = |header| CsvOptions { header, ..CsvOptions::default() };
    check_with(&with(Header::Line(1)), "1,2\n3,4\n", &json!([{"1": 3, "2": 4}]), &[]);
    let expected = json!([{"column_1": "a"}, {"column_1": "b"}]);
    check_with(&with(Header::None), "a\nb\n", &expected, &[]);
}

#[test]
fn short_rows_sums_and_stray_quotes_are_told() {
    let expected = json!([{"a": 1, "b": 2}, {"a": 3}, {"a": 4}]);
    check("a,b\n1,2\n3\n4\n", &expected, &["line 3 has values for 1 of 2 columns"]);
    let expected = json!([{"a": "x", "n": 2}, {"a": "Total", "n": 2}]);
    check("a,n\nx,2\nTotal,2\n", &expected, &["'Total' in line 3"]);

    let stray = ["in line 2 is read as text"];
    let quote = |quote| CsvOptions { quote, ..CsvOptions::default() };
    for (first, second) in
        [("\"Blue\" Monday", "x"), ("\"5 inch", "x"), ("\"5", "6\""), ("\"", "\"")]
    {
        let text = format!("t\tn\n{first}\t1\n{second}\t2\n");
        let expected = json!([{"t": first, "n": 1}, {"t": second, "n": 2}]);
        check(&text, &expected, &stray);
        check_with(&quote(Mark::None), &text, &expected, &[]);
        assert_ne!(read(&text, &quote(Mark::Char('"'))).0, expected);
    }
    check("a\tb\n\"x\ty\"\n", &json!([{"a": "\"x", "b": "y\""}]), &stray);
    check("a,b\n\"x,y\",\"Blue\" Monday\n", &json!([{"a": "x,y", "b": "\"Blue\" Monday"}]), &stray);
    check("n\tt\n1\t\"two\nlines\"\n", &json!([{"n": 1, "t": "two\nlines"}]), &[]);
    check("n,t\n1,\"5\n2,6\"\n", &json!([{"n": 1, "t": "5\n2,6"}]), &["--quote none"]);
}

#[test]
fn notes_are_few_short_and_safe_for_a_terminal() {
    let row = |cell: &dyn Fn(usize) -> String| (0..40).map(cell).collect::<Vec<_>>().join(",");
    let long = format!("\u{1b}[2J\u{202e}{}", "x".repeat(500));
    let rows = [row(&|n| format!("{long}{n}")), row(&|_| "1".into()), row(&|_| long.clone())];
    let (_, notes) = read(&rows.join("\n"), &CsvOptions::default());
    assert_eq!(notes.len(), 6, "{notes:#?}");
    assert!(notes.iter().all(|note| note.len() < 300 && !note.contains(['\u{1b}', '\u{202e}'])));
}

#[test]
fn contradicting_options_are_refused() {
    let usual = CsvOptions::default;
    let types = vec![("a".into(), ColumnType::Text), ("a".into(), ColumnType::Number)];
    for (options, reason) in [
        (CsvOptions { delimiter: Some('"'), ..usual() }, "both the delimiter and the quote"),
        (CsvOptions { delimiter: Some('§'), ..usual() }, "ASCII"),
        (CsvOptions { quote: Mark::Char('a'), ..usual() }, "punctuation"),
        (CsvOptions { decimal: Some(';'), ..usual() }, "a point or a comma"),
        (CsvOptions { decimal: Some(','), thousands: Mark::Char(','), ..usual() }, "both be ','"),
        (CsvOptions { header: Header::Line(0), ..usual() }, "counts from 1"),
        (CsvOptions { types, ..usual() }, "two types"),
    ] {
        assert!(options.check().is_err_and(|error| error.contains(reason)), "{options:?}");
    }
}

/// Texts of random pieces cause no panic, and a column of numbers has no value that is refused.
#[test]
fn any_text_is_read() {
    let pieces: Vec<&str> =
        ",/,/;/\t/\n/\n/\r/\"/\"\"/ /1/0/234/./-/e/#/é/−/NA/sep=".split('/').collect();
    let mut state = 33_u64;
    let mut next = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    for _ in 0..500 {
        let text: String = (0..next(40)).map(|_| pieces[next(pieces.len())]).collect();
        let (read, _) = read_and_notes(&text, &CsvOptions::default());
        for error in read.into_iter().filter_map(|(_, read)| read.err()) {
            let is_known = ["quote", "the record has"].map(|it| error.contains(it));
            assert!(is_known.contains(&true), "{text:?}: {error}");
        }
    }
}
