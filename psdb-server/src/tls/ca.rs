//! The CA in a directory, which signs certificates: `ca.pem` and `ca-key.pem`.
//!
//! | the directory has | what happens |
//! |---|---|
//! | neither file | a new CA is made |
//! | both files | they are used, whichever program made them |
//! | one file | it is refused |
//!
//! A peer finds the CA of a certificate by the exact bytes of its name. rcgen cannot write
//! every name, such as one with two `DC` parts. So it only drafts a certificate. This module copies
//! the name into the draft, and signs that.
//!
//! Invariants:
//! 1. Neither file is ever replaced. Running nodes load `ca.pem` when it changes.
//! 2. A node that trusts `ca.pem` accepts each certificate that [`CertificateAuthority::sign`]
//!    returns.
//! 3. Only a certificate that this CA has signed is renewed.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the methods of yasna's readers are not general enough in their lifetimes"
)]

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use psdb::internal::tls::{Validity, provider, read_authorities, read_expiry, read_private_key};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, PublicKeyData, SignatureAlgorithm, SigningKey,
};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::Signer;
use tokio_rustls::rustls::{RootCertStore, SignatureScheme};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, Tag};

use super::replacement::not_written;
use crate::exit::ExitError;

/// The file with the certificate of the CA.
pub(super) const CERTIFICATE_FILE: &str = "ca.pem";
/// The file with its private key.
pub(super) const KEY_FILE: &str = "ca-key.pem";
/// How much earlier than now certificates begin, for machines whose clocks are behind.
pub(super) const CLOCK_MARGIN: Duration = Duration::from_hours(1);
/// How long a new CA is valid.
const VALIDITY: Duration = Duration::from_hours(3_650 * 24);

/// The positions of fields in the signed part of a certificate of version 3 (RFC 5280, 4.1).
const SERIAL_NUMBER: usize = 1;
const ISSUER: usize = 3;
const DATES: usize = 4;
const SUBJECT: usize = 5;
const PUBLIC_KEY: usize = 6;

/// The object identifiers of extensions (RFC 5280, 4.2.1).
const KEY_IDENTIFIER: [u64; 4] = [2, 5, 29, 14];
const KEY_USAGE: [u64; 4] = [2, 5, 29, 15];
const ALTERNATIVE_NAMES: [u64; 4] = [2, 5, 29, 17];
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
/// The bit `keyCertSign` in the first byte of a key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;
/// The tags of the alternative names that are hosts.
const DNS_NAME: u64 = 2;
const IP_ADDRESS: u64 = 7;

/// A CA that can sign.
pub(super) struct CertificateAuthority {
    certificate: Certificate,
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    /// Checks certificates as a node does that trusts only this CA.
    verifier: Arc<dyn ClientCertVerifier>,
    /// A time at which each new certificate is valid, even one of 0 days.
    opened_at: UnixTime,
    validity: Option<Validity>,
}

impl CertificateAuthority {
    /// Opens the CA in this directory, or creates one if the directory has neither file.
    pub(super) fn open(directory: &Path) -> Result<CertificateAuthority, ExitError> {
        let certificate_file = directory.join(CERTIFICATE_FILE);
        let key_file = directory.join(KEY_FILE);
        let shown = directory.display();
        match (is_there(&certificate_file)?, is_there(&key_file)?) {
            (true, true) => {}
            (false, false) => create(&certificate_file, &key_file)?,
            (true, false) => {
                return Err(ExitError::configuration(format!(
                    "{shown} has the CA {CERTIFICATE_FILE}, but not its key {KEY_FILE}; put \
                     the key back, or choose another directory for a new CA"
                )));
            }
            (false, true) => {
                return Err(ExitError::configuration(format!(
                    "{shown} has the key {KEY_FILE}, but not its CA {CERTIFICATE_FILE}; copy \
                     it from a node, or choose another directory for a new CA"
                )));
            }
        }
        CertificateAuthority::read(&certificate_file, &key_file).map_err(ExitError::configuration)
    }

    fn read(certificate_file: &Path, key_file: &Path) -> Result<CertificateAuthority, String> {
        let (shown, shown_key) = (certificate_file.display(), key_file.display());
        // Nodes must be able to read the whole file.
        read_authorities(certificate_file)?;

        let key = read_private_key(key_file)?;
        let unsupported = || format!("the key in {shown_key} cannot sign certificates");
        let algorithms = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let signer_for = |(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm));
        let (signer, algorithm) =
            algorithms.into_iter().find_map(signer_for).ok_or_else(unsupported)?;

        // The file may have several CAs, such as an old one and a new one.
        let public_key = key.public_key().ok_or_else(unsupported)?;
        let all = CertificateDer::pem_file_iter(certificate_file)
            .map_err(|error| format!("{shown}: {error}"))?;
        let (certificate, der) = all
            .flatten()
            .filter_map(|der| Some((Certificate::read(&der).ok()?, der)))
            .find(|(certificate, _)| certificate.public_key == public_key.as_ref())
            .ok_or_else(|| format!("the key in {shown_key} does not belong to {shown}"))?;
        if !certificate.may_sign {
            return Err(format!(
                "{shown} may not sign certificates; a CA needs CA:TRUE, and keyCertSign if \
                 it has a key usage"
            ));
        }

