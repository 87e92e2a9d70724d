//! Reads certificates from PEM files.
//!
//! Invariant: what these functions return can be used. A certificate that no client would accept is
//! an error that names the file and says what to do.

use std::path::Path;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;

use super::read_private_key;

/// The first and the last moment at which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first moment.
    pub not_before: UnixTime,
    /// The last moment.
    pub not_after: UnixTime,
}

impl Validity {
    /// The dates of a certificate; `None` if they cannot be read.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Validity> {
        // The library reports these times only in the errors of checks that come too early or late.
        let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
        let refusal = |time| {
            let usage = webpki::KeyUsage::server_auth();
            certificate.verify_for_usage(&[], &[], &[], time, usage, None, None).err()
        };

        let never = UnixTime::since_unix_epoch(Duration::MAX);
        let webpki::Error::CertExpired { not_after, .. } = refusal(never)? else { return None };
        let epoch = UnixTime::since_unix_epoch(Duration::ZERO);
        let not_before = match refusal(epoch) {
            Some(webpki::Error::CertNotValidYet { not_before, .. }) => not_before,
            _ => epoch,
        };
        Some(Validity { not_before, not_after })
    }
}

/// Reads a certificate, with the certificates between it and its CA, and its private key.
///
/// # Errors
///
/// A sentence that names the file, when one cannot be read, when the certificate is not of version
/// 3, or when the key cannot be used or belongs to another certificate.
pub fn read_own_certificate(cert: &Path, key: &Path) -> Result<CertifiedKey, String> {
    let certified = CertifiedKey::new(read_certificates(cert)?, read_private_key(key)?);
    certified.keys_match().map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            format!("the key in {} does not belong to {}", key.display(), cert.display())
        }
        error => format!("{} and {} cannot be used: {error}", cert.display(), key.display()),
    })?;
    Ok(certified)
}

/// Reads the certificates of the CAs that may sign the other side's certificate.
///
/// # Errors
///
/// A sentence that names the file.
pub fn read_authorities(path: &Path) -> Result<RootCertStore, String> {
    let mut authorities = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        authorities
            .add(certificate)
            .map_err(|error| format!("{} has no certificate to trust: {error}", path.display()))?;
    }
    Ok(authorities)
}

/// The CAs that the operating system trusts.
///
/// # Errors
///
/// A sentence that says what to do, when the system has none.
pub fn system_authorities() -> Result<RootCertStore, String> {
    let mut authorities = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    // Systems may have old certificates that cannot be used; the others are enough.
    let _added = authorities.add_parsable_certificates(found.certs);
    if authorities.is_empty() {
        return Err("this system has no CAs; name the file with that of the cluster".into());
    }
    Ok(authorities)
}

/// The earliest time at which one of the certificates in a file expires.
///
/// # Errors
///
/// A sentence that names the file.
pub fn read_expiry(path: &Path) -> Result<UnixTime, String> {
    let ends = read_validities(path)?.into_iter().map(|validity| validity.not_after);
    ends.min().ok_or_else(|| format!("{} has no certificate with valid dates", path.display()))
}

/// The dates of the certificates in a file, as far as they can be read.
///
/// # Errors
///
/// A sentence that names the file.
pub fn read_validities(path: &Path) -> Result<Vec<Validity>, String> {
    Ok(read_certificates(path)?.iter().filter_map(Validity::of).collect())
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let unreadable = |error| format!("{} has no certificate in PEM: {error}", path.display());
    let found = CertificateDer::pem_file_iter(path).map_err(unreadable)?;
    let found = found.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    if found.is_empty() {
        return Err(format!("{} has no certificate in PEM", path.display()));
    }

    for certificate in &found {
        match webpki::EndEntityCert::try_from(certificate) {
            Ok(_) => {}
            Err(webpki::Error::UnsupportedCertVersion) => {
                return Err(format!(
                    "{} has a certificate of X.509 version 1 or 2, which cannot name hosts; make \
                     one of version 3, for example with `psdb-server certs`",
                    path.display()
                ));
            }
            Err(error) => {
                return Err(format!("{} has a damaged certificate: {error}", path.display()));
            }
        }
    }
    Ok(found)
}
