//! Proves what becomes of the cells, headers and sheets of a workbook, and that one that is damaged
//! or too large is refused before its first document.

use std::fmt::Write as _;
use std::io::{Cursor, Write as _};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::{SheetReader, check};
use crate::files::csv::{ColumnType, CsvOptions, Header};
use crate::files::document::Converter;
use crate::files::room::ImportRoom;
use crate::files::source::Remarks;
use crate::files::{FileError, Import};

const RELATIONS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
/// Style 1 is a date, 2 a date with a time, 3 a time, 4 a duration, 5 and 6 are amounts, and 7 is a
/// time with milliseconds.
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="dd\.mm\.yyyy hh:mm"/>
    <numFmt numFmtId="165" formatCode="0.00 EUR"/><numFmt numFmtId="166" formatCode="0.0 h"/>
    <numFmt numFmtId="167" formatCode="h:mm:ss.000"/>
    </numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="164"/><xf numFmtId="21"/>
    <xf numFmtId="46"/><xf numFmtId="165"/><xf numFmtId="166"/><xf numFmtId="167"/>
    </cellXfs></styleSheet>"#;

/// A zip archive that is not compressed, so that a test can change its text.
fn zip(parts: &[(String, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    for (name, text) in parts {
        zip.start_file(name.as_str(), options).expect("memory");
        zip.write_all(text.as_ref()).expect("memory");
    }
    zip.finish().expect("memory").into_inner()
}

/// A workbook of sheets, each with its attributes and its XML. `strings` are shared.
fn workbook(sheets: &[(&str, String)], properties: &str, strings: &str) -> Vec<u8> {
    let relation = |id: usize, kind: &str, target: &str| {
        format!(r#"<Relationship Id="r{id}" Type="{RELATIONS}/{kind}" Target="{target}"/>"#)
    };
    let (mut parts, mut list, mut relations) = (Vec::new(), String::new(), String::new());
    for (id, (attributes, xml)) in sheets.iter().enumerate() {
        let kind = if xml.is_empty() { "chartsheet" } else { "worksheet" };
        let _ = write!(list, r#"<sheet {attributes} r:id="r{id}"/>"#);
        relations += &relation(id, kind, &format!("{id}.xml"));
        parts.push((format!("xl/{id}.xml"), format!("<{kind}>{xml}</{kind}>")));
    }
    let root = relation(0, "officeDocument", "xl/workbook.xml");
    let others = [
        ("_rels/.rels", format!("<Relationships>{root}</Relationships>")),
        ("xl/_rels/workbook.xml.rels", format!("<Relationships>{relations}</Relationships>")),
        ("xl/workbook.xml", format!("<workbook>{properties}<sheets>{list}</sheets></workbook>")),
        ("xl/styles.xml", STYLES.to_owned()),
        ("xl/sharedStrings.xml", format!("<sst>{strings}</sst>")),
    ];
    parts.extend(others.map(|(name, text)| (name.to_owned(), text)));
    zip(&parts)
}

/// The XML of a row on each line, with `|` between cells. A cell is a number, `DAYS@STYLE`, text,
/// text after an apostrophe, or its own XML.
fn cells(rows: &str) -> String {
    let cell = |cell: &str| match cell.split_once('@') {
        _ if cell.is_empty() => "<c/>".to_owned(),
        _ if cell.starts_with('<') => cell.to_owned(),
        _ if cell.parse::<f64>().is_ok() => format!("<c><v>{cell}</v></c>"),
        Some((days, style)) => format!(r#"<c s="{style}"><v>{days}</v></c>"#),
        None => {
            format!(r#"<c t="inlineStr"><is><t>{}</t></is></c>"#, cell.trim_start_matches('\''))
        }
    };
    let row =
        |row: &str| ["<row>", &row.split('|').map(cell).collect::<String>(), "</row>"].concat();
    format!("<sheetData>{}</sheetData>", rows.lines().map(row).collect::<String>())
}

fn one_sheet(xml: String) -> Vec<u8> {
    workbook(&[(r#"name="One""#, xml)], "", "<si><r><t>Zo</t></r><r><t>ë</t></r></si>")
}

/// The documents or their errors, and the remarks.
fn read_with(
    bytes: &[u8],
    sheet: Option<&str>,
    options: CsvOptions,
) -> Result<(Vec<String>, Vec<String>), String> {
    let (sheet, remarks) = (sheet.map(str::to_owned), Remarks::default());
    let reader = SheetReader {
        sheet,
        options,
        converter: Converter::default(),
        remarks: remarks.clone(),
        room: ImportRoom::default(),
    };
    let mut documents = reader.start(Box::new(Cursor::new(bytes.to_vec())), None);
    let mut all = Vec::new();
    while let Some(record) = documents.next_record().map_err(|error| error.to_string())? {
        all.push(record.document.map_or_else(|e| e.to_string(), |(_, body)| body.to_json()));
    }
    Ok((all, remarks.take()))
}

/// Checks the documents of a sheet, and a part of each remark.
#[track_caller]
fn assert_read(xml: String, options: CsvOptions, documents: &[&str], remarks: &[&str]) {
    let (read, told) = read_with(&one_sheet(xml), None, options).expect("readable");
    assert_eq!(read, documents);
    assert_eq!(told.len(), remarks.len(), "{told:?}");
    assert!(told.iter().zip(remarks).all(|(told, part)| told.contains(part)), "{told:?}");
}

#[test]
fn each_cell_keeps_its_type() {
    let xml = cells(
        "name|zip|n|ok|sum|day|at|time|took\n\
         <c t=\"s\"><v>0</v></c>|'02134|3.0|<c t=\"b\"><v>1</v></c>|<c><f>C2*2</f><v>6</v></c>|\
         45351@1|45351.5@2|0.75@3|1.5@4\n\
         \n\
         NA|'12345|-0.25||1e300||45352@2",
    );
    let first = "{\"name\": \"Zoë\", \"zip\": \"02134\", \"n\": 3, \"ok\": true, \"sum\": 6, \
                 \"day\": \"2024-02-29\", \"at\": \"2024-02-29T12:00:00\", \"time\": \"18:00:00\", \
                 \"took\": \"PT36H0M0S\"}";
    let second =
        r#"{"name": "NA", "zip": "12345", "n": -0.25, "sum": 1e300, "at": "2024-03-01T00:00:00"}"#;
    assert_read(xml, CsvOptions::default(), &[first, second], &[]);

    let sheets = [(r#"name="Mac""#, cells("day\n43889@1"))];
    let mac = workbook(&sheets, r#"<workbookPr date1904="1"/>"#, "");
    let (read, _) = read_with(&mac, None, CsvOptions::default()).expect("readable");
    assert_eq!(read, [r#"{"day": "2024-02-29"}"#]);
}

#[test]
fn a_column_keeps_one_kind_of_time_or_has_a_note() {
    let hours =
        ["00:00:00", "06:00:00", "24:00:00", "30:00:00"].map(|h| format!(r#"{{"a": "{h}"}}"#));
    let hours = hours.each_ref().map(String::as_str);
    assert_read(cells("a\n0@3\n0.25@3\n1@3\n1.25@3"), CsvOptions::default(), &hours, &[]);

    let day = r#"{"a": "2024-02-29"}"#;
    for (cell, value, sort) in [
        ("0@1", "0", "numbers"),
        ("-5@1", "-5", "numbers"),
        ("60@1", "60", "numbers"),
        ("0.5@3", "\"12:00:00\"", "times"),
    ] {
        let (odd, note) = (format!("{{\"a\": {value}}}"), format!("{sort} among its dates"));
        let xml = cells(&format!("a\n45351@1\n{cell}"));
        assert_read(xml, CsvOptions::default(), &[day, &odd], &[&note]);
    }
}

/// The format of each cell counts, not that of its column.
#[test]
fn an_amount_with_a_unit_is_a_number() {
    let xml = cells(
        "price|hours|lap\n\
         1250.5@5|7.5@6|0.5@7\n\
         <c s=\"5\"><f>A2*2</f><v>2501</v></c>||1.25@7",
    );
    let documents = [
        r#"{"price": 1250.5, "hours": 7.5, "lap": "12:00:00"}"#,
        r#"{"price": 2501, "lap": "30:00:00"}"#,
    ];
    assert_read(xml, CsvOptions::default(), &documents, &[]);

    let xml = cells(&format!("a{}", "\n45351@1\n45351@5||\n45351@1".repeat(30)));
    let (day, number) = (r#"{"a": "2024-02-29"}"#, r#"{"a": 45351}"#);
    let documents = [day, number, day].repeat(30);
    assert_read(xml, CsvOptions::default(), &documents, &["numbers among its dates"]);
}

#[test]
fn a_whole_number_is_an_integer_while_it_is_exact() {
    let documents = [r#"{"a": 9007199254740992}"#, r#"{"a": 1e16}"#];
    assert_read(cells("a\n9007199254740992\n1e16"), CsvOptions::default(), &documents, &[]);
}

#[test]
fn odd_cells_are_told_and_options_overrule() {
    let xml = cells(
        "a|b|c\n1|1|<c><f>A2</f><v/></c>\n'2|<c t=\"e\"><f>1/0</f><v>#DIV/0!</v></c>\nN/A|-99\n4",
    );
    assert_read(
        xml.clone(),
        CsvOptions::default(),
        &[
            r#"{"a": 1, "b": 1}"#,
            r#"{"a": "2", "b": null}"#,
            r#"{"a": null, "b": -99}"#,
            r#"{"a": 4}"#,
        ],
        &["'2' in A3; --types 'a=number'", "formula in C2", "'#DIV/0!' in B3", "'N/A' in A4"],
    );

    let texts = [r#"{"a": "1.5", "b": "x"}"#, r#"{"a": "2", "b": "y"}"#, r#"{"b": 7}"#];
    let told = ["'1.5' in A2; --types 'a=number'", "'7' in B4; --text 'b'"];
    assert_read(cells("a|b\n'1.5|x\n'2|y\n|7"), CsvOptions::default(), &texts, &told);

    let dates = [r#"{"a": "31.01.2024", "b": "2024-01-31", "c": "1.2.3", "d": "Jan 31, 2024"}"#];
    let written = cells("a|b|c|d\n31.01.2024|2024-01-31|1.2.3|Jan 31, 2024");
    let header = CsvOptions { header: Header::Line(1), ..CsvOptions::default() };
    assert_read(written, header, &dates, &["'a' has dates as text", "'d' has dates as text"]);

    let types = vec![("a".into(), ColumnType::Number), ("b".into(), ColumnType::Text)];
    let null_words = Some(vec!["N/A".into(), "-99".into()]);
    assert_read(
        xml,
        CsvOptions { types, null_words, ..CsvOptions::default() },
        &[
            r#"{"a": 1, "b": "1"}"#,
            r##"{"a": 2, "b": "#DIV/0!"}"##,
            r#"{"a": null, "b": null}"#,
            r#"{"a": 4}"#,
        ],
        &["formula in C2"],
    );
}

#[test]
fn the_header_is_found_as_in_csv() {
    let with = |header| CsvOptions { header, ..CsvOptions::default() };
    let titled = || cells("|Sales\n\n|item||n\n|tea|x|2\n|jam|y|3");
    let rows = [
        r#"{"item": "tea", "column_3": "x", "n": 2}"#,
        r#"{"item": "jam", "column_3": "y", "n": 3}"#,
    ];
    assert_read(titled(), with(Header::Detected), &rows, &["begins in line 3"]);
    assert_read(titled(), with(Header::Line(4)), &[r#"{"tea": "jam", "x": "y", "2": 3}"#], &[]);
    assert_read(cells("a"), with(Header::None), &[r#"{"column_1": "a"}"#], &[]);

    assert_read(cells("a|a\n1|2"), with(Header::Detected), &[r#"{"a": 1, "a_2": 2}"#], &["'a_2'"]);

    let error = read_with(&one_sheet(cells("a\n\n1")), None, with(Header::Line(2)));
    assert!(error.is_err_and(|error| error.contains("row 2, which is empty")));
}

#[test]
fn a_header_of_two_rows_is_told_and_can_be_joined() {
    let xml = cells("Region|Sales\n|2023|2024\nNorth|1|2\nSouth|3|4")
        + r#"<mergeCells><mergeCell ref="A1:A2"/><mergeCell ref="B1:C1"/></mergeCells>"#;
    let (_, told) = read_with(&one_sheet(xml.clone()), None, CsvOptions::default()).expect("read");
    assert!(told[0].contains("--header-rows 2"), "{told:?}");

    let rows = [
        r#"{"Region": "North", "Sales 2023": 1, "Sales 2024": 2}"#,
        r#"{"Region": "South", "Sales 2023": 3, "Sales 2024": 4}"#,
    ];
    assert_read(xml, CsvOptions { header_rows: Some(2), ..CsvOptions::default() }, &rows, &[]);
}

#[test]
fn a_range_and_a_footer_leave_out_cells() {
    let xml = || cells("Report\nx|a||note\ny|1|2\n|||z\nw|3|4|v\n\nsum|four|six");
    let with = |range: &str, skip_footer| CsvOptions {
        range: Some(range.into()),
        skip_footer,
        header_rows: Some(1),
        ..CsvOptions::default()
    };
    let rows = [r#"{"a": 1, "column_2": 2}"#, r#"{"a": 3, "column_2": 4}"#];
    assert_read(xml(), with("B2:C5", 0), &rows, &[]);
    assert_read(xml(), with("B:C", 1), &rows, &[]);
    assert_read(xml(), with("B:C", 9), &[], &[]);

    let error = read_with(&one_sheet(xml()), None, with("F1:G9", 0));
    assert!(error.is_err_and(|error| error.contains("no cell with a value")));
}

#[test]
fn texts_that_are_amounts_are_numbers_on_request() {
    let xml = || cells("a|b|c|d|e\n$1,234|37%|$5|$1,234|'7\n$0.50|0.15|€5|$5|'8\nNA");
    let rows = [
        r#"{"a": 1234, "b": 0.37, "c": "$5", "d": "$1,234", "e": "7"}"#,
        r#"{"a": 0.5, "b": 0.15, "c": "€5", "d": "$5", "e": "8"}"#,
        r#"{"a": null}"#,
    ];
    let told = ["'c=number'", "--decimal", "'e=number'", "is read as null"];
    assert_read(xml(), CsvOptions { amounts: true, ..CsvOptions::default() }, &rows, &told);

    let (_, told) = read_with(&one_sheet(xml()), None, CsvOptions::default()).expect("readable");
    assert!(told[0].contains("--amounts"), "{told:?}");
}

/// Makes the bytes of a part from its name and its text.
type Change<'a> = &'a dyn Fn(&str, String) -> Vec<u8>;

/// The workbook with each part changed.
fn rewritten(workbook: &[u8], change: Change<'_>) -> Vec<u8> {
    let mut old = ZipArchive::new(Cursor::new(workbook)).expect("an archive");
    let mut parts = Vec::new();
    for index in 0..old.len() {
        let part = old.by_index(index).expect("a part");
        let name = part.name().expect("a name").into_owned();
        let bytes = change(&name, std::io::read_to_string(part).expect("text"));
        parts.push((name, bytes));
    }
    zip(&parts)
}

#[test]
fn what_excel_reads_is_not_called_damaged() {
    let plain = one_sheet(cells("name|n\n<c t=\"s\"><v>0</v></c>|12345"));
    let declared =
        |name: &str, xml: &str| format!(r#"<?xml version="1.0" encoding="{name}"?>{xml}"#);
    let utf16 = |mark: &str, xml: &str, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("{mark}{}", declared("UTF-16", xml)).encode_utf16().flat_map(order).collect()
    };
    let with_modules = |xml: String| {
        let modules = r#"<sheet name="A" state="veryHidden" r:id=""/><sheet name="B"></sheet>"#;
        xml.replace("<sheets>", &format!("<sheets>{modules}"))
    };
    // The time is at the same place in the header of each part.
    let with_other_times = |mut bytes: Vec<u8>| {
        let headers: Vec<usize> = memchr::memmem::find_iter(&bytes, b"PK\x03\x04").collect();
        for header in headers {
            bytes[header + 10] ^= 1;
        }
        bytes
    };

    let unmarked = rewritten(&plain, &|_, xml| utf16("", &xml, u16::to_le_bytes));
    let read = read_with(&unmarked, None, CsvOptions::default());
    assert!(read.is_err_and(|error| error.contains("no byte order mark")));
    let half_pair =
        |_: &str, xml: String| [utf16("\u{feff}", &xml, u16::to_le_bytes), vec![0, 0xd8]].concat();
    let read = read_with(&rewritten(&plain, &half_pair), None, CsvOptions::default());
    assert!(read.is_err_and(|error| error.contains("not valid UTF-16LE")));

    let changes: [Change<'_>; 7] = [
        &|_, xml| xml.into(),
        &|_, xml| with_modules(xml).into(),
        &|_, xml| utf16("\u{feff}", &xml, u16::to_le_bytes),
        &|_, xml| utf16("\u{feff}", &with_modules(xml), u16::to_be_bytes),
        &|name, xml| {
            if name == "xl/0.xml" { utf16("\u{feff}", &xml, u16::to_le_bytes) } else { xml.into() }
        },
        &|_, xml| declared("utf-16", &xml).into(),
        &|_, xml| encoding_rs::WINDOWS_1252.encode(&declared("ISO-8859-1", &xml)).0.into_owned(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let changed = rewritten(&plain, change);
        for mut bytes in [with_other_times(changed.clone()), changed] {
            let expected = vec![r#"{"name": "Zoë", "n": 12345}"#.to_owned()];
            let read = read_with(&bytes, None, CsvOptions::default());
            assert_eq!(read, Ok((expected, vec![])), "{number}");

            // A repair hides no damage.
            let digits = [&b"12345"[..], b"1\x002\x003\x004"];
            let digit = digits.iter().find_map(|digits| memchr::memmem::find(&bytes, digits));
            bytes[digit.expect("not compressed")] = b'9';
            let read = read_with(&bytes, None, CsvOptions::default());
            assert!(read.is_err_and(|error| error.contains("damaged")), "{number}");
        }
    }
}

#[tokio::test]
async fn a_sheet_that_is_no_table_is_not_an_error_of_reading() {
    let cause = async |bytes| {
        Import::from_reader(Cursor::new(bytes)).dry_run().await.expect_err("refused").cause
    };
    assert!(matches!(cause(one_sheet(cells(""))).await, FileError::Workbook(_)));
    assert!(matches!(cause(zip(&[("a.csv".into(), String::new())])).await, FileError::Read(_)));
}

#[tokio::test]
async fn a_column_has_one_type_in_workbooks_and_csv() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let files = [
        ("a.xlsx", one_sheet(cells("sku|n|code\n17|1|5"))),
        ("b.xlsx", one_sheet(cells("n|sku\n2|A1"))),
        ("c.csv", b"sku,n,code\n18,3,x\n".to_vec()),
    ];
    let paths = files.map(|(name, bytes)| {
        std::fs::write(folder.path().join(name), bytes).expect("a file");
        folder.path().join(name)
    });
    let fields = Import::from_paths(paths).dry_run().await.expect("readable").fields;
    let types: Vec<_> = fields.into_iter().map(|field| field.types).collect();
    assert_eq!(types, [[("text", 3)], [("integer", 3)], [("text", 2)]]);
}

#[test]
fn a_number_as_an_id_is_told() {
    let note = ["7 is stored as '7'"];
    assert_read(cells("_id|n\n7|1"), CsvOptions::default(), &[r#"{"n": 1}"#], &note);
}

#[test]
fn merged_and_distant_cells_cost_only_their_values() {
    let rows = cells("kind|n\nfruit|1\n|2\n|3\n|4\nrest|<c r=\"XFD6\"><v>5</v></c>");
    let last = r#"<row r="1048576"><c r="XFD1048576"><v>6</v></c></row></sheetData>"#;
    let merged =
        r#"<mergeCells><mergeCell ref="A2:A4"/><mergeCell ref="A6:XFC1048576"/></mergeCells>"#;
    let documents = [
        r#"{"kind": "fruit", "n": 1}"#,
        r#"{"kind": "fruit", "n": 2}"#,
        r#"{"kind": "fruit", "n": 3}"#,
        r#"{"n": 4}"#,
        r#"{"kind": "rest", "column_16384": 5}"#,
        r#"{"kind": "rest", "column_16384": 6}"#,
    ];
    let xml = rows.replace("</sheetData>", last) + merged;
    assert_read(xml, CsvOptions::default(), &documents, &["first in A3"]);
}

#[test]
fn all_rows_of_a_long_sheet_arrive_in_order() {
    let numbers: Vec<String> = (0..3_000).map(|n| n.to_string()).collect();
    let bytes = one_sheet(cells(&format!("n\n{}", numbers.join("\n"))));
    let (read, _) = read_with(&bytes, None, CsvOptions::default()).expect("readable");
    assert!(read.into_iter().eq(numbers.iter().map(|n| format!("{{\"n\": {n}}}"))));
}

#[test]
fn a_sheet_is_chosen_by_name_or_is_the_first_with_values() {
    let sheets = [
        (r#"name="Chart""#, String::new()),
        (r#"name="Old" state="hidden""#, cells("n\n1")),
        (r#"name="Empty""#, cells("")),
        (r#"name="Q1 &amp; Q2""#, cells("n\n2")),
    ];
    let bytes = workbook(&sheets, "", "");
    let read = |sheet| read_with(&bytes, sheet, CsvOptions::default());
    let others = "'Chart' (a chart), 'Old' (hidden), 'Empty'";
    let remark = format!("the sheet 'Q1 & Q2' is read; --sheet names another: {others}");
    assert_eq!(read(None), Ok((vec![r#"{"n": 2}"#.into()], vec![remark])));
    assert_eq!(read(Some("old")), Ok((vec![r#"{"n": 1}"#.into()], vec![])));
    assert_eq!(read(Some("Empty")), Ok((vec![], vec![])));
    for (name, reason) in [("Q3", "there is no sheet 'Q3'"), ("Chart", "has no cells")] {
        assert!(
            read(Some(name)).is_err_and(|error| error.contains(reason) && error.contains(others))
        );
    }
}

#[test]
fn damaged_and_other_archives_are_refused() {
    let good = one_sheet(cells("n\n12345"));
    let mut changed = good.clone();
    changed[memchr::memmem::find(&good, b"12345").expect("not compressed")] = b'9';
    let only = |name: &str| zip(&[(name.to_owned(), String::new())]);
    for (bytes, reason) in [
        (changed, "damaged"),
        (good[..good.len() - 30].to_vec(), "cut off"),
        (one_sheet(cells("n\n<c><v>1</x></c>")), "damaged"),
        (only("a.csv"), "a zip archive; unpack it"),
        (only("xl/workbook.bin"), "xlsb"),
    ] {
        let error = read_with(&bytes, None, CsvOptions::default()).expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_workbook_that_needs_too_much_is_refused() {
    let with = |strings: String| workbook(&[(r#"name="One""#, cells("n"))], "", &strings);
    let mut bomb = with(String::new());
    // The size of the first part in the list of parts.
    let entry = memchr::memmem::find(&bomb, b"PK\x01\x02").expect("a list");
    bomb[entry + 24..entry + 28].copy_from_slice(&(3_u32 << 30).to_le_bytes());
    let font = format!(r#"<name val="{}"/>"#, "x".repeat(10_000));

    assert!(check::check(Cursor::new(with("<si/>".repeat(1_000))), 1 << 20).is_ok());
    for (bytes, reason) in [
        (bomb, "times its size"),
        (with("<si/>".repeat(20_000)), "strings and styles"),
        (with(font + &"<xf/>".repeat(100)), "strings and styles"),
        (with(format!("<si><t>{}</t></si>", "x".repeat(17 << 20))), "a cell has more"),
        (with("<a>".repeat(100_000)), "nested too deeply"),
    ] {
        let error = check::check(Cursor::new(bytes), 1 << 20).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }
}
