//! Turns Extended JSON of MongoDB, versions 1 and 2, into plain JSON.
//!
//! | MongoDB | Extended JSON | here |
//! |---|---|---|
//! | ObjectId | `{"$oid": "65a1..."}` | the 24 digits as text |
//! | Date | `{"$date": ...}` | text such as `2024-02-29T12:30:00.000Z` |
//! | Int32, Int64 | `$numberInt`, `$numberLong` | an integer |
//! | Double | `$numberDouble` | a number; `NaN` and `Infinity` as text |
//! | Decimal128 | `$numberDecimal` | text, so that no digit is lost |
//! | Binary | `$binary` | base64 text |
//! | UUID | `$uuid`, or `$binary` of subtype 4 | text such as `c8edabc3-f738-4ca3-b68d-ab92a91478a3` |
//! | regular expression | `$regularExpression`, `$regex` | text such as `/^a/i` |
//! | Timestamp | `{"$timestamp": {"t": 1, "i": 2}}` | `{"t": 1, "i": 2}` |
//! | code, symbol | `$code`, `$symbol` | text |
//! | undefined | `{"$undefined": true}` | null |
//! | MinKey, MaxKey | `$minKey`, `$maxKey` | the text `MinKey` or `MaxKey` |
//!
//! The order of keys has no meaning. An object that only looks like one of these is kept as it is.
//! So is a DBRef, which is an object with `$ref` and `$id`.
//!
//! **See also:** [`bson`](super::bson), which does the same with the binary form.

use crate::Value;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Returns `value` without Extended JSON.
pub(crate) fn plain(value: Value) -> Value {
    match value {
        Value::Array(values) => Value::Array(values.into_iter().map(plain).collect()),
        Value::Object(fields) => wrapped(&fields).unwrap_or_else(|| {
            Value::Object(fields.into_iter().map(|(name, value)| (name, plain(value))).collect())
        }),
        other => other,
    }
}

/// The first object of Extended JSON in `value`, and the names of the fields that lead to it.
pub(crate) fn first(value: &Value) -> Option<(Vec<&str>, &Value)> {
    match value {
        Value::Array(values) => values.iter().find_map(first),
        Value::Object(fields) if wrapped(fields).is_some() => Some((Vec::new(), value)),
        Value::Object(fields) => fields.iter().find_map(|(name, value)| {
            let (mut path, found) = first(value)?;
            path.insert(0, name.as_str());
            Some((path, found))
        }),
        _ => None,
    }
}

/// The values of two fields, if there are exactly these, in any order.
fn pair<'a>(fields: &'a [(String, Value)], names: [&str; 2]) -> Option<[&'a Value; 2]> {
    match fields {
        [(a, first), (b, second)] | [(b, second), (a, first)] if [a, b] == names => {
            Some([first, second])
        }
        _ => None,
    }
}

/// The value that these fields stand for, if they are an object of Extended JSON.
fn wrapped(fields: &[(String, Value)]) -> Option<Value> {
    let (name, value) = fields.first().filter(|(name, _)| name.starts_with('$'))?;
    if fields.len() > 1 {
        let code = pair(fields, ["$code", "$scope"]).map(|[code, _]| code);
        return (code.filter(|code| matches!(code, Value::String(_))).cloned())
            .or_else(|| binary(pair(fields, ["$binary", "$type"])?))
            .or_else(|| regular_expression(pair(fields, ["$regex", "$options"])?));
    }

    match (name.as_str(), value) {
        ("$oid", Value::String(id)) => is_object_id(id).then(|| value.clone()),
        ("$date", date) => self::date(date),
        ("$numberInt" | "$numberLong", Value::String(number)) => {
            number.parse::<i64>().ok().map(|number| Value::Int(i128::from(number)))
        }
        ("$numberDouble", Value::String(number)) => Some(match number.parse::<f64>() {
            Ok(parsed) if parsed.is_finite() => Value::Float(parsed),
            _ => value.clone(),
        }),
        ("$numberDecimal" | "$uuid" | "$symbol" | "$code", Value::String(_)) => Some(value.clone()),
        ("$binary", Value::Object(inner)) => binary(pair(inner, ["base64", "subType"])?),
        ("$regularExpression", Value::Object(inner)) => {
            regular_expression(pair(inner, ["pattern", "options"])?)
        }
        ("$timestamp", Value::Object(inner)) => {
            let [t, i] = pair(inner, ["t", "i"])?.map(|number| plain(number.clone()));
            Some(Value::Object(vec![("t".into(), t), ("i".into(), i)]))
        }
        ("$undefined", Value::Bool(true)) => Some(Value::Null),
        ("$minKey", Value::Int(1)) => Some(Value::String("MinKey".into())),
        ("$maxKey", Value::Int(1)) => Some(Value::String("MaxKey".into())),
        _ => None,
    }
}

