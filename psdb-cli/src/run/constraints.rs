//! `expiry`, `rule` and `constraints`.
//!
//! **See also:** [`indexes`](super::indexes), which creates unique indexes.

use std::time::Duration;

use psdb::client::{Constraints, Expiry, ExpiryInfo, Rule, TimeUnit, UniqueIndex};

use super::indexes::field_list;
use super::{Done, Runner};
use crate::command::Constraint;
use crate::output::Json;
use crate::output::simple::{age, plural, table};
use crate::settings::Format;

/// How long a change of the expiry waits for the size of the backlog, which shrinks meanwhile.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(1);

impl Runner {
    pub(super) async fn constraint(&mut self, constraint: Constraint) -> Done {
        let name = self.current()?;
        let database = self.client().database(&name);
        let in_database = ("database", Json::text(&name));
        match constraint {
            Constraint::SetExpiry { expiry, unit, .. } => {
                self.change_expiry(&name, Some((expiry, unit))).await
            }
            Constraint::DropExpiry => self.change_expiry(&name, None).await,
            Constraint::SetRule { name, lambda } => {
                database.set_rule(&name, lambda).await?;
                let text = format!("Rule '{name}' set");
                self.output.answer("rule", &text, vec![in_database, ("rule", Json::text(name))])
            }
            Constraint::DropRule { name } => {
                database.drop_rule(&name).await?;
                let text = format!("Rule '{name}' dropped");
                self.output.answer("rule", &text, vec![in_database, ("rule", Json::text(name))])
            }
            Constraint::List => {
                let all = database.constraints().await?;
                let text = table(&["kind", "name", "definition"], &rows(&all));
                self.output.answer("constraints", &text, fields(&all))
            }
        }
    }

    /// Sets or drops the expiry, and says how many documents the old one had still to delete.
    async fn change_expiry(&mut self, name: &str, new: Option<(Expiry, Option<TimeUnit>)>) -> Done {
        let client = self.client();
        let old = client.with_timeout(BACKLOG_TIMEOUT).database(name).constraints().await;
        let is_kept = |old: &ExpiryInfo| {
            new.as_ref().is_some_and(|(expiry, unit)| {
                *expiry == old.expiry
                    && unit.map_or(old.unit != TimeUnit::Seconds, |unit| unit == old.unit)
            })
        };
        let (kept, replaced) = match old.ok().and_then(|all| all.expiry) {
            Some(old) if is_kept(&old) => (Some(old), None),
            old => (None, old),
        };

        let database = client.database(name);
        let (mut text, stay, misspelt) = if let Some((expiry, unit)) = new {
            let shown = unit.or(kept.map(|it| it.unit)).unwrap_or_default();
            let text = format!("Documents of '{name}' expire {}", when(&expiry, shown));
            let (Expiry::At { field } | Expiry::After { field, .. }) = expiry.clone();
            // Afterwards only the documents may be left that lack the field.
            let misspelt = self.misspelt_field(&[field]).await;
            match unit {
                Some(unit) => database.set_expiry_in(expiry, unit).await?,
                None => database.set_expiry(expiry).await?,
            }
            (text, "stay until their new time", misspelt)
        } else {
            database.drop_expiry().await?;
            (format!("Documents of '{name}' do not expire"), "stay", None)
        };

        let mut fields = vec![("database", Json::text(name))];
        if let Some(overdue @ 1..) = replaced.map(|old| old.backlog) {
            let documents = plural(overdue, "documents");
            text = format!("{text}; of about {documents} overdue, those not yet deleted {stay}");
            fields.push(("overdue", overdue.into()));
        }
        fields.extend(misspelt.iter().map(|note| ("note", Json::text(note))));
        self.output.answer("expiry", &text, fields)?;
        if let Some(note) = misspelt.filter(|_| self.output.format() != Format::Json) {
            self.output.note(&note);
        }
        Ok(())
    }

    /// Names the constraints of a database on standard error, if it has any.
    pub(super) async fn note_constraints(&mut self, database: &str) -> Done {
        for row in rows(&self.client().database(database).constraints().await?) {
            let [kind, name, definition] = &row[..] else { continue };
            let name = if name.is_empty() { String::new() } else { format!(" '{name}'") };
            self.output.note(&format!("{kind}{name}: {definition}"));
        }
        Ok(())
    }
}

/// When documents expire, as the end of a sentence.
fn when(expiry: &Expiry, unit: TimeUnit) -> String {
    let unit = if unit == TimeUnit::default() {
        String::new()
    } else {
        format!(" ({} since 1970)", unit.as_str())
    };
    match expiry {
        Expiry::At { field } => format!("at the time in '{field}'{unit}"),
        Expiry::After { field, age: time } => {
            format!("{} after the time in '{field}'{unit}", age(*time))
        }
    }
}

/// The kind, the name and the definition of each constraint.
fn rows(all: &Constraints) -> Vec<Vec<String>> {
    let state = |is_ready| if is_ready { "" } else { " (not ready)" };
    let unique = all.unique.iter().map(|index| {
        let condition = index.condition.as_ref().map(|lambda| format!(" where {lambda}"));
        let state = state(index.is_ready);
        let fields = field_list(&index.fields);
        let definition = format!("{fields}{}{state}", condition.unwrap_or_default());
        vec!["unique".to_owned(), index.name.to_string(), definition]
    });
    let expiry = all.expiry.iter().map(|ExpiryInfo { expiry, unit, backlog, .. }| {
        let backlog = match backlog {
            0 => String::new(),
            count => format!(" ({} overdue)", plural(*count, "documents")),
        };
        vec!["expiry".to_owned(), String::new(), when(expiry, *unit) + &backlog]
    });
    let rule = |rule: &Rule| {
        vec!["rule".to_owned(), rule.name.clone(), rule.lambda.clone() + state(rule.is_ready)]
    };
    unique.chain(expiry).chain(all.rules.iter().map(rule)).collect()
}

fn fields(all: &Constraints) -> Vec<(&'static str, Json)> {
    let unique = |index: &UniqueIndex| {
        Json::Object(vec![
            ("name", Json::text(index.name.as_str())),
            ("fields", Json::List(index.fields.iter().map(Json::text).collect())),
            ("condition", index.condition.as_ref().map_or(Json::Null, Json::text)),
            ("ready", Json::Bool(index.is_ready)),
        ])
    };
    let expiry = |info: &ExpiryInfo| {
        let (field, after) = match &info.expiry {
            Expiry::At { field } => (field, Json::Null),
            Expiry::After { field, age } => (field, Json::Raw(age.as_millis().to_string())),
        };
        let backlog = ("backlog", info.backlog.into());
        Json::Object(vec![
            ("field", Json::text(field)),
            ("after_millis", after),
            ("unit", Json::text(info.unit.as_str())),
            backlog,
        ])
    };
    let rule = |rule: &Rule| {
        Json::Object(vec![
            ("name", Json::text(&rule.name)),
            ("lambda", Json::text(&rule.lambda)),
            ("ready", Json::Bool(rule.is_ready)),
        ])
    };
    vec![
        ("unique", Json::List(all.unique.iter().map(unique).collect())),
        ("expiry", all.expiry.as_ref().map_or(Json::Null, expiry)),
        ("rules", Json::List(all.rules.iter().map(rule).collect())),
    ]
}
