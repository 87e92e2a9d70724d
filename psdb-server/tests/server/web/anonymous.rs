//! Proves when a port on loopback refuses requests without a user: after the first user, from
//! whichever front end it comes, and behind a proxy.

use std::path::Path;
use std::process::{Command, Output};

use super::super::support::processes::BINARY;
use super::super::support::users::PASSWORD;
use super::{Answer, Web, start};

const REFUSED: u16 = 401;

async fn create(web: &Web, user: &str, right: &str) -> Answer {
    let body = format!(r#"{{"password": "{PASSWORD}", "rights": ["{right}"]}}"#);
    web.json(&format!("PUT /v1/users/{user}"), &body).await
}

fn shell(web: &Web, line: &str) -> Output {
    let mut command = Command::new(Path::new(BINARY).with_file_name("psdb"));
    command.args(["--masters", &web.address, "-o", "simple"]).args(line.split(' '));
    command.env("PSDB_NEW_PASSWORD", PASSWORD).env("PSDB_PASSWORD", PASSWORD);
    command.output().expect("the shell runs")
}

fn assert_shows_both_ways(refusal: &str) {
    for way in ["user create admin admin cluster", "user require off"] {
        assert!(refusal.contains(way), "{refusal}");
    }
}

#[tokio::test]
async fn the_first_user_administers_and_ends_requests_without_one() {
    let (web, _node) = start(&[]).await;
    let refusal = create(&web, "eve", "admin").await;
    assert_eq!(refusal.status, 400);
    assert_shows_both_ways(&refusal.body);
    assert_eq!(web.json("GET /v1/users", "").await.last()["users"], serde_json::json!([]));

    assert!((200..300).contains(&create(&web, "ada", "cluster").await.status));
    assert_eq!(web.json("DELETE DB", "").await.status, REFUSED);
    assert_eq!(create(&web, "eve", "cluster").await.status, REFUSED);
}

#[tokio::test]
async fn the_shell_says_that_the_first_user_has_ended_requests_without_one() {
    let (web, _node) = start(&[]).await;
    let refusal = shell(&web, "user create eve read:films");
    assert_eq!(refusal.status.code(), Some(2));
    assert_shows_both_ways(&String::from_utf8_lossy(&refusal.stderr));

    let first = shell(&web, "user create ada admin cluster");
    assert!(
        String::from_utf8_lossy(&first.stdout).contains("connect with --user ada"),
        "{first:?}"
    );
    assert_eq!(web.json("DELETE DB", "").await.status, REFUSED);
    let second = shell(&web, "--user ada user create eve read:films");
    assert_eq!(String::from_utf8_lossy(&second.stdout), "User 'eve' created\n");
}

#[tokio::test]
async fn a_cluster_gets_users_step_by_step() {
    let (web, _node) = start(&[]).await;
    for line in ["user require off", "user create eve read:films", "user create ada cluster"] {
        assert!(shell(&web, line).status.success(), "{line}");
        assert_eq!(web.json("GET DB", "").await.status, 200, "{line}");
    }
    assert!(shell(&web, "user require on").status.success());
    assert_eq!(web.json("GET DB", "").await.status, REFUSED);
}

#[tokio::test]
async fn a_proxy_does_not_open_a_port_on_loopback_to_other_machines() {
    let (mut web, _node) = start(&[]).await;
    let (insecure, _other) = start(&["--insecure"]).await;
    let outside = "X-Forwarded-For: 192.0.2.1";
    for (header, status) in [
        ("X-Forwarded-For: 127.0.0.1, ::1", 200),
        (outside, REFUSED),
        ("X-Forwarded-For: 127.0.0.1, 192.0.2.1", REFUSED),
        ("X-Forwarded-For: 192.0.2.1, 127.0.0.1", REFUSED),
        ("X-Forwarded-For: unknown", REFUSED),
        ("X-Real-IP: 192.0.2.1", REFUSED),
        ("Forwarded: for=192.0.2.1", REFUSED),
    ] {
        assert_eq!(web.send("GET DB", &[header], "").await.status, status, "{header}");
        assert_eq!(insecure.send("GET DB", &[header], "").await.status, 200, "{header}");
    }

    // Before there are users, a token is not read, and so stands for no user.
    web.token = Some("psdb_00".into());
    assert_eq!(web.send("GET DB", &[outside], "").await.status, REFUSED);

    web.token = None;
    create(&web, "ada", "cluster").await;
    let login = format!(r#"{{"user": "ada", "password": "{PASSWORD}"}}"#);
    let login = web.send("POST /v1/login", &[super::JSON, outside], login).await;
    web.token = login.last()["token"].as_str().map(str::to_owned);
    assert_eq!(web.send("GET /v1/users", &[outside], "").await.status, 200);
}
