//! No text is a login or the token of a page without the key.
#![no_main]

#[path = "../../psdb-server/src/access/bearer.rs"]
#[allow(dead_code, reason = "no login is made")]
mod bearer;

use bearer::Bearer;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use libfuzzer_sys::fuzz_target;
use psdb::internal::codec::PageKey;
use psdb::internal::protocol::AccessRules;

fuzz_target!(|input: &[u8]| {
    // A new key each time, because the fuzzer learns the values of comparisons.
    let random = psdb::env::Env::memory().uuid_v7().to_le_bytes();
    let key = PageKey::new(random);
    assert_eq!(key.open(&String::from_utf8_lossy(input)), None);
    assert_eq!(key.open(&key.seal(input)).as_deref(), Some(input));

    let Ok(value) = HeaderValue::from_bytes(input) else { return };
    let mut rules = AccessRules { version: 1, ..AccessRules::default() };
    rules.login_key.0[..16].copy_from_slice(&random);
    let bearer = Bearer::of(&[(AUTHORIZATION, value)].into_iter().collect(), &rules);
    assert!(matches!(bearer, Err(_) | Ok(Bearer::Token(_))), "{bearer:?}");
});
