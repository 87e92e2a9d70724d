//! `Known`: what the text of a lambda says about a value, as far as times are concerned.
//!
//! A pipeline carries it from one step to the next, where a time has become a text.
//!
//! Invariant: `Data` is never a time or a duration, and `Other` never has a time inside.
//!
//! **See also:** `explicit`, which uses it.

use std::collections::BTreeMap;

use super::ast::Binary;

/// Whether a time is a `date` or a `datetime`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Date,
    Time,
    /// The length of its text decides.
    Either,
}

/// What is known of a value. Any value may also be null.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Known {
    /// Null, or an empty container.
    Nothing,
    /// Stored data of any type.
    Data,
    /// A number, a truth value, or a constant text that is no time.
    Plain,
    /// A constant text that can be read as a time.
    Written(Form),
    /// The text of a time that an earlier step has computed.
    Text(Form),
    Time(Form),
    Duration,
    List(Box<Known>),
    Set(Box<Known>),
    /// A list or a tuple that is written out.
    Items(Vec<Known>),
    /// An object. Any other fields are data.
    Fields {
        fields: Vec<(String, Known)>,
        are_all: bool,
    },
    /// A built-in function, type or module.
    Name(&'static str),
    /// Anything that has no time, such as a computed text.
    Other,
    /// Anything at all.
    Mixed,
}

/// The functions of `datetime` and `date` that make a time.
const MAKERS: [&str; 6] = ["from", "utcfrom", "now", "utcnow", "today", "strptime"];
/// The methods, besides those that read a dict, whose result can have a part of their owner or of
/// an argument.
const PASSING: [&str; 8] = [
    "copy",
    "date",
    "replace",
    "astimezone",
    "union",
    "intersection",
    "difference",
    "symmetric_difference",
];

const NAMES: [&str; 20] = [
    "map",
    "filter",
    "zip",
    "enumerate",
    "range",
    "sum",
    "datetime",
    "date",
    "timedelta",
    "relativedelta",
    "min",
    "max",
    "sorted",
    "list",
    "tuple",
    "set",
    "reversed",
    "abs",
    "dict",
    "timezone",
];

impl Form {
    /// The expression that reads the text in a variable.
    pub(super) fn reading(self, x: &str) -> String {
        match self {
            Form::Date => format!("date.fromisoformat({x})"),
            Form::Time => format!("datetime.fromisoformat({x})"),
            Form::Either => {
                format!(
                    "{} if len({x}) == 10 else {}",
                    Form::Date.reading(x),
                    Form::Time.reading(x)
                )
            }
        }
    }

    /// The expression that says whether a variable looks like such a text.
    pub(super) fn test(self, x: &str) -> String {
        let length = if self == Form::Date { "==" } else { ">=" };
        format!("type({x}) is str and len({x}) {length} 10 and {x}[:4].isdigit()")
    }

    fn or(self, other: Form) -> Form {
        if self == other { self } else { Form::Either }
    }
}

impl Known {
    pub(crate) fn list(item: Known) -> Known {
        Known::List(Box::new(item))
    }

    /// A dict with computed keys.
    pub(super) fn of_dict(key: Known, value: Known) -> Known {
        Known::Data.or(key).or(value)
    }

    pub(super) fn of_name(name: &str) -> Known {
        let other = if name == "now" { Known::Time(Form::Time) } else { Known::Other };
        NAMES.iter().find(|it| **it == name).map_or(other, |name| Known::Name(name))
    }

    /// Whether it, or a part of it, passes a test.
    fn has(&self, test: fn(&Known) -> bool) -> bool {
        match self {
            Known::List(item) | Known::Set(item) => item.has(test),
            Known::Items(items) => items.iter().any(|it| it.has(test)),
            Known::Fields { fields, .. } => {
                test(&Known::Data) || fields.iter().any(|it| it.1.has(test))
            }
            single => test(single),
        }
    }

    pub(crate) fn has_time(&self) -> bool {
        self.has(|it| matches!(it, Known::Text(_) | Known::Time(_) | Known::Mixed))
    }

    /// Whether it has the text of a computed time with hours.
    pub(super) fn has_computed_text(&self) -> bool {
        self.has(|it| matches!(it, Known::Text(Form::Time | Form::Either)))
    }

    /// Whether all of it could have been stored.
    fn is_data(&self) -> bool {
        use Known::{Duration, Mixed, Name, Other, Time};
        !self.has(|it| matches!(it, Time(_) | Duration | Name(_) | Other | Mixed))
    }

