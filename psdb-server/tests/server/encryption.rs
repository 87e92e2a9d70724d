//! Proves that connections are encrypted, that each side knows the other, and that every refusal
//! says what to do.

use std::path::Path;
use std::time::Duration;

use psdb::internal::tls::{TlsDialer, config_for_clients, read_authorities, read_own_certificate};
use psdb::proto::v1::ListDatabasesRequest;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::{Address, ConnectOptions, Connector, Error};
use tonic::transport::{Channel, Endpoint};

use super::support::certificates::Certificates;
use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, Processes};

/// A certificate of X.509 version 1, and its key.
const VERSION_1: &str = include_str!("../certificates/version-1.pem");

/// A cluster of a master and a worker, where clients need a certificate.
async fn cluster(certificates: &Certificates) -> Processes {
    let mut cluster = Processes::describe(1, 1, 2);
    let authority = certificates.path("ca.pem").display().to_string();
    for (name, node) in &mut cluster.nodes {
        node.add_arguments(certificates.flags(name));
        node.add_arguments(["--client-ca".to_owned(), authority.clone()]);
    }
    cluster.start_all().await;
    cluster
}

/// The end of a request for all databases: its code, and what it says.
async fn ask(channel: Channel) -> (String, String) {
    match DatabaseServiceClient::new(channel).list_databases(ListDatabasesRequest {}).await {
        Ok(_) => ("OK".into(), String::new()),
        Err(status) => (format!("{:?}", status.code()), status.message().to_owned()),
    }
}

/// Asks at `address` with TLS. `client` is the certificate to show.
async fn ask_with_tls(
    address: &str,
    authority: &Path,
    client: Option<(&Certificates, &str)>,
) -> (String, String) {
    let certificate = client.map(|(certificates, name)| {
        let file = |end: &str| certificates.path(&format!("{name}{end}.pem"));
        read_own_certificate(&file(""), &file("-key")).expect("it was made")
    });
    let authorities = read_authorities(authority).expect("it was made");
    let config = config_for_clients(authorities, certificate).expect("it fits");
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    match TlsDialer::new(config).channel(&endpoint, &Address::from(address)).await {
        Ok((channel, _)) => ask(channel).await,
        Err(failure) => ("no connection".into(), failure.reason),
    }
}

/// Each wrong way to connect has a code and a reason, and the right one works.
#[tokio::test]
async fn every_refusal_says_what_to_do() {
    let certificates = Certificates::make();
    let others = Certificates::make();
    certificates.add_expired(&["--nodes", "", "--clients", "late"]).await;
    // Nodes know each other by name, so another host matters to clients only.
    certificates.add(&["--nodes", "w1", "--clients", "", "--hosts", "db.example"]);
    let cluster = cluster(&certificates).await;
    let plain = Processes::start(1, 1, 2).await;

    let clients = cluster.clients["m1"].as_str();
    let peers = cluster.peers["m1"].as_str();
    let ca = certificates.path("ca.pem");
    let own = Some((&certificates, "client"));
    let unencrypted = |address: &str| {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        async move { ask(endpoint.connect().await.expect("it listens")).await }
    };

    let refusals = [
        ("plain text to clients' port", unencrypted(clients).await, "needs TLS"),
        ("plain text to nodes' port", unencrypted(peers).await, "needs TLS"),
        ("no certificate", ask_with_tls(clients, &ca, None).await, "certificate of the client"),
        (
            "a client's certificate that has expired",
            ask_with_tls(clients, &ca, Some((&certificates, "late"))).await,
            "has expired",
        ),
        (
            "a client of another authority",
            ask_with_tls(clients, &ca, Some((&others, "client"))).await,
            "not from a CA",
        ),
        ("a client at nodes' port", ask_with_tls(peers, &ca, own).await, "nodes only"),
    ];
    for (case, (code, text), said) in refusals {
        println!("{case}: {code}: {text}");
        assert_eq!(code, "Unauthenticated", "{case}: {text}");
        assert!(text.contains(said), "{case}: {text}");
    }

    for (case, (code, text), said) in [
        (
            "a node of another authority",
            ask_with_tls(clients, &others.path("ca.pem"), own).await,
            "not from a CA",
        ),
        ("a node without TLS", ask_with_tls(&plain.clients["m1"], &ca, own).await, "without TLS"),
        (
            "a certificate for other hosts",
            ask_with_tls(&cluster.clients["w1"], &ca, own).await,
            "not for",
        ),
    ] {
        println!("{case}: {code}: {text}");
        assert_eq!(code, "no connection", "{case}: {text}");
        assert!(text.contains(said), "{case}: {text}");
    }

    let allowed = eventually("the cluster serves", Duration::from_secs(30), || async {
        let (code, text) = ask_with_tls(clients, &ca, own).await;
        if code == "OK" { Ok(code) } else { Err(text) }
    });
    assert_eq!(allowed.await, "OK");
}

