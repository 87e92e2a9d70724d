//! Reads the URL of a cluster: `psdb://host:port,host:port`, or `psdbs://` with TLS.
//!
//! **Not supported:** database names and options in the URL.

use psdb_core::{Address, Error, Result};

/// Reads `psdb://host:port,host:port` or `psdbs://...`; the scheme is optional.
///
/// # Errors
///
/// [`Error::InvalidRequest`] with the part that is wrong.
///
/// # Examples
///
/// ```
/// let seeds = psdb::internal::client::parse_url("psdb://db1:50050,[::1]:50051")?;
/// assert_eq!(seeds, ["db1:50050".into(), "[::1]:50051".into()]);
/// assert!(psdb::internal::client::parse_url("psdb://db1").is_err());
/// # Ok::<(), psdb::Error>(())
/// ```
pub fn parse_url(url: &str) -> Result<Vec<Address>> {
    read_url(url).map(|(_, seeds)| seeds)
}

/// Reads the URL. Also returns whether it asks for TLS; `None` if it has no scheme.
pub(super) fn read_url(url: &str) -> Result<(Option<bool>, Vec<Address>)> {
    // The other errors repeat the URL, which would show the password.
    if url.contains('@') {
        let reason = "the address of a cluster has no user or password; give them apart".into();
        return Err(Error::InvalidRequest { reason });
    }
    let invalid = |reason: String| Error::InvalidRequest {
        reason: format!("'{url}' is not the address of a cluster: {reason}"),
    };
    let (with_tls, list) = match url.split_once("://") {
        Some(("psdb", list)) => (Some(false), list),
        Some(("psdbs", list)) => (Some(true), list),
        Some((scheme, _)) => return Err(invalid(format!("the scheme is '{scheme}', not 'psdb'"))),
        None => (None, url),
    };
    let list = list.trim_end_matches('/');
    let seeds = list.split(',').map(|part| check(part.trim()).map_err(&invalid));
    Ok((with_tls, seeds.collect::<Result<_>>()?))
}

fn check(part: &str) -> std::result::Result<Address, String> {
    let (host, port) = part.rsplit_once(':').ok_or(format!("'{part}' has no port"))?;
    let port: u16 = port.parse().map_err(|_| format!("'{port}' is not a port"))?;
    let bracketed = host.starts_with('[') && host.ends_with(']');
    let plain = !host.contains([':', '/', '[', ']', ' ']);
    if host.is_empty() || port == 0 || !(bracketed || plain) {
        return Err(format!("'{part}' is not host:port"));
    }
    Ok(Address::from(part))
}

#[cfg(test)]
mod tests {
    //! Proves that a mistake is refused with an error that names it.

    use super::parse_url;

    #[test]
    fn errors_name_the_wrong_part() {
        for (url, said) in [
            ("http://a:1", "'http'"),
            ("psdb://a:1,b", "'b' has no port"),
            ("a:0", "'a:0' is not host:port"),
            ("a:70000", "'70000' is not a port"),
            ("::1:50", "'::1:50' is not host:port"),
            ("", "'' has no port"),
        ] {
            let error = parse_url(url).expect_err(url).to_string();
            assert!(error.contains(said), "{url}: {error}");
        }
        let error = parse_url("psdb://ada:secret@a:1").expect_err("it has a user").to_string();
        assert!(error.contains("no user or password") && !error.contains("secret"), "{error}");
        assert_eq!(parse_url("psdb://a:1, b:2/").map(|seeds| seeds.len()), Ok(2));
    }
}
