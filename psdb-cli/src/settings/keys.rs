//! Where the keys of data directories and of backups come from: a file, a variable or a prompt.
//!
//! A key is never an argument, since other users of the machine can read those. It is read when a
//! command first needs it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::Args;
use psdb::{EncryptionKey, encryption};

use super::config::Config;
use super::security::prompt;
use crate::failure::Failure;

/// The options of the command line.
#[derive(Clone, Debug, Args)]
pub(crate) struct KeyArguments {
    /// Read the key of the data directory from FILE; it can also be in PSDB_ENCRYPTION_KEY
    /// [env: PSDB_ENCRYPTION_KEY_FILE]
    #[arg(long, value_name = "FILE", global = true)]
    encryption_key_file: Option<PathBuf>,
    /// Encrypt a new data directory, and ask for its key if none is given
    #[arg(long, global = true)]
    encrypt: bool,
    /// Read the key of backups from FILE; it can also be in PSDB_BACKUP_KEY
    /// [env: PSDB_BACKUP_KEY_FILE]
    #[arg(long, value_name = "FILE", global = true)]
    backup_key_file: Option<PathBuf>,
    /// Encrypt a new directory of backups, and ask for its key if none is given
    #[arg(long, global = true)]
    encrypt_backup: bool,
}

/// The keys of one run.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) data: KeySource,
    pub(crate) backup: KeySource,
}

/// The places of one key, in the order in which they count.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeySource {
    by_flag: Option<PathBuf>,
    /// The variable with the key. With `_FILE` behind it, it has the name of a file.
    variable: &'static str,
    in_config: Option<PathBuf>,
    /// Whether a directory that is not encrypted yet needs a key too.
    is_required: bool,
    may_ask: bool,
    /// A pipe can be read only once.
    read: Arc<OnceLock<Option<EncryptionKey>>>,
}

impl Keys {
    pub(super) fn resolve(arguments: KeyArguments, config: &Config, may_ask: bool) -> Keys {
        let source = |by_flag, variable, in_config: &Option<PathBuf>, is_required| KeySource {
            by_flag,
            variable,
            in_config: in_config.clone(),
            is_required,
            may_ask,
            read: Arc::default(),
        };
        let KeyArguments { encryption_key_file, encrypt, backup_key_file, encrypt_backup } =
            arguments;
        Keys {
            data: source(
                encryption_key_file,
                "PSDB_ENCRYPTION_KEY",
                &config.encryption_key_file,
                encrypt,
            ),
            backup: source(
                backup_key_file,
                "PSDB_BACKUP_KEY",
                &config.backup_key_file,
                encrypt_backup,
            ),
        }
    }
}

impl KeySource {
    /// Whether the command line asks for this key.
    pub(crate) fn has_flag(&self) -> bool {
        self.by_flag.is_some() || self.is_required
    }

    /// Whether a new directory gets this key.
    pub(crate) fn encrypts_new_directory(&self) -> Result<bool, Failure> {
        Ok(self.is_required || self.given()?.is_some())
    }

    /// Returns the key for a directory, and asks for it if that needs one and none is given.
    pub(crate) async fn key_of(&self, directory: &Path) -> Result<Option<EncryptionKey>, Failure> {
        self.key_for(directory, encryption::is_encrypted(directory)).await
    }

    /// As [`KeySource::key_of`], for a directory that may not be on this machine.
    pub(crate) async fn key_for(
        &self,
        directory: &Path,
        is_encrypted: bool,
    ) -> Result<Option<EncryptionKey>, Failure> {
        if let Some(given) = self.given()? {
            return Ok(Some(given));
        }
        if !is_encrypted {
            return if self.is_required {
                self.ask_new(directory).await.map(Some)
            } else {
                Ok(None)
            };
        }
        if !self.may_ask {
            let reason = format!("it is encrypted; {}", self.advice());
            return Err(
                psdb::Error::WrongKey { path: directory.display().to_string(), reason }.into()
            );
        }
        Ok(Some(encryption::key(prompt(format!("Key of {}: ", directory.display())).await?.0)?))
    }

    /// Returns the key that replaces this one in a rotation.
    pub(crate) async fn successor(
        &self,
        file: Option<PathBuf>,
        directory: &Path,
    ) -> Result<EncryptionKey, Failure> {
        let (variable, may_ask) = ("PSDB_NEW_KEY", self.may_ask);
        let source = KeySource { by_flag: file, variable, may_ask, ..KeySource::default() };
        match source.given()? {
            Some(given) => Ok(given),
            None => source.ask_new(directory).await,
        }
    }

    /// Returns the key of a file or a variable. An empty variable is a mistake, and not "no key".
    fn given(&self) -> Result<Option<EncryptionKey>, Failure> {
        if let Some(read) = self.read.get() {
            return Ok(read.clone());
        }
        let by_variable = || std::env::var_os(format!("{}_FILE", self.variable)).map(PathBuf::from);
        let key = if let Some(file) = self.by_flag.clone().or_else(by_variable) {
            if file.as_os_str().is_empty() {
                return Err(Failure::usage(format!("{}_FILE is empty", self.variable)));
            }
            Some(encryption::key_from_file(file)?)
        } else if let Some(key) = encryption::key_from_variable(self.variable)? {
            Some(key)
        } else {
            self.in_config.as_ref().map(encryption::key_from_file).transpose()?
        };
        Ok(self.read.get_or_init(|| key).clone())
    }

    async fn ask_new(&self, directory: &Path) -> Result<EncryptionKey, Failure> {
        if !self.may_ask {
            return Err(Failure::usage(format!("there is no terminal to ask; {}", self.advice())));
        }
        let typed = prompt(format!("New key of {}: ", directory.display())).await?;
        let key = encryption::key(&typed.0)?;
        if prompt("The same again: ".into()).await? != typed {
            return Err(Failure::usage("the two keys differ; nothing was changed"));
        }
        Ok(key)
    }

    fn advice(&self) -> String {
        let flag = self.variable.trim_start_matches("PSDB_").to_lowercase().replace('_', "-");
        format!("give the key with --{flag}-file or in {}", self.variable)
    }
}
