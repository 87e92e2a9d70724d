//! Finds the address of a caller behind the proxies that `--http-proxies` names.
//!
//! Each proxy appends the address of its own caller to `X-Forwarded-For`. So the list is read from
//! its end, for as long as the one who has written an entry is believed.
//!
//! Invariant: the result only names the caller, in the audit log and in the count of wrong
//! passwords. No forwarded header lets a request do more. It can only show that the request comes
//! from another machine, and for that any sender is believed.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;

/// The networks of the proxies that are believed: an address, and how many of its bits count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proxies(Vec<(IpAddr, u32)>);

impl Proxies {
    pub(crate) fn new(given: &[String]) -> Result<Proxies, String> {
        let read = |text| {
            network_in(text).ok_or_else(|| {
                format!(
                    "--http-proxies '{text}': write each address or network, such as 10.0.0.0/8"
                )
            })
        };
        let texts = given.iter().map(|it| it.trim()).filter(|it| !it.is_empty());
        texts.map(read).collect::<Result<_, _>>().map(Proxies)
    }

    /// The first caller that is not believed. One that is forwarded without a port has 0.
    pub(super) fn caller(&self, mut address: SocketAddr, headers: &HeaderMap) -> SocketAddr {
        let lists = headers.get_all("x-forwarded-for").iter().rev();
        for entry in lists.flat_map(|list| list.as_bytes().rsplit(|byte| *byte == b',')) {
            match address_in(entry) {
                Some(forwarded) if self.has(address.ip().to_canonical()) => address = forwarded,
                _ => break,
            }
        }
        address
    }

    fn has(&self, address: IpAddr) -> bool {
        self.0.iter().any(|(network, bits)| match (network, address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= *bits,
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= *bits,
            _ => false,
        })
    }
}

/// Whether a proxy says that a request has come from outside loopback, or may have.
pub(crate) fn is_forwarded_from_outside(headers: &HeaderMap) -> bool {
    let is_local = |entry: &[u8]| {
        address_in(entry).is_some_and(|address| address.ip().to_canonical().is_loopback())
    };
    let lists = ["x-forwarded-for", "x-real-ip"].into_iter().flat_map(|it| headers.get_all(it));
    let mut entries = lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    headers.contains_key(http::header::FORWARDED) || !entries.all(is_local)
}

fn address_in(entry: &[u8]) -> Option<SocketAddr> {
    let entry = str::from_utf8(entry).ok()?.trim();
    entry.parse().or_else(|_| entry.parse().map(|ip| SocketAddr::new(ip, 0))).ok()
}

fn network_in(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = text.split_once('/').map_or((text, None), |it| (it.0, Some(it.1)));
    let address = address.parse::<IpAddr>().ok()?.to_canonical();
    let all = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.map_or(Ok(all), str::parse).ok()?;
    (bits <= all).then_some((address, bits))
}

#[cfg(test)]
mod tests {
    //! Proves that only named proxies can say who has called.

    use super::*;

    #[test]
    fn the_caller_is_the_last_address_that_is_not_believed() {
        let proxies = Proxies::new(&["10.0.0.0/9".into(), "fd00::1".into()]).expect("networks");
        for (peer, lists, caller) in [
            ("10.1.2.3:9", &["192.0.2.1"][..], "192.0.2.1:0"),
            ("10.128.0.1:9", &["192.0.2.1"], "10.128.0.1:9"),
            ("[::ffff:10.1.2.3]:9", &["192.0.2.9, 192.0.2.1, fd00::1"], "192.0.2.1:0"),
            ("[fd00::1]:9", &["10.0.0.5", "[2001:db8::1]:7,10.0.0.6"], "[2001:db8::1]:7"),
            ("10.1.2.3:9", &["192.0.2.1, unknown"], "10.1.2.3:9"),
            ("10.1.2.3:9", &[], "10.1.2.3:9"),
        ] {
            let name = http::HeaderName::from_static("x-forwarded-for");
            let headers = lists.iter().map(|it| (name.clone(), it.parse().expect("a value")));
            let found = proxies.caller(peer.parse().expect("an address"), &headers.collect());
            assert_eq!(found.to_string(), caller);
        }
        for wrong in ["proxy.example", "10.0.0.0/33", "10.0.0.1:80", "*"] {
            assert!(Proxies::new(&[wrong.into()]).is_err(), "{wrong}");
        }
    }
}
