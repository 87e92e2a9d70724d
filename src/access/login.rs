//! How a client says who its user is.
//!
//! With a password, the client logs in on its first connection and uses the token that it gets for
//! all connections. When a node does not accept that token any more, the client logs in again.

use std::sync::Arc;
use std::time::Duration;

use psdb_core::internal::protocol::Hidden;
use tokio::sync::Mutex;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::proto::v1::LoginRequest;
use crate::proto::v1::access_service_client::AccessServiceClient;

/// How long a login may take. Passwords are slow to check.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Who the user of a client is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A user with a password.
    Password {
        /// The user.
        user: String,
        /// The password.
        password: Hidden<String>,
    },
    /// A token.
    Token(Hidden<String>),
}

/// The login of a client. Its connections share it.
#[derive(Debug)]
pub(crate) struct Login {
    credentials: Credentials,
    /// The token of the last login with a password.
    current: Mutex<Option<LoginToken>>,
}

/// What each request says about its user; nothing without a login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LoginToken(Option<Arc<Hidden<String>>>);

impl LoginToken {
    fn new(text: String) -> LoginToken {
        LoginToken(Some(Arc::new(Hidden(text))))
    }

    /// A request of this user.
    pub(crate) fn on<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let value = self.0.as_ref().and_then(|token| {
            let value: MetadataValue<Ascii> = format!("Bearer {}", token.0).parse().ok()?;
            Some(value)
        });
        if let Some(value) = value {
            request.metadata_mut().insert("authorization", value);
        }
        request
    }
}

impl Login {
    pub(crate) fn new(credentials: Credentials) -> Login {
        Login { credentials, current: Mutex::default() }
    }

    /// The present token. Logs in over `channel` if there is none, or if it is `refused`.
    ///
    /// # Errors
    ///
    /// The status of the login. UNAUTHENTICATED if the credentials are not accepted.
    pub(crate) async fn token(
        &self,
        channel: &Channel,
        refused: Option<(&LoginToken, Status)>,
    ) -> Result<LoginToken, Status> {
        let (user, password) = match (&self.credentials, refused.as_ref()) {
            (Credentials::Token(_), Some((_, refusal))) => return Err(refusal.clone()),
            (Credentials::Token(token), None) => return Ok(LoginToken::new(token.0.clone())),
            (Credentials::Password { user, password }, _) => (user, password),
        };

        let mut current = self.current.lock().await;
        let is_refused =
            |token: &LoginToken| refused.as_ref().is_some_and(|(old, _)| *old == token);
        if let Some(token) = current.as_ref().filter(|token| !is_refused(token)) {
            return Ok(token.clone());
        }

        let request = LoginRequest { user: user.clone(), password: password.0.clone() };
        let mut client = AccessServiceClient::new(channel.clone());
        let mut request = Request::new(request);
        request.set_timeout(LOGIN_TIMEOUT);
        let answer = tokio::time::timeout(LOGIN_TIMEOUT, client.login(request)).await;
        let answer = answer.unwrap_or_else(|_elapsed| {
            Err(Status::new(Code::DeadlineExceeded, "the login has taken too long"))
        })?;
        let token = LoginToken::new(answer.into_inner().token);
        *current = Some(token.clone());
        Ok(token)
    }
}
