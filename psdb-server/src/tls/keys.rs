//! The certificates and keys of a node, read from files and read again when these change.
//!
//! New connections use the new files, open ones continue. If new files cannot be used, the node
//! goes on with what it has, and says so in its log.
//!
//! Invariant: a node starts only with a certificate that the other nodes accept.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use psdb::tls::{
    HTTP2, TlsDialer, config_for_nodes, explain_certificate, node_name_in, node_uri, provider,
    read_authorities, read_own_certificate,
};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, Error, ServerConfig};

use super::accept::AnyCertificate;
use super::caller::Certificate;
use super::expiry::Expiry;
use super::gate::Gate;
use crate::exit::Failure;
use crate::serve::Callers;

/// How often the files are compared with what was read.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The files of a node, and how strict it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// The authorities of nodes; `None` only for a `dev` cluster, which has no port for nodes.
    pub(crate) authority: Option<PathBuf>,
    /// The authorities of clients; `None` if clients need no certificate.
    pub(crate) client_authority: Option<PathBuf>,
    /// Whether connections without TLS are refused.
    pub(crate) is_required: bool,
}

/// What was read from the files.
pub(super) struct Keys {
    pub(super) for_clients: Arc<ServerConfig>,
    pub(super) for_nodes: Arc<ServerConfig>,
    nodes: Option<Arc<dyn ClientCertVerifier>>,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    dialing: Option<Arc<ClientConfig>>,
    expiry: Expiry,
}

/// The TLS of a node.
pub(crate) struct Tls {
    name: String,
    settings: TlsSettings,
    keys: watch::Sender<Arc<Keys>>,
    /// The configuration for connections to other nodes.
    dialing: Option<watch::Sender<Arc<ClientConfig>>>,
}

impl Tls {
    /// Reads the files of the node called `name`.
    ///
    /// # Errors
    ///
    /// Code 78, with the file that cannot be used.
    pub(crate) fn start(settings: &TlsSettings, name: &str) -> Result<Arc<Tls>, Failure> {
        let keys = Keys::read(settings, name).map_err(Failure::configuration)?;
        let dialing = keys.dialing.clone().map(watch::Sender::new);
        let keys = watch::Sender::new(Arc::new(keys));
        Ok(Arc::new(Tls { name: name.to_owned(), settings: settings.clone(), keys, dialing }))
    }

    /// The keys for new connections.
    pub(super) fn keys(&self) -> Arc<Keys> {
        self.keys.borrow().clone()
    }

    /// The certificate in use that expires first.
    pub(crate) fn expiry(&self) -> Expiry {
        self.keys.borrow().expiry.clone()
    }

    /// The rules for a port.
    pub(crate) fn gate(&self, callers: Callers) -> Gate {
        Gate::Tls {
            callers,
            is_required: self.settings.is_required,
            needs_certificate: self.settings.client_authority.is_some(),
        }
    }

    /// How this node connects to others.
    pub(crate) fn dialer(&self) -> Option<TlsDialer> {
        let dialer = TlsDialer::following(self.dialing.as_ref()?.subscribe());
        Some(if self.settings.is_required { dialer } else { dialer.or_plain() })
    }

    /// Reads the files again whenever they have changed.
    pub(crate) async fn keep_current(self: Arc<Self>) {
        let mut known = self.fingerprint().await;
        let mut failed = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let now = self.fingerprint().await;
            if now == known {
                continue;
            }

            match Keys::read(&self.settings, &self.name) {
                Ok(keys) => {
                    if let (Some(sender), Some(dialing)) = (&self.dialing, &keys.dialing) {
                        sender.send_replace(dialing.clone());
                    }
                    self.keys.send_replace(Arc::new(keys));
                    known = now;
                    failed = None;
                    tracing::info!("new connections use the new certificate");
                }
                // A certificate and its key are two files, so for a moment they may not fit. What
                // is still wrong at the next look is an error.
                Err(reason) if failed.as_ref() == Some(&now) => {
                    tracing::error!(
                        reason,
                        "the new certificate cannot be used; the old one stays"
                    );
                    known = now;
                }
                Err(_) => failed = Some(now),
            }
        }
    }

    /// The content of all files.
    async fn fingerprint(&self) -> Vec<Option<Vec<u8>>> {
        let TlsSettings { cert, key, authority, client_authority, .. } = self.settings.clone();
        let files = [Some(cert), Some(key), authority, client_authority];
        let read = move || files.iter().map(|file| std::fs::read(file.as_deref()?).ok()).collect();
        tokio::task::spawn_blocking(read).await.unwrap_or_default()
    }
}

