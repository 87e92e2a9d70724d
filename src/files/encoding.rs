//! Reads text of any encoding as UTF-8.
//!
//! | what decides, in this order | encoding |
//! |---|---|
//! | a byte order mark, which is dropped | UTF-8 or UTF-16 |
//! | the name that the user gives | any [`TextEncoding`] |
//! | a zero in every second byte, or beside the line ends | UTF-16 |
//! | each run of bytes that are not ASCII | UTF-8 if it is valid, else Windows-1252 |
//!
//! The last rule reads a file to which several programs have added lines.
//!
//! Invariant: a line of a live pipe is not held back for more bytes.

use std::io::{self, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use memchr::memchr_iter;

use super::csv::notes::escaped;
use super::source::Remarks;

/// The characters of the bytes from 128 in the code pages of DOS, which browsers do not have.
const CP437: &str = "\
    ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜ¢£¥₧ƒáíóúñÑªº¿⌐¬½¼¡«»░▒▓│┤╡╢╖╕╣║╗╝╜╛┐\
    └┴┬├─┼╞╟╚╔╩╦╠═╬╧╨╤╥╙╘╒╓╫╪┘┌█▄▌▐▀αßΓπΣσµτΦΘΩδ∞φε∩≡±≥≤⌠⌡÷≈°∙·√ⁿ²■\u{a0}";
const CP850: &str = "\
    ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐\
    └┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\u{ad}±‗¾¶§÷¸°¨·¹³²■\u{a0}";
const CP852: &str = "\
    ÇüéâäůćçłëŐőîŹÄĆÉĹĺôöĽľŚśÖÜŤťŁ×čáíóúĄąŽžĘę¬źČş«»░▒▓│┤ÁÂĚŞ╣║╗╝Żż┐\
    └┴┬├─┼Ăă╚╔╩╦╠═╬¤đĐĎËďŇÍÎě┘┌█▄ŢŮ▀ÓßÔŃńňŠšŔÚŕŰýÝţ´\u{ad}˝˛ˇ˘§÷¸°¨˙űŘř■\u{a0}";

/// The longest run of bytes that are not ASCII whose end is waited for.
const RUN_BYTES: usize = 1 << 10;
/// How many bytes at the start are searched for zeros.
const SAMPLE_BYTES: usize = 4 << 10;

/// An encoding that the user names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextEncoding {
    /// One that browsers know.
    Standard(&'static Encoding),
    /// A code page of DOS, with its characters from 128.
    Dos(&'static str),
}

impl TextEncoding {
    /// The encoding with this name, as browsers, Python, iconv, Windows or MySQL spell it.
    pub(crate) fn named(name: &str) -> Option<TextEncoding> {
        let standard = |label: &str| {
            Encoding::for_label_no_replacement(label.as_bytes()).map(TextEncoding::Standard)
        };
        let name = name.trim().to_ascii_lowercase();
        let short = name.replace(['-', '_', ' '], "");
        let prefixes = ["codepage", "windows", "win", "cp", "ibm", "ms", "oem", "dos"];
        let page = prefixes.iter().find_map(|prefix| short.strip_prefix(prefix)).unwrap_or(&short);

        let label = match page {
            "437" => return Some(TextEncoding::Dos(CP437)),
            "850" => return Some(TextEncoding::Dos(CP850)),
            "852" => return Some(TextEncoding::Dos(CP852)),
            "65001" | "utf8sig" | "utf8bom" | "utf8mb3" | "utf8mb4" => "utf-8",
            "1200" | "utf16" | "utf16le" | "ucs2" => "utf-16le",
            "1201" | "utf16be" => "utf-16be",
            "ansi" | "usascii" | "28591" => "windows-1252",
            "latin7" => "iso-8859-13",
            "latin9" => "iso-8859-15",
            "866" => "ibm866",
            "874" => "windows-874",
            "932" | "shiftjis" => "shift_jis",
            "936" => "gbk",
            "949" | "euckr" | "uhc" => "euc-kr",
            "950" => "big5",
            "eucjp" => "euc-jp",
            "koi8r" => "koi8-r",
            "koi8u" => "koi8-u",
            "10000" | "macroman" => "macintosh",
            "maccyrillic" => "x-mac-cyrillic",
            _ => &short,
        };
        standard(label)
            .or_else(|| standard(&name.replace('_', "-")))
            .or_else(|| standard(&name))
            .or_else(|| standard(&format!("windows-{page}")))
            .or_else(|| standard(&format!("iso-8859-{}", short.strip_prefix("iso8859")?)))
    }
}

/// The encoding that a byte order mark names, or UTF-16 if the zeros show it.
pub(super) fn by_mark_or_zeros(start: &[u8]) -> Option<&'static Encoding> {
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
        by_line_ends(&start[..start.len().min(SAMPLE_BYTES)])
    }
}

