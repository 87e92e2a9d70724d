//! Opens a file or a pipe of documents, and finds out by its first bytes how to read it.
//!
//! ```text
//! file or pipe ─► gzip or zstd? ─► BSON? ─► an unread format? ─► a workbook, Parquet? ─► text
//! ```
//! BSON has no mark. It begins with a length, whose bytes can be the mark of anything else. Such a
//! source is BSON if its first document is complete and valid.
//!
//! Invariant: the first document of a live pipe is not held back for more bytes.

use std::collections::HashMap;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use encoding_rs::Encoding;

use super::bson::{MAX_DOCUMENT_BYTES, is_document};
use super::format::FileCompression;
use super::text::{TextEncoding, as_utf8};
use super::workbook;
use crate::internal::env::lock::{Mutex, rank};

/// How many times a file may be compressed. A file can be made that decompresses to itself.
const MAX_COMPRESSIONS: usize = 4;
/// How a Parquet file begins and ends.
pub(super) const PARQUET_MAGIC: [u8; 4] = *b"PAR1";
/// What to do with a file of Arrow.
const ARROW: &str = "an Arrow file (Feather), which only import_file of the Python package reads; \
                     import it there, or write it as Parquet";
/// How many remarks of one kind an import of several files has.
const MAX_SIMILAR_REMARKS: usize = 5;

/// A source after decompression.
pub(crate) struct OpenedSource {
    pub(crate) content: SourceContent,
    /// Whether the text begins with a byte order mark, which `reader` does not return.
    pub(crate) has_mark: bool,
    pub(crate) reader: Box<dyn Read + Send>,
}

/// What the bytes of a source are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceContent {
    /// UTF-8 text, unless it is damaged.
    Text,
    /// The documents of a MongoDB collection, one after the other.
    Bson,
    /// An archive of `mongodump`.
    MongoArchive,
    /// A zip archive, which may be an Excel workbook.
    Workbook,
    Parquet,
}

/// What a reader noticed about a whole file, for the user.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks {
    list: Arc<Mutex<RemarkList, rank::ImportRemarks>>,
    /// The name of the file, if the import has several.
    file: Option<Arc<str>>,
    /// Whether the import that takes them has ended.
    is_closed: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct RemarkList {
    untaken: Vec<String>,
    /// How many there were of each kind: of each text without its numbers and quoted parts.
    counts: HashMap<String, usize>,
}

impl Remarks {
    pub(crate) fn add(&self, remark: impl Into<String>) {
        let (remark, mut list) = (remark.into(), self.list.lock());
        let Some(file) = &self.file else { return list.untaken.push(remark) };

        // A thousand files from one program would have the same remark a thousand times.
        let unquoted = remark.split('\'').step_by(2).flat_map(str::chars);
        let count = list.counts.entry(unquoted.filter(|c| !c.is_ascii_digit()).collect());
        let count = *count.and_modify(|count| *count += 1).or_insert(1);
        if count <= MAX_SIMILAR_REMARKS {
            let is_last = count == MAX_SIMILAR_REMARKS;
            let end = if is_last { " (further notes of this kind are left out)" } else { "" };
            list.untaken.push(format!("{file}: {remark}{end}"));
        }
    }

    /// Remarks of the same import that begin with the name of one of its files.
    pub(crate) fn about(&self, file: &Path) -> Remarks {
        Remarks { file: Some(file.to_string_lossy().into()), ..self.clone() }
    }

    /// Takes the remarks that were not taken yet.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.list.lock().untaken)
    }

    /// Remarks of the same import that it does not see, for a second reading.
    pub(crate) fn unseen(&self) -> Remarks {
        Remarks { list: Arc::default(), ..self.clone() }
    }

    /// Lets all further reads of the source fail.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

/// Bytes that end with their import. A few compressed bytes can keep a reader busy for hours.
struct Wanted<R>(R, Remarks);

impl<R: Read> Read for Wanted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_closed.load(Ordering::Relaxed) {
            return Err(io::Error::other("the import has ended"));
        }
        self.0.read(buffer)
    }
}

