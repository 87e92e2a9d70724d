//! `Users`: the users of a cluster, with their rights and tokens.

use psdb::Result;
use psdb::access::{NewToken, hash_password_with};
use psdb::internal::protocol::{AccessChange, Right};
use pyo3::prelude::*;
use serde_json::json;

use crate::call::Call;
use crate::client::Client;
use crate::connection::Host;
use crate::failure::{OrRaise as _, refused};
use crate::input::Seconds;
use crate::reply::{Reply, data};

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Users(Client);

#[pymethods]
impl Users {
    #[new]
    fn new(py: Python<'_>, client: &Client) -> PyResult<Users> {
        if !matches!(client.opened(py)?.1.host, Host::Remote) {
            return Err(refused("an embedded database has no users; use psdb.connect"))
                .or_raise(py);
        }
        Ok(Users(client.clone()))
    }

    fn list(&self, py: Python<'_>) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let rules = client.access().await?;
            let mut all = Vec::new();
            for (name, user) in &rules.users {
                let tokens = rules.tokens.values().filter(|token| token.user == *name);
                let tokens = tokens
                    .map(|it| json!({"name": it.name, "expires_at": it.expires_at.to_string()}));
                all.push(data!({
                    "name": name,
                    "rights": user.rights.iter().map(ToString::to_string).collect::<Vec<_>>(),
                    "tokens": tokens.collect::<Vec<_>>(),
                }));
            }
            Ok(Reply::List(all))
        })
    }

    fn create(
        &self,
        py: Python<'_>,
        name: String,
        password: String,
        rights: Vec<String>,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let rights = rights.iter().map(|right| Right::parse(right)).collect::<Result<_>>()?;
            let password = hash_password_with(&password, client.password_salt(&name).await?)?;
            let change = AccessChange::CreateUser { name, password, rights };
            Ok(client.change_access(change).await?.into())
        })
    }

    fn set_password(&self, py: Python<'_>, name: String, password: String) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let password = hash_password_with(&password, client.password_salt(&name).await?)?;
            Ok(client.change_access(AccessChange::SetPassword { name, password }).await?.into())
        })
    }

    fn grant(&self, py: Python<'_>, name: String, right: String) -> PyResult<Call> {
        self.change(py, move || Ok(AccessChange::Grant { name, right: Right::parse(&right)? }))
    }

    fn revoke(&self, py: Python<'_>, name: String, right: String) -> PyResult<Call> {
        self.change(py, move || Ok(AccessChange::Revoke { name, right: Right::parse(&right)? }))
    }

    fn delete(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.change(py, move || Ok(AccessChange::DeleteUser { name }))
    }

    fn require(&self, py: Python<'_>, is_required: bool) -> PyResult<Call> {
        self.change(py, move || Ok(AccessChange::Require(is_required)))
    }

    fn create_token(
        &self,
        py: Python<'_>,
        user: String,
        name: String,
        lifetime: Seconds,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let NewToken { text, hash } = NewToken::random()?;
            let lifetime = lifetime.0;
            client.change_access(AccessChange::CreateToken { user, name, hash, lifetime }).await?;
            Ok(text.0.as_str().into())
        })
    }

    fn revoke_token(&self, py: Python<'_>, user: String, name: String) -> PyResult<Call> {
        self.change(py, move || Ok(AccessChange::RevokeToken { user, name }))
    }
}

impl Users {
    /// A call that applies the change which `make` returns.
    fn change(
        &self,
        py: Python<'_>,
        make: impl FnOnce() -> Result<AccessChange> + Send + 'static,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.change_access(make()?).await?.into()))
    }
}
