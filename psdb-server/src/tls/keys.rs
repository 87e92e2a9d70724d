//! The certificates and keys of a node, read from files, and read again when these change or on
//! SIGHUP.
//!
//! New connections use the new files, open ones continue. If new files cannot be used, the node
//! goes on with what it has, reports that in its log, in `status` and in a metric, and keeps trying
//! them: they may be from a machine whose clock is ahead.
//!
//! Invariant: a node starts only with a certificate that the other nodes accept.
//!
//! **See also:** `parts`, which checks the files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use psdb::Address;
use psdb::internal::protocol::{Finding, Symptom};
use psdb::internal::tls::{TlsDialer, node_name_in};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

use super::caller::CallerCertificate;
use super::check::TlsCheck;
use super::expiry::CertificateExpiry;
use super::parts::{
    ClientCa, LoadedTlsFiles, NodeCertificate, PublicCertificate, Unusable, explain,
};
use crate::exit::ExitError;
use crate::serve::Callers;
use crate::signals;

/// How often the files are compared with what was read.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The files of a node, and how strict it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// What clients are shown instead of `cert`.
    pub(crate) for_clients: Option<ListenCertificate>,
    /// The CAs of nodes; `None` only for a `dev` cluster, which has no port for nodes.
    pub(crate) ca: Option<PathBuf>,
    /// The CAs of clients; `None` if clients need no certificate.
    pub(crate) client_ca: Option<PathBuf>,
    /// Whether connections without TLS are refused.
    pub(crate) is_required: bool,
}

/// A separate certificate for the ports of clients, which any CA may have signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenCertificate {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// The address at which clients are told to reach this node.
    pub(crate) advertised: Address,
}

/// What was read from the files.
#[derive(Clone)]
pub(super) struct TlsKeys {
    own: LoadedTlsFiles<NodeCertificate>,
    public: LoadedTlsFiles<Option<PublicCertificate>>,
    clients: LoadedTlsFiles<ClientCa>,
}

/// The TLS of a node.
pub(crate) struct Tls {
    name: String,
    settings: TlsSettings,
    keys: watch::Sender<Arc<TlsKeys>>,
    /// The configuration for connections to other nodes.
    dialing: Option<watch::Sender<Arc<ClientConfig>>>,
    /// Why changed files are not in use.
    refusals: watch::Sender<Vec<String>>,
}

impl Tls {
    /// Reads the files of the node called `name`, and keeps reading them in a task. Waits while a
    /// certificate is not valid yet, since a service manager does not try again after code 78.
    ///
    /// # Errors
    ///
    /// Code 78, with the file that cannot be used. Code 0 if `stopping` ends the wait.
    pub(crate) async fn start(
        settings: Option<&TlsSettings>,
        name: &str,
        stopping: &watch::Receiver<bool>,
    ) -> Result<Option<Arc<Tls>>, ExitError> {
        let Some(settings) = settings else { return Ok(None) };
        let keys = TlsKeys::wait_for(settings, name, stopping).await?;
        let tls = Arc::new(Tls {
            name: name.into(),
            settings: settings.clone(),
            dialing: keys.own.part.dialing.clone().map(watch::Sender::new),
            keys: watch::Sender::new(Arc::new(keys)),
            refusals: watch::Sender::default(),
        });
        tokio::spawn(tls.clone().keep_current());
        Ok(Some(tls))
    }

    /// The keys for new connections.
    pub(super) fn keys(&self) -> Arc<TlsKeys> {
        self.keys.borrow().clone()
    }

    /// When the first certificate in use expires, in seconds since 1970.
    pub(crate) fn expiry_seconds(&self) -> Option<u64> {
        self.keys().expiries().map(|expiry| expiry.at_seconds).min()
    }

    /// When the first one should have been renewed.
    pub(crate) fn renewal_seconds(&self) -> Option<u64> {
        self.keys().expiries().map(|expiry| expiry.renewal_seconds).min()
    }

