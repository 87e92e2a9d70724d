//! The URI that makes a certificate that of a node: `psdb://node/NAME`.
//!
//! A host name could not do this: the CA of a cluster may also sign certificates of clients, and a
//! client's certificate must not open the ports for nodes.

use rustls::pki_types::CertificateDer;

/// What comes before the name of the node.
const PREFIX: &str = "psdb://node/";

/// The alternative name in the certificate of a node.
pub fn node_uri(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// The name of the node that a certificate is for; `None` if it is that of a client.
pub fn node_name_in(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let name = certificate.valid_uri_names().find_map(|uri| uri.strip_prefix(PREFIX))?;
    (!name.is_empty()).then(|| name.to_owned())
}
