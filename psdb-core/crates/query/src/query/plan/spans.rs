//! Sets of values, stored as spans of their keys.
//!
//! ```text
//! == 30            [ 30 ]                 one point
//! 18 <= x < 30     [ 18 ──────── 30 )
//! is None          [ missing ][ null ]    if a missing field reads as None
//! ```
//! Spans are ranges of complete keys (`codec::key`). For an index that cuts long keys, `ranges`
//! widens their ends.
//!
//! The keys of array elements (`codec::entry`) come after the keys of all values. A document has
//! one value in a field, but it may have several elements. So spans of elements can be united, and
//! are never intersected.
//!
//! Invariants:
//! 1. Spans are in ascending order and do not overlap.
//! 2. An exact span has no document for which its condition is false or raises.

use super::instants::Instants;
use crate::codec::entry::{ELEMENT, MANY};
use crate::codec::key::{self, ARRAY, MISSING, NULL, NUMBER, OBJECT, STRING};
use crate::query::index_lambda;
use crate::types::Value;

/// The keys from `low`, included, to `high`, excluded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) low: Vec<u8>,
    pub(crate) high: Vec<u8>,
    /// Whether all keys in the span are those of one value, whose key is `low`.
    pub(crate) point: bool,
    /// Whether the condition is true of every value in the span.
    pub(crate) exact: bool,
    /// Whether it is read only because the condition may raise, or the index does not know the
    /// value. Most such spans have no documents, and the planner leaves these out.
    pub(crate) is_rare: bool,
    /// The times that its texts have to mean, if the condition is about times.
    pub(crate) times: Option<Instants>,
}

/// A set of values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spans(Vec<Span>);

/// The first key after all keys that begin with `prefix`.
pub(crate) fn after(mut prefix: Vec<u8>) -> Vec<u8> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return prefix;
        }
    }
    vec![ELEMENT + 1]
}

/// The complete key of a value.
pub(crate) fn whole_key(value: &Value) -> Vec<u8> {
    const USUAL_KEY_BYTES: usize = 40;

    let mut key = Vec::with_capacity(USUAL_KEY_BYTES);
    key::encode_constant(value, usize::MAX / 2, &mut key);
    key
}

impl Span {
    fn of_point(low: Vec<u8>, exact: bool) -> Span {
        Span { high: after(low.clone()), low, point: true, exact, is_rare: false, times: None }
    }

    fn between(low: Vec<u8>, high: Vec<u8>) -> Span {
        Span { low, high, point: false, exact: true, is_rare: false, times: None }
    }

    /// Whether the span has keys of array elements.
    pub(crate) fn is_element(&self) -> bool {
        self.low.first() == Some(&ELEMENT)
    }

    fn holds(&self, key: &[u8]) -> bool {
        self.low[..] <= *key && *key < self.high[..]
    }
}

impl Spans {
    /// The set of this one value.
    pub(crate) fn value(value: &Value) -> Spans {
        Spans(vec![Span::of_point(whole_key(value), true)])
    }

    /// The set of these values.
    pub(crate) fn values(values: &[Value]) -> Spans {
        let mut keys: Vec<Vec<u8>> = values.iter().map(whole_key).collect();
        keys.sort_unstable();
        keys.dedup();
        Spans(keys.into_iter().map(|key| Span::of_point(key, true)).collect())
    }

    /// The set that has only the missing field.
    pub(crate) fn missing() -> Spans {
        Spans(vec![Span::of_point(vec![MISSING], true)])
    }

    /// The set of what an index has for the documents that it lists apart. They may also match.
    pub(crate) fn unknown() -> Spans {
        Spans::default().or_raising(Spans::value(&index_lambda::unknown()))
    }

    /// All values, without the missing field.
    pub(crate) fn present() -> Spans {
        Spans::from(NULL)
    }

    /// All values whose key is `lowest` or above, without array elements.
    pub(crate) fn from(lowest: u8) -> Spans {
        Spans(vec![Span::between(vec![lowest], vec![ELEMENT])])
    }

    /// The values less than `value`, or equal to it if `or_equal`. Values that Python cannot
    /// compare with it are not included.
    pub(crate) fn below(value: &Value, or_equal: bool) -> Option<Spans> {
        let key = ordered_key(value)?;
        let low = vec![*key.first()?];
        Some(Spans::non_empty(low, if or_equal { after(key) } else { key }))
    }

