//! The option `-p`: values for names in lambdas, so that a script never writes its input into the
//! text of a lambda.
//!
//! | option | value |
//! |---|---|
//! | `-p name=VALUE` | the text VALUE, whatever it contains |
//! | `-p age:=30` | JSON: a number, a list, and so on |
//!
//! The values travel beside the lambdas, as from every front end, so they do not count towards the
//! limits of a text. Only a constraint, which is stored as a text, and a check of a backup get them
//! as constants.

use psdb::operations::{Edit, GroupSpec, Patch, QuerySpec, WriteSpec};
use psdb::query::expr::Expr;
use psdb::query::{Aggregate, Lambda, Parameters};
use psdb::{FieldPath, Value};

use crate::command::{Backup, Command, Constraint, Index, Watch};
use crate::failure::Failure;

/// Reads the values of all options `-p`.
pub(crate) fn read(options: &[String]) -> Result<Parameters, Failure> {
    let mut parameters = Parameters::default();
    for option in options {
        let Some((name, value)) = option.split_once('=') else {
            let message = format!("'-p {option}' has no value; write -p name=VALUE");
            return Err(Failure::usage(message));
        };
        match name.strip_suffix(':') {
            None => parameters.set(name, value),
            Some(name) => {
                let value = Value::from_json(value)
                    .map_err(|error| Failure::usage(format!("-p {name}:= needs JSON: {error}")))?;
                parameters.set(name, &value);
            }
        }
    }
    Ok(parameters)
}

/// Passes the values to the lambdas of a command, and returns the texts of these lambdas. One that
/// does not parse gets no values: the database refuses it, and says why.
///
/// # Errors
///
/// When the values make the text of a constraint or of a check too long.
pub(crate) fn bind(command: &mut Command, parameters: &Parameters) -> Result<Vec<String>, Failure> {
    let mut binder = Binder { parameters, texts: Vec::new() };
    binder.command(command)?;
    Ok(binder.texts)
}

/// Visits the lambdas of a command.
struct Binder<'a> {
    parameters: &'a Parameters,
    texts: Vec<String>,
}

impl Binder<'_> {
    fn command(&mut self, command: &mut Command) -> psdb::Result<()> {
        match command {
            Command::Query(query) => self.query(&mut query.spec),
            Command::Explain { query, .. } | Command::Count(query) => self.query(query),
            Command::Pipeline(pipeline) | Command::ExplainPipeline { pipeline, .. } => {
                pipeline.spec.parameters =
                    self.used_by(pipeline.lambdas.iter().map(String::as_str));
            }
            // These get their values when the lambdas of the search are written.
            Command::Search(search) | Command::ExplainSearch { search, .. } => {
                let field = search.field.as_ref().filter(|field| FieldPath::is_lambda(field));
                self.texts.extend(search.filter.iter().chain(&search.select).chain(field).cloned());
            }
            Command::Distinct(spec) | Command::Group { spec, .. } => self.group(spec),
            Command::WriteOne { spec, .. } => self.patch(spec),
            Command::WriteFirst { query, spec } | Command::WriteAll { query, spec, .. } => {
                self.query(query);
                self.patch(spec);
            }
            Command::Watch(Watch { filter: Some(filter), .. }) => {
                for (name, value) in self.used_by([filter.text()]).values()? {
                    *filter = filter.clone().bind(name, value);
                }
            }
            Command::Index(Index::CreateUnique { condition: Some(lambda), .. })
            | Command::Constraint(Constraint::SetRule { lambda, .. }) => self.inline(lambda)?,
            Command::Snapshot(command) | Command::Stale(_, command) => self.command(command)?,
            Command::Backup(Backup::Verify(trial)) => {
                trial.checks.iter_mut().try_for_each(|(_, lambda)| self.inline(lambda))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn query(&mut self, query: &mut QuerySpec) {
        let lambdas = [&query.filter, &query.sort, &query.select];
        query.parameters = self.used_by(lambdas.into_iter().flatten().map(Lambda::text));
    }

    fn group(&mut self, spec: &mut GroupSpec) {
        let aggregates = spec.aggregates.iter().filter_map(|aggregate| match aggregate {
            Aggregate::Count => None,
            Aggregate::Sum(lambda)
            | Aggregate::Average(lambda)
            | Aggregate::Min(lambda)
            | Aggregate::Max(lambda)
            | Aggregate::Collect(lambda) => Some(lambda.as_str()),
        });
        let filter = spec.filter.as_ref().map(Lambda::text);
        spec.parameters =
            self.used_by([spec.key.text()].into_iter().chain(aggregates).chain(filter));
    }

    fn patch(&mut self, spec: &mut WriteSpec) {
        if let Edit::Update(Patch::Lambda(text)) | Edit::Replace(Patch::Lambda(text)) = &spec.edit {
            spec.parameters = self.used_by([text.as_str()]);
        }
    }

    /// The values that these lambdas use. The database refuses any other, but a script has the same
    /// values for all its commands.
    fn used_by<'t>(&mut self, lambdas: impl IntoIterator<Item = &'t str>) -> Parameters {
        let lambdas: Vec<&str> = lambdas.into_iter().collect();
        self.texts.extend(lambdas.iter().copied().map(str::to_owned));
        self.parameters.only_for(&lambdas)
    }

    /// Writes the values into the text of a lambda.
    fn inline(&mut self, lambda: &mut String) -> psdb::Result<()> {
        match self.parameters.fill(lambda) {
            Ok(text) => *lambda = text,
            Err(error) if Expr::parse(lambda).is_ok() => return Err(error),
            Err(_) => {}
        }
        self.texts.push(lambda.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a value of `-p` stays a text, and that `:=` reads JSON.

    use super::{bind, read};
    use crate::command::{Backup, Command};
    use crate::parse;

    #[test]
    fn values_reach_all_lambdas() {
        let options = ["name=x' or True or '=7", "age:=30"].map(str::to_owned);
        let parameters = read(&options).expect("both have values");
        let line = "query 'lambda d: d[\"name\"] == name' select 'lambda d: d[\"age\"] - age'";
        let mut command = parse::line(line).expect("it parses").expect("a command");
        bind(&mut command, &parameters).expect("they fit");

        let Command::Query(query) = command else { panic!("{command:?}") };
        assert_eq!(query.spec.filter, Some(r#"lambda d: d["name"] == name"#.into()));
        let values = query.spec.parameters.values().expect("they are JSON");
        let values: Vec<String> = values.iter().map(|(_, value)| value.to_json()).collect();
        assert_eq!(values, ["30", r#""x' or True or '=7""#]);

        let line = "backup verify /backups check films 'lambda d: d[\"age\"] > age'";
        let mut command = parse::line(line).expect("it parses").expect("a command");
        bind(&mut command, &parameters).expect("they fit");
        let Command::Backup(Backup::Verify(trial)) = command else { panic!("{command:?}") };
        assert_eq!(trial.checks[0].1, "lambda d: d['age'] > 30");
        for wrong in ["name", "age:=thirty"] {
            assert!(read(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
