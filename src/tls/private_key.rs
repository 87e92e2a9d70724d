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
pub(super) const SUPPORTED: &str = "RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519";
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
    let what = match CURVES.iter().find(|(_, identifier)| contains(key.secret_der(), identifier)) {
        Some((curve, _)) => format!("uses the curve {curve}, which is not supported"),
        None => "is damaged, or its curve, algorithm or size is not supported".to_owned(),
    };
    Err(format!("the key in {shown} {what}; it must be {SUPPORTED}"))
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
