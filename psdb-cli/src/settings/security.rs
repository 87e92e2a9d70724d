//! How the shell proves who its user is, and which nodes it trusts.
//!
//! A password comes from a file, the environment or a prompt. It is never an argument, since other
//! users of the machine can read those.

use std::path::{Path, PathBuf};

use clap::Args;
use psdb::Connector;
use psdb::internal::protocol::Hidden;

use super::config::Config;
use crate::failure::Failure;

/// The options of the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct SecurityArguments {
    /// Encrypt connections, and trust nodes with a certificate of this CA [env: PSDB_CA]
    #[arg(long, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// Show the nodes this certificate [env: PSDB_CERT]
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) cert: Option<PathBuf>,
    /// The private key of the certificate [env: PSDB_KEY]
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub(crate) key: Option<PathBuf>,
    /// Log in as this user; the password is in PSDB_PASSWORD, or it is asked for [env: PSDB_USER]
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Read the password from the first line of FILE [env: PSDB_PASSWORD_FILE]
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Use the token in the first line of FILE; it can also be in PSDB_TOKEN [env: PSDB_TOKEN_FILE]
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    pub(crate) token_file: Option<PathBuf>,
}

/// The settings, from the command line and the environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Security {
    ca: Option<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    user: Option<String>,
    password: Option<Hidden<String>>,
    password_file: Option<PathBuf>,
    token: Option<Hidden<String>>,
    token_file: Option<PathBuf>,
}

impl Security {
    /// A user or a token on the command line wins over those of the environment, and these win over
    /// the file.
    pub(super) fn resolve(
        arguments: SecurityArguments,
        environment: &impl Fn(&str) -> Option<String>,
        config: &Config,
    ) -> Security {
        let SecurityArguments { ca, cert, key, user, password_file, token_file } = arguments;
        let file = |given: Option<PathBuf>, name, in_config: &Option<PathBuf>| {
            given.or_else(|| environment(name).map(PathBuf::from)).or_else(|| in_config.clone())
        };

        // The first place that names a user or a token hides those of the others.
        let path = |name| environment(name).map(PathBuf::from);
        let by_variable = (
            environment("PSDB_USER"),
            path("PSDB_TOKEN_FILE"),
            environment("PSDB_TOKEN").map(Hidden),
        );
        let (user, token_file, token) = if user.is_some() || token_file.is_some() {
            (user, token_file, None)
        } else if by_variable != (None, None, None) {
            by_variable
        } else {
            (config.user.clone(), config.token_file.clone(), None)
        };
        let password = environment("PSDB_PASSWORD").map(Hidden);
        let password_file = password_file.or_else(|| path("PSDB_PASSWORD_FILE"));
        let in_config = config.password_file.clone().filter(|_| password.is_none());
        Security {
            ca: file(ca, "PSDB_CA", &config.ca),
            certificate: file(cert, "PSDB_CERT", &config.cert).zip(file(
                key,
                "PSDB_KEY",
                &config.key,
            )),
            user,
            password,
            password_file: password_file.or(in_config),
            token,
            token_file,
        }
    }

    /// The settings for the target of a migration. They have variables of their own, such as
    /// `PSDB_TARGET_USER`, so that the target never gets the secrets of the source.
    pub(crate) fn of_target(arguments: SecurityArguments) -> Security {
        let environment = |name: &str| {
            let value = std::env::var(name.replacen("PSDB_", "PSDB_TARGET_", 1));
            value.ok().filter(|value| !value.is_empty())
        };
        Security::resolve(arguments, &environment, &Config::default())
    }

    /// Describes the connection to the nodes in `url`.
    ///
    /// # Errors
    ///
    /// [`Failure::File`] when a file cannot be read, [`Failure::Usage`] when a user has no
    /// password.
    pub(crate) async fn connector(&self, url: &str) -> Result<Connector, Failure> {
        let mut connector = Connector::new(url);
        if let Some(ca) = &self.ca {
            connector = connector.authority(ca);
        }
        if let Some((cert, key)) = &self.certificate {
            connector = connector.certificate(cert, key);
        }

        if let Some(file) = &self.token_file {
            let Hidden(token) = first_line(file)?;
            if token.starts_with('{') {
                return Err(Failure::usage(format!(
                    "{} has JSON, but needs only the token; 'psdb -o simple user token create' \
                     prints that",
                    file.display()
                )));
            }
            return Ok(connector.token(&token));
        }
        if let Some(token) = &self.token {
            return Ok(connector.token(&token.0));
        }
        let Some(user) = &self.user else { return Ok(connector) };
        let password = match (&self.password_file, &self.password) {
            (Some(file), _) => first_line(file)?,
            (None, Some(password)) => password.clone(),
            (None, None) => prompt(format!("Password of {user}: ")).await?,
        };
        Ok(connector.user(user, &password.0))
    }
}