        let validity = Validity::of(&der);
        let mut trusted = RootCertStore::empty();
        trusted.add(der).map_err(|error| format!("{shown}: {error}"))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(trusted.into(), provider())
            .build()
            .map_err(|error| format!("{shown}: {error}"))?;

        let opened_at = UnixTime::now();
        if read_expiry(certificate_file)? < opened_at {
            return Err(format!("a certificate in {shown} has expired; renew or remove it"));
        }
        Ok(CertificateAuthority { certificate, signer, algorithm, verifier, opened_at, validity })
    }

    /// Returns a warning if this CA expires in less than `days` days.
    pub(super) fn warning_for(&self, days: u32) -> Option<String> {
        let seconds = self.validity?.not_after.as_secs().saturating_sub(self.opened_at.as_secs());
        let left = seconds.div_ceil(Duration::from_hours(24).as_secs());
        (left < u64::from(days)).then(|| {
            format!(
                "Warning: the CA ({CERTIFICATE_FILE}) expires within {left} days, before \
                 these certificates. Clients may refuse them from then on.\n"
            )
        })
    }

    /// Returns a certificate for `key`, as PEM.
    pub(super) fn sign(
        &self,
        params: CertificateParams,
        key: &KeyPair,
    ) -> Result<String, ExitError> {
        let (fields, algorithm) = self.draft(params, key)?;
        self.finish(&fields, algorithm)
    }

    /// Whether this is a certificate of a node or a client that this CA has signed. It may
    /// have expired.
    pub(super) fn has_signed(&self, certificate: &CertificateDer<'_>) -> bool {
        Validity::of(certificate).is_some_and(|dates| {
            self.verifier.verify_client_cert(certificate, &[], dates.not_before).is_ok()
        })
    }

    /// Returns the same certificate with the dates of `params` and a new serial number, as PEM.
    /// [`CertificateAuthority::has_signed`] must have accepted it.
    pub(super) fn renew(
        &self,
        certificate: &CertificateDer<'_>,
        params: CertificateParams,
    ) -> Result<String, ExitError> {
        let [signed, ..] = parts(certificate).map_err(not_made)?;
        let mut fields = elements(&signed).map_err(not_made)?;

        // rcgen derives the serial number from the key, so the draft gets a random one.
        let (draft, algorithm) = self.draft(params, &KeyPair::generate().map_err(not_made)?)?;
        fields[SERIAL_NUMBER..=DATES].clone_from_slice(&draft[SERIAL_NUMBER..=DATES]);
        self.finish(&fields, algorithm)
    }

    /// The fields of a certificate, and the algorithm of its signature, each as DER.
    fn draft(
        &self,
        mut params: CertificateParams,
        key: &KeyPair,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), ExitError> {
        let mut issuer = CertificateParams::default();
        let identifier = self.certificate.key_identifier.clone();
        params.use_authority_key_identifier_extension = identifier.is_some();
        issuer.key_identifier_method = KeyIdMethod::PreSpecified(identifier.unwrap_or_default());
        let issuer = Issuer::new(issuer, Unsigned(self.algorithm));
        let draft = params.signed_by(key, &issuer).map_err(not_made)?;

        let [signed, algorithm, _] = parts(draft.der()).map_err(not_made)?;
        let mut fields = elements(&signed).map_err(not_made)?;
        fields[ISSUER].clone_from(&self.certificate.subject);
        Ok((fields, algorithm))
    }

    /// Signs the fields of a certificate, and returns it as PEM.
    fn finish(&self, fields: &[Vec<u8>], algorithm: Vec<u8>) -> Result<String, ExitError> {
        let signed = sequence(fields);
        let signature = self.signer.sign(&signed).map_err(not_made)?;
        let signature = yasna::construct_der(|writer| {
            writer.write_bitvec_bytes(&signature, 8 * signature.len());
        });
        let certificate = CertificateDer::from(sequence(&[signed, algorithm, signature]));

        // A CA may be limited to some names.
        self.verifier.verify_client_cert(&certificate, &[], self.opened_at).map_err(|error| {
            ExitError::configuration(format!(
                "nodes that trust {CERTIFICATE_FILE} would refuse the new certificate: {error}"
            ))
        })?;

        let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        Ok(pem::encode_config(&pem::Pem::new("CERTIFICATE", certificate.to_vec()), lines))
    }
}

/// What is needed of the certificate of a CA.
struct Certificate {
    /// Its name, as DER.
    subject: Vec<u8>,
    /// Its public key with the algorithm, as DER.
    public_key: Vec<u8>,
    key_identifier: Option<Vec<u8>>,
    may_sign: bool,
}