/// Finds UTF-16 with few Latin letters. Its line ends have a zero, and begin at even positions.
fn by_line_ends(start: &[u8]) -> Option<&'static Encoding> {
    let count = |from: usize, pair: [u8; 2]| {
        start.get(from..).unwrap_or_default().chunks_exact(2).filter(|it| **it == pair).count()
    };
    if memchr_iter(0, start).count() < 2 || count(0, [0, 0]) > 0 {
        return None;
    }
    // The byte of a line end is also a half of some letters.
    let bytes = memchr_iter(b'\n', start).count();
    let mut orders = [(UTF_16LE, [b'\n', 0]), (UTF_16BE, [0, b'\n'])].into_iter();
    orders.find(|(_, end)| 4 * count(0, *end) > bytes && count(1, *end) == 0).map(|found| found.0)
}

/// Reads text as UTF-8. The reader of documents reports damaged UTF-8, with its line.
pub(super) struct Utf8 {
    source: Box<dyn Read + Send>,
    state: State,
    /// Bytes of the source that are not decoded yet.
    input: Vec<u8>,
    /// Decoded text that is not returned yet.
    output: Cursor<Vec<u8>>,
}

enum State {
    Unknown(Guesser),
    Standard(Box<Decoder>),
    Dos(Vec<char>),
    End,
}

impl Utf8 {
    /// Reads `source`, which begins with `start`. `named` is the encoding that the user gives.
    pub(super) fn new(
        source: Box<dyn Read + Send>,
        start: &[u8],
        named: Option<TextEncoding>,
        remarks: &Remarks,
    ) -> Utf8 {
        let is_utf16 = |encoding: &Encoding| encoding == UTF_16LE || encoding == UTF_16BE;
        let encoding = match (by_mark_or_zeros(start), named) {
            (Some(found), None) => Some(TextEncoding::Standard(found)),
            // The name UTF-16 does not say the order of the bytes.
            (Some(found), Some(TextEncoding::Standard(named)))
                if found == named || (is_utf16(found) && is_utf16(named)) =>
            {
                Some(TextEncoding::Standard(found))
            }
            (Some(found), Some(_)) if Encoding::for_bom(start).is_some() => {
                let name = found.name();
                remarks.add(format!("its byte order mark says {name}, so --encoding is not used"));
                Some(TextEncoding::Standard(found))
            }
            (_, named) => named,
        };
        if encoding.is_none() && start.iter().take(SAMPLE_BYTES).any(|byte| *byte == 0) {
            remarks.add(
                "it has zero bytes, which are rare in text; if it is UTF-16, add --encoding \
                 utf-16le or utf-16be",
            );
        }
        let state = match encoding {
            None => State::Unknown(Guesser { remarks: remarks.clone(), ..Guesser::default() }),
            Some(TextEncoding::Dos(characters)) => State::Dos(characters.chars().collect()),
            Some(TextEncoding::Standard(encoding)) => {
                State::Standard(Box::new(encoding.new_decoder_with_bom_removal()))
            }
        };
        Utf8 { source, state, input: Vec::new(), output: Cursor::default() }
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
            let mut input = std::mem::take(&mut self.input);
            let text = match &mut self.state {
                State::Unknown(guesser) => {
                    if !is_last {
                        self.input = input.split_off(whole_runs(&input));
                    }
                    guesser.decoded(input)
                }
                State::Standard(decoder) => decoded(decoder, &input, is_last)?,
                State::Dos(characters) => {
                    let character = |byte: &u8| match byte.checked_sub(128) {
                        Some(position) => characters[usize::from(position)],
                        None => char::from(*byte),
                    };
                    input.iter().map(character).collect::<String>().into_bytes()
                }
                State::End => Vec::new(),
            };
            if is_last {
                self.state = State::End;
            }
            self.output = Cursor::new(text);
        }
        Ok(())
    }
}

