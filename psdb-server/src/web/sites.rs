//! Keeps the pages of other sites away from a node.
//!
//! | a page could | it is refused by |
//! |---|---|
//! | call the node with a script or a form | its `Origin` |
//! | load a route as a picture or a frame, which has no `Origin` | its `Sec-Fetch-Site` |
//! | let its own name point to this machine, and so become the same origin | its `Host` |
//!
//! The last one gains nothing where users are required, since the page has no token.
//!
//! **See also:** `request`, which refuses the content types of forms.

use std::net::IpAddr;

use axum::extract::Request;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Uri, header};
use psdb::Error;
use psdb::access::hash_of_token;
use psdb::internal::wire::status;
use tonic::Status;

use super::failure::{HttpRefusal, quoted};
use super::{OriginCheck, Proxies, openapi};
use crate::access::write_refusal;
use crate::metrics::name_of;
use crate::tls::RemoteCaller;

/// The names that are not foreign to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sites {
    /// Its own names, without ports.
    hosts: Vec<String>,
    /// The other origins that may use it, as browsers write them.
    origins: Vec<String>,
    pub(crate) proxies: Proxies,
}

impl Sites {
    /// Reads the addresses of a node, and the values of `--http-hosts` and `--http-origins`.
    pub(crate) fn new(own: &[&str], hosts: &[String], origins: &[String]) -> Result<Sites, String> {
        let mut sites = Sites::default();
        sites.hosts.extend(own.iter().filter_map(|address| name_in(address)));
        for host in hosts.iter().map(|it| it.trim()).filter(|it| !it.is_empty()) {
            let wrong =
                || format!("--http-hosts '{host}': write each name, such as db.example.com");
            sites.hosts.push(name_in(host).ok_or_else(wrong)?);
        }
        for origin in origins.iter().map(|it| it.trim()).filter(|it| !it.is_empty()) {
            let wrong = || {
                format!(
                    "--http-origins '{origin}': write each origin, such as https://app.example.com"
                )
            };
            sites.origins.push(origin_in(origin).ok_or_else(wrong)?);
        }
        Ok(sites)
    }

    /// The origin of a request, if it is one of the other origins that may use the node.
    pub(super) fn guest(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = headers.get(header::ORIGIN)?;
        self.origins.iter().any(|known| known == origin).then(|| origin.clone())
    }

    fn is_own(&self, host: &str) -> bool {
        name_in(host).is_some_and(|name| {
            name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
                || name == "localhost"
                || self.hosts.contains(&name)
        })
    }
}

impl OriginCheck {
    /// Checks where a request comes from. A refusal is in the audit log.
    pub(super) fn check(&self, request: &Request, is_guest: bool) -> Result<(), Status> {
        let caller: Option<&RemoteCaller> = request.extensions().get();
        self.refusal(request, caller, is_guest).map_or(Ok(()), |refusal| {
            let action = format!("HTTP {}", status::reason_of(&refusal).unwrap_or_default());
            write_refusal(&action, caller.and_then(|it| it.address), name_of(refusal.code()));
            Err(refusal)
        })
    }

    fn refusal(
        &self,
        request: &Request,
        caller: Option<&RemoteCaller>,
        is_guest: bool,
    ) -> Option<Status> {
        let is_encrypted = caller.is_some_and(|caller| caller.is_encrypted);
        if let Some(refusal) = self.tls_check.refusal(caller) {
            let plain =
                Error::Unauthenticated { reason: "this port needs TLS: use https://".into() };
            return Some(status::from_error(if is_encrypted { &refusal } else { &plain }));
        }

        // The files of the console have no data. They load anyway, and can say what is refused.
        let path = request.uri().path();
        if path == "/" || path == "/console" || path.starts_with("/console/") {
            return None;
        }

        let text = |name| request.headers().get(name).map(|it| it.to_str().unwrap_or_default());
        let host = request.uri().authority().map(Authority::as_str).or_else(|| text("host"));
        let host = host.unwrap_or_default();
        if !self.sites.is_own(host) && !self.access.requires_users() {
            return Some(HttpRefusal::FOREIGN_HOST.status(format!(
                "{} is not a name of this node; use its address, add the name to --http-hosts, or \
                 require users",
                quoted(host)
            )));
        }

        let has_data = path.starts_with("/v1/") && path != openapi::PATH;
        let is_foreign = match text("origin") {
            Some(origin) => !is_guest && !is_origin_of(host, is_encrypted, origin),
            None => has_data && matches!(text("sec-fetch-site"), Some("cross-site" | "same-site")),
        };
        if is_foreign {
            let reason = "a page of another site may use this node only if it is in --http-origins";
            return Some(HttpRefusal::FOREIGN_ORIGIN.status(reason));
        }

        // Hashes are compared, so that the time of a refusal says nothing about the secret.
        let secret = self.secret.filter(|_| has_data)?;
        let given = text("authorization").and_then(|value| value.strip_prefix("Bearer "));
        let reason = "open the link that 'psdb console' has printed";
        (given.map(hash_of_token) != Some(secret)).then(|| HttpRefusal::NO_SECRET.status(reason))
    }
}

/// The headers that allow what a guest's preflight asks for.
pub(super) fn preflight(asked: &HeaderMap) -> HeaderMap {
    let mut allowed = HeaderMap::new();
    let methods = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE");
    allowed.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    allowed.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
    if let Some(names) = asked.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        allowed.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    allowed
}

/// Lets a guest read an answer.
pub(super) fn share(headers: &mut HeaderMap, origin: HeaderValue) {
    let exposed =
        HeaderValue::from_static("ETag, Location, Retry-After, X-Request-Id, X-Skipped-Documents");
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("Origin"));
}

/// Whether a page has come from `host`. A proxy may have ended its TLS.
fn is_origin_of(host: &str, is_encrypted: bool, origin: &str) -> bool {
    let is_with = |scheme| origin_in(&format!("{scheme}://{host}")).is_some_and(|it| it == origin);
    is_with("https") || (!is_encrypted && is_with("http"))
}

/// The name in `HOST` or `HOST:PORT`, in small letters.
fn name_in(address: &str) -> Option<String> {
    let authority: Authority = address.parse().ok().filter(|_| !address.contains(['@', '*']))?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// An origin as a browser writes it; `None` if the text is more or less than one.
fn origin_in(text: &str) -> Option<String> {
    let url: Uri = text.to_ascii_lowercase().parse().ok()?;
    let (scheme, address) = (url.scheme_str()?, url.authority()?.as_str());
    name_in(address).filter(|_| url.path() == "/" && url.query().is_none())?;
    let usual_port = if scheme == "https" { ":443" } else { ":80" };
    Some(format!("{scheme}://{}", address.strip_suffix(usual_port).unwrap_or(address)))
}
