//! Proves that a token makes no token and sets no password, unless its user has the right
//! `cluster`. They would outlive the token and its revocation.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use psdb::access::{NewToken, hash_password};
use psdb::internal::protocol::AccessChange;
use psdb::proto::v1;
use psdb::proto::v1::access_service_client::AccessServiceClient;
use psdb::{Code, Connector};

use super::support::processes::channel;
use super::support::users::{PASSWORD, Served, call};

/// The user with the right `read:films`.
const READER: &str = "user1";

/// Who asks, with which token, and whether that may make secrets for [`READER`].
async fn askers(served: &Served) -> [(&'static str, String, bool); 3] {
    let login = v1::LoginRequest { user: READER.into(), password: PASSWORD.into() };
    let login = AccessServiceClient::new(channel(&served.address).await).login(login).await;
    let login = login.expect("the password is right").into_inner().token;
    [
        ("its-token", served.tokens[1].clone(), false),
        ("its-login", login, true),
        ("an-administrator", served.tokens[4].clone(), true),
    ]
}

#[tokio::test]
async fn over_grpc_only_a_login_or_an_administrator_makes_secrets() {
    let served = Served::start().await;
    let channel = channel(&served.address).await;
    for (asker, token, may) in askers(&served).await {
        let create = v1::CreateTokenRequest {
            user: READER.into(),
            name: asker.into(),
            lifetime_seconds: 60,
        };
        let set = v1::SetPasswordRequest {
            name: READER.into(),
            password: PASSWORD.into(),
            request_id: None,
        };
        let expected = if may { tonic::Code::Ok } else { tonic::Code::PermissionDenied };
        for (method, body) in
            [("CreateToken", create.encode_to_vec()), ("SetPassword", set.encode_to_vec())]
        {
            let path = format!("/psdb.v1.AccessService/{method}");
            let code = call(&channel, &path, &Bytes::from(body), Some(&token)).await;
            assert_eq!(code, expected, "{method} by {asker}");
        }
    }
}

#[tokio::test]
async fn from_rust_only_a_login_or_an_administrator_makes_secrets() {
    let served = Served::start().await;
    for (asker, token, may) in askers(&served).await {
        let client = Connector::new(&served.address).token(&token).connect().await;
        let client = client.expect("the token is valid");
        let create = AccessChange::CreateToken {
            user: READER.into(),
            name: asker.into(),
            hash: NewToken::random().expect("the system has random numbers").hash,
            lifetime: Duration::from_mins(1),
        };
        let password = hash_password(PASSWORD).expect("it is long enough");
        let set = AccessChange::SetPassword { name: READER.into(), password };
        let expected = if may { Ok(()) } else { Err(Code::PermissionDenied) };
        for change in [create, set] {
            let changed = client.change_access(change.clone()).await;
            assert_eq!(changed.map_err(|error| error.code()), expected, "{change:?} by {asker}");
        }
    }
}
