//! Copies a workbook that Excel reads and calamine does not, into one that both read.
//!
//! | in the workbook | in the copy |
//! |---|---|
//! | the header of a part differs from the list of parts, as in its time | the list is right |
//! | XML whose byte order mark or declaration names another encoding | UTF-8 |
//! | a sheet without a part, which is what Excel leaves of an old macro module | left out |
//!
//! Invariants: an ordinary workbook is not copied. A part that is damaged stays damaged, because it
//! keeps its checksum or is compared with it.

use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use encoding_rs::{Encoding, UTF_8};
use quick_xml::events::{BytesStart, Event};
use zip::read::ZipFile;
use zip::result::ZipError;
use zip::write::{SimpleFileOptions, StreamWriter};
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::{check, damaged};
use crate::files::room::{ImportRoom, Seekable, SourceCopy};

/// How much of a part shows its encoding.
const START_BYTES: u64 = 256;
/// The largest list of sheets that is repaired.
const MAX_SHEET_LIST_BYTES: u64 = 16 << 20;

type CopyWriter = ZipWriter<StreamWriter<BufWriter<SourceCopy>>>;

/// What becomes of a part.
enum Repair {
    None,
    /// It has this encoding, or says that it has another one.
    Recode(&'static Encoding),
    Replace(Vec<u8>),
}

/// Returns the workbook, or a repaired copy of it.
pub(super) fn repaired(
    mut file: Box<dyn Seekable>,
    room: &ImportRoom,
) -> io::Result<Box<dyn Seekable>> {
    if let Some(copy) = with_equal_headers(&mut file, room)? {
        file = Box::new(BufReader::new(copy));
    }
    if let Some(copy) = with_plain_parts(&mut file, room)? {
        file = Box::new(BufReader::new(copy));
    }
    Ok(file)
}

fn with_equal_headers(
    file: &mut Box<dyn Seekable>,
    room: &ImportRoom,
) -> io::Result<Option<SourceCopy>> {
    let mut zip = check::open(file)?;
    if zip.validate_header_consistency().is_ok() {
        return Ok(None);
    }
    // Parts that share their bytes would make the copy many times larger.
    if zip.has_duplicate_names() || zip.has_overlapping_files().map_err(damaged)? {
        return Err(damaged("two parts have the same name or the same bytes"));
    }

    let mut copy = ZipWriter::new_stream(BufWriter::new(room.copy()));
    for index in 0..zip.len() {
        copy.raw_copy_file(zip.by_index_raw(index).map_err(damaged)?).map_err(not_copied)?;
    }
    finished(copy).map(Some)
}

fn with_plain_parts(
    file: &mut Box<dyn Seekable>,
    room: &ImportRoom,
) -> io::Result<Option<SourceCopy>> {
    let mut zip = check::open(file)?;
    let mut needs_copy = false;
    for index in 0..zip.len() {
        needs_copy |= !matches!(repair_of(&mut zip, index)?, Repair::None);
    }
    if !needs_copy {
        return Ok(None);
    }

    let mut copy = ZipWriter::new_stream(BufWriter::new(room.copy()));
    for index in 0..zip.len() {
        match repair_of(&mut zip, index)? {
            Repair::None => {
                let part = zip.by_index_raw(index).map_err(damaged)?;
                copy.raw_copy_file(part).map_err(not_copied)?;
            }
            Repair::Recode(encoding) => {
                let part = zip.by_index(index).map_err(damaged)?;
                start_like(&part, &mut copy)?;
                recode(part, encoding, &mut copy)?;
            }
            Repair::Replace(xml) => {
                start_like(&zip.by_index(index).map_err(damaged)?, &mut copy)?;
                copy.write_all(&xml)?;
            }
        }
    }
    finished(copy).map(Some)
}

fn repair_of(zip: &mut ZipArchive<impl Read + Seek>, index: usize) -> io::Result<Repair> {
    let mut start = Vec::new();
    let part = zip.by_index(index).map_err(damaged)?;
    let name = part.name_raw().to_ascii_lowercase();
    let lists_sheets = name.ends_with(b"workbook.xml") && part.size() <= MAX_SHEET_LIST_BYTES;
    part.take(START_BYTES).read_to_end(&mut start).map_err(damaged)?;
    let is_xml = name.ends_with(b".xml") || name.ends_with(b".rels");
    let encoding = stated_encoding(&start).filter(|_| is_xml);
    if is_xml && matches!(start[..], [b'<', 0, ..] | [0, b'<', ..]) {
        return Err(damaged("a part is not UTF-8, and has no byte order mark"));
    }

    if lists_sheets {
        let mut xml = Vec::new();
        recode(zip.by_index(index).map_err(damaged)?, encoding.unwrap_or(UTF_8), &mut xml)?;
        if let Some(xml) = without_modules(&xml) {
            return Ok(Repair::Replace(xml));
        }
    }
    Ok(encoding.map_or(Repair::None, Repair::Recode))
}

/// The encoding that XML states at its start, unless that is UTF-8.
fn stated_encoding(start: &[u8]) -> Option<&'static Encoding> {
    if let Some((marked, _)) = Encoding::for_bom(start).filter(|(it, _)| *it != UTF_8) {
        return Some(marked);
    }
    let start = String::from_utf8_lossy(start);
    let (declaration, _) =
        start.trim_start_matches('\u{feff}').strip_prefix("<?xml")?.split_once('>')?;
    let label = declaration.split_once("encoding")?.1.split(['"', '\'']).nth(1)?;
    // A part that says UTF-16 in single bytes is UTF-8.
    Encoding::for_label(label.as_bytes()).filter(|it| *it != UTF_8).map(Encoding::output_encoding)
}

