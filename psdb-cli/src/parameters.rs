//! The option `-p`: values for names in lambdas, so that a script never writes its input into the
//! text of a lambda.
//!
//! | option | value |
//! |---|---|
//! | `-p name=VALUE` | the text VALUE, whatever it contains |
//! | `-p age:=30` | JSON: a number, a list, and so on |

use psdb::Value;
use psdb::query::Parameters;
use psdb::query::expr::Expr;

use crate::command::{Backup, Command, Constraint, Group, Index, Lambda, Query};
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

/// Whether the patch of an update is a lambda. A document begins with a bracket.
pub(crate) fn is_lambda(patch: &str) -> bool {
    patch.trim_ascii_start().starts_with("lambda")
}

/// Puts the values into the lambdas of a command. A lambda that does not parse stays as it is: the
/// database refuses it, and says why.
///
/// # Errors
///
/// When the values make a lambda too long.
pub(crate) fn fill(command: &mut Command, parameters: &Parameters) -> Result<(), Failure> {
    let patch = match command {
        Command::Update(change) | Command::Replace(change) => Some(&mut change.document),
        Command::UpdateMany { patch, .. } => Some(patch),
        _ => None,
    };
    if let Some(patch) = patch.filter(|patch| is_lambda(patch)) {
        put_into(patch, parameters)?;
    }
    for lambda in lambdas(command) {
        put_into(&mut lambda.text, parameters)?;
    }
    Ok(())
}

fn put_into(lambda: &mut String, parameters: &Parameters) -> Result<(), Failure> {
    match parameters.fill(lambda) {
        Ok(text) => *lambda = text,
        Err(error) if Expr::parse(lambda).is_ok() => return Err(error.into()),
        Err(_) => {}
    }
    Ok(())
}

fn lambdas(command: &mut Command) -> Vec<&mut Lambda> {
    match command {
        Command::Query(query) | Command::Explain { query, .. } => {
            let Query { filter, sort, select, .. } = query;
            [Some(filter), sort.as_mut(), select.as_mut()].into_iter().flatten().collect()
        }
        Command::Index(Index::CreateUnique { condition, .. }) => condition.iter_mut().collect(),
        Command::Constraint(Constraint::SetRule { lambda, .. }) => vec![lambda],
        Command::Snapshot(command) => lambdas(command),
        Command::Count { filter } => filter.iter_mut().collect(),
        Command::Distinct(group) | Command::Group(group) => {
            let Group { key, columns, filter, .. } = group;
            let computed = columns.iter_mut().filter_map(|column| column.lambda.as_mut());
            std::iter::once(key).chain(computed).chain(filter.as_mut()).collect()
        }
        Command::UpdateMany { filter, .. } | Command::DeleteMany { filter, .. } => vec![filter],
        Command::Backup(Backup::Verify(trial)) => {
            trial.checks.iter_mut().map(|(_, lambda)| lambda).collect()
        }
        _ => Vec::new(),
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
        assert_eq!(query.filter.text, r#"lambda d: d['name'] == "x' or True or '=7""#);
        assert_eq!(query.select.expect("it selects").text, "lambda d: d['age'] - 30");
        let line = "backup verify /backups check films 'lambda d: d[\"age\"] > age'";
        let mut command = parse::line(line).expect("it parses").expect("a command");
        fill(&mut command, &parameters).expect("they fit");
        let Command::Backup(Backup::Verify(trial)) = command else { panic!("{command:?}") };
        assert_eq!(trial.checks[0].1.text, "lambda d: d['age'] > 30");
        for wrong in ["name", "age:=thirty"] {
            assert!(read(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