impl Read for Utf8 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decode()?;
        self.output.read(buffer)
    }
}

/// Chooses between UTF-8 and Windows-1252 for each run of bytes that are not ASCII.
#[derive(Default)]
struct Guesser {
    /// The number of runs so far that are valid UTF-8, and of those that are not.
    valid: u64,
    invalid: u64,
    /// The number of line ends so far.
    lines: u64,
    is_told: bool,
    remarks: Remarks,
}

impl Guesser {
    fn decoded(&mut self, input: Vec<u8>) -> Vec<u8> {
        let lines_before = self.lines;
        self.lines += memchr_iter(b'\n', &input).count() as u64;
        if input.is_ascii() {
            return input;
        }
        if self.invalid == 0 && std::str::from_utf8(&input).is_ok() {
            self.valid += input.iter().filter(|byte| **byte >= 0xc0).count() as u64;
            return input;
        }

        let runs = || input.chunk_by(|left, right| left.is_ascii() == right.is_ascii());
        for run in runs().filter(|run| !run.is_ascii() && !may_be_chance(run)) {
            *(if is_mostly_utf8(run) { &mut self.valid } else { &mut self.invalid }) += 1;
        }

        let mut text = Vec::with_capacity(input.len());
        let mut first = None;
        for run in runs() {
            let is_chance = self.invalid > self.valid && may_be_chance(run);
            if run.is_ascii() || (is_mostly_utf8(run) && !is_chance) {
                text.extend_from_slice(run);
            } else {
                first.get_or_insert(text.len());
                text.extend_from_slice(WINDOWS_1252.decode_without_bom_handling(run).0.as_bytes());
            }
        }
        if let Some(at) = first.filter(|_| !self.is_told) {
            self.tell(&text, at, lines_before);
        }
        text
    }

    /// Tells the user about the word at `at`, the first one in Windows-1252.
    fn tell(&mut self, text: &[u8], at: usize, lines_before: u64) {
        self.is_told = true;
        let is_gap = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
        let start = text[..at].iter().rposition(is_gap).map_or(0, |gap| gap + 1);
        let word = text[start..].split(is_gap).next().unwrap_or_default();
        let word = escaped(word);
        let line = lines_before + 1 + memchr_iter(b'\n', &text[..at]).count() as u64;
        self.remarks.add(format!(
            "text that is not UTF-8 is read as Windows-1252, first '{word}' in line {line}; \
             --encoding names another encoding"
        ));
    }
}

/// Whether a run is UTF-8. Damaged UTF-8 has more correct characters than wrong ones.
fn is_mostly_utf8(run: &[u8]) -> bool {
    let correct: usize = run.utf8_chunks().map(|chunk| chunk.valid().chars().count()).sum();
    correct > run.utf8_chunks().filter(|chunk| !chunk.invalid().is_empty()).count()
}

/// Whether a run is one character of UTF-8 that is likely in Windows-1252 too, such as `ß“`. The
/// Latin letters and the punctuation of UTF-8 are not.
fn may_be_chance(run: &[u8]) -> bool {
    let is_one = run.len() <= 4 && std::str::from_utf8(run).is_ok_and(|t| t.chars().count() == 1);
    is_one && !matches!(run[0], 0xc2..=0xc5 | 0xe2)
}