impl Certificate {
    fn read(der: &[u8]) -> ASN1Result<Certificate> {
        let [signed, ..] = parts(der)?;
        let fields = elements(&signed)?;
        let field = |at: usize| fields.get(at).cloned().ok_or(ASN1Error::new(ASN1ErrorKind::Eof));

        // The extensions are the last field, if there are any.
        let extensions = fields.last().and_then(|last| extensions(last).ok()).unwrap_or_default();
        let extension = |wanted: [u64; 4]| {
            extensions.iter().find(|(id, _)| *id == wanted).map(|(_, value)| value.as_slice())
        };
        let key_identifier = extension(KEY_IDENTIFIER)
            .map(|value| yasna::parse_der(value, |reader| reader.read_bytes()))
            .transpose()?;

        let constraints = extension(BASIC_CONSTRAINTS).map(elements).transpose()?;
        let yes = yasna::encode_der(&true);
        let is_ca = constraints.is_some_and(|fields| fields.first() == Some(&yes));
        let usage = extension(KEY_USAGE)
            .map(|value| yasna::parse_ber(value, |reader| reader.read_bitvec_bytes()));
        let is_allowed = usage.transpose()?.is_none_or(|(bits, _)| {
            bits.first().is_some_and(|bits| bits & SIGNS_CERTIFICATES != 0)
        });

        Ok(Certificate {
            subject: field(SUBJECT)?,
            public_key: field(PUBLIC_KEY)?,
            key_identifier,
            may_sign: is_ca && is_allowed,
        })
    }
}

/// Stands for the key of the CA in a draft.
struct Unsigned(&'static SignatureAlgorithm);

impl PublicKeyData for Unsigned {
    fn der_bytes(&self) -> &[u8] {
        &[]
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0
    }
}

impl SigningKey for Unsigned {
    fn sign(&self, _message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}

/// The hosts and IP addresses that a certificate names; `None` if its names cannot be read.
pub(super) fn hosts_in(certificate: &[u8]) -> Option<Vec<String>> {
    let [signed, ..] = parts(certificate).ok()?;
    let extensions = extensions(elements(&signed).ok()?.last()?).ok()?;
    let (_, names) = extensions.iter().find(|(id, _)| *id == ALTERNATIVE_NAMES)?;
    let names = yasna::parse_der(names, |reader| {
        reader.collect_sequence_of(|reader| reader.read_tagged_der())
    });

    let host = |name: &yasna::models::TaggedDerValue| match name.tag().tag_number {
        DNS_NAME => String::from_utf8(name.value().to_vec()).ok(),
        IP_ADDRESS => {
            let v4 = <[u8; 4]>::try_from(name.value()).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(name.value()).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    Some(names.ok()?.iter().filter_map(host).collect())
}

/// Whether a file exists. A link counts even if its target is away.
fn is_there(path: &Path) -> Result<bool, ExitError> {
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(ExitError::io(format!("could not read {}: {error}", path.display()))),
    }
}

/// Makes a new CA.
fn create(certificate_file: &Path, key_file: &Path) -> Result<(), ExitError> {
    let mut params = CertificateParams::default();
    params.not_before = (SystemTime::now() - CLOCK_MARGIN).into();
    params.not_after = (SystemTime::now() + VALIDITY).into();
    params.distinguished_name.push(DnType::CommonName, "PSDB authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate().map_err(not_made)?;
    let certificate = params.self_signed(&key).map_err(not_made)?;

    // Another process may be doing the same, so neither file may exist.
    let mut public = OpenOptions::new();
    public.write(true).create_new(true);
    #[cfg_attr(not(unix), allow(unused_mut, reason = "only Unix has modes"))]
    let mut private = public.clone();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut private, 0o600);
    write(&private, key_file, &key.serialize_pem())?;
    write(&public, certificate_file, &certificate.pem())
}

/// Opens a file with these options, and writes `text` to it.
fn write(options: &OpenOptions, path: &Path, text: &str) -> Result<(), ExitError> {
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| not_written(path, &error))
}

/// The failure for a certificate that cannot be made, for example because of a name in it.
pub(super) fn not_made(error: impl std::fmt::Display) -> ExitError {
    ExitError::usage(format!("no certificate could be made: {error}"))
}

/// The signed part of a certificate, the algorithm and the signature, each as DER.
fn parts(certificate: &[u8]) -> ASN1Result<[Vec<u8>; 3]> {
    elements(certificate)?.try_into().map_err(|_| ASN1Error::new(ASN1ErrorKind::Invalid))
}

/// The object identifier and the value of each extension.
fn extensions(field: &[u8]) -> ASN1Result<Vec<(Vec<u64>, Vec<u8>)>> {
    yasna::parse_der(field, |reader| {
        reader.read_tagged(Tag::context(3), |reader| {
            reader.collect_sequence_of(|reader| {
                reader.read_sequence(|reader| {
                    let id = reader.next().read_oid()?;
                    let _is_critical = reader.read_optional(|reader| reader.read_bool())?;
                    Ok((id.components().clone(), reader.next().read_bytes()?))
                })
            })
        })
    })
}

/// The elements of a sequence, each as DER.
fn elements(sequence: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|reader| reader.read_der()))
}

/// The sequence of elements that are DER already.
fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            for element in elements {
                writer.next().write_der(element);
            }
        });
    })
}
