//! `psdb-server certs DIR`: makes a CA, and certificates of nodes and clients.
//!
//! ```text
//! ca.pem  ca-key.pem          the CA; used if it is there, and never replaced
//! NAME.pem  NAME-key.pem      the certificate and the key of a node or a client
//! ```
//! A node that has a certificate keeps its hosts, unless others are given. In the CA of
//! `psdb-server init`, the files that the node reads are replaced too.
//!
//! Invariants:
//! 1. Only the owner of a key file can read it.
//! 2. A command that names nodes or clients replaces the files of no others.
//!
//! **Not supported:** lists of revoked certificates.
//!
//! **See also:** `ca`, which signs; `renew`, which changes only the dates.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use psdb::internal::tls::node_uri;
use psdb::internal::types::validate_database_name;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose, SanType,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::ca::{
    CERTIFICATE_FILE, CLOCK_MARGIN, CertificateAuthority, KEY_FILE, hosts_in, not_made,
};
use super::replacement::{FileReaders, FileReplacement};
use crate::exit::ExitError;
use crate::init;

const DAY: Duration = Duration::from_hours(24);
const DEFAULT_NODES: [&str; 6] = ["m1", "m2", "m3", "w1", "w2", "w3"];
const DEFAULT_CLIENTS: [&str; 1] = ["client"];
/// The hosts of a node that had no certificate.
const DEFAULT_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// What to make.
#[derive(Clone, Debug, Args)]
pub(crate) struct CertsArguments {
    /// The directory for the files. A CA in it is used, and never replaced.
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// The nodes that get a new key and certificate. With only --clients, existing nodes keep
    /// theirs [default: m1,m2,m3,w1,w2,w3]
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    pub(crate) nodes: Option<Vec<String>>,
    /// The clients that get a new key and certificate. With only --nodes, existing clients keep
    /// theirs [default: client]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) clients: Option<Vec<String>>,
    /// The hosts and IP addresses at which clients reach the nodes. Without this option a node
    /// keeps those of its certificate [default: localhost,127.0.0.1,::1]
    #[arg(long, value_name = "HOST,...", value_delimiter = ',')]
    pub(crate) hosts: Option<Vec<String>>,
    /// How many days the certificates are valid.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = days_from(0))]
    pub(crate) days: u32,
}

/// A node or a client, and the files for its certificate and its key.
struct Holder {
    name: String,
    is_node: bool,
    places: Vec<[PathBuf; 2]>,
}

impl Holder {
    /// One file is enough, since a key is often moved to its machine.
    fn exists(&self) -> bool {
        self.places.iter().flatten().any(|file| file.symlink_metadata().is_ok())
    }

    /// Refuses to replace files that may be those of another program or another CA.
    fn check_replaceable(&self, ca: &CertificateAuthority) -> Result<(), ExitError> {
        for files in &self.places {
            let is_own =
                CertificateDer::from_pem_file(&files[0]).is_ok_and(|it| ca.has_signed(&it));
            if let Some(file) = files.iter().find(|file| !is_own && file.exists()) {
                return Err(ExitError::usage(format!(
                    "{} would be replaced, but {} is no certificate of this CA; move the files of \
                     '{}' away, or choose another name",
                    file.display(),
                    files[0].display(),
                    self.name
                )));
            }
        }
        Ok(())
    }
}

/// The numbers of days that a certificate can have. Its dates end with the year 9999.
pub(super) fn days_from(least: i64) -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(least..=2_900_000)
}

/// Makes the files, and returns what it has made.
pub(crate) fn make(arguments: &CertsArguments) -> Result<String, ExitError> {
    let CertsArguments { directory, hosts, days, .. } = arguments;
    let holders = holders(arguments)?;
    std::fs::create_dir_all(directory).map_err(|error| {
        ExitError::io(format!("could not make {}: {error}", directory.display()))
    })?;

    // Sign all certificates first, so that a refusal changes none.
    let ca = CertificateAuthority::open(directory)?;
    holders.iter().try_for_each(|holder| holder.check_replaceable(&ca))?;
    let mut signed = Vec::new();
    for Holder { name, is_node, places } in &holders {
        let hosts = match hosts {
            _ if !is_node => Vec::new(),
            Some(hosts) => hosts.clone(),
            None => present_hosts(places),
        };
        let mut params = valid_for(*days, hosts)?;
        params.distinguished_name.push(DnType::CommonName, name.as_str());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if *is_node {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            let uri = node_uri(name).try_into().map_err(not_made)?;
            params.subject_alt_names.push(SanType::URI(uri));
        }

        let key = KeyPair::generate().map_err(not_made)?;
        signed.push((places, ca.sign(params, &key)?, key));
    }

    let replaced = listed(holders.iter().filter(|holder| holder.exists()));
    let mut replacement = FileReplacement::default();
    for (places, certificate, key) in signed {
        for [certificate_file, key_file] in places {
            replacement.add(key_file, &key.serialize_pem(), FileReaders::Owner)?;
            replacement.add(certificate_file, &certificate, FileReaders::All)?;
        }
    }
    replacement.finish()?;

    let made = match listed(holders.iter()) {
        Some(names) => format!("certificates for {names}, valid for {days} days"),
        None => "no new certificate".to_owned(),
    };
    let mut text = format!("{} has the CA (ca.pem) and {made}\n", directory.display());
    if let Some(names) = replaced {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "The keys of {names} are replaced: copy each with its certificate.");
    }
    text.extend(ca.warning_for(*days));
    Ok(text)
}