    /// Whether a certificate that this node shows has expired, so that new connections fail.
    pub(crate) fn has_expired(&self) -> bool {
        self.keys().end() < UnixTime::now()
    }

    /// Whether files have changed and cannot be used.
    pub(crate) fn has_refused_files(&self) -> bool {
        !self.refusals.borrow().is_empty()
    }

    /// Sentences for the log and for `status`: about the host, the next expiry, and refused files.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let keys = self.keys();
        let wrong_host = keys.public.part.as_ref().and_then(|public| public.wrong_host.clone());

        let now = UnixTime::now().as_secs();
        let due = keys.expiries().filter(|expiry| expiry.renewal_seconds <= now);
        let expiry = due.min_by_key(|expiry| expiry.at_seconds).and_then(|next| next.warning(now));

        let refusals = self.refusals.borrow();
        let refused = refusals.iter().map(|reason| {
            // The sentence of this symptom begins with "a certificate in".
            Symptom::Certificate.finding(format!("use was not replaced: {reason}"))
        });
        wrong_host.into_iter().chain(expiry).chain(refused).collect()
    }

    /// The rules for a port.
    pub(crate) fn tls_check(&self, callers: Callers) -> TlsCheck {
        TlsCheck::Tls {
            callers,
            is_required: self.settings.is_required,
            needs_certificate: self.settings.client_ca.is_some(),
        }
    }

    /// How this node connects to others.
    pub(crate) fn dialer(&self) -> Option<TlsDialer> {
        let dialer = TlsDialer::following(self.dialing.as_ref()?.subscribe());
        Some(if self.settings.is_required { dialer } else { dialer.or_plain() })
    }

    /// Reads the files again on SIGHUP, and while they differ from those in use.
    async fn keep_current(self: Arc<Self>) {
        let mut failed = Vec::new();
        loop {
            let is_asked = tokio::time::timeout(CHECK_INTERVAL, signals::hangup()).await.is_ok();
            let tls = self.clone();
            let reloaded = tokio::task::spawn_blocking(move || tls.reload(is_asked, &failed));
            failed = reloaded.await.unwrap_or_default();
        }
    }

    /// Replaces each part whose new files can be used. Returns why the others cannot; `failed` is
    /// the result of the last call.
    fn reload(&self, is_asked: bool, failed: &[String]) -> Vec<String> {
        let Tls { name, settings, .. } = self;
        let mut keys = TlsKeys::clone(&self.keys());
        let results = [
            ("--cert", keys.own.reload(settings, name, is_asked)),
            ("--listen-cert", keys.public.reload(settings, name, is_asked)),
            ("--client-ca", keys.clients.reload(settings, name, is_asked)),
        ];
        if let (Some(sender), Some(dialing)) = (&self.dialing, &keys.own.part.dialing) {
            sender.send_replace(dialing.clone());
        }
        self.keys.send_replace(Arc::new(keys));

        let mut reasons = Vec::new();
        for (option, result) in results {
            match result {
                Ok(false) => {}
                Ok(true) => tracing::info!(option, "new connections use the new certificate"),
                Err(unusable) => reasons.push(unusable.to_string()),
            }
        }

        // A certificate and its key are two files, so for a moment they may not fit. What is still
        // wrong at the next look is an error.
        let mut lasting = reasons.clone();
        lasting.retain(|reason| is_asked || failed.contains(reason));
        let reported = self.refusals.send_replace(lasting.clone());
        for reason in lasting.iter().filter(|reason| is_asked || !reported.contains(reason)) {
            tracing::error!(
                reason,
                "the new certificate cannot be used; the old one stays until it can"
            );
        }
        reasons
    }
}

