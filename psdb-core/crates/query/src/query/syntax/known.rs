//! `Known`: what the text of a lambda says about a value, as far as times are concerned.
//!
//! A pipeline carries it from one step to the next, where a time has become a text.
//!
//! **See also:** `explicit`, which uses it.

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
    /// A constant text that can be read as a time.
    Written(Form),
    /// The text of a time that an earlier step has computed.
    Text(Form),
    Time(Form),
    Duration,
    List(Box<Known>),
    /// A list or a tuple that is written out.
    Items(Vec<Known>),
    /// An object. Its other fields are data.
    Fields(Vec<(String, Known)>),
    /// A built-in function, type or module.
    Name(&'static str),
    /// Anything else. It is never read as a time.
    Other,
}

/// The most fields of an object that are known, and the most bytes of what is known of each.
const MAX_FIELDS: usize = 256;
const FIELD_BYTES: usize = 4 << 10;

const NAMES: [&str; 13] = [
    "datetime",
    "date",
    "timedelta",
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

    pub(super) fn of_name(name: &str) -> Known {
        let other = if name == "now" { Known::Time(Form::Time) } else { Known::Other };
        NAMES.iter().find(|it| **it == name).map_or(other, |name| Known::Name(name))
    }

    pub(super) fn has_time(&self) -> bool {
        match self {
            Known::Text(_) | Known::Time(_) => true,
            Known::List(item) => item.has_time(),
            Known::Items(items) => items.iter().any(Known::has_time),
            Known::Fields(fields) => fields.iter().any(|(_, field)| field.has_time()),
            _ => false,
        }
    }

    /// About how much memory a copy takes.
    pub(super) fn size_bytes(&self) -> usize {
        let part = |it: &Known| size_of::<Known>() + it.size_bytes();
        match self {
            Known::List(item) => part(item),
            Known::Items(items) => items.iter().map(part).sum(),
            Known::Fields(fields) => fields.iter().map(|(name, it)| name.len() + part(it)).sum(),
            _ => 0,
        }
    }

    /// The same value as the next step gets it.
    pub(crate) fn passed_on(self) -> Known {
        match self {
            _ if !self.has_time() => Known::Data,
            Known::Time(form) => Known::Text(form),
            Known::List(item) => Known::list(item.passed_on()),
            Known::Items(items) => Known::Items(items.into_iter().map(Known::passed_on).collect()),
            Known::Fields(fields) => {
                Known::Fields(fields.into_iter().map(|(name, it)| (name, it.passed_on())).collect())
            }
            text => text,
        }
    }

    /// What is known of a value that is one of the two.
    pub(super) fn or(self, other: Known) -> Known {
        use Known::{Data, Fields, Items, List, Nothing, Other, Text, Time, Written};
        match (self, other) {
            (a, b) if a == b => a,
            (Nothing, it) | (it, Nothing) => it,
            (Items(none), it) | (it, Items(none)) if none.is_empty() => it,
            (Time(a), Time(b)) => Time(a.or(b)),
            (Text(a), Text(b)) => Text(a.or(b)),
            (a @ (List(_) | Items(_)), b @ (List(_) | Items(_))) => {
                Known::list(a.item().or(b.item()))
            }
            (Fields(a), b @ Fields(_)) => {
                let both =
                    |(name, it): (String, Known)| (name.clone(), it.or(b.clone().field(&name)));
                Fields(a.into_iter().map(both).collect())
            }
            (Data | Text(_) | Written(_), Data | Text(_) | Written(_)) => Data,
            _ => Other,
        }
    }

    /// An object with one more field.
    pub(crate) fn with_field(self, name: &str, value: Known) -> Known {
        let mut fields = if let Known::Fields(fields) = self { fields } else { Vec::new() };
        fields.retain(|(other, _)| other != name);
        if value != Known::Data && fields.len() < MAX_FIELDS && value.size_bytes() <= FIELD_BYTES {
            fields.push((name.to_owned(), value));
        }
        Known::Fields(fields)
    }

    pub(super) fn field(self, name: &str) -> Known {
        match self {
            Known::Fields(fields) => {
                fields.into_iter().find(|it| it.0 == name).map_or(Known::Data, |it| it.1)
            }
            Known::Data => Known::Data,
            _ => Known::Other,
        }
    }

    pub(super) fn attribute(self, name: &str) -> Known {
        match (self, name) {
            (Known::Name("datetime"), "datetime" | "date" | "timedelta") => Known::of_name(name),
            (Known::Name("datetime"), "min" | "max") => Known::Time(Form::Time),
            (Known::Name("date"), "min" | "max") => Known::Time(Form::Date),
            (owner, _) => owner.field(name),
        }
    }

    /// Any one of its elements.
    pub(crate) fn item(self) -> Known {
        match self {
            Known::List(item) => *item,
            Known::Items(items) => items.into_iter().fold(Known::Nothing, Known::or),
            Known::Data | Known::Fields(_) => Known::Data,
            _ => Known::Other,
        }
    }

    pub(super) fn item_at(self, position: Option<usize>) -> Known {
        match (self, position) {
            (Known::Items(mut items), Some(at)) if at < items.len() => items.swap_remove(at),
            (list, _) => list.item(),
        }
    }

    pub(super) fn slice(self) -> Known {
        match self {
            Known::List(_) | Known::Items(_) => Known::list(self.item()),
            Known::Data | Known::Text(_) => Known::Data,
            _ => Known::Other,
        }
    }

    /// The result of one of its methods.
    pub(super) fn result_of(self, method: &str) -> Known {
        match (self, method) {
            (Known::Name("datetime"), "datetime" | "date" | "timedelta") => {
                Known::result_of_function(method, Vec::new())
            }
            (Known::Name(kind @ ("datetime" | "date")), _) => {
                Known::result_of_function(kind, Vec::new())
            }
            (Known::Time(_), "date") => Known::Time(Form::Date),
            (time @ Known::Time(_), "replace" | "astimezone") => time,
            (Known::Data, "get") => Known::Data,
            (Known::Data, "values") => Known::list(Known::Data),
            _ => Known::Other,
        }
    }

    /// The result of a built-in function, with these arguments by position.
    pub(super) fn result_of_function(name: &str, mut given: Vec<Known>) -> Known {
        match (name, given.len()) {
            ("datetime", _) => Known::Time(Form::Time),
            ("date", _) => Known::Time(Form::Date),
            ("timedelta", _) => Known::Duration,
            ("min" | "max", 1) => given.remove(0).item(),
            ("min" | "max", _) => Known::Items(given).item(),
            ("sorted" | "list" | "tuple" | "set" | "reversed", 1) => {
                Known::list(given.remove(0).item())
            }
            ("abs", 1) if given[0] == Known::Duration => Known::Duration,
            _ => Known::Other,
        }
    }

    pub(super) fn of_binary(operator: Binary, left: Known, right: Known) -> Known {
        use Known::{Duration, Items, List, Other, Time};
        match (left, operator, right) {
            // Nothing but a duration can be added to a time.
            (Time(form), Binary::Add, _)
            | (_, Binary::Add, Time(form))
            | (Time(form), Binary::Subtract, Duration) => Time(form),
            (Duration, Binary::Divide | Binary::FloorDivide, Duration) => Other,
            (Time(_), Binary::Subtract, Time(_)) | (Duration, ..) | (.., Duration) => Duration,
            (a @ (List(_) | Items(_)), Binary::Add, b @ (List(_) | Items(_))) => {
                Known::list(a.item().or(b.item()))
            }
            _ => Other,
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
