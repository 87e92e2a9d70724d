//! `psdb-server renew DIR`: gives new dates to the certificates that `init` or `certs` has made.
//!
//! Each certificate keeps its names, its hosts and its key. So no key is needed here but that of
//! the CA, and only public files have to be copied to the machines.
//!
//! Invariant: a file that the CA has not signed is not changed.
//!
//! **Not supported:** renewing the CA itself.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use psdb::internal::tls::Validity;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::ca::{CERTIFICATE_FILE, CertificateAuthority};
use super::certs::{days_from, valid_for};
use super::replacement::{FileReaders, FileReplacement};
use crate::exit::ExitError;
use crate::init;

/// What to renew.
#[derive(Clone, Debug, Args)]
pub(crate) struct RenewArguments {
    /// The directory that `init` or `certs` has made.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// How many days the certificates are valid.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = days_from(1))]
    days: u32,
}

/// Renews the certificates, and returns which files it has written.
pub(crate) fn renew(arguments: &RenewArguments) -> Result<String, ExitError> {
    let RenewArguments { directory, days } = arguments;
    let shown = directory.display();
    let places = [directory.join(init::CA_DIRECTORY), directory.clone()];
    let place = places.iter().find(|place| place.join(CERTIFICATE_FILE).exists());
    let place = place.ok_or_else(|| {
        ExitError::usage(format!("{shown} has no CA; name the directory of init or certs"))
    })?;
    let ca = CertificateAuthority::open(place)?;
    let directories = match init::cluster_of(place) {
        Some(cluster) => entries(&cluster)?,
        None => vec![place.clone()],
    };

    // Sign all certificates first, so that a refusal changes none.
    let mut renewed = Vec::new();
    let mut skipped = Vec::new();
    for directory in directories.iter().filter(|entry| entry.is_dir()) {
        for file in entries(directory)? {
            let Some((old, is_alone)) = first_certificate(&file)? else { continue };
            if !ca.has_signed(&old) {
                skipped.push(format!(
                    "Not renewed: {} is not a node or client of this CA.\n",
                    file.display()
                ));
            } else if is_alone {
                renewed.push((file, ca.renew(&old, valid_for(*days, Vec::new())?)?));
            } else {
                // A renewal would delete the rest.
                skipped.push(format!(
                    "Not renewed: {} has more than its certificate.\n",
                    file.display()
                ));
            }
        }
    }
    if renewed.is_empty() {
        let text = format!("{shown} has no certificate to renew\n{}", skipped.concat());
        return Err(ExitError::usage(text.trim_end()));
    }

    let mut text = format!("These certificates are now valid for {days} days:\n\n");
    let mut replacement = FileReplacement::default();
    for (file, certificate) in renewed {
        replacement.add(&file, &certificate, FileReaders::All)?;
        // Writing to a String cannot fail.
        let _ = writeln!(text, "  {}", file.display());
    }
    replacement.finish()?;
    text.push_str("\nCopy them to the nodes that run elsewhere. No node needs a restart.\n");
    text.extend(skipped);
    text.extend(ca.warning_for(*days));
    Ok(text)
}

/// The first certificate in a file, and whether the file has nothing else. Returns `None` for the
/// CA, and for files that are not for certificates.
fn first_certificate(file: &Path) -> Result<Option<(CertificateDer<'static>, bool)>, ExitError> {
    // Keys are known by their names, since this user may have no permission to read them.
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_key =
        ["key.pem", "privkey.pem"].contains(&name.rsplit(['-', '_']).next().unwrap_or_default());
    if is_key || name == CERTIFICATE_FILE || file.extension().is_none_or(|ending| ending != "pem") {
        return Ok(None);
    }

    let text = std::fs::read(file).map_err(|error| unreadable(file, &error))?;
    let sections = pem::parse_many(&text).map_or(0, |sections| sections.len());
    let first = CertificateDer::from_pem_slice(&text).ok();
    if sections == 0 || first.as_ref().is_some_and(|first| Validity::of(first).is_none()) {
        return Err(ExitError::configuration(format!(
            "{} is empty or damaged, so nothing was renewed; restore or remove it",
            file.display()
        )));
    }
    Ok(first.map(|first| (first, sections == 1)))
}

/// What a directory has, sorted by name.
fn entries(directory: &Path) -> Result<Vec<PathBuf>, ExitError> {
    let found = std::fs::read_dir(directory).and_then(|found| {
        found.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()
    });
    let mut found = found.map_err(|error| unreadable(directory, &error))?;
    found.sort();
    Ok(found)
}

fn unreadable(path: &Path, error: &std::io::Error) -> ExitError {
    ExitError::io(format!("could not read {}: {error}", path.display()))
}
