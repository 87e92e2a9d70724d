//! Reads text as UTF-8. No encoding is guessed.
//!
//! | what decides, in this order | encoding |
//! |---|---|
//! | a byte order mark, which is dropped | UTF-8 or UTF-16 |
//! | the name that the user gives | any [`TextEncoding`] |
//! | otherwise | UTF-8 |
//!
//! Invariants: malformed text is never replaced. All text before it is returned, and then an error
//! with its line. A line of a live pipe is not held back for more bytes.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use memchr::{memchr, memchr_iter};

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

/// How many bytes are decoded at once.
const CHUNK_BYTES: usize = 64 << 10;
const UTF16_ADVICE: &str = "if it is UTF-16, add --encoding utf-16le or utf-16be";
const NAME_ADVICE: &str = "name the encoding of the file with --encoding, such as windows-1252, \
                           windows-1251 or shift_jis";
const MARK_ADVICE: &str = "the byte order mark says that it is, so the file is damaged there";

/// An encoding that the user names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextEncoding {
    /// One that browsers know.
    Standard(&'static Encoding),
    /// ASCII and these characters from 128: those of a code page of DOS, or none.
    Ascii(&'static str),
    /// UTF-16 in the order of bytes that its mark says.
    MarkedUtf16,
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
            // Browsers read these as Windows-1252.
            "ascii" | "usascii" | "ansix3.41968" | "20127" => return Some(TextEncoding::Ascii("")),
            "437" => return Some(TextEncoding::Ascii(CP437)),
            "850" => return Some(TextEncoding::Ascii(CP850)),
            "852" => return Some(TextEncoding::Ascii(CP852)),
            "65001" | "utf8sig" | "utf8bom" | "utf8mb3" | "utf8mb4" => "utf-8",
            "utf16" | "ucs2" => return Some(TextEncoding::MarkedUtf16),
            "1200" | "utf16le" => "utf-16le",
            "1201" | "utf16be" => "utf-16be",
            "ansi" | "28591" => "windows-1252",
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

    /// Whether ordinary text has zero bytes in this encoding.
    pub(super) fn is_utf16(self) -> bool {
        self == TextEncoding::MarkedUtf16
            || [UTF_16LE, UTF_16BE].map(TextEncoding::Standard).contains(&self)
    }
}

/// Reads `source`, which begins with `start`, as UTF-8. `named` is the user's encoding.
///
/// Text that is stated to be UTF-8 is not checked here. The reader of documents refuses each
/// damaged document, and continues with the next.
pub(super) fn as_utf8(
    mut source: Box<dyn Read + Send>,
    start: &[u8],
    named: Option<TextEncoding>,
    remarks: &Remarks,
) -> io::Result<Box<dyn Read + Send>> {
    let (mut stated, mut advice) = (named, NAME_ADVICE);
    if let Some((encoding, mark_bytes)) = Encoding::for_bom(start) {
        let marked = TextEncoding::Standard(encoding);
        if named.is_some_and(|named| named != marked && !(named.is_utf16() && marked.is_utf16())) {
            let name = encoding.name();
            remarks.add(format!("its byte order mark says {name}, so --encoding is not used"));
        }
        source.read_exact(&mut [0; 3][..mark_bytes])?;
        (stated, advice) = (Some(marked), MARK_ADVICE);
    }

    // UTF-16 can be valid UTF-8, but then it has a zero before or beside its first line end.
    if let (None, Some(zero)) = (stated, memchr(0, start)) {
        if memchr(b'\n', start).is_none_or(|end| zero <= end + 1) {
            let reason = format!("line 1 has a zero byte; {UTF16_ADVICE}, else --encoding utf-8");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        remarks.add(format!("it has zero bytes, which are rare in text; {UTF16_ADVICE}"));
    }

    let decoding = match stated {
        None => Decoding::Standard(Box::new(UTF_8.new_decoder_without_bom_handling())),
        Some(TextEncoding::Standard(encoding)) if encoding == UTF_8 => return Ok(source),
        Some(TextEncoding::Standard(encoding)) => {
            Decoding::Standard(Box::new(encoding.new_decoder_without_bom_handling()))
        }
        Some(TextEncoding::Ascii(characters)) => Decoding::Ascii(characters.chars().collect()),
        Some(TextEncoding::MarkedUtf16) => {
            let reason = "line 1 has no byte order mark; use --encoding utf-16le or utf-16be";
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
    };
    let source = BufReader::with_capacity(CHUNK_BYTES, source);
    Ok(Box::new(DecodedText {
        source,
        decoding,
        advice,
        text: Cursor::default(),
        line_ends: [0; 2],
    }))
}

/// The text of a source, as UTF-8.
struct DecodedText {
    source: BufReader<Box<dyn Read + Send>>,
    decoding: Decoding,
    /// What the error says about malformed text.
    advice: &'static str,
    /// Decoded text that is not returned yet.
    text: Cursor<Vec<u8>>,
    /// How many line feeds and carriage returns there were. A file can have either, or both.
    line_ends: [usize; 2],
}

/// What becomes of the next bytes.
enum Decoding {
    Standard(Box<Decoder>),
    Ascii(Vec<char>),
    /// The next byte is not valid in the encoding with this name.
    Malformed(&'static str),
    End,
}

impl DecodedText {
    /// Decodes the next bytes of the source. They can be a part of one character.
    fn decode(&mut self) -> io::Result<Vec<u8>> {
        let (read, text) = match &mut self.decoding {
            Decoding::Standard(decoder) => {
                let bytes = self.source.fill_buf()?;
                let room = decoder.max_utf8_buffer_length(bytes.len()).expect("a chunk is small");
                let mut text = String::with_capacity(room);
                let (result, read) = decoder.decode_to_string_without_replacement(
                    bytes,
                    &mut text,
                    bytes.is_empty(),
                );
                if let DecoderResult::Malformed(..) = result {
                    self.decoding = Decoding::Malformed(decoder.encoding().name());
                } else if bytes.is_empty() {
                    self.decoding = Decoding::End;
                }
                (read, text)
            }
            Decoding::Ascii(characters) => {
                let bytes = self.source.fill_buf()?;
                let character = |byte: &u8| match byte.checked_sub(128) {
                    Some(position) => characters.get(usize::from(position)).copied(),
                    None => Some(char::from(*byte)),
                };
                let text: String = bytes.iter().map_while(character).collect();
                let read = text.chars().count();
                if read < bytes.len() {
                    self.decoding = Decoding::Malformed("ASCII");
                } else if bytes.is_empty() {
                    self.decoding = Decoding::End;
                }
                (read, text)
            }
            Decoding::Malformed(encoding) => {
                let line = 1 + self.line_ends[0].max(self.line_ends[1]);
                let reason = format!("line {line} is not valid {encoding}; {}", self.advice);
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            Decoding::End => (0, String::new()),
        };
        self.source.consume(read);

        for (count, end) in self.line_ends.iter_mut().zip(*b"\n\r") {
            *count += memchr_iter(end, text.as_bytes()).count();
        }
        Ok(text.into_bytes())
    }
}

impl Read for DecodedText {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() && !matches!(self.decoding, Decoding::End) {
            self.text = Cursor::new(self.decode()?);
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    //! Proves which names stand for which encoding, what wins over a name, and that other text is
    //! refused with its line. The bytes are those of CPython's codecs.

    use std::io::{Cursor, Read};

    use super::{CP437, CP850, CP852, TextEncoding, as_utf8};
    use crate::files::source::Remarks;

    /// The text, and the remarks with the error. The source has two parts that meet at `cut`.
    fn read_cut(bytes: &[u8], name: Option<&str>, cut: usize) -> (String, Vec<String>) {
        let named = name.map(|name| TextEncoding::named(name).expect(name));
        let source = Cursor::new(bytes[..cut].to_vec()).chain(Cursor::new(bytes[cut..].to_vec()));
        let remarks = Remarks::default();
        let mut text = Vec::new();
        let reader = as_utf8(Box::new(source), bytes, named, &remarks);
        if let Err(error) = reader.and_then(|mut reader| reader.read_to_end(&mut text)) {
            remarks.add(error.to_string());
        }
        (String::from_utf8(text).expect("UTF-8"), remarks.take())
    }

    fn read(bytes: &[u8], name: Option<&str>) -> (String, Vec<String>) {
        read_cut(bytes, name, 0)
    }

    #[test]
    fn the_usual_spellings_are_known() {
        for (names, bytes, text) in [
            ("latin-1 Latin_1 ISO8859-1 iso_8859_1 cp1252 win1252 1252 ANSI", &b"\xe9"[..], "é"),
            ("utf-8-sig utf_8_sig UTF8 utf8mb4 cp65001", b"\xef\xbb\xbf\xc3\xa9", "é"),
            ("utf_16_le utf16le cp1200", b"\xe9\0", "é"),
            ("ascii us_ascii cp20127", b"a\x7f", "a\x7f"),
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
            (b"\xff\xfeZ\0\xeb\0", "utf-8", 1),
            (b"\xef\xbb\xbfZ\xc3\xab", "latin-1", 1),
            (b"\xef\xbb\xbfZ\xc3\xab", "cp850", 1),
        ] {
            let (text, told) = read(bytes, Some(name));
            assert_eq!((text.as_str(), told.len()), ("Zë", remarks), "{name}");
        }
    }

    #[test]
    fn other_text_is_refused_without_its_name_and_exact_with_it() {
        for (bytes, name, text, line) in [
            (&b"n\n\xcc\xee\xf1\xea\xe2\xe0\n"[..], "cp1251", "n\nМосква\n", 2),
            (b"n\r\n1\r\n\x93\x8c\x8b\x9e", "shift_jis", "n\r\n1\r\n東京", 3),
            (b"n\r1\rZo\xeb", "latin1", "n\r1\rZoë", 3),
            (b"n\0\n\0", "utf-16le", "n\n", 1),
            (b"\x2f\x04\n\0", "utf-16le", "Я\n", 1),
            (b"\x04\x2f\0\n", "utf-16be", "Я\n", 1),
        ] {
            for cut in 0..bytes.len() {
                assert_eq!(read_cut(bytes, Some(name), cut), (text.to_owned(), vec![]));

                let (before, said) = read_cut(bytes, None, cut);
                assert!(before.is_ascii() && text.starts_with(&before), "{before}");
                assert!(said[0].starts_with(&format!("line {line} ")), "{said:?}");
                assert!(said[0].contains("--encoding"), "{said:?}");
            }
        }
    }

    #[test]
    fn malformed_text_ends_the_source_and_is_not_replaced() {
        for (bytes, name, valid, reason) in [
            (&b"\xc3\xab\n\xe6\x9d"[..], None, "ë\n", "line 2 is not valid UTF-8"),
            (b"\x93\x8c\n\x93\n", Some("sjis"), "東\n", "line 2 is not valid Shift_JIS"),
            (b"n\na\xc6\xe0", Some("ascii"), "n\na", "line 2 is not valid ASCII"),
            (b"\xc3\xab", Some("US-ASCII"), "", "line 1 is not valid ASCII"),
            (b"\x80", Some("ANSI_X3.4-1968"), "", "line 1 is not valid ASCII"),
            (b"\0a\0\n", Some("UTF-16"), "", "line 1 has no byte order mark"),
            (b"\xff\xfea\0\0\xd8a\0", None, "a", "line 1 is not valid UTF-16LE; the byte"),
        ] {
            for cut in 0..bytes.len() {
                let (text, said) = read_cut(bytes, name, cut);
                assert!(text == valid && said[0].starts_with(reason), "{text}: {said:?}");
            }
        }

        let long = "東\n".repeat(50_000);
        let (text, said) = read_cut(&[long.as_bytes(), b"\xff"].concat(), None, 1);
        assert!(text == long && said[0].starts_with("line 50001 "), "{said:?}");
    }
}
