//! Proves how tables are read that are made for people: with repeated names, a header of several
//! rows, a footer, text beside them, and amounts.

use serde_json::json;

use super::guesses::{check, check_with, column, read};
use crate::files::ImportOptions;
use crate::files::csv::CsvOptions;
use crate::files::import::arguments::set_import_option;

/// The options that these arguments of the shell stand for.
fn options(arguments: &str) -> CsvOptions {
    let mut options = ImportOptions::default();
    let mut words = arguments.split_whitespace();
    while let Some(name) = words.next() {
        set_import_option(&mut options, name, &mut || Ok(words.next().expect("a value").into()))
            .expect(arguments);
    }
    options.csv
}

#[test]
fn a_repeated_name_is_numbered() {
    let text = "id,why,n,why\n1,a,2,3\n";
    let note = "repeats the name 'why', so column 4 is named 'why_2'";
    check(text, &json!([{"id": 1, "why": "a", "n": 2, "why_2": 3}]), &[note]);
    let as_text = json!([{"id": 1, "why": "a", "n": 2, "why_2": "3"}]);
    check_with(&options("--text why_2"), text, &as_text, &[note]);
}

#[test]
fn a_header_of_two_rows_is_told_and_can_be_joined() {
    let rows = "North,10,20\nSouth,30,40\n";
    for (header, [a, b, c]) in [
        ("Region,Sales,\n,2023,2024\n", ["Region", "Sales 2023", "Sales 2024"]),
        ("Region,Sales,\n,Q1,Q2\n", ["Region", "Sales Q1", "Sales Q2"]),
        (",Sales,\nRegion,Q1,Q2\n", ["Region", "Sales Q1", "Sales Q2"]),
        ("Region,Sales,Sales\nRegion,net,gross\n", ["Region", "Sales net", "Sales gross"]),
        ("place,rain,wind\nname,mm,km/h\n", ["place name", "rain mm", "wind km/h"]),
    ] {
        let expected = json!([{a: "North", b: 10, c: 20}, {a: "South", b: 30, c: 40}]);
        for (title, notes) in [("", &[][..]), ("Report\n\n", &["begins in line 3"])] {
            let text = format!("{title}{header}{rows}");
            let (_, told) = read(&text, &CsvOptions::default());
            assert!(told.iter().any(|note| note.contains("--header-rows 2")), "{text}: {told:?}");
            check_with(&options("--header-rows 2"), &text, &expected, notes);

            let (_, told) = read(&text, &options("--header-rows 1"));
            assert!(!told.iter().any(|note| note.contains("--header-rows")), "{told:?}");
        }
    }

    let spanned = json!([{"Sales net": "$5", "Sales share": "37%"}]);
    let text = "Sales,\nnet,share\n$5,37%\n";
    check_with(&options("--header-rows 2 --text *"), text, &spanned, &[]);

    let three = "id,A,,B\n,x,y,z\n,kg,kg,m\nu,1,2,3\n";
    let expected = json!([{"id": "u", "A x kg": 1, "A y kg": 2, "B z m": 3}]);
    check_with(&options("--header-rows 3"), three, &expected, &[]);
}

#[test]
fn an_ordinary_first_row_is_no_second_header() {
    for text in [
        "name,n\nAda,unknown\nBob,5\nEve,6\n",
        "name,born,died\nAda,1815,1852\nBob,1900,1980\n",
        "name,town,\nAda,Rome,x\nBob,Oslo,y\n",
        "id,name\n,Ada\nb,Bob\n",
        "a,b,c\nx,y,1\n5,6,2\n7,8,3\n",
    ] {
        let (_, notes) = read(text, &CsvOptions::default());
        assert!(!notes.iter().any(|note| note.contains("--header-rows")), "{text}: {notes:?}");
    }
}