impl Keys {
    fn read(settings: &TlsSettings, name: &str) -> Result<Keys, String> {
        let certified = read_own_certificate(&settings.cert, &settings.key)?;
        let nodes = settings.authority.as_deref().map(verifier).transpose()?;
        let clients = settings.client_authority.as_deref().map(verifier).transpose()?;
        if let Some(nodes) = &nodes {
            check_own(settings, name, &certified, nodes)?;
        }

        let mut expiry = Expiry::read(&settings.cert)?;
        for authority in settings.authority.iter().chain(&settings.client_authority) {
            expiry = expiry.min(Expiry::read(authority)?);
        }

        let dialing = match &settings.authority {
            Some(file) => {
                Some(config_for_nodes(read_authorities(file)?, certified.clone())?.into())
            }
            None => None,
        };
        Ok(Keys {
            for_clients: server_config(&certified, clients.is_some())?,
            for_nodes: server_config(&certified, true)?,
            nodes,
            clients,
            dialing,
            expiry,
        })
    }

    /// Checks the certificate that the other side has shown.
    pub(super) fn check(&self, callers: Callers, shown: &[CertificateDer<'static>]) -> Certificate {
        let Some((own, others)) = shown.split_first() else { return Certificate::Missing };
        let now = UnixTime::now();
        let checked = |verifier: &Arc<dyn ClientCertVerifier>| {
            verifier.verify_client_cert(own, others, now).map(|_valid| ())
        };

        let as_node = self.nodes.as_ref().map(checked);
        if let (Some(Ok(())), Some(name)) = (&as_node, node_name_in(own)) {
            return Certificate::OfNode(name.into());
        }
        let verdict = match callers {
            Callers::Clients => self.clients.as_ref().map(checked),
            Callers::Nodes => as_node,
        };
        match verdict {
            None => Certificate::Missing,
            Some(Ok(())) => Certificate::OfClient,
            Some(Err(error)) => Certificate::Refused(explain(&error).into()),
        }
    }
}

fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        error => error.to_string(),
    }
}

fn verifier(authorities: &Path) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let roots = Arc::new(read_authorities(authorities)?);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
    verifier.map_err(|error| format!("{}: {error}", authorities.display()))
}

fn server_config(certified: &CertifiedKey, asks: bool) -> Result<Arc<ServerConfig>, String> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = if asks {
        builder.with_client_cert_verifier(Arc::new(AnyCertificate::new()))
    } else {
        builder.with_no_client_auth()
    };
    let mut config =
        builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified.clone())));
    // Prometheus and browsers may use HTTP/1.1.
    config.alpn_protocols = vec![HTTP2.to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Checks the node's own certificate as the other nodes will.
fn check_own(
    settings: &TlsSettings,
    name: &str,
    certified: &CertifiedKey,
    nodes: &Arc<dyn ClientCertVerifier>,
) -> Result<(), String> {
    let file = settings.cert.display();
    let Some((own, others)) = certified.cert.split_first() else {
        return Err(format!("{file} has no certificate"));
    };
    nodes.verify_client_cert(own, others, UnixTime::now()).map_err(|error| {
        format!("other nodes would not accept this one with {file}: {}", explain(&error))
    })?;

    match node_name_in(own) {
        Some(certified) if certified == name => {}
        Some(certified) => {
            return Err(format!(
                "{file} is the certificate of node '{certified}', not of '{name}'"
            ));
        }
        None => {
            let uri = node_uri(name);
            return Err(format!("{file} is not the certificate of a node: it needs the URI {uri}"));
        }
    }
    Ok(())
}
