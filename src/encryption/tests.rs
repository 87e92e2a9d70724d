//! Proves that the algorithms are those of the manual, that every form of a text is the same key,
//! and that temporary files return what was written.

use psdb_core::internal::env::OpenMode;

use super::*;

/// Ciphertext and tag from Python's `argon2-cffi` and `cryptography`.
const ENCRYPTED: [u8; 20] =
    [225, 165, 188, 239, 48, 64, 200, 88, 19, 72, 33, 121, 57, 44, 152, 135, 98, 214, 95, 185];

fn record() -> Vec<u8> {
    [1, 0, 0, 0].into_iter().chain(0..24).chain(ENCRYPTED).collect()
}

#[test]
fn each_form_of_a_text_decrypts_a_record_of_other_libraries() {
    let utf16 = "\u{feff}correct\r\nh\u{f6}rse\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    for (secret, is_right) in [
        (Vec::from("correct\nh\u{f6}rse"), true),
        ("\u{feff} correct\r\nh\u{f6}rse \n".into(), true),
        (utf16.collect(), true),
        ("correct\nhorse".into(), false),
        (vec![0xff; 32], false),
    ] {
        let keyring = key(&secret).unwrap().keyring(&[7; 16]);
        assert_eq!(keyring.decrypt(b"page", &mut record()), is_right.then_some(&b"text"[..]));
    }
    assert!(key("x".repeat(MAX_BYTES) + "\r\n").is_ok());
    for refused in ["", "1234567\n", &"x".repeat(MAX_BYTES + 1)] {
        assert!(matches!(key(refused), Err(Error::InvalidRequest { .. })));
    }
}

#[test]
fn a_changed_record_or_context_is_refused() {
    let keyring = key("correct\nh\u{f6}rse").unwrap().keyring(&[7; 16]);
    assert_eq!(keyring.decrypt(b"other", &mut record()), None);
    for at in 0..record().len() {
        let mut changed = record();
        changed[at] ^= 1;
        assert_eq!(keyring.decrypt(b"page", &mut changed), None, "byte {at}");
        assert_eq!(keyring.decrypt(b"page", &mut record()[..at]), None, "cut at {at}");
    }
}

#[test]
fn a_temporary_file_is_read_at_any_place_and_only_through_its_handle() {
    let (env, path) = (Env::memory().with_algorithms(ALGORITHMS), Path::new("/spill"));
    let file = env.create_private_file(path).unwrap();
    let text = format!("{:?}", (0..30_000).collect::<Vec<_>>()).into_bytes();
    let ends = [0, 1, 16_383, 16_384, 16_385, 65_536, text.len()];
    for (done, part) in ends.windows(2).enumerate() {
        file.write_at(&text[part[0]..part[1]], part[0] as u64).unwrap();
        for from in &ends[..=done] {
            let mut read = vec![0; part[1] - from];
            file.read_exact_at(&mut read, *from as u64).unwrap();
            assert!(read == text[*from..part[1]], "from {from} of {}", part[1]);
        }
    }
    assert!(file.write_at(b"again", 0).is_err());

    let raw = env.disk().open(path, OpenMode::Write).unwrap();
    let mut stored = vec![0; 100_000];
    raw.read_exact_at(&mut stored, 0).unwrap();
    assert!(!String::from_utf8_lossy(&stored).contains("1000, 1001"));
    raw.write_at(&[!stored[99]], 99).unwrap();
    assert!(file.read_exact_at(&mut [0], 0).is_err());
}
