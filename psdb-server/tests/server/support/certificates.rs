//! Certificates for nodes and clients, made by the program under test.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use psdb::Connector;

use super::deadline::eventually;
use super::processes::BINARY;

/// A directory with an authority and its certificates.
pub(crate) struct Certificates {
    directory: tempfile::TempDir,
}

impl Certificates {
    /// Makes the certificates that the program makes without options.
    pub(crate) fn make() -> Certificates {
        let made =
            Certificates { directory: tempfile::tempdir().expect("a directory for the test") };
        made.add(&[]);
        made
    }

    /// Makes more of the same authority.
    pub(crate) fn add(&self, options: &[&str]) {
        let mut command = Command::new(BINARY);
        let made = command.arg("certs").arg(self.directory.path()).args(options).output();
        let made = made.expect("the binary starts");
        assert!(made.status.success(), "{made:?}");
    }

    /// Makes certificates that are valid for a moment, and waits until that is over.
    pub(crate) async fn add_expired(&self, options: &[&str]) {
        self.add(&[options, &["--days", "0"]].concat());
        let made = Instant::now();
        // Certificates count whole seconds.
        eventually("the certificates have expired", Duration::from_mins(1), || async {
            if made.elapsed() > Duration::from_secs(2) { Ok(()) } else { Err("they are valid") }
        })
        .await;
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    fn text(&self, file: &str) -> String {
        self.path(file).display().to_string()
    }

    /// The options of a node with these certificates.
    pub(crate) fn flags(&self, node: &str) -> Vec<String> {
        let cert = self.text(&format!("{node}.pem"));
        let key = self.text(&format!("{node}-key.pem"));
        let flags = [("--cert", cert), ("--key", key), ("--ca", self.text("ca.pem"))];
        flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
    }

    /// Connects with the certificate of the client.
    pub(crate) fn connector(&self, address: &str) -> Connector {
        let certificate = ["client.pem", "client-key.pem"].map(|file| self.path(file));
        let [cert, key] = certificate;
        Connector::new(&format!("psdbs://{address}"))
            .authority(self.path("ca.pem"))
            .certificate(cert, key)
    }
}