    /// The values greater than `value`, or equal to it if `or_equal`. Values that Python cannot
    /// compare with it are not included.
    pub(crate) fn above(value: &Value, or_equal: bool) -> Option<Spans> {
        let key = ordered_key(value)?;
        let high = vec![key.first()? + 1];
        Some(Spans::non_empty(if or_equal { key } else { after(key) }, high))
    }

    /// The strings that begin with `prefix`.
    pub(crate) fn prefix(prefix: &str) -> Spans {
        Spans::prefixes(prefix, prefix)
    }

    /// The strings from `first` on, up to those that begin with `last`.
    pub(crate) fn prefixes(first: &str, last: &str) -> Spans {
        let [mut low, mut high] = [Vec::new(), Vec::new()];
        key::encode_prefix(first, &mut low);
        key::encode_prefix(last, &mut high);
        Spans::non_empty(low, after(high))
    }

    /// The same texts, of which only those with these times are wanted.
    pub(crate) fn of_times(mut self, times: Instants) -> Spans {
        self.0.iter_mut().for_each(|span| span.times = Some(times));
        self.inexact()
    }

    /// The values over which `for` may yield one of this set: arrays with such an element, and all
    /// strings and objects. It raises over a number.
    pub(crate) fn of_an_element(self) -> Spans {
        let inside = |key: Vec<u8>| [vec![ELEMENT], key].concat();
        let element = |Span { low, high, point, is_rare, .. }: Span| Span {
            low: inside(low),
            high: inside(high),
            point,
            exact: false,
            is_rare,
            times: None,
        };
        let iterable = [STRING, OBJECT].map(|kind| Span::between(vec![kind], vec![kind + 1]));
        let many = Span::of_point(vec![ELEMENT, MANY], false);
        let spans = self.0.into_iter().map(element).chain(iterable).chain([many]);
        Spans(spans.collect()).or_raising(Spans::kinds(NUMBER, NUMBER)).inexact()
    }

    /// The values that contain `value`: arrays with an equal element. If `value` is a string, then
    /// also all strings and objects, which may contain it. Searching in a number raises, and so
    /// does searching for anything else in a string.
    pub(crate) fn holding(value: &Value) -> Spans {
        let mut spans = Vec::new();
        if matches!(value, Value::String(_)) {
            for kind in [STRING, OBJECT] {
                spans.push(Span { exact: false, ..Span::between(vec![kind], vec![kind + 1]) });
            }
        }
        let mut element = vec![ELEMENT];
        element.extend(whole_key(value));
        spans.push(Span::of_point(element, true));
        spans.push(Span::of_point(vec![ELEMENT, MANY], false));
        let last_raising = if let Value::String(_) = value { NUMBER } else { STRING };
        Spans(spans).or_raising(Spans::kinds(NUMBER, last_raising))
    }

    /// The values that are false in Python, without the missing field.
    pub(crate) fn falsy() -> Spans {
        let empty = [Value::Null, Value::Int(0), Value::String(String::new())];
        let containers = [Value::Array(Vec::new()), Value::Object(Vec::new())];
        let points = empty.iter().chain(&containers).map(whole_key);
        Spans(points.map(|key| Span::of_point(key, true)).collect())
    }

    /// The values that are true in Python.
    pub(crate) fn truthy() -> Spans {
        let falsy = Spans::falsy();
        let mut spans = Vec::new();
        let mut low = vec![NUMBER];
        for point in &falsy.0[1..] {
            let next = std::mem::replace(&mut low, point.high.clone());
            spans.extend(Spans::non_empty(next, point.low.clone()).0);
        }
        spans.extend(Spans::non_empty(low, vec![ELEMENT]).0);
        Spans(spans)
    }

    fn non_empty(low: Vec<u8>, high: Vec<u8>) -> Spans {
        if low < high { Spans(vec![Span::between(low, high)]) } else { Spans::default() }
    }

    /// All values from the kind `first` to the kind `last`.
    pub(crate) fn kinds(first: u8, last: u8) -> Spans {
        Spans::non_empty(vec![first], vec![last + 1])
    }

    /// The values that Python cannot order with `value`, without null.
    pub(crate) fn other_kinds(value: &Value) -> Spans {
        match value {
            Value::String(_) => Spans::kinds(NUMBER, NUMBER).union(Spans::kinds(ARRAY, OBJECT)),
            _ => Spans::kinds(STRING, OBJECT),
        }
    }

