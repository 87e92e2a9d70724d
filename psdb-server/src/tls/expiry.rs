//! When the certificates of a node expire, and the warning before that.

use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb::protocol::{Finding, Symptom};
use psdb::tls::read_expiry;
use tokio_rustls::rustls::pki_types::UnixTime;

const DAY_SECONDS: u64 = 24 * 60 * 60;
/// How long before it expires a certificate is reported.
const NOTICE: Duration = Duration::from_hours(14 * 24);

/// The certificate that expires first, of the node or of an authority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiry {
    /// Seconds since 1970.
    pub(crate) at_seconds: u64,
    file: PathBuf,
}

impl Expiry {
    pub(super) fn read(file: &Path) -> Result<Expiry, String> {
        Ok(Expiry { at_seconds: read_expiry(file)?.as_secs(), file: file.to_owned() })
    }

    /// A sentence for the log and for `status`, if it is time to renew the certificate.
    pub(crate) fn warning(&self) -> Option<Finding> {
        let when = match self.at_seconds.checked_sub(UnixTime::now().as_secs()) {
            None => "has expired".to_owned(),
            Some(left) if left > NOTICE.as_secs() => return None,
            Some(left) if left <= DAY_SECONDS => "expires within a day".to_owned(),
            Some(left) => format!("expires within {} days", left.div_ceil(DAY_SECONDS)),
        };
        let file = self.file.display();
        Some(Symptom::Certificate.finding(format!("{file} {when}; renew it (docs/security.md)")))
    }
}
