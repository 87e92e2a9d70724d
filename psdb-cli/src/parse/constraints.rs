//! Parses `expiry` and `rule`.

use std::time::Duration;

use psdb::client::Expiry;

use super::{Parsed, Parser, number, once};
use crate::command::Constraint;
use crate::output::simple::AGE_UNITS;

impl Parser<'_> {
    pub(super) fn expiry(&mut self) -> Parsed<Constraint> {
        match self.word("set or drop")?.as_str() {
            "set" => self.set_expiry(),
            "drop" => Ok(Constraint::DropExpiry),
            other => Err(format!("unexpected '{other}'; expiry is set or dropped")),
        }
    }

    fn set_expiry(&mut self) -> Parsed<Constraint> {
        let mut yes = self.flag("--yes")?;
        let field = self.word("a field that has a time")?;
        if field.starts_with("after=") || field.starts_with("unit=") {
            return Err(format!("a field comes before '{field}', such as _updated_at"));
        }

        let (mut after, mut unit) = (None, None);
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                Some(("after", text)) => once(&mut after, age("after", text)?, "'after'")?,
                Some(("unit", text)) => {
                    let wrong =
                        |_| format!("'{text}' is no unit; write auto, seconds or milliseconds");
                    once(&mut unit, text.parse().map_err(wrong)?, "'unit'")?;
                }
                None if word == "--yes" => yes = true,
                _ => return Err(format!("unexpected '{word}'")),
            }
        }
        let expiry = match after {
            Some(age) => Expiry::After { field, age },
            None => Expiry::At { field },
        };
        Ok(Constraint::SetExpiry { expiry, unit, yes })
    }

    pub(super) fn rule(&mut self) -> Parsed<Constraint> {
        match self.word("set or drop")?.as_str() {
            "set" => {
                let name = self.word("a name for the rule")?;
                if name.split(' ').next() == Some("lambda") {
                    return Err("a name for the rule comes before its lambda".to_owned());
                }
                Ok(Constraint::SetRule { name, lambda: self.lambda()? })
            }
            "drop" => Ok(Constraint::DropRule { name: self.word("the rule's name")? }),
            other => Err(format!("unexpected '{other}'; a rule is set or dropped")),
        }
    }
}

/// Reads an age. Unlike a timeout it can have days, and be longer than a year. It needs its unit,
/// because a wrong guess would delete documents.
pub(super) fn age(keyword: &str, text: &str) -> Parsed<Duration> {
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(0));
    let Some((_, millis)) = AGE_UNITS.into_iter().find(|(name, _)| *name == unit) else {
        return Err(format!("'{text}' is no age; write 90s, 15m, 12h or 30d"));
    };
    let millis = number(keyword, count)?.checked_mul(millis);
    millis.map(Duration::from_millis).ok_or_else(|| format!("{text} is too large for '{keyword}'"))
}