#[test]
fn a_footer_is_neither_stored_nor_evidence() {
    let expected = json!([{"a": 1, "b": 2}, {"a": 3, "b": 4}]);
    for footer in ["Total,6\nSource: us\n", "\nx,y,z,w\n,\n\"open\n\n", "a;b;c\nd;e;f"] {
        for table in ["a,b\n1,2\n3,4\n", "\"a\",\"b\"\n\"1\",\"2\"\n\"3\",\"4\"\n"] {
            check_with(&options("--skip-footer 2"), &format!("{table}{footer}"), &expected, &[]);
        }
    }
    check_with(&options("--skip-footer 9"), "a,b\n1,2\n", &json!([]), &[]);
    check_with(&options("--skip-footer 1 --text *"), "a\nx\ny\n", &json!([{"a": "x"}]), &[]);

    let long = format!("n\n{}end\n", "1\n".repeat(2_000));
    check_with(&options("--skip-footer 1"), &long, &json!(vec![json!({"n": 1}); 2_000]), &[]);
}

#[test]
fn a_range_leaves_out_the_cells_around_it() {
    let text = "Report;;;\nx;a;;note\ny;1;\"2\";\n;;;z\nw;3;\"4\";v\nsum;four;six;\n";
    let expected = json!([{"a": 1, "column_2": "2"}, {"a": 3, "column_2": "4"}]);
    for arguments in ["--range B2:C5", "--range B2:C --skip-footer 1"] {
        check_with(&options(&format!("{arguments} --text column_2")), text, &expected, &[]);
    }
    check_with(&options("--range A2:A3"), text, &json!([{"x": "y"}]), &[]);
    let bare = json!([{"column_1": 1}, {"column_1": 3}]);
    check_with(&options("--range B3:B5 --no-header"), text, &bare, &[]);

    for outside in ["--range F1:G9", "--range A50:B60"] {
        let (documents, _) = read(text, &options(outside));
        assert!(documents[0].as_str().is_some_and(|error| error.contains("no cell")), "{outside}");
    }
    for (wrong, reason) in [
        ("--range B2:C5 --header-line 1", "not in '--range'"),
        ("--header-rows 0", "from 1 to 10"),
        ("--header-rows 2 --no-header", "cannot be combined"),
    ] {
        assert!(options(wrong).check().is_err_and(|error| error.contains(reason)), "{wrong}");
    }
}

#[test]
fn amounts_are_numbers_on_request() {
    let amounts = options("--amounts --thousands ,");
    for (cells, expected) in [
        (&["$5", "$1,234.50", "7", "$ 8"][..], json!([5, 1234.5, 7, 8])),
        (&["-$5", "$-5", "($5.25)", "$(5)", "5-", "(0)"], json!([-5, -5, -5.25, -5, -5, 0])),
        (&["37%", "0.7 %", "+100%", "-7.1%", "0"], json!([0.37, 0.007, 1.0, -0.071, 0])),
        (&["5 kg", "0.5 kg", "NA"], json!([5, 0.5, null])),
    ] {
        assert_eq!(column(cells, ',', &amounts).0, expected);
        let (values, notes) = column(cells, ',', &CsvOptions::default());
        assert!(values == json!(cells) && notes[0].contains("--amounts"), "{notes:?}");
    }
    let euros = column(&["1.234,50\u{a0}€", "5 €"], ';', &options("--amounts"));
    assert_eq!(euros.0, json!([1234.5, 5]));

    for cells in [["$5", "€5"], ["5 kg", "300 g"], ["37%", "40"], ["40", "37%"]] {
        let (values, notes) = column(&cells, ',', &amounts);
        assert!(values == json!(cells) && notes[0].contains("another unit"), "{notes:?}");
    }
    for odd in ["--5", "-(5)", "-$-5", "$5%", "1.5e3%", "$007", "$", "()"] {
        assert_eq!(column(&["5", odd], ',', &amounts).0, json!(["5", odd]));
    }
    assert_eq!(column(&["$5", "€6"], ',', &options("--amounts --types x=number")).0, json!([5, 6]));
}
