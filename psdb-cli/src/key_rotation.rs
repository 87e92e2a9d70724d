//! `psdb key rotate`: gives a directory new keys. It may be in use meanwhile.

use std::path::{Path, PathBuf};

use psdb::encryption;
use psdb::env::Env;
use psdb::internal::backup::is_s3_url;
use psdb::internal::storage::Identity;

use crate::backup_place::BackupPlace;
use crate::failure::Failure;
use crate::output::{Json, Output};
use crate::parse;
use crate::settings::keys::Keys;

pub(crate) const USAGE: &str = "key rotate DIR [--new-key-file FILE | --keep-key]";

/// Runs the command with the words behind `key`.
pub(crate) async fn run(output: &mut Output, keys: &Keys, words: &[String]) -> Result<(), Failure> {
    let mistake = |message: String| Failure::Usage { message, usage: Some(USAGE) };
    let words: Vec<&str> = words
        .iter()
        .flat_map(|word| match word.split_once('=') {
            Some((option @ "--new-key-file", file)) => vec![option, file],
            _ => vec![word.as_str()],
        })
        .collect();
    let (directory, new_file, keeps_key) = match words[..] {
        ["rotate", directory] => (directory, None, false),
        ["rotate", directory, "--keep-key"] | ["rotate", "--keep-key", directory] => {
            (directory, None, true)
        }
        ["rotate", directory, "--new-key-file", file]
        | ["rotate", "--new-key-file", file, directory] => {
            (directory, Some(PathBuf::from(file)), false)
        }
        _ => {
            return Err(mistake(
                "'key rotate' needs a directory, and has at most one option".into(),
            ));
        }
    };
    parse::check_path(directory).map_err(mistake)?;
    let path = Path::new(directory);
    let place = BackupPlace::existing(directory).await?;

    if !place.is_encrypted && encryption::is_encrypted(path.join("master-1")) {
        return Err(Failure::usage(format!(
            "{directory} has a cluster; rotate each node in it, such as {directory}/master-1"
        )));
    }

    let has_backups = is_s3_url(path) || Identity::read(&Env::real(), path)?.is_none();
    let source = if has_backups { &keys.backup } else { &keys.data };
    let Some(key) = place.key(source).await? else {
        return Err(Failure::usage(format!("{directory} is not encrypted")));
    };
    let new_key = if keeps_key { None } else { Some(source.successor(new_file, path).await?) };
    let number = encryption::rotate_key(path, key, new_key).await?;

    let change = if keeps_key { "" } else { ", and opens only with the new key" };
    let rest = match (has_backups, keeps_key) {
        (true, _) => "What is in it keeps its data keys",
        (false, true) => "Its data are encrypted again while it is open; 'compact' does that now",
        (false, false) => {
            "Put that into the key file of each process that has it open. Its data are \
             then encrypted again; 'compact' does that now"
        }
    };
    let fields = vec![
        ("directory", Json::text(directory)),
        ("data_key", u64::from(number).into()),
        ("key_changed", Json::Bool(!keeps_key)),
    ];
    output.answer("key", &format!("{directory} has data key {number}{change}. {rest}"), fields)
}