    /// The texts that do not begin as the years from 1900 to 2099 do.
    pub(crate) fn texts_without_year() -> Spans {
        let key = |prefix: &str| {
            let mut key = Vec::new();
            key::encode_prefix(prefix, &mut key);
            key
        };
        let ends = [(vec![STRING], key("1900")), (key("199:"), key("2000"))];
        let ends = ends.into_iter().chain([(key("209:"), vec![STRING + 1])]);
        Spans(ends.map(|(low, high)| Span::between(low, high)).collect())
    }

    /// The same set, with the values on which its condition may raise.
    pub(crate) fn or_raising(self, mut raising: Spans) -> Spans {
        for span in &mut raising.0 {
            (span.exact, span.is_rare) = (false, true);
        }
        self.union(raising)
    }

    /// The spans that are not rare, and those that are.
    pub(crate) fn split(&self) -> (Spans, Spans) {
        let (raising, others) = self.0.iter().cloned().partition(|span| span.is_rare);
        (Spans(others), Spans(raising))
    }

    /// The same set, with no span exact.
    pub(crate) fn inexact(mut self) -> Spans {
        self.0.iter_mut().for_each(|span| span.exact = false);
        self
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Span> {
        self.0.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set has null.
    pub(crate) fn has_null(&self) -> bool {
        self.0.iter().take(2).any(|span| span.holds(&[NULL]))
    }

    /// Whether the set has array elements.
    pub(crate) fn has_elements(&self) -> bool {
        self.0.last().is_some_and(Span::is_element)
    }

    /// Whether the condition is certainly true of `value`. Returns `None` if neither the value nor
    /// an element of it is in the set.
    pub(crate) fn certain_of(&self, value: &Value) -> Option<bool> {
        let elements = match value {
            Value::Array(elements) if self.has_elements() => &elements[..],
            _ => &[],
        };
        let element_key = |element| [vec![ELEMENT], whole_key(element)].concat();
        let mut keys = std::iter::once(whole_key(value)).chain(elements.iter().map(element_key));
        keys.find_map(|key| self.0.iter().find(|span| span.holds(&key)).map(|span| span.exact))
    }

    /// Whether one document can have two entries in the set: two elements, or an array and an
    /// element.
    pub(crate) fn may_repeat(&self) -> bool {
        let is_many = |span: &Span| span.low.get(1) == Some(&MANY);
        let elements = self.0.iter().filter(|span| span.is_element() && !is_many(span));
        let elements: usize = elements.map(|span| if span.point { 1 } else { 2 }).sum();
        let arrays =
            self.0.iter().any(|span| span.low[..] < [ARRAY + 1][..] && span.high[..] > [ARRAY][..]);
        elements > 1 || (elements == 1 && arrays)
    }

    /// The values that are in either set.
    pub(crate) fn union(self, other: Spans) -> Spans {
        Spans::union_of([self, other])
    }

    /// The values that are in any of the sets.
    pub(crate) fn union_of(sets: impl IntoIterator<Item = Spans>) -> Spans {
        let mut all: Vec<Span> = sets.into_iter().flat_map(|set| set.0).collect();
        all.sort_by(|a, b| a.low.cmp(&b.low).then_with(|| a.high.cmp(&b.high)));
        let mut united: Vec<Span> = Vec::new();
        for span in all {
            if let Some(last) = united.last_mut().filter(|last| span.low < last.high) {
                last.times = last.times.zip(span.times).map(|(a, b)| a.or(b));
                last.is_rare &= span.is_rare;
            }
            match united.last_mut() {
                // The same span twice. It is exact if one of the two is.
                Some(last) if last.low == span.low && last.high == span.high => {
                    last.exact |= span.exact;
                }
                Some(last) if span.low < last.high => {
                    let covered = last.exact && last.high >= span.high;
                    last.exact = covered || (last.exact && span.exact);
                    last.point = false;
                    last.high = std::mem::take(&mut last.high).max(span.high);
                }
                _ => united.push(span),
            }
        }
        Spans(united)
    }

    /// The values that are in both sets. Neither set may have array elements.
    pub(crate) fn intersection(&self, other: &Spans) -> Spans {
        let mut common = Vec::new();
        let mut left = self.0.iter().peekable();
        let mut right = other.0.iter().peekable();

        // Both sets are in ascending order. The span that ends first has nothing in common with the
        // later ones.
        while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
            let low = (&a.low).max(&b.low);
            let high = (&a.high).min(&b.high);
            if low < high {
                let (low, high) = (low.clone(), high.clone());
                let point = a.point || b.point;
                let times = a.times.into_iter().chain(b.times).reduce(Instants::and);
                let (exact, is_rare) = (a.exact && b.exact, a.is_rare || b.is_rare);
                common.push(Span { low, high, point, exact, is_rare, times });
            }
            if a.high <= b.high {
                left.next();
            } else {
                right.next();
            }
        }
        Spans(common)
    }

    /// One span that includes the whole set.
    pub(crate) fn hull(&self) -> Spans {
        let ends = self.0.first().zip(self.0.last());
        let hull = ends.map(|(first, last)| Span {
            low: first.low.clone(),
            high: last.high.clone(),
            point: false,
            exact: false,
            is_rare: false,
            times: None,
        });
        Spans(hull.into_iter().collect())
    }
}

/// The key of a value, if Python can order values of its type.
fn ordered_key(value: &Value) -> Option<Vec<u8>> {
    let ordered =
        matches!(value, Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::String(_));
    ordered.then(|| whole_key(value))
}

#[cfg(test)]
mod tests {
    //! Proves that each set has the values that Python's operators select.

