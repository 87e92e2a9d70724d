//! Reads a file with a password or a token, as editors and shells of all systems write it.

use std::io;
use std::path::Path;

use psdb_core::internal::protocol::Hidden;

/// Returns the text of a file with a password or a token, without a byte order mark.
///
/// The file is in UTF-8, or in UTF-16 with such a mark, as Windows PowerShell writes it.
///
/// # Errors
///
/// `InvalidData` for another encoding, or the error of the operating system.
pub fn read_secret(file: &Path) -> io::Result<Hidden<String>> {
    let text = decode_secret(&std::fs::read(file)?).map(Hidden);
    let reason = "it is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8";
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// Returns the text of such a file. Encryption keys depend on these rules, so they cannot change.
pub(crate) fn decode_secret(bytes: &[u8]) -> Option<String> {
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    // Zeros come from UTF-16 without a mark, or from UTF-32. No user could type that password.
    text.filter(|text| !text.contains('\0'))
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect()
}

#[cfg(test)]
mod tests {
    //! Proves that no byte order mark becomes a part of a secret, and that no encoding is guessed.

    use super::read_secret;

    #[test]
    fn each_encoding_has_the_same_text_or_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a file for the test");
        for (bytes, expected) in [
            (&b"p\xc3\xa4\r\n"[..], Some("p\u{e4}\r\n")),
            (b"\xef\xbb\xbfp\xc3\xa4", Some("p\u{e4}")),
            (b"\xff\xfep\0\xe4\0", Some("p\u{e4}")),
            (b"\xfe\xff\0p\0\xe4", Some("p\u{e4}")),
            (b"\xff\xfep\0\xe4", None),
            (b"\xff\xfe\0\0p\0\0\0", None),
            (b"p\0a\0", None),
            (b"p\xe4", None),
        ] {
            std::fs::write(&file, bytes).expect("writes");
            let text = read_secret(file.path()).ok().map(|text| text.0);
            assert_eq!(text.as_deref(), expected, "{bytes:?}");
        }
    }
}
