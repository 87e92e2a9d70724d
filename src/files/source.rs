//! Opens a file or a pipe of documents, and finds out by its first bytes how to read it.
//!
//! ```text
//! file or pipe ─► gzip or zstd? ─► a form that is not read? ─► BSON? ─► text as UTF-8
//! ```
//! | text | how it is known |
//! |---|---|
//! | UTF-8 | a byte order mark, or the first characters that are not ASCII |
//! | UTF-16 | a byte order mark, or a zero in every second byte |
//! | Windows-1252, which has all of Latin-1 | bytes that are not UTF-8 |
//!
//! An encoding that the user names is not looked for. A byte order mark is dropped.
//!
//! Invariant: the first document of a live pipe is not held back for more bytes.

use std::io::{self, Cursor, Read};
use std::sync::Arc;

use crate::env::lock::{Mutex, rank};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// A source after decompression.
pub(crate) struct Opened {
    pub(crate) content: Content,
    /// Whether the text begins with a byte order mark, which `reader` does not return.
    pub(crate) has_mark: bool,
    pub(crate) reader: Box<dyn Read + Send>,
}

/// What the bytes of a source are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// UTF-8 text, unless it is damaged.
    Text,
    /// The documents of a MongoDB collection, one after the other.
    Bson,
    /// An archive of `mongodump`.
    MongoArchive,
}

/// What a reader noticed about a whole file, for the user.
#[derive(Clone, Debug, Default)]
pub struct Remarks(Arc<Mutex<Vec<String>, rank::ImportRemarks>>);

impl Remarks {
    pub(crate) fn add(&self, remark: impl Into<String>) {
        self.0.lock().push(remark.into());
    }

    /// Takes the remarks that were not taken yet.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock())
    }
}

/// The beginnings of files that are known and not read, with what they are and what to do.
const REFUSED: [(&[u8], &str); 16] = [
    (b"PAR1", "a Parquet file; DuckDB can write it as NDJSON: COPY 'FILE' TO 'out.ndjson'"),
    (b"\xd0\xcf\x11\xe0", "an old Excel or Office file; save it as 'CSV UTF-8' and import that"),
    (b"SQLite format 3\0", "a SQLite database; export a table as CSV and import that"),
    (b"ARROW1", "an Arrow file; write it as NDJSON or CSV and import that"),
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

/// Opens `source`. Without `encoding` the encoding of text is found by its content.
///
/// # Errors
///
/// An error whose text names the form of the file and a way out, if it is not read.
pub(crate) fn open(
    mut source: Box<dyn Read + Send>,
    encoding: Option<&'static Encoding>,
    remarks: &Remarks,
) -> io::Result<Opened> {
    loop {
        let start = first_bytes(&mut *source)?;
        let all = Box::new(Cursor::new(start.clone()).chain(source));
        if start.starts_with(b"\x1f\x8b") {
            source = Box::new(flate2::read::MultiGzDecoder::new(all));
            continue;
        }
        if start.starts_with(b"\x28\xb5\x2f\xfd") {
            source = Box::new(zstd::stream::read::Decoder::new(all)?);
            continue;
        }
        if let Some(form) = refused(&start) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("it is {form}")));
        }

        let content = if start.starts_with(b"\x6d\xe2\x99\x81") {
            Content::MongoArchive
        } else if is_bson(&start) {
            Content::Bson
        } else {
            Content::Text
        };
        let reader: Box<dyn Read + Send> = match content {
            Content::Text => {
                let encoding = encoding.or_else(|| encoding_by_mark_or_zeros(&start));
                Box::new(Utf8::new(all, encoding, remarks.clone()))
            }
            Content::Bson | Content::MongoArchive => all,
        };
        let has_mark = Encoding::for_bom(&start).is_some();
        return Ok(Opened { content, has_mark, reader });
    }
}

/// The first bytes of a source: enough to know its form, or a first line.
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
    if start.starts_with(b"PK\x03\x04") {
        let has = |name: &[u8]| memchr::memmem::find(start, name).is_some();
        return Some(if has(b"xl/") || has(b"[Content_Types].xml") {
            "an Excel workbook (xlsx); save it as 'CSV UTF-8' and import that"
        } else if has(b"opendocument.spreadsheet") {
            "an OpenDocument spreadsheet (ods); save it as CSV and import that"
        } else {
            "a zip archive; unpack it and import the files"
        });
    }
    if start.get(257..262) == Some(b"ustar") {
        return Some("a tar archive; unpack it and import the files");
    }
    // A text may begin with the same letters, such as the names PAR1,PAR2 of a CSV file.
    let is_binary = start.iter().any(|byte| *byte < b'\t');
    let found = REFUSED.iter().find(|(magic, _)| start.starts_with(magic));
    found.filter(|(magic, _)| is_binary || !magic.is_ascii()).map(|(_, form)| *form)
}

