//! `user`: creates, lists, changes and deletes users and their tokens.
//!
//! Invariant: a password is never part of a command or of an answer.

use std::path::Path;

use psdb::Client;
use psdb::access::{NewToken, hash_password};
use psdb::internal::protocol::{AccessChange, AccessRules, UserRecord};

use super::{Done, Runner};
use crate::command::User;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::table;
use crate::settings::security::new_password;

impl Runner {
    pub(super) async fn user(&mut self, command: User) -> Done {
        if !self.connection.is_remote() {
            let message = "an embedded database has no users; use --masters HOST:PORT";
            return Err(Failure::usage(message));
        }
        let client = self.client();
        let (change, done, name) = match command {
            User::List => return self.list_users(&client).await,
            User::CreateToken { user, name, lifetime } => {
                let token = NewToken::random()?;
                let hash = token.hash;
                let change = AccessChange::CreateToken { user, name: name.clone(), hash, lifetime };
                client.change_access(change).await?;
                let text = token.text.0;
                let fields = vec![("name", Json::text(&name)), ("token", Json::text(&text))];
                return self.output.answer("user", &text, fields);
            }
            User::Create { name, rights, password_file } => {
                let password = hashed(&name, password_file.as_deref()).await?;
                let rights = rights.into_iter().collect();
                let change = AccessChange::CreateUser { name: name.clone(), password, rights };
                return self.create_user(&client, &name, change).await;
            }
            User::Password { name, password_file } => {
                let password = hashed(&name, password_file.as_deref()).await?;
                let change = AccessChange::SetPassword { name: name.clone(), password };
                (change, "has a new password", name)
            }
            User::Grant { name, right } => {
                (AccessChange::Grant { name: name.clone(), right }, "changed", name)
            }
            User::Revoke { name, right } => {
                (AccessChange::Revoke { name: name.clone(), right }, "changed", name)
            }
            User::Delete { name, .. } => {
                (AccessChange::DeleteUser { name: name.clone() }, "deleted", name)
            }
            User::RevokeToken { user, name } => {
                let change = AccessChange::RevokeToken { user: user.clone(), name };
                (change, "has one token less", user)
            }
            User::Require { required } => {
                client.change_access(AccessChange::Require(required)).await?;
                let text = if required {
                    "Requests without a user are refused"
                } else {
                    "Requests without a user are allowed, except by nodes whose settings need one"
                };
                return self.output.answer("user", text, vec![("required", Json::Bool(required))]);
            }
        };
        client.change_access(change).await?;
        let text = format!("User '{name}' {done}");
        self.output.answer("user", &text, vec![("user", Json::text(&name))])
    }

    async fn create_user(&mut self, client: &Client, name: &str, change: AccessChange) -> Done {
        client.change_access(change).await?;
        let mut text = format!("User '{name}' created");
        // Only the first user ends the access of the connection that has created it.
        if matches!(client.session().await, Err(psdb::Error::Unauthenticated { .. })) {
            text = format!(
                "{text}; requests without a user are refused from now on, so connect with \
                 --user {name}"
            );
        }
        self.output.answer("user", &text, vec![("user", Json::text(name))])
    }

    async fn list_users(&mut self, client: &Client) -> Done {
        let rules = client.access().await?;
        let rows: Vec<_> = rules.users.iter().map(|user| row(user, &rules)).collect();
        let mut text = table(&["user", "rights", "tokens"], &rows);
        if !rules.is_required {
            text.push_str("\nRequests without a user are allowed; 'user require on' refuses them");
        }
        let users = rules.users.iter().map(|user| object(user, &rules)).collect();
        let fields =
            vec![("users", Json::List(users)), ("required", Json::Bool(rules.is_required))];
        self.output.answer("user", &text, fields)
    }
}

async fn hashed(
    name: &str,
    file: Option<&Path>,
) -> Result<psdb::internal::protocol::Hidden<String>, Failure> {
    let password = new_password(name, file).await?;
    Ok(hash_password(&password.0)?)
}

fn rights((_, user): (&String, &UserRecord)) -> Vec<String> {
    user.rights.iter().map(ToString::to_string).collect()
}

/// The tokens of a user, each with its end.
fn tokens(name: &str, rules: &AccessRules) -> Vec<(String, String)> {
    let own = rules.tokens.values().filter(|token| token.user == name);
    own.map(|token| (token.name.clone(), token.expires_at.to_string())).collect()
}

fn row(user: (&String, &UserRecord), rules: &AccessRules) -> Vec<String> {
    let tokens = tokens(user.0, rules).into_iter().map(|(name, ends)| format!("{name} ({ends})"));
    vec![user.0.clone(), rights(user).join(" "), tokens.collect::<Vec<_>>().join(" ")]
}

fn object(user: (&String, &UserRecord), rules: &AccessRules) -> Json {
    let token = |(name, ends): (String, String)| {
        Json::Object(vec![("name", Json::text(name)), ("expires_at", Json::text(ends))])
    };
    Json::Object(vec![
        ("name", Json::text(user.0)),
        ("rights", Json::List(rights(user).into_iter().map(Json::text).collect())),
        ("tokens", Json::List(tokens(user.0, rules).into_iter().map(token).collect())),
    ])
}