/// The beginnings of files that are known and not read, with what they are and what to do.
const REFUSED: [(&[u8], &str); 18] = [
    (b"PARE", "an encrypted Parquet file; write it without encryption"),
    (
        b"\xd0\xcf\x11\xe0",
        "an old Excel file (xls), or a workbook with a password; save it as .xlsx without a password",
    ),
    (b"SQLite format 3\0", "a SQLite database; export a table as CSV and import that"),
    (b"ARROW1", ARROW),
    (b"FEA1", ARROW),
    (b"\xff\xff\xff\xff", ARROW),
    (b"Obj\x01", "an Avro file; write it as NDJSON and import that"),
    (b"ORC", "an ORC file; write it as NDJSON or CSV and import that"),
    (b"%PDF", "a PDF; import the data that it was made from"),
    (b"BZh", "a bzip2 file; unpack it, or use bzcat FILE | psdb ... import -"),
    (b"\xfd7zXZ\0", "an xz file; unpack it, or use xzcat FILE | psdb ... import -"),
    (b"\x04\x22\x4d\x18", "an lz4 file; unpack it, or use lz4cat FILE | psdb ... import -"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive; unpack it and import the files"),
    (b"Rar!", "a RAR archive; unpack it and import the files"),
    (b"\x89PNG", "a picture"),
    (b"\xff\xd8\xff", "a picture"),
    (b"\x7fELF", "a program"),
    (b"\xff\xfe\0\0", "UTF-32 text; save it as UTF-8 and import that"),
];

/// Opens `source`. Without `encoding`, text must be UTF-8 or have a byte order mark.
///
/// # Errors
///
/// An error whose text names the format of the file and a way out, if it is not read.
pub(crate) fn open(
    source: Box<dyn Read + Send>,
    encoding: Option<TextEncoding>,
    remarks: &Remarks,
) -> io::Result<OpenedSource> {
    let Decompressed { start, is_bson, reader } = decompress(source, remarks)?;
    let binary = |content, reader| Ok(OpenedSource { content, has_mark: false, reader });
    if is_bson && !encoding.is_some_and(TextEncoding::is_utf16) {
        return binary(SourceContent::Bson, reader);
    }
    if start.starts_with(b"\x6d\xe2\x99\x81") {
        return binary(SourceContent::MongoArchive, reader);
    }
    if let Some(format) = refused(&start) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("it is {format}")));
    }

    if start.starts_with(workbook::MAGIC) {
        return binary(SourceContent::Workbook, reader);
    }
    if start.starts_with(&PARQUET_MAGIC) && is_binary(&start) {
        return binary(SourceContent::Parquet, reader);
    }

    let has_mark = Encoding::for_bom(&start).is_some();
    let reader = as_utf8(reader, &start, encoding, remarks)?;
    Ok(OpenedSource { content: SourceContent::Text, has_mark, reader })
}

/// The bytes of a source after decompression.
pub(super) struct Decompressed {
    /// The first bytes, which `reader` returns too.
    start: Vec<u8>,
    is_bson: bool,
    pub(super) reader: Box<dyn Read + Send>,
}