/// Whether a file that begins like this has BSON documents.
fn is_bson(start: &[u8]) -> bool {
    let Some((length, rest)) = start.split_first_chunk::<4>() else { return false };
    let length = u32::from_le_bytes(*length) as usize;
    // No text has a zero among the first four bytes, except for UTF-16 and UTF-32.
    let is_plausible = start[..4].contains(&0) && (5..=48 << 20).contains(&length);
    let has_type = matches!(rest.first(), Some(0..=0x13 | 0x7f | 0xff));
    let is_closed = start.get(length.wrapping_sub(1)).is_none_or(|last| *last == 0);
    is_plausible && has_type && is_closed && encoding_by_mark_or_zeros(start).is_none()
}

/// The encoding that a byte order mark names, or UTF-16 if every second byte is zero.
fn encoding_by_mark_or_zeros(start: &[u8]) -> Option<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(start) {
        return Some(encoding);
    }
    let pairs = start.chunks_exact(2).take(32);
    let count = pairs.len();
    let zeros = |at: usize| pairs.clone().filter(|pair| pair[at] == 0 && pair[1 - at] != 0).count();
    // Letters beyond Latin-1 have no zero, so some pairs may lack it.
    let most = count.div_ceil(2) + 1;
    if count >= 2 && zeros(1) >= most.min(count) {
        Some(UTF_16LE)
    } else if count >= 2 && zeros(0) >= most.min(count) {
        Some(UTF_16BE)
    } else {
        None
    }
}

/// Reads text as UTF-8.
struct Utf8 {
    source: Box<dyn Read + Send>,
    state: State,
    /// Bytes of the source that are not decoded yet.
    input: Vec<u8>,
    /// Decoded text that is not returned yet.
    output: Cursor<Vec<u8>>,
    remarks: Remarks,
}

enum State {
    /// All text so far was ASCII, which is the same in all encodings that are looked for.
    Ascii,
    /// The bytes are returned as they are. The reader of documents finds damage.
    Utf8,
    Other(Box<Decoder>),
    End,
}

impl Utf8 {
    fn new(
        source: Box<dyn Read + Send>,
        encoding: Option<&'static Encoding>,
        remarks: Remarks,
    ) -> Utf8 {
        let state = match encoding {
            None => State::Ascii,
            Some(encoding) => State::Other(Box::new(encoding.new_decoder_with_bom_removal())),
        };
        Utf8 { source, state, input: Vec::new(), output: Cursor::default(), remarks }
    }

    /// Reads the next bytes into `input`. Returns `false` at the end.
    fn read_input(&mut self) -> io::Result<bool> {
        let kept = self.input.len();
        self.input.resize(kept + (64 << 10), 0);
        let read = loop {
            match self.source.read(&mut self.input[kept..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => break other,
            }
        };
        self.input.truncate(kept + *read.as_ref().unwrap_or(&0));
        Ok(read? > 0)
    }

    /// Fills `output`. It stays empty at the end of the source.
    fn decode(&mut self) -> io::Result<()> {
        while self.output.get_ref().len() as u64 == self.output.position() {
            if matches!(self.state, State::End) {
                return Ok(());
            }
            let is_last = !self.read_input()?;
            if matches!(self.state, State::Ascii) {
                self.choose(is_last);
            }

            let mut text = Vec::new();
            match &mut self.state {
                State::Ascii => {
                    let length = ascii_length(&self.input);
                    text.extend(self.input.drain(..length));
                }
                State::Utf8 => std::mem::swap(&mut text, &mut self.input),
                State::Other(decoder) => {
                    text = decoded(decoder, &self.input, is_last)?;
                    self.input.clear();
                }
                State::End => {}
            }
            if is_last {
                self.state = State::End;
            }
            self.output = Cursor::new(text);
        }
        Ok(())
    }

    /// Chooses between UTF-8 and Windows-1252 at the first characters that are not ASCII.
    fn choose(&mut self, is_last: bool) {
        let rest = &self.input[ascii_length(&self.input)..];
        // The end of the input may cut off a character.
        let is_wrong = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(_) => false,
            Err(error) => is_last || error.error_len().is_some(),
        };
        let wrong = rest.utf8_chunks().filter(|chunk| is_wrong(chunk.invalid())).count();
        let correct = rest.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
        let correct = correct.filter(|c| !c.is_ascii()).take(wrong + 1).count();

        // A damaged UTF-8 file has more correct characters than wrong ones.
        if correct > wrong {
            self.state = State::Utf8;
        } else if wrong > 0 {
            self.state = State::Other(Box::new(WINDOWS_1252.new_decoder_without_bom_handling()));
            let remark = "it is not UTF-8, so it is read as Windows-1252; --encoding names another";
            self.remarks.add(remark);
        }
    }
}

impl Read for Utf8 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decode()?;
        self.output.read(buffer)
    }
}

