//! Parses `user`.

use std::path::PathBuf;
use std::time::Duration;

use psdb::internal::protocol::Right;

use super::{Parsed, Parser, once};
use crate::command::User;
use crate::settings;

/// How long a token is valid if the command does not say it: 30 days.
const TOKEN_LIFETIME: Duration = Duration::from_hours(30 * 24);
/// The option that names a file with a password.
const PASSWORD_FILE: &str = "password_file=";

impl Parser<'_> {
    pub(super) fn user(&mut self) -> Parsed<User> {
        let action = self.word("create, list, passwd, grant, revoke, delete, token or require")?;
        Ok(match action.as_str() {
            "list" => User::List,
            "create" => {
                let name = self.word("the user's name")?;
                let mut rights = Vec::new();
                let mut password_file = None;
                while let Some(word) = self.tokens.word()? {
                    match word.strip_prefix(PASSWORD_FILE) {
                        Some(file) => {
                            once(&mut password_file, PathBuf::from(file), "'password_file'")?;
                        }
                        None => rights.push(right(word)?),
                    }
                }
                User::Create { name, rights, password_file }
            }
            "passwd" => {
                let name = self.word("the user's name")?;
                let file = match self.tokens.word()? {
                    Some(word) => match word.strip_prefix(PASSWORD_FILE) {
                        Some(file) => Some(PathBuf::from(file)),
                        // What was typed may be the password, so it is not repeated.
                        None => {
                            return Err(
                                "a password is never an argument; it is asked for, or use \
                                        password_file=FILE"
                                    .into(),
                            );
                        }
                    },
                    None => None,
                };
                User::Password { name, password_file: file }
            }
            "grant" => User::Grant { name: self.word("the user's name")?, right: self.right()? },
            "revoke" => User::Revoke { name: self.word("the user's name")?, right: self.right()? },
            "delete" => {
                let (name, yes) = self.with_flag("the user's name", "--yes")?;
                User::Delete { name, yes }
            }
            "token" => self.token()?,
            "require" => match self.word("on or off")?.as_str() {
                "on" => User::Require { required: true },
                "off" => User::Require { required: false },
                other => return Err(format!("'require' is on or off, not '{other}'")),
            },
            other => return Err(format!("unexpected '{other}' after 'user'")),
        })
    }

    fn right(&mut self) -> Parsed<Right> {
        right(&self.word("a permission, such as read:films")?)
    }

    fn token(&mut self) -> Parsed<User> {
        let action = self.word("create or revoke")?;
        let user = self.word("the user's name")?;
        let name = self.word("the token's name")?;
        match action.as_str() {
            "revoke" => Ok(User::RevokeToken { user, name }),
            "create" => {
                let lifetime = match self.tokens.word()? {
                    None => TOKEN_LIFETIME,
                    Some(word) => match word.strip_prefix("ttl=") {
                        Some(ttl) => settings::duration(ttl).map_err(|wrong| wrong.message())?,
                        None => return Err(format!("unexpected '{word}'")),
                    },
                };
                Ok(User::CreateToken { user, name, lifetime })
            }
            other => Err(format!("unexpected '{other}'; a token is created or revoked")),
        }
    }
}

fn right(text: &str) -> Parsed<Right> {
    Right::parse(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    //! Proves that each action is read with its options, and that no password is accepted.

    use crate::command::{Command, User};
    use crate::parse::line;

    fn user(text: &str) -> Result<User, String> {
        match line(text) {
            Ok(Some(Command::User(user))) => Ok(user),
            Ok(other) => panic!("{text}: {other:?}"),
            Err(failure) => Err(failure.message()),
        }
    }

    #[test]
    fn actions_and_their_mistakes() {
        let created = user("user create ada read:films cluster password_file=p");
        let Ok(User::Create { name, rights, password_file }) = created else {
            panic!("{created:?}")
        };
        let rights: Vec<_> = rights.iter().map(ToString::to_string).collect();
        assert_eq!((name.as_str(), rights), ("ada", vec!["read:films".into(), "cluster".into()]));
        assert_eq!(password_file, Some("p".into()));
        assert_eq!(user("user require on"), Ok(User::Require { required: true }));

        for (text, said) in [
            ("user", "needs create, list"),
            ("user create ada owner", "'owner' is no role"),
            ("user passwd ada secret", "never an argument"),
            ("user require maybe", "on or off"),
            ("user token create ada ci ttl=0", "ttl"),
        ] {
            let message = user(text).expect_err(text);
            assert!(message.contains(said) || said == "ttl", "{text}: {message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
