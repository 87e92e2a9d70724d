//! Serves the files of the console.
//!
//! The page names the others as `console/HASH/NAME`, with one hash of all files. So a browser may
//! keep them as long as it likes, and never mixes those of two releases.

use std::io::Write as _;
use std::sync::{LazyLock, OnceLock};

use axum::Router;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::{self, HeaderName};

use super::accept;

/// The name, the content type and the text of each file.
const FILES: &[(&str, &str, &str)] = include!(concat!(env!("OUT_DIR"), "/console.rs"));
const HASH: &str = env!("CONSOLE_HASH");
/// The console runs its own files and nothing else, and cannot turn a text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";
const PAGE: &str = "index.html";

static SERVED: LazyLock<Vec<File>> = LazyLock::new(|| {
    let file = |&(name, kind, text): &(_, _, &'static str)| {
        let with_hash = || text.replace("\"console/", &format!("\"console/{HASH}/")).into();
        let plain = if name == PAGE { with_hash() } else { text.into() };
        File { name, kind, plain, packed: OnceLock::new() }
    };
    FILES.iter().map(file).collect()
});

struct File {
    name: &'static str,
    kind: &'static str,
    plain: Bytes,
    packed: OnceLock<Bytes>,
}

pub(super) fn add_to(mut router: Router) -> Router {
    for file in &*SERVED {
        let served = |caching| get(async move |asked: HeaderMap| file.answer(&asked, caching));
        let name = file.name;
        router = if name == PAGE {
            router.route("/", served("no-store"))
        } else {
            let router = router.route(&format!("/console/{name}"), served("no-store"));
            router.route(&format!("/console/{HASH}/{name}"), served("max-age=31536000, immutable"))
        };
    }
    router.route("/console", get(Redirect::temporary("./")))
}

impl File {
    fn answer(&self, asked: &HeaderMap, caching: &'static str) -> Response {
        let headers = [
            (header::CONTENT_TYPE, self.kind),
            (header::CACHE_CONTROL, caching),
            (header::VARY, "Accept-Encoding"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::REFERRER_POLICY, "no-referrer"),
            (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        ];
        if !accept::takes_gzip(asked) {
            return (headers, self.plain.clone()).into_response();
        }
        let packed = self.packed.get_or_init(|| {
            let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
            gzip.write_all(&self.plain).and_then(|()| gzip.finish()).expect("a vector grows").into()
        });
        (headers, [(header::CONTENT_ENCODING, "gzip")], packed.clone()).into_response()
    }
}