/// The nodes and clients that get a certificate.
fn holders(arguments: &CertsArguments) -> Result<Vec<Holder>, ExitError> {
    let CertsArguments { directory, nodes, clients, .. } = arguments;
    let or_default = |given: &Option<Vec<String>>, default: &[&str], is_node| {
        let default = || default.iter().map(|name| (*name).to_owned()).collect();
        let names = given.clone().unwrap_or_else(default);
        let holder =
            |name: String| Holder { places: places_of(directory, &name, is_node), name, is_node };
        names.into_iter().filter(|name| !name.is_empty()).map(holder).collect::<Vec<_>>()
    };
    let mut holders = or_default(nodes, &DEFAULT_NODES, true);
    holders.extend(or_default(clients, &DEFAULT_CLIENTS, false));
    check_names(holders.iter().map(|holder| &holder.name))?;

    // Without any name, the command is about the default names, and scripts renew them this way.
    if nodes.is_some() || clients.is_some() {
        holders.retain(|holder| {
            let is_named = if holder.is_node { nodes.is_some() } else { clients.is_some() };
            is_named || !holder.exists()
        });
    }
    Ok(holders)
}

/// The names with commas between them; `None` if there are none.
fn listed<'h>(holders: impl Iterator<Item = &'h Holder>) -> Option<String> {
    let names: Vec<_> = holders.map(|holder| holder.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The settings for a certificate that is valid from now on.
pub(super) fn valid_for(days: u32, hosts: Vec<String>) -> Result<CertificateParams, ExitError> {
    let mut params = CertificateParams::new(hosts).map_err(not_made)?;
    params.not_before = (SystemTime::now() - CLOCK_MARGIN).into();
    params.not_after = (SystemTime::now() + DAY * days).into();
    Ok(params)
}

/// Where a certificate and its key are written. The files that a node reads come first.
fn places_of(directory: &Path, name: &str, is_node: bool) -> Vec<[PathBuf; 2]> {
    let mut places = if is_node { init::files_of_node(directory, name) } else { Vec::new() };
    places.push(files_of(name).map(|file| directory.join(file)));
    places
}

/// The hosts in the first certificate that exists.
fn present_hosts(places: &[[PathBuf; 2]]) -> Vec<String> {
    let hosts = |[file, _]: &[PathBuf; 2]| hosts_in(&CertificateDer::from_pem_file(file).ok()?);
    places.iter().find_map(hosts).unwrap_or_else(|| DEFAULT_HOSTS.map(str::to_owned).into())
}

/// The files of a node or a client: its certificate and its key.
pub(crate) fn files_of(name: &str) -> [String; 2] {
    [format!("{name}.pem"), format!("{name}-key.pem")]
}

/// Checks that the names are valid, and that each has its own files.
fn check_names<'n>(names: impl Iterator<Item = &'n String>) -> Result<(), ExitError> {
    let mut taken = BTreeSet::new();
    for name in names {
        validate_database_name(name)
            .map_err(|_| ExitError::usage(format!("'{name}': 1 to 64 of A-Z a-z 0-9 _ -")))?;
        for file in files_of(name) {
            // Some file systems ignore the case of letters.
            let is_reserved =
                [CERTIFICATE_FILE, KEY_FILE].iter().any(|own| own.eq_ignore_ascii_case(&file));
            if is_reserved || !taken.insert(file.clone()) {
                return Err(ExitError::usage(format!(
                    "two files would be called {file}; choose another name than '{name}'"
                )));
            }
        }
    }
    Ok(())
}
