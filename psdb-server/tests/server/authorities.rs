//! Proves that `psdb-server certs` never replaces an authority, and signs with those of OpenSSL.
//!
//! `tests/certificates/make-authorities.sh` has made these authorities.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use psdb::internal::tls::{provider, read_authorities, read_own_certificate};
use tempfile::TempDir;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
use tokio_rustls::rustls::pki_types::UnixTime;

use super::support::certificates::Certificates;
use super::support::processes::BINARY;

/// The extension that names the key of the authority, as DER, up to its length.
const AUTHORITY_KEY: [u8; 6] = [0x06, 0x03, 0x55, 0x1d, 0x23, 0x04];

fn certs(directory: &Path, node: &str) -> Output {
    let mut command = Command::new(BINARY);
    command.arg("certs").arg(directory).args(["--nodes", node]);
    command.output().expect("the binary starts")
}

fn files(directory: &Path) -> BTreeMap<OsString, Option<Vec<u8>>> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).ok())).collect()
}

/// Checks that `certs` is refused with this text, and changes no file.
fn is_refused(directory: &Path, node: &str, text: &str) {
    let before = files(directory);
    let made = certs(directory, node);
    let said = String::from_utf8_lossy(&made.stderr);
    assert!(!made.status.success() && said.contains(text), "{text}: {made:?}");
    assert!(files(directory) == before, "{text}: a file has changed");
}

/// A directory with the certificates of some authorities, and the key of one.
fn directory_with(authorities: &[&str], key: &str) -> TempDir {
    let read = |name: String| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates").join(name);
        fs::read_to_string(path).expect("a file of the tests")
    };
    let all: String = authorities.iter().map(|name| read(format!("{name}.pem"))).collect();
    let directory = tempfile::tempdir().expect("a directory for the test");
    fs::write(directory.path().join("ca.pem"), all).expect("it is written");
    fs::write(directory.path().join("ca-key.pem"), read(format!("{key}-key.pem")))
        .expect("it is written");
    directory
}

#[test]
fn files_that_the_authority_has_not_signed_are_not_replaced() {
    let (made, other) = (Certificates::make(), Certificates::make());
    let directory = made.path("");
    fs::write(made.path("web-key.pem"), "the key of another program").expect("it is written");
    is_refused(&directory, "web", "web-key.pem would be replaced");
    fs::copy(other.path("m1.pem"), made.path("m1.pem")).expect("it is copied");
    is_refused(&directory, "m1", "no certificate of this CA");
}

#[test]
fn half_an_authority_is_refused() {
    for away in ["ca-key.pem", "ca.pem"] {
        let made = Certificates::make();
        let directory = made.path("");
        fs::rename(made.path(away), made.path("safe")).expect("it is moved");
        is_refused(&directory, "m1", away);

        #[cfg(unix)]
        {
            std::os::unix::fs::symlink("unmounted", made.path(away)).expect("a link");
            is_refused(&directory, "m1", away);
        }

        fs::rename(made.path("safe"), made.path(away)).expect("it is moved back");
        assert!(certs(&directory, "m1").status.success());
    }
}

#[test]
fn no_name_takes_the_file_of_another() {
    let made = Certificates::make();
    for node in ["ca-key", "ca", "CA", "client-key", "client"] {
        is_refused(&made.path(""), node, "two files would be called");
    }
}

#[test]
fn authorities_of_openssl_sign() {
    for (authorities, key, identifier) in [
        (&["p384"][..], "p384", Some([4; 4])),
        (&["rsa"], "rsa", Some([1; 4])),
        (&["p256"], "p256", Some([2; 4])),
        (&["ed25519"], "ed25519", None),
        (&["rsa", "p256", "p384"], "p256", Some([2; 4])),
    ] {
        let directory = directory_with(authorities, key);
        let path = |file: &str| directory.path().join(file);
        let before = files(directory.path());
        let made = certs(directory.path(), "w4");
        assert!(made.status.success(), "{key}: {made:?}");
        let after = files(directory.path());
        assert!(before.iter().all(|(name, content)| after[name] == *content), "{key}");

        let own = read_own_certificate(&path("w4.pem"), &path("w4-key.pem")).expect("they fit");
        let trusted = Arc::new(read_authorities(&path("ca.pem")).expect("authorities"));
        let verifier = WebPkiServerVerifier::builder_with_provider(trusted, provider()).build();
        let host = "localhost".try_into().expect("a host");
        let verifier = verifier.expect("a verifier");
        let verified = verifier.verify_server_cert(&own.cert[0], &[], &host, &[], UnixTime::now());
        assert!(verified.is_ok(), "{key}: {verified:?}");

        // OpenSSL also compares the identifiers of the key. Five bytes of DER come before it.
        let der = own.cert[0].as_ref();
        let at = der.windows(AUTHORITY_KEY.len()).position(|bytes| bytes == AUTHORITY_KEY);
        let named = at.map(|at| der[at + AUTHORITY_KEY.len() + 5..][..4].to_vec());
        assert_eq!(named, identifier.map(Vec::from), "{key}");
    }
}

#[test]
fn an_authority_that_cannot_sign_is_refused() {
    is_refused(directory_with(&["rsa"], "p384").path(), "m1", "does not belong to");
    is_refused(directory_with(&["no-usage"], "p384").path(), "m1", "may not sign");
    is_refused(directory_with(&["limited"], "p384").path(), "m1", "would refuse");

    let made = Certificates::make();
    for (from, to) in [("m1.pem", "ca.pem"), ("m1-key.pem", "ca-key.pem")] {
        fs::copy(made.path(from), made.path(to)).expect("it is copied");
    }
    is_refused(&made.path(""), "m2", "may not sign");
    fs::write(made.path("ca-key.pem"), "no key").expect("it is written");
    is_refused(&made.path(""), "m2", "has no private key");
}

#[test]
fn an_expired_authority_is_refused() {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let authority = params.self_signed(&key).expect("signs");

    let directory = tempfile::tempdir().expect("a directory for the test");
    fs::write(directory.path().join("ca.pem"), authority.pem()).expect("it is written");
    fs::write(directory.path().join("ca-key.pem"), key.serialize_pem()).expect("it is written");
    is_refused(directory.path(), "m1", "has expired");
}