/// Writes a part as UTF-8, and without the declaration that names its former encoding.
fn recode(
    part: ZipFile<'_, impl Read>,
    encoding: &'static Encoding,
    target: &mut dyn Write,
) -> io::Result<()> {
    const CHUNK_BYTES: u64 = 64 << 10;
    let stated = part.size();
    let mut part = part.take(stated + 1);
    let mut decoder = encoding.new_decoder();
    let mut is_first = true;
    loop {
        let mut bytes = Vec::new();
        (&mut part).take(CHUNK_BYTES).read_to_end(&mut bytes).map_err(damaged)?;
        if part.limit() == 0 {
            return Err(damaged("a part is longer than it says"));
        }

        let mut text = String::with_capacity(3 * bytes.len() + 16);
        let (_always_fits, _, is_malformed) =
            decoder.decode_to_string(&bytes, &mut text, bytes.is_empty());
        if is_malformed {
            return Err(damaged(format!("a part is not valid {}", encoding.name())));
        }
        let has_declaration = std::mem::take(&mut is_first) && text.starts_with("<?xml");
        let start = if has_declaration { text.find('>').map_or(0, |end| end + 1) } else { 0 };
        target.write_all(&text.as_bytes()[start..])?;
        if bytes.is_empty() {
            return Ok(());
        }
    }
}

/// The list of sheets without those that name no part; `None` if all name one.
fn without_modules(xml: &[u8]) -> Option<Vec<u8>> {
    let is_module = |tag: &BytesStart<'_>| {
        let mut attributes = tag.attributes().flatten();
        tag.local_name().as_ref() == "sheet"
            && !attributes.any(|it| it.key.local_name().as_ref() == "id" && !it.value.is_empty())
    };

    let mut reader = quick_xml::Reader::from_reader(xml);
    let (mut kept, mut copied) = (Vec::new(), 0);
    loop {
        let start = reader.buffer_position() as usize;
        match reader.read_event().ok()? {
            Event::Empty(tag) if is_module(&tag) => {}
            Event::Start(tag) if is_module(&tag) => _ = reader.read_to_end(tag.name()).ok()?,
            Event::Eof => break,
            _ => continue,
        }
        kept.extend_from_slice(xml.get(copied..start)?);
        copied = reader.buffer_position() as usize;
    }
    kept.extend_from_slice(xml.get(copied..).filter(|_| copied > 0)?);
    Some(kept)
}

/// Begins a part with the name of `part`. It is not compressed, because it is read only here.
fn start_like(part: &ZipFile<'_, impl Read>, copy: &mut CopyWriter) -> io::Result<()> {
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    let options = options.large_file(part.size() > 1 << 30);
    copy.start_file(part.name().map_err(damaged)?, options).map_err(not_copied)
}

fn finished(copy: CopyWriter) -> io::Result<SourceCopy> {
    let buffered = copy.finish().map_err(not_copied)?.into_inner();
    buffered.into_inner().map_err(io::IntoInnerError::into_error)
}

/// The error of a copy that has no room stays as it is.
fn not_copied(error: ZipError) -> io::Error {
    match error {
        ZipError::Io(error) => error,
        other => damaged(other),
    }
}
