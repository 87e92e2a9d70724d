//! Proves that certificates are renewed and read again, that clients can have a separate one, and
//! that the files of `init` work where an operator puts them.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, SystemTime};

use psdb::Connector;
use psdb::internal::tls::{read_expiry, read_own_certificate};
use rcgen::{CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, KeyPair};

use super::metrics::fetch;
use super::support::certificates::Certificates;
use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, Processes, READY_TIMEOUT, free_ports};

const HOUR: Duration = Duration::from_hours(1);

/// An authority like a public one: its certificates have neither `clientAuth` nor a URI.
struct Public {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: tempfile::TempDir,
}

impl Public {
    fn new() -> Public {
        let mut params = CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"));
        let directory = tempfile::tempdir().expect("a directory for the test");
        let public = Public { issuer: issuer.expect("it signs"), directory };
        fs::write(public.path("ca.pem"), public.issuer.pem()).expect("it is written");
        public
    }

    fn path(&self, file: &str) -> String {
        self.directory.path().join(file).display().to_string()
    }

    fn issue(&self, host: &str, from: SystemTime, until: SystemTime) {
        let mut params = CertificateParams::new([host.to_owned()]).expect("a host");
        params.distinguished_name.push(rcgen::DnType::CommonName, host);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.not_before = from.into();
        params.not_after = until.into();
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("it signs");
        fs::write(self.path("key.pem"), key.serialize_pem()).expect("it is written");
        fs::write(self.path("cert.pem"), certificate.pem()).expect("it is written");
    }

    /// A master and a worker that show this authority's certificate to clients.
    async fn cluster(&self, own: &Certificates) -> Processes {
        let mut cluster = Processes::describe(1, 1, 1);
        for (name, node) in &mut cluster.nodes {
            node.add_arguments(own.flags(name));
            node.add_flags(&["--listen-cert", &self.path("cert.pem")]);
            node.add_flags(&["--listen-key", &self.path("key.pem")]);
        }
        cluster.start_all().await;
        cluster
    }
}

/// A process that ends with its test, also one that never gets ready.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs a command that has to end with `code`, and returns all that it has printed.
fn ends_with(code: i32, directory: &Path, line: &str) -> String {
    let mut command = Command::new(BINARY);
    command.current_dir(directory).env("PSDB_PASSWORD", "correct horse");
    let ran = command.args(line.split(' ')).output().expect("the binary starts");
    assert_eq!(ran.status.code(), Some(code), "{line}: {ran:?}");
    String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned()
}

fn run(directory: &Path, line: &str) -> String {
    ends_with(0, directory, line)
}

async fn logs(node: &Process, text: &str) {
    let is_logged = || async { node.errors().contains(text).then_some(()).ok_or(node.errors()) };
    eventually(text, READY_TIMEOUT, is_logged).await;
}

