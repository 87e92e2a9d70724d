//! Reads a private key from a PEM file, and says why one cannot be used.
//!
//! Invariant: no error has a part of the file.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::SigningKey;

use super::provider;

/// The keys that the cryptography of this program has.
pub(super) const SUPPORTED: &str = "RSA of 2048, 3072 or 4096 bits, P-256, P-384 or Ed25519";
const RSA_BITS: [usize; 3] = [2_048, 3_072, 4_096];
/// What marks an encrypted key: the label of PKCS #8, and the header of the older formats.
const ENCRYPTED: [&[u8]; 2] = [b"BEGIN ENCRYPTED PRIVATE KEY", b"Proc-Type: 4,ENCRYPTED"];
/// Curves that OpenSSL offers and that are not supported, with their object identifiers as DER.
const CURVES: [(&str, &[u8]); 8] = [
    ("P-192", b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x01"),
    ("P-224", b"\x06\x05\x2b\x81\x04\x00\x21"),
    ("P-521", b"\x06\x05\x2b\x81\x04\x00\x23"),
    ("secp256k1", b"\x06\x05\x2b\x81\x04\x00\x0a"),
    ("brainpoolP256r1", b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x07"),
    ("brainpoolP384r1", b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0b"),
    ("brainpoolP512r1", b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0d"),
    ("Ed448", b"\x06\x03\x2b\x65\x71"),
];

/// Reads the first private key in a file.
///
/// # Errors
///
/// A sentence that names the file, when it has no key, an encrypted one, or one of a kind that is
/// not supported.
pub fn read_private_key(path: &Path) -> Result<Arc<dyn SigningKey>, String> {
    let shown = path.display();
    let text = std::fs::read(path).map_err(|error| format!("could not read {shown}: {error}"))?;
    let key = PrivateKeyDer::from_pem_slice(&text).ok();
    if let Some(Ok(key)) =
        key.as_ref().map(|key| provider().key_provider.load_private_key(key.clone_key()))
    {
        return Ok(key);
    }

    if ENCRYPTED.iter().any(|mark| contains(&text, mark)) {
        return Err(format!(
            "the key in {shown} is encrypted with a password; decrypt it with `openssl pkey -in \
             {shown} -out FILE`, and let only its owner read that file"
        ));
    }
    let key = key.ok_or_else(|| format!("{shown} has no private key in PEM"))?;
    let what = flaw_of(key.secret_der());
    Err(format!("the key in {shown} {what}; it must be {SUPPORTED}"))
}

/// What is wrong with a key, as DER, that could not be loaded.
fn flaw_of(key: &[u8]) -> String {
    if let Some((curve, _)) = CURVES.iter().find(|(_, identifier)| contains(key, identifier)) {
        return format!("uses the curve {curve}, which is not supported");
    }
    match rsa_bits(key).filter(|bits| !RSA_BITS.contains(bits)) {
        Some(bits) => format!("is RSA of {bits} bits, a size that is not supported"),
        None => "is damaged, or its curve, algorithm or size is not supported".to_owned(),
    }
}

/// The size of an RSA key. It begins with two integers, the version 0 and the modulus (RFC 8017,
/// A.1.2), and PKCS #8 puts a header before them.
fn rsa_bits(key: &[u8]) -> Option<usize> {
    const BEGINNING: [u8; 4] = [2, 1, 0, 2];
    let at = key.windows(BEGINNING.len()).position(|bytes| bytes == BEGINNING)?;
    let (length, first) = match key[at + BEGINNING.len()..] {
        [0x82, high, low, first, ..] => (u16::from_be_bytes([high, low]), first),
        [0x81, length, first, ..] | [length @ 0..=0x7f, first, ..] => (length.into(), first),
        _ => return None,
    };
    (8 * usize::from(length)).checked_sub(first.leading_zeros() as usize)
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
