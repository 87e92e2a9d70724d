//! `Connector`: connects to a cluster with TLS, as a user, or both.

use std::path::PathBuf;
use std::sync::Arc;

use psdb_core::internal::protocol::Hidden;
use psdb_core::{Client, Error, Result};

use super::ConnectOptions;
use super::routed::Routed;
use super::url::read_url;
use crate::access::Credentials;
use crate::tls::{
    TlsDialer, config_for_clients, read_authorities, read_own_certificate, system_authorities,
};

/// Connects to a cluster that needs more than an address.
///
/// # Examples
///
/// ```no_run
/// # async fn example() -> Result<(), psdb::Error> {
/// let client = psdb::Connector::new("psdbs://db1:50050,db2:50050").authority("ca.pem").connect().await?;
/// # drop(client);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a connector connects when `connect` is called"]
pub struct Connector {
    url: String,
    options: ConnectOptions,
    authority: Option<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    credentials: Option<Credentials>,
}

impl Connector {
    /// Connects to the nodes in `url`, as [`crate::connect`] does.
    pub fn new(url: &str) -> Connector {
        Connector {
            url: url.to_owned(),
            options: ConnectOptions::default(),
            authority: None,
            certificate: None,
            credentials: None,
        }
    }

    /// Sets the timeouts.
    pub fn options(self, options: ConnectOptions) -> Connector {
        Connector { options, ..self }
    }

    /// Accepts only nodes whose certificates are from a CA in this PEM file, and uses TLS also if
    /// the URL has no scheme.
    pub fn authority(self, file: impl Into<PathBuf>) -> Connector {
        Connector { authority: Some(file.into()), ..self }
    }

    /// Shows the nodes this certificate, and uses TLS also if the URL has no scheme. Both files are
    /// in PEM.
    pub fn certificate(self, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Connector {
        Connector { certificate: Some((cert.into(), key.into())), ..self }
    }

    /// Logs in as this user.
    pub fn user(self, name: &str, password: &str) -> Connector {
        let password = Hidden(password.to_owned());
        let credentials = Credentials::Password { user: name.to_owned(), password };
        Connector { credentials: Some(credentials), ..self }
    }

    /// Uses the permissions of this token.
    pub fn token(self, token: &str) -> Connector {
        Connector { credentials: Some(Credentials::Token(Hidden(token.to_owned()))), ..self }
    }

    /// Connects.
    ///
    /// # Errors
    ///
    /// Those of [`crate::connect`]. [`Error::Unauthenticated`] when the nodes do not accept the
    /// user or the certificate. [`Error::InvalidRequest`] when a file cannot be used, or when there
    /// are files for TLS and the URL begins with `psdb://`.
    pub async fn connect(self) -> Result<Client> {
        let (with_tls, seeds) = read_url(&self.url)?;
        let tls = self.tls(with_tls).map_err(|reason| Error::InvalidRequest { reason })?;

        let env = crate::encryption::client_env();
        let transport = Arc::new(Routed::new(env.clone(), seeds, (tls, self.credentials)));
        let found = env.timeout(self.options.connect_timeout, transport.find_masters()).await;
        let masters = found.unwrap_or_else(|_elapsed| Err(transport.unavailable()))?;
        Ok(Client::new(env, transport, masters, self.options.client))
    }

    /// The settings for TLS; `None` without TLS.
    fn tls(&self, with_tls: Option<bool>) -> std::result::Result<Option<TlsDialer>, String> {
        let has_files = self.authority.is_some() || self.certificate.is_some();
        match with_tls {
            Some(false) if has_files => {
                return Err("psdb:// is without TLS; use psdbs:// with certificates".into());
            }
            Some(true) => {}
            None if has_files => {}
            Some(false) | None => return Ok(None),
        }

        let authorities = match &self.authority {
            Some(file) => read_authorities(file)?,
            None => system_authorities()?,
        };
        let certificate =
            self.certificate.as_ref().map(|(cert, key)| read_own_certificate(cert, key));
        let config = config_for_clients(authorities, certificate.transpose()?)?;
        Ok(Some(TlsDialer::new(config)))
    }
}
