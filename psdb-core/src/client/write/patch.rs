//! The patch of an update or a replacement: fields, or a lambda that returns them.
//!
//! | the caller passes | it is |
//! |---|---|
//! | a `Lambda` or an `Expr` | a lambda. These types mark themselves when they are serialized |
//! | `str` or `String`, also in `&`, `Cow`, `Box`, `Rc` and `Arc` | a lambda, known by its type |
//! | any other value that serializes as a string | refused |
//! | a value that serializes as an object | the fields |
//!
//! Invariant: the type of a patch decides whether it may run, and its content never does. So a
//! program can pass on a JSON value that a stranger has sent.

use std::any::type_name;
use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use serde::Serialize;

use crate::codec::{EncodedDocument, to_marked_value};
use crate::query::LAMBDA_MARK;
use crate::types::{Error, Result, Value};

/// What an update or a replacement sets.
pub(crate) enum Patch {
    /// These fields.
    Fields(EncodedDocument),
    /// The fields that a lambda returns.
    Lambda(String),
}

impl Patch {
    /// Reads what a caller has passed as a patch.
    pub(crate) fn of<S: Serialize + ?Sized>(patch: &S) -> Result<Patch> {
        match to_marked_value(patch)? {
            (Value::String(text), mark) if mark == Some(LAMBDA_MARK) || is_plain_text::<S>() => {
                Ok(Patch::Lambda(text))
            }
            (Value::String(_), _) => Err(Error::InvalidDocument {
                reason:
                    "a string is not an object; pass the fields, or lambda(...) to compute them"
                        .into(),
            }),
            (fields, _) => EncodedDocument::within_limits(&fields).map(Patch::Fields),
        }
    }
}

/// Whether `S` is `str` or `String`, behind any references and pointers of the standard library.
///
/// `TypeId` would need `S: 'static`, so this compares the names of types. Their form may change
/// with the compiler, so the compiler also supplies the names to compare with.
fn is_plain_text<S: ?Sized>() -> bool {
    names_plain_text(type_name::<S>())
}

fn names_plain_text(mut name: &'static str) -> bool {
    let pointers = [
        type_name::<&str>(),
        type_name::<&mut str>(),
        type_name::<Cow<'_, str>>(),
        type_name::<Box<str>>(),
        type_name::<Rc<str>>(),
        type_name::<Arc<str>>(),
    ];
    let pointee = |name: &'static str| {
        // The longest match wins, since `&mut str` also begins with `&`.
        let inside = pointers.iter().filter_map(|pointer| {
            let (before, after) = pointer.rsplit_once(type_name::<str>())?;
            name.strip_prefix(before)?.strip_suffix(after)
        });
        inside.min_by_key(|inside| inside.len())
    };

    while name != type_name::<str>() && name != type_name::<String>() {
        let Some(inside) = pointee(name) else { return false };
        name = inside;
    }
    true
}

#[cfg(test)]
mod tests {
    //! Proves which types are lambdas.

    use std::borrow::Cow;
    use std::rc::Rc;
    use std::sync::Arc;

    use serde::Serialize;
    use serde_json::json;

    use super::Patch;
    use crate::query::expr::Expr;
    use crate::query::lambda;
    use crate::types::{Error, Value};

    const TEXT: &str = "lambda d: {'n': 1}";

    #[derive(Serialize)]
    struct Newtype<T>(T);

    #[derive(Serialize)]
    #[serde(untagged)]
    enum Untagged<T> {
        Text(T),
    }

    /// Has the name of a type of PSDB.
    #[derive(Serialize)]
    struct Lambda(&'static str);

    #[test]
    fn texts_and_marked_types_are_lambdas() {
        let mut owned = TEXT.to_owned();
        let patches = [
            Patch::of(TEXT),
            Patch::of(&TEXT),
            Patch::of(&owned),
            Patch::of(&&&owned),
            Patch::of(&owned.as_mut_str()),
            Patch::of(&Cow::Borrowed(TEXT)),
            Patch::of(&Box::<str>::from(TEXT)),
            Patch::of(&Rc::<str>::from(TEXT)),
            Patch::of(&Arc::<str>::from(TEXT)),
            Patch::of(&Arc::new(Box::new(&mut owned))),
            Patch::of(&lambda(TEXT)),
            Patch::of(&lambda("lambda d: {'n': n}").bind("n", &1)),
            Patch::of(&Expr::parse(TEXT).expect("it parses")),
            Patch::of(&Some(Newtype(Untagged::Text(Arc::new(lambda(TEXT)))))),
        ];
        for (at, patch) in patches.into_iter().enumerate() {
            assert!(matches!(patch, Ok(Patch::Lambda(text)) if text == TEXT), "patch {at}");
        }
    }

    #[test]
    fn other_strings_are_refused() {
        let patches = [
            Patch::of(&json!(TEXT)),
            Patch::of(&&Arc::new(json!(TEXT))),
            Patch::of(&Cow::Borrowed(&json!(TEXT))),
            Patch::of(&json!(lambda(TEXT))),
            Patch::of(&Value::from(TEXT)),
            Patch::of(&Some(TEXT)),
            Patch::of(&Newtype(TEXT)),
            Patch::of(&Untagged::Text(TEXT.to_owned())),
            Patch::of(&Lambda(TEXT)),
        ];
        for (at, patch) in patches.into_iter().enumerate() {
            assert!(matches!(patch, Err(Error::InvalidDocument { .. })), "patch {at}");
        }
    }

    #[test]
    fn a_lambda_is_a_text_in_json_and_in_a_field() {
        assert_eq!(json!(lambda(TEXT)), json!(TEXT));
        let fields = std::collections::BTreeMap::from([("f", lambda(TEXT))]);
        assert!(matches!(Patch::of(&fields), Ok(Patch::Fields(_))));
    }
}
