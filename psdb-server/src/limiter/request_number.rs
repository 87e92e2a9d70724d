//! The number of a request, by which its log lines are found on all nodes.
//!
//! A client gets it in the header `x-request-id` of the answer, as 8 hexadecimal digits. It can
//! send a number of its own in the same header. Any other text gets a new number, and is logged
//! with it (`PSDB_LOG=psdb_server=debug`).

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use http::{HeaderMap, HeaderValue, Response};

const HEADER: &str = "x-request-id";
const DIGITS: usize = 8;

/// The number that the client has sent, or a new one.
pub(super) fn of(headers: &HeaderMap) -> u32 {
    let text = headers.get(HEADER).and_then(|value| value.to_str().ok());
    let number = match text {
        Some(text) if text.len() == DIGITS => u32::from_str_radix(text, 16).ok(),
        _ => None,
    };
    number.unwrap_or_else(|| {
        // Every `RandomState` has other keys.
        let number = RandomState::new().build_hasher().finish() as u32;
        if let Some(id) = text {
            tracing::debug!(request = shown(number), id, "the client has named its request");
        }
        number
    })
}

/// Adds the number to an answer.
pub(super) fn note<B>(number: u32, mut answer: Response<B>) -> Response<B> {
    if let Ok(value) = HeaderValue::from_str(&shown(number)) {
        answer.headers_mut().insert(HEADER, value);
    }
    answer
}

fn shown(number: u32) -> String {
    format!("{number:08x}")
}

#[cfg(test)]
mod tests {
    //! Proves that a client's own number is kept, and that any other text gets a number.

    use http::{HeaderMap, HeaderValue, Response};

    use super::{HEADER, note, of};

    fn headers(id: &'static str) -> HeaderMap {
        [(HEADER.parse().expect("a name"), HeaderValue::from_static(id))].into_iter().collect()
    }

    #[test]
    fn numbers_are_kept_and_returned() {
        assert_eq!(of(&headers("0000feed")), 0xfeed);
        assert_ne!(of(&headers("order 77")), of(&headers("order 77")), "each request has its own");
        let answer = note(0xfeed, Response::new(()));
        assert_eq!(answer.headers()[HEADER], "0000feed");
    }
}