fn ascii_length(bytes: &[u8]) -> usize {
    if bytes.is_ascii() {
        return bytes.len();
    }
    bytes.iter().position(|byte| !byte.is_ascii()).unwrap_or(bytes.len())
}

/// Decodes the next bytes of a text.
fn decoded(decoder: &mut Decoder, mut input: &[u8], is_last: bool) -> io::Result<Vec<u8>> {
    let utf8 = decoder.encoding() == UTF_8;
    let room = decoder.max_utf8_buffer_length(input.len()).unwrap_or(usize::MAX >> 1);
    let mut text = vec![0; room];
    let mut length = 0;
    loop {
        let (result, read, written) =
            decoder.decode_to_utf8_without_replacement(input, &mut text[length..], is_last);
        input = &input[read..];
        length += written;
        match result {
            DecoderResult::InputEmpty => break,
            DecoderResult::OutputFull => text.resize(2 * text.len() + 16, 0),
            // The reader of documents reports a wrong byte with its line.
            DecoderResult::Malformed(..) if utf8 => {
                text.resize(text.len() + 16, 0);
                text[length] = 0xff;
                length += 1;
            }
            DecoderResult::Malformed(..) => {
                let encoding = decoder.encoding().name();
                let reason = format!("it is not valid {encoding}; --encoding names another");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
        }
    }
    text.truncate(length);
    Ok(text)
}

#[cfg(test)]
mod tests {
    //! Proves that text is the same in every encoding and compression, and that known files that
    //! are not read are named.

    use std::io::{Cursor, Read, Write};

    use encoding_rs::WINDOWS_1252;

    use super::{Content, Remarks, open};

    /// The text of a source that returns `step` bytes at a time.
    fn read(bytes: &[u8], step: usize) -> Result<(Content, Vec<u8>, Vec<String>), String> {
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
        let (latin, _, _) = WINDOWS_1252.encode(text);
        let marked = |text: &str| format!("\u{feff}{text}");
        for step in [1, 2, 3, 7, 100_000] {
            for (bytes, is_latin) in [
                (text.as_bytes().to_vec(), false),
                (marked(text).into_bytes(), false),
                (utf16(&marked(text), u16::to_le_bytes), false),
                (utf16(&marked(text), u16::to_be_bytes), false),
                (latin.to_vec(), true),
            ] {
                let (content, read, remarks) = read(&bytes, step).expect("readable");
                assert_eq!(String::from_utf8(read).expect("UTF-8"), text, "step {step}");
                assert_eq!((content, remarks.len()), (Content::Text, usize::from(is_latin)));
            }
        }
        // Without a mark the zeros show UTF-16.
        let read_all = |bytes: &[u8]| read(bytes, 100_000).expect("readable").1;
        assert_eq!(read_all(&utf16(text, u16::to_le_bytes)), text.as_bytes());
        assert_eq!(read_all(&utf16(text, u16::to_be_bytes)), text.as_bytes());
        // Half-width katakana begin with the first byte of a byte order mark.
        assert_eq!(read_all("ﾅﾏｴ".as_bytes()), "ﾅﾏｴ".as_bytes());
        // One damaged byte does not change the encoding of a whole file.
        let damaged = [text.as_bytes(), b"\xff", text.as_bytes()].concat();
        assert_eq!(read_all(&damaged), damaged);
    }

    #[test]
    fn compressed_files_are_unpacked() {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"{\"a\": 1}\n").expect("memory");
        let gzip = gzip.finish().expect("memory");
        let zstd = zstd::encode_all(&b"{\"a\": 1}\n"[..], 1).expect("memory");
        for (packed, times) in
            [(gzip.clone(), 1), ([gzip.clone(), gzip.clone()].concat(), 2), (zstd, 1)]
        {
            let (_, text, _) = read(&packed, 5).expect("readable");
            assert_eq!(text, b"{\"a\": 1}\n".repeat(times));
        }
        assert!(read(&gzip[..gzip.len() - 9], 100).is_err(), "a part of the file is missing");
    }

    #[test]
    fn files_that_are_not_read_are_named() {
        for (bytes, name) in [
            (&b"PK\x03\x04.........[Content_Types].xml"[..], "xlsx"),
            (b"PK\x03\x04.........other.txt", "zip"),
            (b"PAR1\x15\0..", "Parquet"),
            (b"SQLite format 3\0", "SQLite"),
            (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "Excel"),
        ] {
            let error = read(bytes, 100).expect_err(name);
            assert!(error.contains(name), "{error}");
        }
        assert_eq!(read(b"PAR1,ORC\n1,2\n", 100).expect("text").0, Content::Text);
        let bson = b"\x0c\0\0\0\x10a\0\x07\0\0\0\0";
        assert_eq!(read(bson, 100).expect("readable").0, Content::Bson);
    }
}