impl TlsKeys {
    fn read(settings: &TlsSettings, name: &str) -> Result<TlsKeys, Unusable> {
        let clients = LoadedTlsFiles::read(settings, name)?;
        match (LoadedTlsFiles::read(settings, name), LoadedTlsFiles::read(settings, name)) {
            // Waiting for one certificate does not repair the other.
            (Err(Unusable::Early(_)), Err(unusable)) => Err(unusable),
            (own, public) => Ok(TlsKeys { own: own?, public: public?, clients }),
        }
    }

    /// Reads the files as soon as their certificates are valid. Once the node waits, wrong files do
    /// not end it: they may be half of a copy.
    async fn wait_for(
        settings: &TlsSettings,
        name: &str,
        stopping: &watch::Receiver<bool>,
    ) -> Result<TlsKeys, ExitError> {
        let mut reported = None;
        loop {
            let reason = match TlsKeys::read(settings, name) {
                Ok(keys) => return Ok(keys),
                Err(Unusable::Wrong(reason)) if reported.is_none() => {
                    return Err(ExitError::configuration(reason));
                }
                Err(unusable) => unusable.to_string(),
            };
            if reported.as_ref() != Some(&reason) {
                tracing::warn!(reason, "the node waits before it starts");
                reported = Some(reason);
            }

            tokio::select! {
                biased;
                () = signals::stopped(stopping.clone()) => {
                    let message = "stopped while it waited for its certificate".into();
                    return Err(ExitError { code: 0, message });
                }
                _ = tokio::time::timeout(CHECK_INTERVAL, signals::hangup()) => {}
            }
        }
    }

    /// How a port accepts connections.
    pub(super) fn config(&self, callers: Callers) -> Arc<ServerConfig> {
        match (callers, &self.public.part) {
            (Callers::Nodes, _) => self.own.part.for_nodes.clone(),
            (Callers::Clients, None) => self.own.part.for_clients.clone(),
            (Callers::Clients, Some(public)) => public.for_clients.clone(),
        }
    }

    fn expiries(&self) -> impl Iterator<Item = &CertificateExpiry> {
        self.own.expiries.iter().chain(&self.public.expiries).chain(&self.clients.expiries)
    }

    /// The last moment at which both nodes and clients can connect.
    fn end(&self) -> UnixTime {
        let own = self.own.part.end;
        self.public.part.as_ref().map_or(own, |public| own.min(public.end))
    }