    use std::cmp::Ordering;

    use proptest::prelude::*;

    use super::Spans;
    use crate::types::Value;

    /// Python's order of two values; `None` if the comparison raises, or one of them is NaN.
    fn python_order(one: &Value, other: &Value) -> Option<Ordering> {
        let is_number = |value: &Value| match value {
            Value::Float(number) => !number.is_nan(),
            _ => matches!(value, Value::Bool(_) | Value::Int(_)),
        };
        match (one, other) {
            (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
            (Value::Array(a), Value::Array(b)) => {
                match a.iter().zip(b).find(|(a, b)| !a.py_eq(b)) {
                    Some((a, b)) => python_order(a, b),
                    None => Some(a.len().cmp(&b.len())),
                }
            }
            _ => (is_number(one) && is_number(other)).then(|| one.total_cmp(other)),
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            (-3_i128..4).prop_map(Value::Int),
            (-6_i32..7).prop_map(|n| Value::Float(f64::from(n) / 2.0)),
            "[ab]{0,2}".prop_map(Value::String),
            Just(Value::Array(vec![])),
            Just(Value::Array(vec![Value::Int(1)])),
            Just(Value::Object(vec![])),
        ]
    }

    impl Spans {
        fn contains(&self, value: &Value) -> bool {
            self.certain_of(value).is_some()
        }
    }

    proptest! {
        #[test]
        fn a_set_of_values_is_the_union_of_its_values(
            a in proptest::collection::vec(value(), 0..9),
            b in proptest::collection::vec(value(), 0..9),
        ) {
            let union = |values: &[Value]| {
                values.iter().map(Spans::value).reduce(Spans::union).unwrap_or_default()
            };
            prop_assert_eq!(Spans::values(&a), union(&a));
            let common: Vec<Value> =
                a.iter().filter(|x| b.iter().any(|y| x.py_eq(y))).cloned().collect();
            prop_assert_eq!(Spans::values(&a).intersection(&Spans::values(&b)), union(&common));
        }

        #[test]
        fn sets_hold_what_they_should(x in value(), a in value(), b in value(), equal: bool) {
            prop_assert_eq!(Spans::value(&a).contains(&x), a.py_eq(&x));
            prop_assert_eq!(Spans::truthy().contains(&x), x.truthy());
            prop_assert_eq!(Spans::falsy().contains(&x), !x.truthy());
            prop_assert!(Spans::present().contains(&x));

            let holds = |operator: &str| match python_order(&x, &a) {
                Some(order) => match operator {
                    "<" => order.is_lt(),
                    "<=" => order.is_le(),
                    ">" => order.is_gt(),
                    _ => order.is_ge(),
                },
                None => false,
            };

            if let Some(below) = Spans::below(&a, equal) {
                prop_assert_eq!(below.contains(&x), holds(if equal { "<=" } else { "<" }));
            }
            if let Some(above) = Spans::above(&a, equal) {
                prop_assert_eq!(above.contains(&x), holds(if equal { ">=" } else { ">" }));
            }

            let sets = [Spans::value(&a), Spans::truthy(), Spans::falsy(), Spans::present()];
            for first in &sets {
                for second in [Spans::value(&b), Spans::truthy(), Spans::above(&b, equal).unwrap_or_default()] {
                    let in_first = first.contains(&x);
                    let in_second = second.contains(&x);
                    prop_assert_eq!(first.intersection(&second).contains(&x), in_first && in_second);
                    prop_assert_eq!(first.clone().union(second).contains(&x), in_first || in_second);
                }
            }
        }
    }
}