#[tokio::test]
async fn clients_trust_a_public_certificate_and_status_warns_by_its_lifetime() {
    let own = Certificates::make();
    let public = Public::new();
    let now = SystemTime::now();
    public.issue("127.0.0.1", now - 9 * HOUR, now + HOUR);
    let cluster = public.cluster(&own).await;

    // The client knows only the master, and reaches the worker by itself.
    let connect = |file| Connector::new(&cluster.clients["m1"]).authority(file).connect();
    connect(own.path("ca.pem")).await.expect_err("clients do not see the node's certificate");
    let client = connect(public.path("ca.pem").into()).await.expect("it trusts the node");
    let create = || client.create_database("kept").into_future();
    let database = eventually("the cluster serves", READY_TIMEOUT, create).await;
    database.insert_json("{}").await.expect("the worker is trusted too");

    let warnings = async |count| {
        let warnings = client.status().await.map_err(|error| error.to_string())?.warnings;
        if warnings.len() == count { Ok(warnings) } else { Err(format!("{warnings:?}")) }
    };
    let warning = eventually("warnings", READY_TIMEOUT, || warnings(2)).await.remove(0);
    assert!(warning.to_string().contains("cert.pem expires within an hour"), "{warning}");

    // This one ends at the same time, but it is young.
    public.issue("127.0.0.1", now, now + HOUR);
    eventually("the warnings end", READY_TIMEOUT, || warnings(0)).await;
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_yet_is_tried_again() {
    let own = Certificates::make();
    let public = Public::new();
    let begin = SystemTime::now() + Duration::from_secs(2);
    public.issue("127.0.0.1", begin, begin + HOUR);
    let mut cluster = public.cluster(&own).await;
    let connector = Connector::new(&cluster.clients["m1"]).authority(public.path("ca.pem"));
    connector.clone().connect().await.expect("the node has waited for its certificate");

    let begin = SystemTime::now() + Duration::from_secs(5);
    public.issue("db.example", begin, begin + HOUR);
    let node = cluster.node("m1");
    node.signal("-HUP");
    logs(node, "the old one stays").await;
    logs(node, "does not name the host of 127.0.0.1").await;
    assert!(SystemTime::now() + Duration::from_secs(1) > begin, "it was used too early");
}

#[tokio::test]
async fn a_waiting_node_outlasts_half_a_copy_and_stops_without_an_error() {
    let public = Public::new();
    public.issue("127.0.0.1", SystemTime::now() + HOUR, SystemTime::now() + 2 * HOUR);
    let mut command = Command::new(BINARY);
    command.args("dev --listen 127.0.0.1:0 --cert cert.pem --key key.pem".split(' '));
    command
        .current_dir(&public.directory)
        .stderr(fs::File::create(public.path("log")).expect("it is created"));
    let mut node = Running(command.spawn().expect("the binary starts"));
    let id = node.0.id().to_string();
    let signal = |name: &str| Command::new("kill").args([name, &id]).status().expect("it is sent");
    let has_logged = async |text| {
        let log = fs::read_to_string(public.path("log")).expect("it exists");
        log.contains(text).then_some(()).ok_or(log)
    };

    eventually("it waits", READY_TIMEOUT, || has_logged("not valid yet")).await;
    fs::write(public.path("key.pem"), "").expect("it is written");
    signal("-HUP");
    eventually("it reads again", READY_TIMEOUT, || has_logged("has no private key")).await;
    signal("-TERM");
    assert_eq!(node.0.wait().expect("it ends").code(), Some(0));
}

#[tokio::test]
async fn a_node_is_not_ready_while_its_certificate_has_expired() {
    let own = Certificates::make();
    let public = Public::new();
    public.issue("127.0.0.1", SystemTime::now(), SystemTime::now() + HOUR);
    let cluster = public.cluster(&own).await;
    let probe = async |path, status: &str| {
        let (head, _) = fetch(&cluster.clients["m1"], "GET", path).await;
        head.starts_with(&format!("HTTP/1.1 {status}")).then_some(()).ok_or(head)
    };
    let renew = |left| {
        public.issue("127.0.0.1", SystemTime::now(), SystemTime::now() + left);
        cluster.nodes["m1"].signal("-HUP");
    };
    eventually("it is ready", READY_TIMEOUT, || probe("/ready", "200")).await;

    // A slow node may read the certificate only after its end, and then needs another.
    eventually("it has a short certificate", READY_TIMEOUT, || async {
        let log = cluster.nodes["m1"].errors();
        if log.contains("option=\"--listen-cert\"") {
            return Ok(());
        }
        renew(Duration::from_secs(1));
        Err(log)
    })
    .await;
    eventually("it is not ready", READY_TIMEOUT, || probe("/ready", "503")).await;
    probe("/health", "200").await.expect("a restart would not help");

    renew(HOUR);
    eventually("it is ready again", READY_TIMEOUT, || probe("/ready", "200")).await;
}

#[tokio::test]
async fn sighup_reads_the_certificates_again_and_ends_no_node() {
    let certificates = Certificates::make();
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("m1").add_arguments(certificates.flags("m1"));
    cluster.start_all().await;
    for node in cluster.nodes.values() {
        node.signal("-HUP");
    }

    // No file has changed, so only the signal causes this.
    logs(&cluster.nodes["m1"], "new connections use the new certificate").await;
    for (name, node) in &mut cluster.nodes {
        assert_eq!(node.stop("-TERM").await.code(), Some(0), "{name}");
    }
}

#[test]
fn a_renewal_keeps_hosts_and_keys_and_writes_the_files_of_nodes() {
    let place = tempfile::tempdir().expect("a directory for the test");
    let path = |file: &str| place.path().join(file);
    run(place.path(), "init c --masters m1=db1.example --workers w1=10.1.2.3");
    run(place.path(), "certs other --nodes w1");
    fs::copy(path("other/w1.pem"), path("c/w1/foreign.pem")).expect("it is copied");
    let unchanged = ["c/w1/foreign.pem", "c/w1/ca.pem", "c/authority/ca.pem"];
    let before = unchanged.map(|file| fs::read(path(file)).expect("it exists"));

    for (line, days, has_new_key) in [
        ("renew c --days 500", 500, false),
        ("renew c/authority --days 600", 600, false),
        ("certs c/authority --days 700", 700, true),
    ] {
        let key = || fs::read(path("c/m1/key.pem")).expect("it exists");
        let old_key = key();
        run(place.path(), line);
        assert_eq!(key() != old_key, has_new_key, "{line}");

        for node in ["m1", "w1"] {
            let [cert, key] = ["cert", "key"].map(|file| path(&format!("c/{node}/{file}.pem")));
            let own = read_own_certificate(&cert, &key).expect("they fit");
            for host in [&b"db1.example"[..], &[10, 1, 2, 3]] {
                assert!(own.cert[0].windows(host.len()).any(|bytes| bytes == host), "{line}");
            }
            let now = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs();
            let left = read_expiry(&cert).expect("it has dates").as_secs() - now;
            assert_eq!(left.div_ceil(24 * 3_600), days, "{line}");
        }
    }
    assert!(unchanged.map(|file| fs::read(path(file)).expect("it exists")) == before);
}

#[test]
fn naming_a_node_or_a_client_replaces_no_other() {
    let place = tempfile::tempdir().expect("a directory for the test");
    let read = |file| fs::read(place.path().join(file)).expect("it exists");
    run(place.path(), "certs . --clients client");
    fs::remove_file(place.path().join("m2-key.pem")).expect("it has moved to its machine");
    let kept = ["m1.pem", "m1-key.pem", "m2.pem", "client.pem", "client-key.pem"];
    let before = kept.map(read);

    assert!(run(place.path(), "certs . --clients shop").contains("for shop, valid"));
    assert!(run(place.path(), "certs . --nodes w1,w4").contains("keys of w1 are replaced"));
    assert!(kept.map(read) == before);
}

#[test]
fn a_renewal_says_what_it_cannot_do() {
    let place = tempfile::tempdir().expect("a directory for the test");
    let path = |file| place.path().join(file);
    run(place.path(), "certs . --nodes monkey");
    ends_with(2, place.path(), "renew . --days 0");
    assert!(run(place.path(), "renew . --days 3651").contains("expires within 3650 days"));
    let said = run(place.path(), "renew . --days 3650");
    assert!(said.contains("monkey.pem") && said.ends_with("needs a restart.\n"), "{said}");

    let whole = fs::read_to_string(path("client.pem")).expect("it exists");
    fs::write(path("client.pem"), whole.repeat(2)).expect("it is written");
    assert!(run(place.path(), "renew .").contains("client.pem has more than its certificate"));
    for length in [0, 100] {
        fs::write(path("client.pem"), &whole[..length]).expect("it is written");
        assert!(ends_with(78, place.path(), "renew .").contains("client.pem is empty or damaged"));
    }
}

#[test]
fn the_error_names_the_size_of_an_rsa_key() {
    let file = tempfile::NamedTempFile::new().expect("a file for the test");
    for (bytes, said) in [
        (64, "RSA of 512 bits"),
        (128, "RSA of 1024 bits"),
        (320, "RSA of 2560 bits"),
        (384, "damaged"),
    ] {
        // The beginning of a key of PKCS #1: its version and its modulus.
        let key = yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                writer.next().write_u8(0);
                writer.next().write_bigint_bytes(&vec![0xff; bytes], true);
            });
        });
        fs::write(&file, pem::encode(&pem::Pem::new("RSA PRIVATE KEY", key)))
            .expect("it is written");
        let error = psdb::internal::tls::read_private_key(file.path()).expect_err(said);
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn the_error_says_why_a_key_cannot_be_used() {
    let made = Certificates::make();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates");
    for (name, said) in [
        ("encrypted", "is encrypted with a password"),
        ("encrypted-sec1", "is encrypted with a password"),
        ("p521", "the curve P-521"),
        ("secp256k1", "the curve secp256k1"),
    ] {
        let key = fixtures.join(format!("{name}-key.pem"));
        let error = read_own_certificate(&made.path("m1.pem"), &key).expect_err(name);
        assert!(error.contains(said) && error.contains(name), "{error}");
    }
}