    /// What is known of a value that is made of these in an unknown way.
    pub(super) fn made_of<'k>(parts: impl IntoIterator<Item = &'k Known>) -> Known {
        let is_live = |it: &Known| matches!(it, Known::Time(_) | Known::Mixed);
        if parts.into_iter().any(|it| it.has(is_live)) { Known::Mixed } else { Known::Other }
    }

    /// About how much memory a copy takes.
    pub(super) fn size_bytes(&self) -> usize {
        let part = |it: &Known| size_of::<Known>() + it.size_bytes();
        match self {
            Known::List(item) | Known::Set(item) => part(item),
            Known::Items(items) => items.iter().map(part).sum(),
            Known::Fields { fields, .. } => {
                fields.iter().map(|(name, it)| name.len() + part(it)).sum()
            }
            _ => 0,
        }
    }

    /// The same value as the next step gets it.
    pub(crate) fn passed_on(self) -> Known {
        match self {
            _ if !self.has_time() => Known::Data,
            Known::Time(form) | Known::Text(form) => Known::Text(form),
            Known::List(item) => Known::list(item.passed_on()),
            Known::Items(items) => Known::Items(items.into_iter().map(Known::passed_on).collect()),
            Known::Fields { fields, are_all } => {
                let are_all = are_all
                    && fields.iter().all(|it| matches!(it.1, Known::Time(_) | Known::Text(_)));
                Known::object(fields.into_iter().map(|(name, it)| (name, it.passed_on())), are_all)
            }
            _ => Known::Data,
        }
    }

    fn object(fields: impl Iterator<Item = (String, Known)>, are_all: bool) -> Known {
        Known::Fields { fields: fields.filter(|(_, it)| *it != Known::Data).collect(), are_all }
    }

    /// What is known of a value that is one of the two.
    pub(crate) fn or(self, other: Known) -> Known {
        use Known::{Data, Fields, Items, List, Nothing, Set, Text, Time};
        match (self, other) {
            (a, b) if a == b => a,
            (Nothing, it) | (it, Nothing) => it,
            (Items(none), it) | (it, Items(none)) if none.is_empty() => it,
            (Time(a), Time(b)) => Time(a.or(b)),
            (Text(a), Text(b)) => Text(a.or(b)),
            (Items(a), Items(b)) if a.len() == b.len() => {
                Items(a.into_iter().zip(b).map(|(a, b)| a.or(b)).collect())
            }
            (a @ (List(_) | Items(_)), b @ (List(_) | Items(_))) => {
                Known::list(a.item().or(b.item()))
            }
            (Set(a), Set(b)) => Set(Box::new(a.or(*b))),
            (Fields { fields: a, are_all: all_a }, Fields { fields: b, are_all: all_b }) => {
                let mut b: BTreeMap<_, _> = b.into_iter().collect();
                let both = |(name, it): (String, Known)| {
                    let other = b.remove(&name).unwrap_or(Data);
                    (name, it.or(other))
                };
                let both: Vec<_> = a.into_iter().map(both).collect();
                let are_all = all_a && all_b && b.is_empty() && both.iter().all(|it| it.1 != Data);
                let others = b.into_iter().map(|it| (it.0, it.1.or(Data)));
                Known::object(both.into_iter().chain(others), are_all)
            }
            (a, b) if a.is_data() && b.is_data() => Data,
            (a, b) => Known::made_of([&a, &b]),
        }
    }

    /// An object with one more field.
    pub(crate) fn with_field(self, name: &str, value: Known) -> Known {
        let (mut fields, are_all) = match self {
            Known::Fields { fields, are_all } => (fields, are_all),
            Known::Mixed => return Known::Mixed,
            Known::Other if !value.has_time() => return Known::Other,
            other => (Vec::new(), other == Known::Nothing),
        };
        fields.retain(|(other, _)| other != name);
        let is_listed = value.has_time() || !value.is_data();
        if is_listed {
            fields.push((name.to_owned(), value));
        }
        Known::Fields { fields, are_all: are_all && is_listed }
    }

    /// An object with the fields of another one, which may replace any.
    pub(super) fn with_all(self, more: Known) -> Known {
        match (self, more) {
            (Known::Nothing, it) | (it, Known::Nothing) => it,
            (own, Known::Fields { fields: more, .. }) => {
                let own = own.or(Known::Fields { fields: Vec::new(), are_all: false });
                more.into_iter().fold(own, |own, (name, it)| own.with_field(&name, it))
            }
            (own, more) => own.or(more),
        }
    }

    pub(crate) fn field(&self, name: &str) -> Known {
        match self {
            Known::Fields { fields, .. } => {
                fields.iter().find(|it| it.0 == name).map_or(Known::Data, |it| it.1.clone())
            }
            Known::Data | Known::Other | Known::Mixed => self.clone(),
            _ => Known::Nothing,
        }
    }

    /// The element or the field that a computed key finds.
    pub(super) fn entry(self) -> Known {
        match self {
            Known::Fields { fields, are_all } => {
                let has_only_times =
                    are_all && fields.iter().all(|it| matches!(it.1, Known::Text(_)));
                let others = if has_only_times { Known::Nothing } else { Known::Data };
                fields.into_iter().fold(others, |all, it| all.or(it.1))
            }
            other => other.item(),
        }
    }

    /// Of a function, that is its result.
    pub(super) fn attribute(self, name: &str) -> Known {
        match (self, name) {
            (Known::Name("datetime"), "datetime" | "date" | "timedelta") => Known::of_name(name),
            (Known::Name("datetime"), "min" | "max") => Known::Time(Form::Time),
            (Known::Name("date"), "min" | "max") => Known::Time(Form::Date),
            (owner @ Known::Name(_), _) => owner.result_of(name, &[]),
            (Known::Time(_) | Known::Duration, _) => Known::Plain,
            (owner, _) => owner.field(name),
        }
    }

    /// Any one of its elements.
    pub(crate) fn item(self) -> Known {
        match self {
            Known::List(item) | Known::Set(item) => *item,
            Known::Items(items) => items.into_iter().fold(Known::Nothing, Known::or),
            Known::Fields { .. } => Known::Data,
            Known::Data | Known::Other | Known::Mixed => self,
            _ => Known::Plain,
        }
    }

    pub(super) fn item_at(self, position: Option<usize>) -> Known {
        match (self, position) {
            (Known::Items(mut items), Some(at)) if at < items.len() => items.swap_remove(at),
            (list, _) => list.entry(),
        }
    }

    /// A part of it, from the first position to the second if they are known.
    pub(super) fn slice(self, positions: Option<(usize, usize)>) -> Known {
        match self {
            Known::Items(items) if let Some((start, end)) = positions => {
                Known::Items(items.into_iter().take(end).skip(start).collect())
            }
            Known::List(_) | Known::Items(_) => Known::list(self.item()),
            Known::Data | Known::Text(_) => Known::Data,
            other => Known::made_of([&other]),
        }
    }

    /// The result of one of its methods.
    pub(super) fn result_of(self, method: &str, given: &[Known]) -> Known {
        let is_maker = MAKERS.iter().any(|it| method.starts_with(it));
        match (self, method) {
            (Known::Name("datetime"), "datetime" | "date" | "timedelta") => {
                Known::result_of_function(method, Vec::new())
            }
            (Known::Name(kind @ ("datetime" | "date")), _) if is_maker => {
                Known::result_of_function(kind, Vec::new())
            }
            (Known::Name(_), _) => Known::made_of(given),
            (Known::Time(_), "date") => Known::Time(Form::Date),
            (time @ Known::Time(_), "replace" | "astimezone") => time,
            (owner, "get") => owner.entry().or(given.get(1).cloned().unwrap_or(Known::Nothing)),
            (owner, "keys") => Known::list(owner.item()),
            (owner, "values") => Known::list(owner.entry()),
            (owner, "items") => {
                Known::list(Known::Items(vec![owner.clone().item(), owner.entry()]))
            }
            (Known::Set(item), _) if PASSING.contains(&method) => {
                Known::Set(Box::new(given.iter().cloned().map(Known::item).fold(*item, Known::or)))
            }
            (owner, _) if PASSING.contains(&method) => Known::made_of(given.iter().chain([&owner])),
            _ => Known::Other,
        }
    }

    /// The result of a built-in function, with these arguments by position.
    pub(super) fn result_of_function(name: &str, mut given: Vec<Known>) -> Known {
        let items = |given: Vec<Known>| given.into_iter().map(Known::item).collect();
        match (name, given.len()) {
            ("datetime", _) => Known::Time(Form::Time),
            ("date", _) => Known::Time(Form::Date),
            ("timedelta" | "relativedelta", _) => Known::Duration,
            ("range", _) => Known::list(Known::Plain),
            ("min" | "max", 1) => given.remove(0).item(),
            ("min" | "max", _) => Known::Items(given).item(),
            ("list" | "tuple", 1) if matches!(given[0], Known::Items(_)) => given.remove(0),
            ("sorted" | "list" | "tuple" | "reversed", 1) => Known::list(given.remove(0).item()),
            ("set", 1) => Known::Set(Box::new(given.remove(0).item())),
            ("filter", 2) => Known::list(given.remove(1).item()),
            ("map", 2..) => Known::list(match given.remove(0) {
                Known::Name(name) => Known::result_of_function(name, items(given)),
                result => result,
            }),
            ("zip", _) => Known::list(Known::Items(items(given))),
            ("enumerate", 1..) => {
                Known::list(Known::Items(vec![Known::Plain, given.remove(0).item()]))
            }
            ("dict", 0) => Known::Nothing,
            ("dict", 1) if matches!(given[0], Known::Data | Known::Fields { .. }) => {
                given.remove(0)
            }
            ("abs", 1) if given[0] == Known::Duration => Known::Duration,
            _ => Known::made_of(&given),
        }
    }

    pub(super) fn of_binary(operator: Binary, left: Known, right: Known) -> Known {
        use Known::{Duration, Items, List, Mixed, Plain, Set, Time};
        match (left, operator, right) {
            (Plain, _, Plain) if !matches!(operator, Binary::Add | Binary::Modulo) => Plain,
            // Nothing but a duration can be added to a time.
            (Time(form), Binary::Add, _)
            | (_, Binary::Add, Time(form))
            | (Time(form), Binary::Subtract, Duration) => Time(form),
            (Duration, Binary::Divide | Binary::FloorDivide, Duration) => Plain,
            (Mixed, ..) | (.., Mixed) => Mixed,
            (Time(_), Binary::Subtract, Time(_)) | (Duration, ..) | (.., Duration) => Duration,
            (Items(a), Binary::Add, Items(b)) if !a.is_empty() && !b.is_empty() => {
                Items([a, b].concat())
            }
            (a @ (List(_) | Items(_)), Binary::Add, b @ (List(_) | Items(_))) => {
                Known::list(a.item().or(b.item()))
            }
            (a @ Set(_), _, b @ Set(_)) => a.or(b),
            (a, _, b) => Known::made_of([&a, &b]),
        }
    }

    /// Whether comparing the two can compare a text with a time, at any depth. Unless it `guesses`,
    /// the text has to show that.
    pub(super) fn meets(&self, other: &Known, guesses: bool) -> bool {
        self.has_time_beside(other, guesses) || other.has_time_beside(self, guesses)
    }

    fn has_time_beside(&self, other: &Known, guesses: bool) -> bool {
        use Known::{Data, Fields, Items, List, Mixed, Other, Set, Text, Time, Written};
        let beside = |own: &Known, other: &Known| own.has_time_beside(other, guesses);
        match (self, other) {
            _ if !self.has_time() => false,
            (Time(_), Data | Text(_) | Written(_)) => true,
            (Time(_), Other | Mixed) => guesses,
            (Text(_), _) => Known::common_form([self, other].into_iter()).is_some(),
            (Mixed, _) => {
                guesses && other.has(|it| matches!(it, Data | Text(_) | Written(_) | Other | Mixed))
            }
            (Items(own), Items(other)) => own.iter().zip(other).any(|(a, b)| beside(a, b)),
            (Items(own), _) => {
                let other = other.clone().item();
                own.iter().any(|it| beside(it, &other))
            }
            (List(own) | Set(own), _) => beside(own, &other.clone().item()),
            (Fields { fields: own, .. }, _) => {
                own.iter().any(|(name, it)| beside(it, &other.field(name)))
            }
            _ => false,
        }
    }

    /// The form in which these values are compared, if that is as times. The text of a computed
    /// time still compares as a text with a constant such as `"2024-03"`, and so does that of a
    /// date with any text.
    pub(super) fn common_form<'k>(
        mut values: impl Iterator<Item = &'k Known> + Clone,
    ) -> Option<Form> {
        let live = values
            .clone()
            .find_map(|it| if let Known::Time(form) = it { Some(*form) } else { None });
        let is_time = |it: &Known| matches!(it, Known::Text(Form::Time | Form::Either));
        let fits =
            |it: &Known| is_time(it) || matches!(it, Known::Data | Known::Written(Form::Time));
        live.or_else(move || {
            (values.clone().any(is_time) && values.all(fits)).then_some(Form::Time)
        })
    }

    /// How it is read to be compared in the form `common`; `None` if it is no text.
    pub(super) fn form_to_read(&self, common: Form) -> Option<Form> {
        match self {
            Known::Text(Form::Date) => Some(Form::Date),
            Known::Text(_) | Known::Data | Known::Written(_) => Some(common),
            _ => None,
        }
    }
}
