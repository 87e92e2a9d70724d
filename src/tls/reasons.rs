//! Says in plain words why a connection with TLS was refused, and what to do.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::private_key::SUPPORTED;

/// Why a connection could not begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFailure {
    /// The reason, in plain words.
    pub reason: String,
    /// Whether one of the two sides has refused the other. Otherwise it could not be reached.
    pub is_refusal: bool,
}

impl From<&io::Error> for TlsFailure {
    fn from(error: &io::Error) -> TlsFailure {
        match tls_error(error) {
            Some(tls) => TlsFailure { reason: explain(tls), is_refusal: true },
            None => TlsFailure { reason: error.to_string(), is_refusal: false },
        }
    }
}

/// Whether the other side has answered, but not with TLS.
pub(super) fn is_without_tls(error: &io::Error) -> bool {
    let without = Error::InvalidMessage(InvalidMessage::InvalidContentType);
    tls_error(error) == Some(&without)
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
}

fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it answers without TLS: connect without TLS, or switch it on there".into()
        }
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::PeerIncompatible(_) => {
            format!(
                "the two sides have no version of TLS in common, 1.2 or 1.3 is needed ({error})"
            )
        }
        error => error.to_string(),
    }
}

/// The reason why a certificate is not accepted.
pub fn explain_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired: renew it".into()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet: compare the clocks".into()
        }
        // Two CAs may have the same name, and then only the signature is wrong.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is not from a CA that this side trusts".into()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate is for another purpose: a node's needs serverAuth and clientAuth"
                .into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "its certificate is not for {}, only for {}",
            expected.to_str(),
            if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") }
        ),
        CertificateError::NotValidForName => "its certificate is for another name".into(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => format!(
            "its certificate is signed with a curve or an algorithm that is not supported: the \
             key of a CA must be {SUPPORTED}"
        ),
        error => format!("its certificate is not valid: {error}"),
    }
}

fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateExpired => "this side's certificate has expired".into(),
        AlertDescription::UnknownCA => "it does not trust the CA of this side".into(),
        AlertDescription::CertificateRequired => "it needs a certificate of this side".into(),
        AlertDescription::BadCertificate => "it does not accept this side's certificate".into(),
        AlertDescription::ProtocolVersion => "it has another version of TLS".into(),
        alert => format!("{alert:?}"),
    }
}

/// The text of an error with all its sources, since only these say what happened.
pub(crate) fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        // tidy-allow(error-text): this only avoids showing a cause twice
        if !text.ends_with(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}
