//! A cluster with users, and calls in their names.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::stream;
use psdb::Client;
use psdb::access::{NewToken, hash_password};
use psdb::internal::protocol::{AccessChange, Right};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::deadline::eventually;
use super::processes::{BINARY, Process};

/// The password of all users.
pub(crate) const PASSWORD: &str = "correct horse";
/// The users of the test, by their only right. The first has none.
pub(crate) const RIGHTS: [&str; 5] = ["", "read:films", "write:films", "admin:films", "cluster"];

/// For each of [`RIGHTS`], whether the manual lets it call this method of gRPC. The subject of the
/// call is `films`, or another user.
pub(crate) fn allowed_by_manual(method: &str) -> [bool; 5] {
    let page = include_str!("../../../../docs/operations.md");
    let name = format!("`{method}`");
    let mut rows = page.lines().map(|row| row.split(" | ").collect::<Vec<_>>());
    let row = rows.find(|cells| cells.len() == 9 && cells[2].contains(&name));
    let row = row.unwrap_or_else(|| panic!("{method} is in no row of docs/operations.md"));
    match row[6] {
        "no user" | "any user" => [true; 5],
        "`read`" => [false, true, true, true, false],
        "`write`" => [false, false, true, true, false],
        "`admin`" => [false, false, false, true, false],
        "`cluster`" | "that user, or `cluster`" => [false, false, false, false, true],
        needs => panic!("{method} needs {needs}, which is no permission"),
    }
}

/// Sends and receives messages without reading them.
#[derive(Default)]
struct Unread;

impl Codec for Unread {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Unread;
    type Decoder = Unread;

    fn encoder(&mut self) -> Unread {
        Unread
    }

    fn decoder(&mut self) -> Unread {
        Unread
    }
}

impl Encoder for Unread {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Unread {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// A cluster in one process with a user for each of [`RIGHTS`], and a token for each user.
pub(crate) struct Served {
    pub(crate) address: String,
    pub(crate) tokens: Vec<String>,
    pub(crate) process: Process,
    _directory: tempfile::TempDir,
}

impl Served {
    pub(crate) async fn start() -> Served {
        Served::start_with(&[]).await
    }

    /// Starts the cluster with further options.
    pub(crate) async fn start_with(options: &[&str]) -> Served {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let words = [BINARY, "dev", "--listen", "127.0.0.1:0", "--shards", "2", "--workers", "1"];
        let command = words.iter().chain(options).map(|word| (*word).to_owned()).collect();
        let mut process = Process::new(command, directory.path().join("errors"));
        process.start().await;
        let address = process.address("clients");

        let client = psdb::connect(&address).await.expect("it answers");
        // Everything is allowed before there are users, but no client gets the nodes' secrets.
        let secrets = client.follow_access("eve", 0, Duration::ZERO, Vec::new()).await;
        assert_eq!(secrets.expect_err("eve is no node").code(), psdb::Code::PermissionDenied);
        let mut tokens = Vec::new();
        for (number, right) in RIGHTS.into_iter().enumerate() {
            let name = format!("user{number}");
            tokens.push(create_user(&client, &name, right).await);
        }
        client.change_access(AccessChange::Require(true)).await.expect("there is an administrator");
        Served { address, tokens, process, _directory: directory }
    }
}

/// Lets a cluster without users go on serving requests without one, when it gets users.
pub(crate) async fn make_users_optional(client: &Client) {
    eventually("users are optional", Duration::from_secs(30), || async {
        if client.access().await?.users.is_empty() {
            client.change_access(AccessChange::Require(false)).await?;
        }
        Ok::<_, psdb::Error>(())
    })
    .await;
}

/// Creates a user and returns a token for it. The first one does not make users required.
pub(crate) async fn create_user(client: &Client, name: &str, right: &str) -> String {
    let rights = (!right.is_empty()).then(|| Right::parse(right).expect("a right"));
    let create = || AccessChange::CreateUser {
        name: name.to_owned(),
        password: hash_password(PASSWORD).expect("it is long enough"),
        rights: rights.clone().into_iter().collect(),
    };
    make_users_optional(client).await;
    eventually("users can be created", Duration::from_secs(30), || async {
        match client.change_access(create()).await {
            Err(psdb::Error::UserExists { .. }) => Ok(()),
            created => created,
        }
    })
    .await;

    let token = NewToken::random().expect("the system has random numbers");
    let change = AccessChange::CreateToken {
        user: name.to_owned(),
        name: "test".into(),
        hash: token.hash,
        lifetime: Duration::from_hours(1),
    };
    client.change_access(change).await.expect("the user exists");
    token.text.0
}

pub(crate) fn with_token<T>(message: T, token: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(Duration::from_secs(5));
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse().expect("a header");
        request.metadata_mut().insert("authorization", value);
    }
    request
}

/// Calls a method, whatever its kind is, and returns the code of its end.
pub(crate) async fn call(
    channel: &Channel,
    method: &str,
    body: &Bytes,
    token: Option<&str>,
) -> tonic::Code {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("it is connected");
    let request = with_token(stream::iter([body.clone()]), token);
    let path = method.parse().expect("a path");
    let ended = async {
        let mut answers = client.streaming(request, path, Unread).await?.into_inner();
        while answers.message().await?.is_some() {}
        Ok::<_, Status>(())
    };
    match tokio::time::timeout(Duration::from_secs(5), ended).await {
        Ok(Ok(())) => tonic::Code::Ok,
        Ok(Err(status)) => status.code(),
        // A stream such as `Watch` goes on, so it was allowed.
        Err(_elapsed) => tonic::Code::Ok,
    }
}
