//! When the certificates of a node expire, and the warning before that.
//!
//! The warning begins with the last fifth of a certificate's lifetime. Programs that renew
//! certificates do so after two thirds, so a short one causes no warning while they work.

use std::path::{Path, PathBuf};

use psdb::internal::protocol::{Finding, Symptom};
use psdb::internal::tls::{Validity, read_validities};

const HOUR_SECONDS: u64 = 60 * 60;
const DAY_SECONDS: u64 = 24 * HOUR_SECONDS;
/// The lifetime of a certificate is this many times as long as its warning.
const NOTICE_DIVISOR: u64 = 5;
/// The longest warning.
const MAX_NOTICE_SECONDS: u64 = 30 * DAY_SECONDS;

/// The end of one certificate, of the node or of a CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CertificateExpiry {
    /// Seconds since 1970.
    pub(super) at_seconds: u64,
    /// When the warning begins.
    pub(super) renewal_seconds: u64,
    file: PathBuf,
}

impl CertificateExpiry {
    /// The certificates in a file.
    pub(super) fn read(file: &Path) -> Result<Vec<CertificateExpiry>, String> {
        Ok(read_validities(file)?
            .into_iter()
            .map(|dates| CertificateExpiry::new(dates, file))
            .collect())
    }

    fn new(validity: Validity, file: &Path) -> CertificateExpiry {
        let at_seconds = validity.not_after.as_secs();
        let lifetime = at_seconds.saturating_sub(validity.not_before.as_secs());
        let notice = MAX_NOTICE_SECONDS.min(lifetime / NOTICE_DIVISOR);
        CertificateExpiry {
            at_seconds,
            renewal_seconds: at_seconds - notice,
            file: file.to_owned(),
        }
    }

    /// A sentence for the log and for `status`, if it is time to renew the certificate.
    pub(super) fn warning(&self, now_seconds: u64) -> Option<Finding> {
        if now_seconds < self.renewal_seconds {
            return None;
        }
        let when = match self.at_seconds.checked_sub(now_seconds) {
            None => "has expired".to_owned(),
            Some(left) if left <= HOUR_SECONDS => "expires within an hour".to_owned(),
            Some(left) if left <= DAY_SECONDS => {
                format!("expires within {} hours", left.div_ceil(HOUR_SECONDS))
            }
            Some(left) => format!("expires within {} days", left.div_ceil(DAY_SECONDS)),
        };
        let file = self.file.display();
        Some(Symptom::Certificate.finding(format!("{file} {when}; renew it (docs/security.md)")))
    }
}

#[cfg(test)]
mod tests {
    //! Proves when the warning begins for short and long lifetimes.

    use std::time::Duration;

    use tokio_rustls::rustls::pki_types::UnixTime;

    use super::*;

    #[test]
    fn the_warning_begins_with_the_last_fifth_or_30_days() {
        let time = |hours: u64| UnixTime::since_unix_epoch(Duration::from_hours(1_000 + hours));
        for (lifetime, notice, said) in [
            (5, 1, "within an hour"),
            (25, 5, "within 5 hours"),
            (90 * 24, 18 * 24, "within 18 days"),
            (3_650 * 24, 30 * 24, "within 30 days"),
        ] {
            let validity = Validity { not_before: time(0), not_after: time(lifetime) };
            let expiry = CertificateExpiry::new(validity, Path::new("c.pem"));
            let says = |at, text| {
                expiry.warning(at).is_some_and(|warning| warning.to_string().contains(text))
            };
            let begin = time(lifetime - notice).as_secs();
            assert_eq!(expiry.warning(begin - 1), None, "{lifetime}");
            assert!(says(begin, said), "{lifetime}");
            assert!(says(time(lifetime).as_secs() + 1, "has expired"), "{lifetime}");
        }
    }
}