/// Whether `text` is `ObjectId` of MongoDB: 24 hexadecimal digits.
fn is_object_id(text: &str) -> bool {
    text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A date: milliseconds since 1970, or text with or without a colon in its time zone.
fn date(date: &Value) -> Option<Value> {
    let millis = match date {
        Value::Int(millis) => i64::try_from(*millis).ok()?,
        Value::Object(_) => match plain(date.clone()) {
            Value::Int(millis) => i64::try_from(millis).ok()?,
            _ => return None,
        },
        Value::String(text) => {
            let zone = text.len().saturating_sub(5);
            let lacks_colon = text.is_char_boundary(zone)
                && text[zone..].starts_with(['+', '-'])
                && text[zone + 1..].bytes().all(|byte| byte.is_ascii_digit());
            let text = if lacks_colon {
                format!("{}:{}", &text[..zone + 3], &text[zone + 3..])
            } else {
                text.clone()
            };
            bson::DateTime::parse_rfc3339_str(text).ok()?.timestamp_millis()
        }
        _ => return None,
    };
    Some(time(millis))
}

/// A time in the form that PSDB uses for its own times. A year that this form does not have stays a
/// number of milliseconds.
pub(crate) fn time(millis: i64) -> Value {
    // The years 0 to 9999.
    if !(-62_167_219_200_000..=253_402_300_799_999).contains(&millis) {
        return Value::Int(i128::from(millis));
    }
    let fraction = millis.rem_euclid(1_000);
    let seconds = bson::DateTime::from_millis(millis - fraction);
    match seconds.try_to_rfc3339_string() {
        Ok(text) => Value::String(format!("{}.{fraction:03}Z", text.trim_end_matches('Z'))),
        Err(_) => Value::Int(i128::from(millis)),
    }
}

/// A regular expression from its pattern and its options.
fn regular_expression(parts: [&Value; 2]) -> Option<Value> {
    let [Value::String(pattern), Value::String(options)] = parts else { return None };
    Some(Value::String(format!("/{pattern}/{options}")))
}

/// Binary data from its base64 and its subtype. A UUID gets its own text.
fn binary(parts: [&Value; 2]) -> Option<Value> {
    let [Value::String(base64), Value::String(subtype)] = parts else { return None };
    let subtype = u8::from_str_radix(subtype, 16).ok()?;
    let bytes = STANDARD.decode(base64).ok()?;
    Some(binary_text(subtype, &bytes, || base64.clone()))
}

/// The text of binary data: a UUID, or else `base64`.
pub(crate) fn binary_text(subtype: u8, bytes: &[u8], base64: impl FnOnce() -> String) -> Value {
    // Subtype 3 is an older UUID, whose order of bytes depends on the driver that wrote it.
    let text = match <[u8; 16]>::try_from(bytes) {
        Ok(bytes) if subtype == 4 => bson::Uuid::from_bytes(bytes).to_string(),
        _ => base64(),
    };
    Value::String(text)
}

#[cfg(test)]
mod tests {
    //! Proves what each type becomes. The texts are those of MongoDB's specification of Extended
    //! JSON and of `mongoexport`.

    use crate::Value;

    use super::plain;

    fn read(text: &str) -> String {
        plain(Value::from_json(text).expect("JSON")).to_json()
    }

    fn with_reversed_keys(value: Value) -> Value {
        let Value::Object(fields) = value else { return value };
        let reversed = fields.into_iter().rev();
        Value::Object(reversed.map(|(name, value)| (name, with_reversed_keys(value))).collect())
    }

    #[test]
    fn each_type_has_a_plain_form() {
        for (extended, expected) in [
            (r#"{"$oid": "57e193d7a9cc81b4027498b5"}"#, r#""57e193d7a9cc81b4027498b5""#),
            (r#"{"$numberInt": "42"}"#, "42"),
            (r#"{"$numberLong": "-9223372036854775808"}"#, "-9223372036854775808"),
            (r#"{"$numberDouble": "42.42"}"#, "42.42"),
            (r#"{"$numberDouble": "-Infinity"}"#, r#""-Infinity""#),
            (r#"{"$numberDecimal": "1234.50"}"#, r#""1234.50""#),
            (r#"{"$date": {"$numberLong": "1356351330501"}}"#, r#""2012-12-24T12:15:30.501Z""#),
            (r#"{"$date": {"$numberLong": "-284643869501"}}"#, r#""1960-12-24T12:15:30.499Z""#),
            (r#"{"$date": "2024-02-29T12:30:00Z"}"#, r#""2024-02-29T12:30:00.000Z""#),
            (r#"{"$date": "2024-02-29T13:30:00.250+0100"}"#, r#""2024-02-29T12:30:00.250Z""#),
            (r#"{"$date": 1709209800000}"#, r#""2024-02-29T12:30:00.000Z""#),
            (r#"{"$date": 253402300800000}"#, "253402300800000"),
            (r#"{"$date": {"$numberLong": "-9223372036854775808"}}"#, "-9223372036854775808"),
            (
                r#"{"$binary": {"base64": "yO2rw/c4TKO2jauSqRR4ow==", "subType": "04"}}"#,
                r#""c8edabc3-f738-4ca3-b68d-ab92a91478a3""#,
            ),
            (r#"{"$binary": "//8=", "$type": "00"}"#, r#""//8=""#),
            (r#"{"$regularExpression": {"pattern": "^a", "options": "i"}}"#, r#""/^a/i""#),
            (r#"{"$regex": "^a", "$options": ""}"#, r#""/^a/""#),
            (r#"{"$timestamp": {"t": 42, "i": 1}}"#, r#"{"t": 42, "i": 1}"#),
            (r#"{"$code": "f()", "$scope": {}}"#, r#""f()""#),
            (r#"{"$undefined": true}"#, "null"),
            (r#"{"$minKey": 1}"#, r#""MinKey""#),
            (r#"[{"a": {"$numberInt": "1"}}]"#, r#"[{"a": 1}]"#),
        ] {
            assert_eq!(read(extended), expected, "{extended}");
            let reversed = with_reversed_keys(Value::from_json(extended).expect("JSON"));
            assert_eq!(plain(reversed).to_json(), expected, "{extended}");
        }
    }

    #[test]
    fn other_objects_are_kept() {
        for text in [
            r##"{"$ref": "#/definitions/a"}"##,
            r#"{"$oid": "short"}"#,
            r#"{"$date": "soon"}"#,
            r#"{"$regularExpression": {"a": "x", "b": "y"}}"#,
            r#"{"a": {"$gt": 5}, "$oid": "57e193d7a9cc81b4027498b5"}"#,
        ] {
            assert_eq!(read(text), text);
        }
        let reference = r#"{"$ref": "users", "$id": {"$oid": "57e193d7a9cc81b4027498b5"}}"#;
        assert_eq!(read(reference), r#"{"$ref": "users", "$id": "57e193d7a9cc81b4027498b5"}"#);
    }
}