/// Decompresses a source, if it is compressed.
pub(super) fn decompress(
    mut source: Box<dyn Read + Send>,
    remarks: &Remarks,
) -> io::Result<Decompressed> {
    for _ in 0..=MAX_COMPRESSIONS {
        let mut start = first_bytes(&mut *source)?;
        let is_bson = is_bson(&mut start, &mut *source)?;
        let reader = Box::new(Wanted(Cursor::new(start.clone()).chain(source), remarks.clone()));
        source = match compression(&start) {
            FileCompression::Gzip if !is_bson => {
                Box::new(flate2::read::MultiGzDecoder::new(reader))
            }
            FileCompression::Zstd => Box::new(zstd::stream::read::Decoder::new(reader)?),
            _ => return Ok(Decompressed { start, is_bson, reader }),
        };
    }
    let reason = format!("it is compressed more than {MAX_COMPRESSIONS} times; unpack it");
    Err(io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// How a file that begins like this is compressed.
fn compression(start: &[u8]) -> FileCompression {
    match start {
        [0x1f, 0x8b, 8, ..] => FileCompression::Gzip,
        // pzstd begins with a frame that a reader skips.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => FileCompression::Zstd,
        _ => FileCompression::None,
    }
}

/// The first bytes of a source: enough to know its format, or a first line.
fn first_bytes(source: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut start = vec![0; 64 << 10];
    let mut length = 0;
    while length < 8 && !start[..length].contains(&b'\n') {
        match source.read(&mut start[length..]) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    start.truncate(length);
    Ok(start)
}

/// What a file is that begins like this, if it is known and not read.
fn refused(start: &[u8]) -> Option<&'static str> {
    let has = |name: &[u8]| memchr::memmem::find(start, name).is_some();
    if start.starts_with(workbook::MAGIC) {
        let is_ods = has(b"mimetypeapplication/vnd.oasis.opendocument.spreadsheet");
        return is_ods.then_some("an OpenDocument spreadsheet (ods); save it as .xlsx or as CSV");
    }
    if start.get(257..262) == Some(b"ustar") {
        return Some("a tar archive; unpack it and import the files");
    }
    let found = REFUSED.iter().find(|(magic, _)| start.starts_with(magic));
    found.filter(|(magic, _)| is_binary(start) || !magic.is_ascii()).map(|(_, format)| *format)
}

/// Whether these bytes are no text, which may begin like a format, as the names `PAR1,PAR2` do.
fn is_binary(start: &[u8]) -> bool {
    start.iter().any(|byte| *byte < b'\t')
}

/// Whether a source has BSON documents. Reads more of it into `start`, if that does not show it.
fn is_bson(start: &mut Vec<u8>, source: &mut dyn Read) -> io::Result<bool> {
    let Some((length, rest)) = start.split_first_chunk::<4>() else { return Ok(false) };
    let length = u32::from_le_bytes(*length) as usize;
    // No text has a zero among the first four bytes, except for UTF-16 and UTF-32.
    let is_plausible = start[..4].contains(&0) && (5..=MAX_DOCUMENT_BYTES).contains(&length);
    let has_type = match rest.first() {
        Some(0) => length == 5,
        other => matches!(other, Some(1..=0x13 | 0x7f | 0xff)),
    };
    if !is_plausible || !has_type {
        return Ok(false);
    }

    let has_mark = compression(start) != FileCompression::None
        || refused(start).is_some()
        || Encoding::for_bom(start).is_some()
        // In UTF-16 such as `id\tname`, the tab looks like a type, and no name follows it.
        || (start[2] != 0 && rest.get(1).is_some_and(u8::is_ascii_control));
    if !has_mark {
        return Ok(start.get(length - 1).is_none_or(|last| *last == 0));
    }
    // Only what goes on like the name of a field is worth waiting for.
    let name = rest[1..].split(|byte| *byte == 0).next().unwrap_or_default();
    if name.is_empty() || name.iter().any(u8::is_ascii_control) {
        return Ok(false);
    }
    source.take(length.saturating_sub(start.len()) as u64).read_to_end(start)?;
    Ok(start.get(..length).is_some_and(is_document))
}

#[cfg(test)]
mod tests {
    //! Proves that text is the same in every encoding and compression, and that known files that
    //! are not read are named.

    use std::io::{Cursor, Read, Write};

    use super::{Remarks, SourceContent, TextEncoding, open};

    /// The text of a source that returns `step` bytes at a time.
    fn read(bytes: &[u8], step: usize) -> Result<(SourceContent, Vec<u8>, Vec<String>), String> {
        struct Steps(Cursor<Vec<u8>>, usize);
        impl Read for Steps {
            fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
                let room = buffer.len().min(self.1);
                self.0.read(&mut buffer[..room])
            }
        }
        let remarks = Remarks::default();
        let source = Box::new(Steps(Cursor::new(bytes.to_vec()), step));
        let mut opened = open(source, None, &remarks).map_err(|error| error.to_string())?;
        let mut text = Vec::new();
        opened.reader.read_to_end(&mut text).map_err(|error| error.to_string())?;
        Ok((opened.content, text, remarks.take()))
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let text = "id;name\r\n1;Zoë\r\n2;Jürgen Müller – 5 €\r\n";
        let marked = |text: &str| format!("\u{feff}{text}");
        for step in [1, 2, 3, 7, 100_000] {
            for bytes in [
                text.as_bytes().to_vec(),
                marked(text).into_bytes(),
                utf16(&marked(text), u16::to_le_bytes),
                utf16(&marked(text), u16::to_be_bytes),
            ] {
                let (content, read, remarks) = read(&bytes, step).expect("readable");
                assert_eq!(String::from_utf8(read).expect("UTF-8"), text, "step {step}");
                assert_eq!((content, remarks.len()), (SourceContent::Text, 0));
            }
        }
        let read_all = |bytes: &[u8]| read(bytes, 100_000).expect("readable").1;
        // Half-width katakana begin with the first byte of a byte order mark.
        assert_eq!(read_all("ﾅﾏｴ".as_bytes()), "ﾅﾏｴ".as_bytes());
    }

    #[test]
    fn utf16_without_a_mark_needs_its_name() {
        for text in ["名前,値\n太郎,一\n", "Фамилия\tИмя\nИванов\tПётр", "id\tname\n1\tAda\n"]
        {
            for (name, bytes) in [
                ("utf-16le", utf16(text, u16::to_le_bytes)),
                ("utf-16be", utf16(text, u16::to_be_bytes)),
            ] {
                let error = read(&bytes, 100_000).expect_err(text);
                assert!(error.starts_with("line 1 ") && error.contains("--encoding"), "{error}");

                let source = Box::new(Cursor::new(bytes));
                let opened = open(source, TextEncoding::named(name), &Remarks::default());
                let read = std::io::read_to_string(opened.expect("readable").reader);
                assert_eq!(read.expect("valid"), text);
            }
        }
        // Other text with zeros stays as it is, with a remark.
        for text in ["name\nab\0\nabc\0\nab\0\n", "name\na\0b\n"] {
            let (_, read, remarks) = read(text.as_bytes(), 100_000).expect("readable");
            assert_eq!(read, text.as_bytes());
            assert!(matches!(&remarks[..], [only] if only.contains("--encoding")), "{remarks:?}");
        }
    }

    #[test]
    fn compressed_files_are_unpacked() {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"{\"a\": 1}\n").expect("memory");
        let gzip = gzip.finish().expect("memory");
        let zstd = zstd::encode_all(&b"{\"a\": 1}\n"[..], 1).expect("memory");
        let pzstd = [&b"\x50\x2a\x4d\x18\x04\0\0\0\x15\0\0\0"[..], &zstd].concat();
        for (compressed, times) in
            [(gzip.clone(), 1), (gzip.repeat(2), 2), (zstd, 1), (pzstd.repeat(3), 3)]
        {
            let (_, text, _) = read(&compressed, 5).expect("readable");
            assert_eq!(text, b"{\"a\": 1}\n".repeat(times));
        }
        assert!(read(&gzip[..gzip.len() - 9], 100).is_err(), "a part of the file is missing");
    }

    #[test]
    fn bson_is_known_whatever_its_length_looks_like() {
        // Gzip without and with its method, both marks of UTF-16, UTF-16 without one, and bzip2.
        for length in [0x8b1f, 0x08_8b1f, 0xfeff, 0xfffe, 0x22_007b, 0x68_5a42] {
            let document = bson::rawdoc! { "s": "x".repeat(length - 13) };
            assert_eq!(document.as_bytes().len(), length);
            let (content, bytes, _) = read(document.as_bytes(), 100_000).expect("readable");
            assert!(content == SourceContent::Bson && bytes == document.as_bytes(), "{length:x}");
        }

        // The time in this header of gzip looks like a type and a name.
        let builder = flate2::GzBuilder::new().mtime(0x6564_6302);
        let mut gzip = builder.write(Vec::new(), flate2::Compression::default());
        gzip.write_all(b"{}").expect("memory");
        assert_eq!(read(&gzip.finish().expect("memory"), 100).expect("readable").1, b"{}");
    }

    #[test]
    fn files_that_are_not_read_are_named() {
        for (bytes, name) in [
            (&b"PK\x03\x04..mimetypeapplication/vnd.oasis.opendocument.spreadsheet"[..], "ods"),
            (b"ARROW1\0\0", "Python"),
            (b"\xff\xff\xff\xff\x78\0\0\0", "Arrow"),
            (b"SQLite format 3\0", "SQLite"),
            (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "Excel"),
        ] {
            let error = read(bytes, 100).expect_err(name);
            assert!(error.contains(name), "{error}");
        }
        assert_eq!(read(b"PAR1,ORC\n1,2\n", 100).expect("text").0, SourceContent::Text);
        let bson = b"\x0c\0\0\0\x10a\0\x07\0\0\0\0";
        assert_eq!(read(bson, 100).expect("readable").0, SourceContent::Bson);
    }
}
