//! The parameters of lambdas: JSON texts that stand for names.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use psdb::query::{Lambda, Parameters, lambda};
use psdb::{Error, Value};

/// The most bytes of JSON in all parameters of a request. A decoded value takes many times as much
/// memory.
pub(super) const JSON_BYTES: usize = 4 << 20;

/// The parameters in a request.
pub(super) type Texts = HashMap<String, Bytes>;

/// Reads the values of the parameters, in the order of their names.
pub(super) fn read(texts: &Texts) -> psdb::Result<Parameters> {
    let bytes: usize = texts.iter().map(|(name, text)| name.len() + text.len()).sum();
    if bytes > JSON_BYTES {
        let reason = format!("the parameters have {bytes} bytes, the limit is {JSON_BYTES}");
        return Err(Error::InvalidRequest { reason });
    }

    let mut parameters = Parameters::default();
    for (name, text) in texts.iter().collect::<BTreeMap<_, _>>() {
        parameters.set(name, &read_value(&format!("parameter '{name}'"), text)?);
    }
    Ok(parameters)
}

/// Reads one value. `what` names it in an error.
pub(super) fn read_value(what: &str, text: &[u8]) -> psdb::Result<Value> {
    let refused = |reason: String| Error::InvalidRequest {
        reason: format!("{what}: {reason}; its value is JSON, such as \"Ada\""),
    };
    if text.len() > JSON_BYTES {
        let reason = format!("{what} has {} bytes, the limit is {JSON_BYTES}", text.len());
        return Err(Error::InvalidRequest { reason });
    }
    let text = std::str::from_utf8(text).map_err(|error| refused(error.to_string()))?;
    Value::from_json(text).map_err(|error| refused(error.to_string()))
}

/// Returns a lambda with the parameters of its request.
pub(super) fn bound(text: &str, texts: &Texts) -> psdb::Result<Lambda> {
    let all = read(texts)?;
    Ok(all.values()?.iter().fold(lambda(text), |lambda, (name, value)| lambda.bind(name, value)))
}
