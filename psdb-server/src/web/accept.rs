//! Reads `Accept` and `Accept-Encoding`, with their weights (RFC 9110, 12.4.2).

use http::HeaderMap;
use http::header::{ACCEPT, ACCEPT_ENCODING, HeaderName};

use super::{EVENTS, JSON, NDJSON};

/// The weight of the best entry of a header whose name begins like this, if there is one.
fn weight(headers: &HeaderMap, header: &HeaderName, name: &str) -> Option<f32> {
    let lists = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
    let weights = lists.flat_map(|list| list.split(',')).filter_map(|entry| {
        let mut parts = entry.split(';').map(str::trim);
        parts.next()?.get(..name.len()).filter(|it| it.eq_ignore_ascii_case(name))?;
        let given = parts.find_map(|it| it.strip_prefix(['q', 'Q'])?.strip_prefix('='));
        Some(given.and_then(|text| text.parse().ok()).unwrap_or(1.0))
    });
    weights.reduce(f32::max)
}

/// Whether the caller wants one object. Lines are the default, also for `*/*`.
pub(super) fn wants_object(headers: &HeaderMap) -> bool {
    let of = |name| weight(headers, &ACCEPT, name);
    match (of(JSON), of(NDJSON)) {
        (Some(object), lines) => object > lines.unwrap_or(0.0),
        (None, lines) => lines == Some(0.0),
    }
}

/// Whether the caller wants a feed as server-sent events.
pub(super) fn wants_events(headers: &HeaderMap) -> bool {
    let of = |name| weight(headers, &ACCEPT, name).unwrap_or(0.0);
    of(EVENTS) > 0.0 && of(EVENTS) >= of(NDJSON)
}

pub(super) fn takes_gzip(headers: &HeaderMap) -> bool {
    let of = |name| weight(headers, &ACCEPT_ENCODING, name);
    of("gzip").or_else(|| of("*")).is_some_and(|weight| weight > 0.0)
}

#[cfg(test)]
mod tests {
    //! Proves which form each header chooses.

    use super::*;

    fn with(name: HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.parse().expect("a value"))])
    }

    #[test]
    fn weights_count() {
        for (accept, is_object, is_events) in [
            ("*/*", false, false),
            ("application/json, text/plain, */*", true, false),
            ("Application/JSON; charset=utf-8", true, false),
            ("application/json, application/x-ndjson", false, false),
            ("application/json;q=0, */*", false, false),
            ("application/json, application/x-ndjson; Q=0.000", true, false),
            ("application/x-ndjson;q=0, */*", true, false),
            ("application/x-ndjson;q=0.2, application/json;q=0.9", true, false),
            ("text/event-stream, application/x-ndjson", false, true),
            ("text/event-stream;q=0.5, application/x-ndjson", false, false),
            ("text/event-stream;q=0", false, false),
        ] {
            let headers = with(ACCEPT, accept);
            let chosen = (wants_object(&headers), wants_events(&headers));
            assert_eq!(chosen, (is_object, is_events), "{accept}");
        }
        for (accept, takes) in
            [("br, GZIP", true), ("*", true), ("gzip;q=0, *", false), ("", false)]
        {
            assert_eq!(takes_gzip(&with(ACCEPT_ENCODING, accept)), takes, "{accept}");
        }
    }
}
