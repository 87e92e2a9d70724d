//! `TlsCheck`: which connections a port serves.
//!
//! | port | needs |
//! |---|---|
//! | clients, metrics | TLS; a valid certificate, if there is a CA for those of clients |
//! | nodes | TLS, and the certificate of a node |
//!
//! While a cluster changes to TLS (`--tls optional`), connections without TLS are served too.

use http::Request;
use psdb::Error;
use psdb::internal::wire::status;
use tonic::Status;
use tonic::body::Body;

use super::caller::{CallerCertificate, RemoteCaller};
use crate::access::write_refusal;
use crate::serve::Callers;

/// The rules of one port.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TlsCheck {
    /// The node has no certificate: everything is served.
    Open,
    Tls {
        callers: Callers,
        /// Whether connections without TLS are refused.
        is_required: bool,
        /// Whether clients need a certificate.
        needs_certificate: bool,
    },
}

impl TlsCheck {
    /// Why a request from this caller is refused; `None` if it is served.
    pub(crate) fn refusal(self, caller: Option<&RemoteCaller>) -> Option<Error> {
        let TlsCheck::Tls { callers, is_required, needs_certificate } = self else { return None };
        let refuse = |reason: String| Some(Error::Unauthenticated { reason });
        let Some(caller) = caller.filter(|caller| caller.is_encrypted) else {
            let advice = match callers {
                Callers::Clients => "connect with psdbs:// and the CA of the cluster",
                Callers::Nodes => "start the node with --cert, --key and --ca",
            };
            return is_required.then(|| Error::Unauthenticated {
                reason: format!("this port needs TLS: {advice}"),
            });
        };

        #[allow(clippy::match_same_arms, reason = "a line for each case is easier to check")]
        match (&caller.certificate, callers) {
            (CallerCertificate::Refused(reason), _) => {
                refuse(format!("this node does not accept the caller: {reason}"))
            }
            (CallerCertificate::OfNode(_), _) => None,
            (CallerCertificate::OfClient, Callers::Clients) => None,
            (CallerCertificate::Missing, Callers::Clients) if needs_certificate => {
                refuse("this port needs a certificate of the client: use --cert and --key".into())
            }
            (CallerCertificate::Missing, Callers::Clients) => None,
            (CallerCertificate::OfClient | CallerCertificate::Missing, Callers::Nodes) => refuse(
                "this port is for nodes only, whose certificates have a URI psdb://node/NAME"
                    .into(),
            ),
        }
    }

    /// Checks the caller of a gRPC request. The refusal of a client is in the audit log.
    pub(crate) fn check(self, request: &Request<Body>) -> Result<(), Status> {
        let caller: Option<&RemoteCaller> = request.extensions().get();
        let Some(refusal) = self.refusal(caller) else { return Ok(()) };
        if matches!(self, TlsCheck::Tls { callers: Callers::Clients, .. }) {
            let from = caller.and_then(|caller| caller.address);
            write_refusal(request.uri().path(), from, refusal.code().as_str());
        }
        Err(status::from_error(&refusal))
    }
}

#[cfg(test)]
mod tests {
    //! Proves which callers each port serves.

    use super::*;

    #[test]
    fn each_port_has_its_callers() {
        let encrypted = |certificate| RemoteCaller {
            is_encrypted: true,
            certificate,
            ..RemoteCaller::plain(None)
        };
        let callers = [
            ("plain", RemoteCaller::plain(None)),
            ("no certificate", encrypted(CallerCertificate::Missing)),
            ("wrong", encrypted(CallerCertificate::Refused("it has expired".into()))),
            ("client", encrypted(CallerCertificate::OfClient)),
            ("node", encrypted(CallerCertificate::OfNode("m1".into()))),
        ];
        let clients = Callers::Clients;
        let tls = |callers, is_required, needs_certificate| TlsCheck::Tls {
            callers,
            is_required,
            needs_certificate,
        };

        for (tls_check, served) in [
            (TlsCheck::Open, &["plain", "no certificate", "wrong", "client", "node"][..]),
            (tls(clients, true, false), &["no certificate", "client", "node"]),
            (tls(clients, true, true), &["client", "node"]),
            (tls(clients, false, true), &["plain", "client", "node"]),
            (tls(Callers::Nodes, true, false), &["node"]),
            (tls(Callers::Nodes, false, false), &["plain", "node"]),
        ] {
            let passed =
                callers.iter().filter(|(_, caller)| tls_check.refusal(Some(caller)).is_none());
            let passed: Vec<_> = passed.map(|(name, _)| *name).collect();
            assert_eq!(passed, served, "{tls_check:?}");
        }
    }
}
