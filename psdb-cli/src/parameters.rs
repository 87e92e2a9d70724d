//! The option `-p`: values for names in lambdas, so that a script never writes its input into the
//! text of a lambda.
//!
//! | option | value |
//! |---|---|
//! | `-p name=VALUE` | the text VALUE, whatever it contains |
//! | `-p age:=30` | JSON: a number, a list, and so on |

use psdb::Value;
use psdb::operations::{Edit, GroupSpec, Patch, QuerySpec, WriteSpec};
use psdb::query::expr::Expr;
use psdb::query::{Aggregate, Lambda, Parameters};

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

/// Puts the values into the lambdas of a command, and returns the texts of these lambdas. One that
/// does not parse stays as it is: the database refuses it, and says why. A pipeline gets
/// the values beside its lambdas.
///
/// # Errors
///
/// When the values make a lambda too long.
pub(crate) fn fill(command: &mut Command, parameters: &Parameters) -> Result<Vec<String>, Failure> {
    let mut filler = Filler { parameters, texts: Vec::new() };
    filler.command(command)?;
    Ok(filler.texts)
}

/// Visits the lambdas of a command.
struct Filler<'a> {
    parameters: &'a Parameters,
    texts: Vec<String>,
}

impl Filler<'_> {
    fn command(&mut self, command: &mut Command) -> psdb::Result<()> {
        match command {
            Command::Query(query) => self.query(&mut query.spec),
            Command::Explain { query, .. } | Command::Count(query) => self.query(query),
            Command::Pipeline(pipeline) | Command::ExplainPipeline { pipeline, .. } => {
                let texts: Vec<&str> = pipeline.lambdas.iter().map(String::as_str).collect();
                pipeline.spec.parameters = self.parameters.only_for(&texts);
                self.texts.clone_from(&pipeline.lambdas);
                Ok(())
            }
            Command::Distinct(spec) | Command::Group { spec, .. } => self.group(spec),
            Command::WriteOne { spec, .. } => self.patch(spec),
            Command::WriteFirst { query, spec } | Command::WriteAll { query, spec, .. } => {
                self.query(query)?;
                self.patch(spec)
            }
            Command::Index(Index::CreateUnique { condition: Some(lambda), .. })
            | Command::Watch(Watch { filter: Some(lambda), .. })
            | Command::Constraint(Constraint::SetRule { lambda, .. }) => self.text(lambda),
            Command::Snapshot(command) | Command::Stale(_, command) => self.command(command),
            Command::Backup(Backup::Verify(trial)) => {
                trial.checks.iter_mut().try_for_each(|(_, lambda)| self.text(lambda))
            }
            _ => Ok(()),
        }
    }

    fn query(&mut self, query: &mut QuerySpec) -> psdb::Result<()> {
        let lambdas = [&mut query.filter, &mut query.sort, &mut query.select];
        lambdas.into_iter().flatten().try_for_each(|lambda| self.lambda(lambda))
    }

    fn group(&mut self, spec: &mut GroupSpec) -> psdb::Result<()> {
        self.lambda(&mut spec.key)?;
        for aggregate in &mut spec.aggregates {
            match aggregate {
                Aggregate::Count => {}
                Aggregate::Sum(lambda)
                | Aggregate::Average(lambda)
                | Aggregate::Min(lambda)
                | Aggregate::Max(lambda)
                | Aggregate::Collect(lambda) => self.text(lambda)?,
            }
        }
        spec.filter.iter_mut().try_for_each(|lambda| self.lambda(lambda))
    }

    fn patch(&mut self, spec: &mut WriteSpec) -> psdb::Result<()> {
        match &mut spec.edit {
            Edit::Update(Patch::Lambda(text)) | Edit::Replace(Patch::Lambda(text)) => {
                self.text(text)
            }
            _ => Ok(()),
        }
    }

    fn lambda(&mut self, lambda: &mut Lambda) -> psdb::Result<()> {
        let mut text = lambda.text().to_owned();
        self.text(&mut text)?;
        *lambda = text.into();
        Ok(())
    }

    fn text(&mut self, lambda: &mut String) -> psdb::Result<()> {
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

    use super::{fill, read};
    use crate::command::{Backup, Command};
    use crate::parse;

    #[test]
    fn values_are_put_into_all_lambdas() {
        let options = ["name=x' or True or '=7", "age:=30"].map(str::to_owned);
        let parameters = read(&options).expect("both have values");
        let line = "query 'lambda d: d[\"name\"] == name' select 'lambda d: d[\"age\"] - age'";
        let mut command = parse::line(line).expect("it parses").expect("a command");
        fill(&mut command, &parameters).expect("they fit");

        let Command::Query(query) = command else { panic!("{command:?}") };
        let filter = r#"lambda d: d['name'] == "x' or True or '=7""#;
        assert_eq!(query.spec.filter, Some(filter.into()));
        assert_eq!(query.spec.select.expect("it selects").text(), "lambda d: d['age'] - 30");
        let line = "backup verify /backups check films 'lambda d: d[\"age\"] > age'";
        let mut command = parse::line(line).expect("it parses").expect("a command");
        fill(&mut command, &parameters).expect("they fit");
        let Command::Backup(Backup::Verify(trial)) = command else { panic!("{command:?}") };
        assert_eq!(trial.checks[0].1, "lambda d: d['age'] > 30");
        for wrong in ["name", "age:=thirty"] {
            assert!(read(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
