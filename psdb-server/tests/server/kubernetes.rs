//! Proves that probes need neither TLS nor a user, and that a worker follows its stateful set.
//!
//! **See also:** `scripts/play-kubelet`, which runs the whole manifest.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use psdb::internal::tls::{provider, read_own_certificate};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use super::support::certificates::Certificates;
use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, Processes, READY_TIMEOUT};

/// The status of a request without TLS.
async fn status(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let request = format!("{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("it answers");
    answer.split(' ').nth(1).expect("a status").to_owned()
}

/// Starts an API server that has only the scale of the set `w`. Returns its address.
async fn api_server(certificates: &Certificates, size: Arc<AtomicU64>) -> String {
    let own = read_own_certificate(&certificates.path("m1.pem"), &certificates.path("m1-key.pem"));
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("there are versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.expect("they fit"))));
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("it has an address").to_string();

    let answer = async move |tcp| -> std::io::Result<()> {
        let mut stream = BufReader::new(acceptor.accept(tcp).await?);
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        assert!(head.starts_with("GET /apis/apps/v1/namespaces/films/statefulsets/w/scale "));
        assert!(head.contains("authorization: Bearer secret\r\n"), "{head}");
        let size = size.load(Ordering::Relaxed);
        let scale = format!(r#"{{"kind":"Scale","spec":{{"replicas":{size}}}}}"#);
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        let answer = format!("{head}{:x}\r\n{scale}\r\n0\r\n\r\n", scale.len());
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await
    };
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let _killed = answer(tcp).await;
        }
    });
    address
}

#[tokio::test]
async fn only_the_probes_are_served_without_tls() {
    let certificates = Certificates::make();
    let mut cluster = Processes::describe(1, 1, 1);
    for (name, node) in &mut cluster.nodes {
        node.add_arguments(certificates.flags(name));
        node.add_flags(&["--users", "required"]);
    }
    let address = cluster.clients["m1"].clone();

    cluster.node("m1").start().await;
    assert_eq!(status(&address, "GET /health").await, "200");
    assert_eq!(status(&address, "GET /ready").await, "503", "there is no worker");
    cluster.start_all().await;
    eventually("it is ready", READY_TIMEOUT, || async {
        (status(&address, "HEAD /ready").await == "200").then_some(()).ok_or("not yet")
    })
    .await;

    for request in ["GET /", "GET /health/x", "GET /metrics", "POST /health"] {
        assert_eq!(status(&address, request).await, "401", "{request}");
    }
    assert_eq!(status(&cluster.peers["m1"], "GET /health").await, "505");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_leaves_only_when_its_set_shrinks_and_is_taken_in_again() {
    let certificates = Certificates::make();
    let size = Arc::new(AtomicU64::new(2));
    let api = api_server(&certificates, size.clone()).await;
    fs::copy(certificates.path("ca.pem"), certificates.path("ca.crt")).expect("it is copied");
    fs::write(certificates.path("token"), "secret\n").expect("it is written");
    fs::write(certificates.path("namespace"), "films").expect("it is written");

    // The worker of the set is the first one, so it gets the only replica.
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("m1").start().await;
    let data = cluster.directory().join("w-1");
    let line = format!(
        "{BINARY} worker --node-id w-1 --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --masters {} \
         --data-dir {} --kubernetes-api {api} --service-account {}",
        cluster.peers["m1"],
        data.display(),
        certificates.path("").display(),
    );
    let errors = cluster.directory().join("w-1.err");
    let mut pod = Process::new(line.split(' ').map(str::to_owned).collect(), errors);
    pod.start().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("kept")).await;
    let kept = client.database("kept").insert_json("{}").await.expect("it is stored");
    let until = async |wanted: Option<bool>| {
        eventually("the worker drains, does not, or is gone", READY_TIMEOUT, || async {
            let workers = client.workers().await.unwrap_or_default();
            let draining = workers.iter().find(|one| one.name == "w-1").map(|one| one.draining);
            if draining == wanted && !workers.is_empty() { Ok(()) } else { Err(workers) }
        })
        .await;
    };

    // No other worker runs, so a drain would never end.
    assert!(pod.stop("-TERM").await.success(), "a restart");
    pod.start().await;
    size.store(1, Ordering::Relaxed);
    pod.signal("-TERM");
    until(Some(true)).await;
    pod.kill();
    pod.start().await;
    until(Some(false)).await;

    cluster.start_all().await;
    assert!(pod.stop("-TERM").await.success(), "{}", pod.errors());
    until(None).await;
    assert!(client.database("kept").get(&kept.id).await.expect("it is read").is_some());

    // It returns with its directory. Then it loses that while it is a member.
    pod.start().await;
    until(Some(false)).await;
    client.drain_worker("w-1", true).await.expect("it is a member");
    pod.kill();
    fs::remove_dir_all(&data).expect("it is deleted");
    assert_eq!(pod.run().status.code(), Some(78));
    pod.start().await;
    until(Some(false)).await;
}