/// A new password for a user: from a file, from PSDB_NEW_PASSWORD, or typed twice.
pub(crate) async fn new_password(
    name: &str,
    file: Option<&Path>,
) -> Result<Hidden<String>, Failure> {
    if let Some(file) = file {
        return first_line(file);
    }
    if let Ok(password) = std::env::var("PSDB_NEW_PASSWORD") {
        return Ok(Hidden(password));
    }
    let password = prompt(format!("New password of {name}: ")).await?;
    if prompt("The same again: ".into()).await? != password {
        return Err(Failure::usage("the two passwords differ; nothing was changed"));
    }
    Ok(password)
}

fn first_line(file: &Path) -> Result<Hidden<String>, Failure> {
    let Hidden(text) = psdb::access::read_secret(file)
        .map_err(|error| Failure::file("read", &file.display().to_string(), error))?;
    Ok(Hidden(text.lines().next().unwrap_or_default().to_owned()))
}

/// Asks on the terminal, without showing what is typed.
pub(super) async fn prompt(question: String) -> Result<Hidden<String>, Failure> {
    let typed = tokio::task::spawn_blocking(move || rpassword::prompt_password(question)).await;
    match typed {
        Ok(Ok(password)) => Ok(Hidden(password)),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::Interrupted => {
            Err(Failure::Interrupted)
        }
        Ok(Err(_)) | Err(_) => Err(Failure::usage(
            "there is no terminal to ask for a password; put it into a file or a variable",
        )),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a user or a token of one place is not mixed with those of another.

    use super::{Config, Hidden, Security, SecurityArguments};

    #[tokio::test]
    async fn a_token_file_with_a_whole_answer_is_refused_without_showing_it() {
        let file = tempfile::NamedTempFile::new().expect("a file for the test");
        std::fs::write(&file, r#"{"ok":true,"token":"psdb_secret"}"#).expect("it writes");
        let security = Security { token_file: Some(file.path().into()), ..Security::default() };
        let refusal = security.connector("127.0.0.1:1").await.expect_err("it is JSON").message();
        assert!(refusal.contains("-o simple") && !refusal.contains("psdb_secret"), "{refusal}");
    }

    #[test]
    fn the_first_place_that_names_a_user_wins() {
        let text = |text: &str| Some(text.to_owned());
        let config = Config {
            user: text("filed"),
            token_file: Some("filed-token".into()),
            password_file: Some("filed-password".into()),
            ..Config::default()
        };
        let resolve = |arguments: SecurityArguments, variables: &[(&str, &str)]| {
            let environment = |name: &str| {
                let found = variables.iter().find(|(known, _)| *known == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            Security::resolve(arguments, &environment, &config)
        };
        let none = SecurityArguments::default;

        let by_file = resolve(none(), &[]);
        assert_eq!((by_file.user, by_file.token_file), (text("filed"), Some("filed-token".into())));
        assert_eq!(by_file.password_file, Some("filed-password".into()));

        let variables = [("PSDB_USER", "ada"), ("PSDB_PASSWORD", "correct horse")];
        let by_variable = resolve(none(), &variables);
        assert_eq!((by_variable.user, by_variable.token_file), (text("ada"), None));
        assert_eq!(by_variable.password, text("correct horse").map(Hidden));
        assert_eq!(by_variable.password_file, None);
        let by_token = resolve(none(), &[("PSDB_TOKEN", "psdb_1")]);
        assert_eq!((by_token.token, by_token.token_file), (text("psdb_1").map(Hidden), None));

        let flag = SecurityArguments { user: text("eve"), ..none() };
        let by_flag = resolve(flag, &[("PSDB_TOKEN", "psdb_1"), ("PSDB_TOKEN_FILE", "t")]);
        assert_eq!((by_flag.user, by_flag.token, by_flag.token_file), (text("eve"), None, None));
    }
}
