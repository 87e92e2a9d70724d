//! The certificates and keys of a node, read from files, and read again when these change or on
//! SIGHUP.
//!
//! New connections use the new files, open ones continue. If new files cannot be used, the node
//! goes on with what it has, says so in its log once, and keeps trying them: they may be from a
//! machine whose clock is ahead.
//!
//! Invariant: a node starts only with a certificate that the other nodes accept.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use psdb::Address;
use psdb::protocol::{Finding, Symptom};
use psdb::tls::{
    HTTP2, TlsDialer, config_for_nodes, explain_certificate, node_name_in, node_uri, provider,
    read_authorities, read_own_certificate, read_validities, server_name,
};
use tokio::sync::watch;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, Error, ServerConfig};

use super::accept::AnyCertificate;
use super::caller::Certificate;
use super::expiry::Expiry;
use super::gate::Gate;
use crate::exit::Failure;
use crate::serve::Callers;
use crate::signals;

/// How often the files are compared with what was read.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Public authorities issue neither `clientAuth` nor URIs.
const ADVICE: &str = " (a certificate of a public authority belongs in --listen-cert)";

/// The files of a node, and how strict it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// What clients are shown instead of `cert`.
    pub(crate) for_clients: Option<ListenCertificate>,
    /// The authorities of nodes; `None` only for a `dev` cluster, which has no port for nodes.
    pub(crate) authority: Option<PathBuf>,
    /// The authorities of clients; `None` if clients need no certificate.
    pub(crate) client_authority: Option<PathBuf>,
    /// Whether connections without TLS are refused.
    pub(crate) is_required: bool,
}

/// A separate certificate for the ports of clients, which any authority may have signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenCertificate {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// The address at which clients are told to reach this node.
    pub(crate) advertised: Address,
}

/// The content of all files; `None` for one that cannot be read.
type Contents = Vec<Option<Vec<u8>>>;

/// Why the files cannot be used.
enum Unusable {
    /// A certificate in this file is not valid yet.
    Early(PathBuf),
    Wrong(String),
}

/// What was read from the files.
pub(super) struct Keys {
    pub(super) for_clients: Arc<ServerConfig>,
    pub(super) for_nodes: Arc<ServerConfig>,
    nodes: Option<Arc<dyn ClientCertVerifier>>,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    dialing: Option<Arc<ClientConfig>>,
    expiries: Vec<Expiry>,
    /// The warning that the certificate for clients does not name the advertised host.
    wrong_host: Option<Finding>,
    contents: Contents,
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
    /// Reads the files of the node called `name`, and keeps reading them in a task. Waits while a
    /// certificate is not valid yet, since a service manager does not try again after code 78.
    ///
    /// # Errors
    ///
    /// Code 78, with the file that cannot be used. This is also the end of a wait that `stopping`
    /// interrupts.
    pub(crate) async fn start(
        settings: Option<&TlsSettings>,
        name: &str,
        stopping: &watch::Receiver<bool>,
    ) -> Result<Option<Arc<Tls>>, Failure> {
        let Some(settings) = settings else { return Ok(None) };
        let mut has_warned = false;
        let keys = loop {
            match Keys::read(settings, name) {
                Ok(keys) => break keys,
                Err(early @ Unusable::Early(_)) if !*stopping.borrow() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(reason = early.reason(), "the node waits before it starts");
                    }
                    let stopped = signals::stopped(stopping.clone());
                    let _elapsed = tokio::time::timeout(CHECK_INTERVAL, stopped).await;
                }
                Err(unusable) => return Err(Failure::configuration(unusable.reason())),
            }
        };

        let dialing = keys.dialing.clone().map(watch::Sender::new);
        let keys = watch::Sender::new(Arc::new(keys));
        let tls = Arc::new(Tls { name: name.into(), settings: settings.clone(), keys, dialing });
        tokio::spawn(tls.clone().keep_current());
        Ok(Some(tls))
    }

    /// The keys for new connections.
    pub(super) fn keys(&self) -> Arc<Keys> {
        self.keys.borrow().clone()
    }

    /// When the first certificate in use expires, in seconds since 1970.
    pub(crate) fn expiry_seconds(&self) -> Option<u64> {
        self.keys().expiries.iter().map(|expiry| expiry.at_seconds).min()
    }

    /// When the first one should have been renewed.
    pub(crate) fn renewal_seconds(&self) -> Option<u64> {
        self.keys().expiries.iter().map(|expiry| expiry.renewal_seconds).min()
    }

    /// Sentences for the log and for `status`: about the host, and about the next expiry.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let keys = self.keys();
        let now = UnixTime::now().as_secs();
        let expiry = keys.expiries.iter().find_map(|expiry| expiry.warning(now));
        keys.wrong_host.iter().cloned().chain(expiry).collect()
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

    /// Reads the files again on SIGHUP, and while they differ from those in use.
    async fn keep_current(self: Arc<Self>) {
        let mut failed = None;
        let mut reported = None;
        loop {
            let is_asked = tokio::time::timeout(CHECK_INTERVAL, signals::hangup()).await.is_ok();
            let tls = self.clone();
            let read = tokio::task::spawn_blocking(move || {
                let contents = tls.settings.contents();
                let is_due = is_asked || contents != tls.keys().contents;
                is_due.then(|| (contents, Keys::read(&tls.settings, &tls.name)))
            });

            match read.await {
                Ok(Some((_, Ok(keys)))) => {
                    if let (Some(sender), Some(dialing)) = (&self.dialing, &keys.dialing) {
                        sender.send_replace(dialing.clone());
                    }
                    self.keys.send_replace(Arc::new(keys));
                    tracing::info!("new connections use the new certificate");
                }
                // A certificate and its key are two files, so for a moment they may not fit. What
                // is still wrong at the next look is an error.
                Ok(Some((contents, Err(unusable)))) => {
                    let contents = Some(contents);
                    if is_asked || (failed == contents && reported != contents) {
                        let reason = unusable.reason();
                        tracing::error!(
                            reason,
                            "the new certificate cannot be used; the old one stays until it can"
                        );
                        reported.clone_from(&contents);
                    }
                    failed = contents;
                }
                Ok(None) | Err(_) => (failed, reported) = (None, None),
            }
        }
    }
}