/// The steps of docs/deploy.md below another root, with the command lines of the units.
#[cfg(unix)]
#[tokio::test]
async fn the_files_of_init_work_with_the_units() {
    let root = tempfile::tempdir().expect("a directory for the test");
    let path = |file: &str| root.path().join(file.trim_start_matches('/'));
    let ports = std::iter::repeat_with(|| free_ports(4)).find(|ports| ports[0] + 3 == ports[3]);
    let port = ports.expect("four ports in a row")[0];
    let nodes = "--masters m1=127.0.0.1 --workers w1=127.0.0.1";
    run(root.path(), &format!("init c {nodes} --ports {port},{}", port + 2));
    for directory in ["etc/psdb", "var/lib/psdb"] {
        fs::create_dir_all(path(directory)).expect("it is made");
    }

    let mut running = Vec::new();
    for (role, name) in [("master", "m1"), ("worker", "w1")] {
        let units = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/systemd");
        let unit = fs::read_to_string(units.join(format!("psdb-{role}.service"))).expect("a unit");
        let value = |key| unit.lines().find_map(|line| line.strip_prefix(key)).expect(key);
        assert_eq!(value("ExecReload="), "/bin/kill -HUP $MAINPID");
        let (arguments, config) = value("ExecStart=").rsplit_once(' ').expect("a file is last");

        // The unit may write only here.
        let state = path("var/lib").join(value("StateDirectory="));
        fs::rename(path("c").join(name), &state).expect("it is moved");
        std::os::unix::fs::symlink(state.join("psdb.toml"), path(config)).expect("a link");
        let command = [BINARY].into_iter().chain(arguments.split(' ').skip(1)).map(str::to_owned);
        let command = command.chain([path(config).display().to_string()]).collect();
        let mut node = Process::new(command, path(name));
        node.start().await;
        assert!(state.join("data/identity").exists(), "{name}");
        running.push(node);
    }

    let connector = Connector::new(&running[0].address("clients")).user("admin", "correct horse");
    let connector = connector.authority(path("c/client/ca.pem"));
    eventually("the first user logs in", READY_TIMEOUT, || connector.clone().connect()).await;
}