/// The length of `input` without a run at its end, which may go on.
fn whole_runs(input: &[u8]) -> usize {
    let run = input.iter().rev().take_while(|byte| !byte.is_ascii()).count();
    if run <= RUN_BYTES {
        return input.len() - run;
    }
    // A long run is cut before its last character.
    let last = input.iter().rev().take(4).position(|byte| *byte >= 0xc0);
    input.len() - last.map_or(0, |position| position + 1)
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
    //! Proves which names stand for which encoding, what wins over a name, and how mixed text is
    //! read. The bytes are those of CPython's codecs.

    use std::io::{Cursor, Read};

    use super::{CP437, CP850, CP852, TextEncoding, Utf8};
    use crate::files::source::Remarks;

    /// The text and the remarks, with the source in two parts that meet at `cut`.
    fn read_cut(bytes: &[u8], name: Option<&str>, cut: usize) -> (String, Vec<String>) {
        let named = name.map(|name| TextEncoding::named(name).expect(name));
        let source = Cursor::new(bytes[..cut].to_vec()).chain(Cursor::new(bytes[cut..].to_vec()));
        let remarks = Remarks::default();
        let mut text = Vec::new();
        Utf8::new(Box::new(source), bytes, named, &remarks).read_to_end(&mut text).expect("valid");
        (String::from_utf8_lossy(&text).into_owned(), remarks.take())
    }

    fn read(bytes: &[u8], name: Option<&str>) -> (String, Vec<String>) {
        read_cut(bytes, name, 0)
    }

    #[test]
    fn the_usual_spellings_are_known() {
        for (names, bytes, text) in [
            ("latin-1 Latin_1 ISO8859-1 iso_8859_1 cp1252 win1252 1252 ANSI", &b"\xe9"[..], "é"),
            ("utf-8-sig utf_8_sig UTF8 utf8mb4 cp65001", b"\xef\xbb\xbf\xc3\xa9", "é"),
            ("utf_16_le utf16 cp1200", b"\xe9\0", "é"),
            ("utf-16-be", b"\0\xe9", "é"),
            ("cp437 IBM437 437", b"a\x81\x9b\xff", "aü¢\u{a0}"),
            ("cp850 oem-850", b"\x9b\xe1", "øß"),
            ("cp852", b"\x88\xa5", "łą"),
            ("cp1250 windows_1250", b"\xb3", "ł"),
            ("latin-2 iso8859_2", b"\xb1", "ą"),
            ("latin-9 iso8859_15", b"\xa4", "€"),
            ("iso8859_16", b"\xaa", "Ș"),
            ("cp1251 win-1251", b"\xff", "я"),
            ("cp866", b"\xef", "я"),
            ("koi8_r", b"\xd1", "я"),
            ("cp932 ms932 Shift-JIS sjis windows-31j", b"\x93\x8c", "東"),
            ("cp936 gb2312 GB18030", b"\xb6\xab", "东"),
            ("cp949 euc_kr", b"\xc7\xd1", "한"),
            ("cp950 big5", b"\xaa\x46", "東"),
            ("mac_roman macintosh", b"\x8e", "é"),
        ] {
            for name in names.split(' ') {
                assert_eq!(read(bytes, Some(name)), (text.to_owned(), vec![]), "{name}");
            }
        }
        for name in ["", "cp", "cp1", "klingon", "iso-2022-kr"] {
            assert_eq!(TextEncoding::named(name), None, "{name}");
        }
        assert!([CP437, CP850, CP852].iter().all(|page| page.chars().count() == 128));
    }

    #[test]
    fn a_byte_order_mark_wins_over_a_name() {
        for (bytes, name, remarks) in [
            (&b"\xfe\xff\0Z\0\xeb"[..], "utf-16", 0),
            (b"\0Z\0\xeb", "utf-16", 0),
            (b"\xff\xfeZ\0\xeb\0", "utf-8", 1),
            (b"\xef\xbb\xbfZ\xc3\xab", "latin-1", 1),
            (b"\xef\xbb\xbfZ\xc3\xab", "cp850", 1),
        ] {
            let (text, told) = read(bytes, Some(name));
            assert_eq!((text.as_str(), told.len()), ("Zë", remarks), "{name}");
        }
    }

    #[test]
    fn each_word_of_a_mixed_file_has_its_own_encoding() {
        let bytes = b"Zo\xc3\xab \xe6\x9d\xb1\xe4\xba\xac\nGr\xf6\xdfe,Bj\xc3\xb6rn\n\x80 caf\xe9";
        for cut in 0..bytes.len() {
            let (text, remarks) = read_cut(bytes, None, cut);
            assert_eq!(text, "Zoë 東京\nGröße,Björn\n€ café", "cut at {cut}");
            assert!(matches!(&remarks[..], [only] if only.contains("in line 2;")), "{remarks:?}");
        }
        assert!(read(bytes, None).1[0].contains("'Größe'"));

        // The last two bytes are valid UTF-8 by chance.
        assert_eq!(read(b"\x84Spa\xdf\x93", None).0, "„Spaß“");
        // Damaged UTF-8 stays damaged, so that its line is refused.
        assert_eq!(read(&"東京都".as_bytes()[..8], None), ("東京\u{fffd}".to_owned(), vec![]));
        let long = "東".repeat(1_000);
        for cut in 2_000..2_003 {
            assert_eq!(read_cut(long.as_bytes(), None, cut), (long.clone(), vec![]));
        }
    }
}