impl TlsSettings {
    /// The files with the certificates that this node shows.
    fn own_certificates(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.cert).chain(self.for_clients.as_ref().map(|other| &other.cert))
    }

    /// The files with certificates, also those of authorities.
    fn certificates(&self) -> impl Iterator<Item = &PathBuf> {
        self.own_certificates().chain(&self.authority).chain(&self.client_authority)
    }

    fn contents(&self) -> Contents {
        let files = self.certificates().chain([&self.key]);
        let files = files.chain(self.for_clients.as_ref().map(|other| &other.key));
        files.map(|file| std::fs::read(file).ok()).collect()
    }
}

impl ListenCertificate {
    /// Also returns a warning if clients refuse it at the advertised address. That is no error:
    /// clients of gRPC may know the node by another name.
    fn read(&self) -> Result<(CertifiedKey, Option<Finding>), String> {
        let file = self.cert.display();
        let certified = read_own_certificate(&self.cert, &self.key)?;
        if read_validities(&self.cert)?.first().is_none_or(|own| own.not_after < UnixTime::now()) {
            return Err(format!("the certificate in {file} has expired: renew it"));
        }

        let own = certified.end_entity_cert().and_then(ParsedCertificate::try_from);
        let own = own.map_err(|error| format!("{file}: {error}"))?;
        let host = server_name(&self.advertised);
        let fits = host.is_ok_and(|host| verify_server_name(&own, &host).is_ok());
        let warning = (!fits).then(|| {
            Symptom::Certificate.finding(format!(
                "{file} does not name the host of {}, at which the shell and clients in Rust and \
                 Python reach this node; set --advertise to a host that it names",
                self.advertised
            ))
        });
        Ok((certified, warning))
    }
}

impl Unusable {
    fn reason(self) -> String {
        match self {
            Unusable::Early(file) => {
                format!("a certificate in {} is not valid yet: compare the clocks", file.display())
            }
            Unusable::Wrong(reason) => reason,
        }
    }
}

impl From<String> for Unusable {
    fn from(reason: String) -> Unusable {
        Unusable::Wrong(reason)
    }
}

impl Keys {
    fn read(settings: &TlsSettings, name: &str) -> Result<Keys, Unusable> {
        // First, so that a file that changes meanwhile is read again.
        let contents = settings.contents();
        let certified = read_own_certificate(&settings.cert, &settings.key)?;
        let (shown, wrong_host) = match &settings.for_clients {
            Some(other) => other.read()?,
            None => (certified.clone(), None),
        };
        for file in settings.own_certificates() {
            if read_validities(file)?.iter().any(|dates| dates.not_before > UnixTime::now()) {
                return Err(Unusable::Early(file.clone()));
            }
        }

        let nodes = settings.authority.as_deref().map(verifier).transpose()?;
        let clients = settings.client_authority.as_deref().map(verifier).transpose()?;
        if let Some(nodes) = &nodes {
            check_own(settings, name, &certified, nodes)?;
        }

        let mut expiries = Vec::new();
        for file in settings.certificates() {
            expiries.extend(Expiry::read(file)?);
        }
        expiries.sort_by_key(|expiry| expiry.at_seconds);

        let dialing = match &settings.authority {
            Some(file) => {
                Some(config_for_nodes(read_authorities(file)?, certified.clone())?.into())
            }
            None => None,
        };
        Ok(Keys {
            for_clients: server_config(&shown, clients.is_some())?,
            for_nodes: server_config(&certified, true)?,
            nodes,
            clients,
            dialing,
            expiries,
            wrong_host,
            contents,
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
        format!("other nodes would not accept this one with {file}: {}{ADVICE}", explain(&error))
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
            return Err(format!(
                "{file} is not the certificate of a node: it needs the URI {uri}{ADVICE}"
            ));
        }
    }
    Ok(())
}