/// The Rust client works with TLS, and is refused at once where it cannot work.
#[tokio::test]
async fn the_rust_client_connects_or_knows_why_not() {
    let certificates = Certificates::make();
    let cluster = cluster(&certificates).await;
    let address = format!("{},{}", cluster.clients["m1"], cluster.clients["w1"]);

    let client = certificates.connector(&address).connect().await.expect("it is accepted");
    let created = eventually("the cluster serves", Duration::from_secs(30), || {
        client.create_database("kept").into_future()
    });
    let database = created.await;
    let kept = database.insert_json(r#"{"text": "kept"}"#).await.expect("it is inserted");
    assert!(database.get(&kept.id).await.expect("it is read").is_some());

    let ca = certificates.path("ca.pem");
    let slow = ConnectOptions { connect_timeout: Duration::from_mins(2), ..Default::default() };
    for (connector, said) in [
        (Connector::new(&format!("psdb://{address}")), "needs TLS"),
        (Connector::new(&address).authority(&ca), "certificate of the client"),
        (
            certificates.connector(&address).authority(Certificates::make().path("ca.pem")),
            "not from",
        ),
        (Connector::new(&format!("psdb://{address}")).authority(&ca), "use psdbs://"),
    ] {
        let begun = std::time::Instant::now();
        let refusal = connector.options(slow).connect().await.expect_err(said);
        assert!(begun.elapsed() < Duration::from_mins(1), "{said}: it tried again and again");
        assert!(refusal.to_string().contains(said), "{refusal}");
        let is_expected = matches!(
            refusal,
            Error::Unauthenticated { .. }
                | Error::Unavailable { .. }
                | Error::InvalidRequest { .. }
        );
        assert!(is_expected, "{refusal:?}");
    }
}

/// A node does not start with a certificate that the others would refuse.
#[tokio::test]
async fn a_node_with_a_wrong_certificate_does_not_start() {
    let certificates = Certificates::make();
    let others = Certificates::make();
    certificates.add_expired(&["--nodes", "late", "--clients", ""]).await;
    std::fs::write(certificates.path("old.pem"), VERSION_1).expect("it can be written");
    std::fs::write(certificates.path("old-key.pem"), VERSION_1).expect("it can be written");

    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("data").display().to_string();
    let mut foreign = certificates.flags("m1");
    foreign[5] = others.path("ca.pem").display().to_string();
    let mut mixed = certificates.flags("m1");
    mixed[3] = certificates.path("m2-key.pem").display().to_string();

    for (flags, said) in [
        (certificates.flags("m2"), "of node 'm2', not of 'm1'"),
        (certificates.flags("client"), "not the certificate of a node"),
        (certificates.flags("late"), "has expired"),
        (certificates.flags("old"), "X.509 version 1"),
        (certificates.flags("missing"), "missing.pem"),
        (foreign, "not from a CA"),
        (mixed, "does not belong to"),
    ] {
        let words = format!(
            "{BINARY} master --node-id m1 --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 \
             --data-dir {data}"
        );
        let command = words.split(' ').map(str::to_owned).chain(flags).collect();
        let ended = Process::new(command, directory.path().join("errors")).run();
        let errors = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(78), "{said}: {errors}");
        assert!(errors.contains(said), "{said}: {errors}");
    }
}

/// A node uses new certificates without a restart, here those of another authority.
#[tokio::test]
async fn certificates_are_renewed_while_the_node_runs() {
    let certificates = Certificates::make();
    let renewed = Certificates::make();
    let mut cluster = Processes::describe(1, 1, 1);
    // A master alone answers clients.
    let node = cluster.node("m1");
    node.add_arguments(certificates.flags("m1"));
    node.start().await;

    let address = cluster.clients["m1"].clone();
    let with = |authority: &Certificates| {
        let connector = Connector::new(&address).authority(authority.path("ca.pem"));
        connector.connect()
    };
    with(&certificates).await.expect("it has the first certificate");
    with(&renewed).await.expect_err("the authority is unknown");

    for file in ["ca.pem", "m1.pem", "m1-key.pem"] {
        std::fs::copy(renewed.path(file), certificates.path(file)).expect("it is replaced");
    }
    eventually("the new certificate is used", Duration::from_secs(30), || with(&renewed)).await;
    assert_eq!(cluster.node("m1").try_end(), None, "it still runs");
}