    /// Checks the certificate that the other side has shown.
    pub(super) fn check(
        &self,
        callers: Callers,
        shown: &[CertificateDer<'static>],
    ) -> CallerCertificate {
        let Some((own, others)) = shown.split_first() else { return CallerCertificate::Missing };
        let now = UnixTime::now();
        let checked = |verifier: &Arc<dyn ClientCertVerifier>| {
            verifier.verify_client_cert(own, others, now).map(|_valid| ())
        };

        let as_node = self.own.part.nodes.as_ref().map(checked);
        if let (Some(Ok(())), Some(name)) = (&as_node, node_name_in(own)) {
            return CallerCertificate::OfNode(name.into());
        }
        let verdict = match callers {
            Callers::Clients => self.clients.part.0.as_ref().map(checked),
            Callers::Nodes => as_node,
        };
        match verdict {
            None => CallerCertificate::Missing,
            Some(Ok(())) => CallerCertificate::OfClient,
            Some(Err(error)) => CallerCertificate::Refused(explain(&error).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves which certificates a node refuses, and that a refusal holds back no other file.

    use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
    use rcgen::{CertificateParams, CertifiedIssuer, DnType, KeyPair, SanType, date_time_ymd};

    use super::*;

    const BOTH: &[ExtendedKeyUsagePurpose] = &[ClientAuth, ServerAuth];

    struct Files {
        directory: tempfile::TempDir,
        root: CertifiedIssuer<'static, KeyPair>,
        settings: TlsSettings,
    }

    fn key() -> KeyPair {
        KeyPair::generate().expect("a key")
    }

    fn ca(name: &str, last_year: i32) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        params
    }

    impl Files {
        fn new() -> Files {
            let directory = tempfile::tempdir().expect("a directory");
            let path = |file| directory.path().join(file);
            let root = CertifiedIssuer::self_signed(ca("root", 4000), key()).expect("signs");
            std::fs::write(path("ca"), root.pem()).expect("writes");
            let advertised = Address::from("localhost:1");
            let public =
                ListenCertificate { cert: path("public"), key: path("public"), advertised };
            let settings = TlsSettings {
                cert: path("own"),
                key: path("own"),
                for_clients: Some(public),
                ca: Some(path("ca")),
                client_ca: None,
                is_required: true,
            };

            let files = Files { directory, root, settings };
            files.issue("own", BOTH, [3000, 3000]);
            files.issue("public", &[ServerAuth], [3000, 3000]);
            files
        }

        /// Writes a key, its certificate and an intermediate CA, which end in these years.
        fn issue(&self, file: &str, purposes: &[ExtendedKeyUsagePurpose], years: [i32; 2]) {
            let issuer = CertifiedIssuer::signed_by(ca("next", years[1]), key(), &self.root);
            let issuer = issuer.expect("signs");
            let mut params = CertificateParams::new(["localhost".into()]).expect("a host");
            params
                .subject_alt_names
                .push(SanType::URI("psdb://node/m1".try_into().expect("a URI")));
            params.extended_key_usages = purposes.to_vec();
            params.not_after = date_time_ymd(years[0], 1, 1);

            let key = key();
            let own = params.signed_by(&key, &issuer).expect("signs");
            let text = [key.serialize_pem(), own.pem(), issuer.pem()].concat();
            std::fs::write(self.directory.path().join(file), text).expect("writes");
        }

        async fn start(&self) -> Result<Arc<Tls>, ExitError> {
            let started = Tls::start(Some(&self.settings), "m1", &watch::channel(false).1).await;
            started.map(|tls| tls.expect("it has settings"))
        }
    }

    #[tokio::test]
    async fn an_expired_certificate_that_no_client_needs_is_accepted() {
        let files = Files::new();
        files.issue("old", BOTH, [2001, 2001]);
        let read =
            |file| std::fs::read_to_string(files.directory.path().join(file)).expect("reads");
        let old = read("old");
        let expired = &old[old.rfind("-----BEGIN").expect("it has a chain")..];
        std::fs::write(files.directory.path().join("own"), read("own") + expired).expect("writes");
        assert!(files.start().await.is_ok());
    }

    #[tokio::test]
    async fn what_clients_would_refuse_is_refused_and_the_other_certificate_is_renewed() {
        for (wrong, other) in [("own", "public"), ("public", "own")] {
            for (purposes, years, said) in [
                (&[ClientAuth][..], [2400, 3000], "it needs serverAuth"),
                (BOTH, [2001, 3000], "has expired: renew it"),
                (BOTH, [2400, 2001], "certificate 2 of the chain"),
            ] {
                let files = Files::new();
                let tls = files.start().await.expect("the files are right");
                files.issue(wrong, purposes, years);
                files.issue(other, BOTH, [3000, 2500]);

                let ExitError { code, message } = files.start().await.err().expect(said);
                assert!(code == 78 && message.contains(said), "{message}");
                assert!(!message.contains("--listen-cert"), "{message}");

                let failed = tls.reload(false, &[]);
                let end = date_time_ymd(2500, 1, 1).unix_timestamp().unsigned_abs();
                assert_eq!(tls.keys().end().as_secs(), end, "{wrong}: {said}");
                assert!(!tls.has_refused_files(), "it may be half of a copy");
                let failed = tls.reload(false, &failed);
                assert!(tls.has_refused_files() && tls.warnings()[0].to_string().contains(said));

                // A certificate that lists no purposes is valid for all.
                files.issue(wrong, &[], [3000, 3000]);
                tls.reload(false, &failed);
                assert!(!tls.has_refused_files() && tls.warnings().is_empty(), "{wrong}: {said}");
            }
        }
    }
}
