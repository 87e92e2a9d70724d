//! `group`: computes something for each group of documents.
//!
//! The database computes one function in a query and returns the groups sorted by their keys. They
//! are written as they arrive. For several functions there is a query for each, and the results are
//! joined here by their keys. Then, and to sort or limit groups, all of them are in memory.
//!
//! **Not supported:** more than [`MAX_GROUPS`] groups in memory. Several functions do not see the
//! same moment without `snapshot`: a change between two queries can show in one of them only.

use std::cmp::Ordering;

use psdb::protocol::SkippedDocuments;
use psdb::query::Aggregate;
use psdb::{Error, Value};

use super::queries::skipped_fields;
use super::{Done, Runner, lambda_failure};
use crate::backend;
use crate::command::{self, Column, Group, Lambda};
use crate::output::{Documents, Json};

/// The largest number of groups that are held in memory.
const MAX_GROUPS: usize = 1_000_000;

/// One group with the values of all columns. A value is missing if the lambda of its column raised
/// an exception on every document of the group.
struct Row {
    key: Value,
    values: Vec<Option<Value>>,
}

impl Runner {
    pub(super) async fn group(&mut self, group: &Group) -> Done {
        let is_plain = group.columns.len() <= 1
            && group.sort.is_none()
            && group.limit.is_none()
            && group.columns.iter().all(|column| column.name.is_none());
        if is_plain { self.stream_groups(group).await } else { self.joined_groups(group).await }
    }

    /// Writes the groups as they arrive.
    async fn stream_groups(&mut self, group: &Group) -> Done {
        let lambdas = lambdas_of(group);
        let database = self.current()?;
        let to_failure = |error| lambda_failure(error, &lambdas);

        let query = group_of(group, group.columns.first());
        let mut groups = self.documents().group(&database, query).await.map_err(to_failure)?;
        let mut rows = Documents::default();
        let mut count = 0;
        while !self.output.is_closed()
            && let Some(group) = groups.next().await.map_err(to_failure)?
        {
            let (key, value) = (group.key.to_json(), group.value.to_json());
            let row = format!("{{\"key\": {key}, \"value\": {value}}}");
            self.output.push_row(&mut rows, row, || format!("{key}: {value}"))?;
            count += 1;
        }

        let skipped = groups.skipped();
        self.output.finish("group", "groups", rows, skipped_fields(&skipped))?;
        self.note_skipped(&skipped);
        self.note_unknown_fields(&lambdas, count, &skipped).await;
        Ok(())
    }

    /// Computes all columns, sorts and cuts the groups, and writes them.
    async fn joined_groups(&mut self, group: &Group) -> Done {
        let count = Column { function: command::Aggregate::Count, lambda: None, name: None };
        let columns = if group.columns.is_empty() { vec![count] } else { group.columns.clone() };

        let mut found = Vec::new();
        let mut skipped = SkippedDocuments::default();
        for column in &columns {
            let (groups, skipped_here) = self.groups_of_column(group, column).await?;
            found.push(groups);
            // Each query skips documents of its own. The largest number says enough.
            if skipped_here.count > skipped.count {
                skipped = skipped_here;
            }
        }
        let mut rows = join(found);
        sort(&mut rows, group, &columns);
        rows.truncate(group.limit.map_or(usize::MAX, |limit| limit as usize));

        let count = rows.len() as u64;
        let mut documents = Documents::default();
        for row in rows {
            let key = row.key.to_json();
            let values: Vec<(&str, String)> = columns
                .iter()
                .zip(row.values)
                .map(|(column, value)| {
                    (column.name(), value.map_or("null".into(), |v| v.to_json()))
                })
                .collect();
            let (json, text) = texts(&key, &values, group.columns.iter().any(|c| c.name.is_some()));
            self.output.push_row(&mut documents, json, || text)?;
        }
        self.output.finish("group", "groups", documents, skipped_fields(&skipped))?;
        self.note_skipped(&skipped);
        self.note_unknown_fields(&lambdas_of(group), count, &skipped).await;
        Ok(())
    }

    /// The groups with the values of one column, sorted by their keys.
    async fn groups_of_column(
        &mut self,
        group: &Group,
        column: &Column,
    ) -> Result<(Vec<(Value, Value)>, SkippedDocuments), crate::failure::Failure> {
        let lambdas: Vec<&Lambda> =
            std::iter::once(&group.key).chain(&column.lambda).chain(&group.filter).collect();
        let database = self.current()?;
        let to_failure = |error| lambda_failure(error, &lambdas);

        let query = group_of(group, Some(column));
        let mut groups = self.documents().group(&database, query).await.map_err(to_failure)?;
        let mut found = Vec::new();
        while let Some(group) = groups.next().await.map_err(to_failure)? {
            if found.len() == MAX_GROUPS {
                let limit = format!(
                    "with several functions, 'sort' or 'limit', psdb can hold {MAX_GROUPS} groups; \
                     use 'where' to have fewer"
                );
                return Err(Error::QueryLimit { limit }.into());
            }
            found.push((group.key, group.value));
        }
        Ok((found, groups.skipped()))
    }
}

/// Joins the groups of all columns by their keys.
fn join(columns: Vec<Vec<(Value, Value)>>) -> Vec<Row> {
    let count = columns.len();
    let mut cells: Vec<(Value, usize, Value)> = Vec::new();
    for (column, groups) in columns.into_iter().enumerate() {
        cells.extend(groups.into_iter().map(|(key, value)| (key, column, value)));
    }
    // The sort is stable and each column is sorted already, so this takes little time.
    cells.sort_by(|(one, ..), (other, ..)| one.total_cmp(other));

    let mut rows: Vec<Row> = Vec::new();
    for (key, column, value) in cells {
        let is_new = rows.last().is_none_or(|row| row.key.total_cmp(&key) != Ordering::Equal);
        if is_new {
            rows.push(Row { key, values: vec![None; count] });
        }
        let row = rows.last_mut().expect("there is one now");
        row.values[column] = Some(value);
    }
    rows
}

/// Sorts by the column that `group` names. Groups with equal values keep the order of their keys,
/// and those without a value come last.
fn sort(rows: &mut [Row], group: &Group, columns: &[Column]) {
    let column = columns.iter().position(|column| Some(column.name()) == group.sort.as_deref());
    let in_direction = |order: Ordering| if group.descending { order.reverse() } else { order };
    rows.sort_by(|one, other| match column {
        None => in_direction(one.key.total_cmp(&other.key)),
        Some(column) => match (&one.values[column], &other.values[column]) {
            (Some(one), Some(other)) => in_direction(one.total_cmp(other)),
            (one, other) => one.is_none().cmp(&other.is_none()),
        },
    });
}

/// A group as JSON, and as text for people. A single value without a name is `value`, as for a
/// plain group.
fn texts(key: &str, values: &[(&str, String)], has_names: bool) -> (String, String) {
    if let ([(_, value)], false) = (values, has_names) {
        return (format!("{{\"key\": {key}, \"value\": {value}}}"), format!("{key}: {value}"));
    }
    let members = values.iter().map(|(name, value)| format!(", {}: {value}", Json::text(*name)));
    let shown: Vec<String> = values.iter().map(|(name, value)| format!("{name} {value}")).collect();
    let json = format!("{{\"key\": {key}{}}}", members.collect::<String>());
    (json, format!("{key}: {}", shown.join(", ")))
}

fn lambdas_of(group: &Group) -> Vec<&Lambda> {
    let computed = group.columns.iter().filter_map(|column| column.lambda.as_ref());
    std::iter::once(&group.key).chain(computed).chain(&group.filter).collect()
}

/// The query for one column, or for the number of documents.
pub(super) fn group_of(group: &Group, column: Option<&Column>) -> backend::Group {
    let text = |lambda: &Lambda| lambda.text.clone();
    let aggregate = match column.and_then(|column| Some((column.function, column.lambda.as_ref()?)))
    {
        None | Some((command::Aggregate::Count, _)) => Aggregate::Count,
        Some((command::Aggregate::Sum, lambda)) => Aggregate::Sum(text(lambda)),
        Some((command::Aggregate::Average, lambda)) => Aggregate::Average(text(lambda)),
        Some((command::Aggregate::Min, lambda)) => Aggregate::Min(text(lambda)),
        Some((command::Aggregate::Max, lambda)) => Aggregate::Max(text(lambda)),
        Some((command::Aggregate::Collect, lambda)) => Aggregate::Collect(text(lambda)),
    };
    let filter = group.filter.as_ref().map(text);
    backend::Group { key: group.key.text.clone(), aggregate, filter, strict: group.strict }
}

#[cfg(test)]
mod tests {
    //! Proves that columns are joined by keys that are equal in Python, and how groups are sorted.

    use psdb::Value;

    use super::{join, sort, texts};
    use crate::command::Command;

    fn column(groups: &[(Value, i128)]) -> Vec<(Value, Value)> {
        groups.iter().map(|(key, value)| (key.clone(), Value::Int(*value))).collect()
    }

    #[test]
    fn columns_are_joined_by_equal_keys() {
        let text = |text: &str| Value::String(text.into());
        let counts = [(Value::Null, 1), (Value::Int(1), 2), (text("a"), 3), (text("b"), 9)];
        let sums = [(Value::Float(1.0), 20), (text("b"), 10)];
        let mut rows = join(vec![column(&counts), column(&sums)]);
        let shown = |rows: &[super::Row]| -> Vec<String> {
            let value = |value: &Option<Value>| value.as_ref().map_or("-".into(), Value::to_json);
            rows.iter()
                .map(|row| {
                    let values: Vec<String> = row.values.iter().map(value).collect();
                    format!("{} {}", row.key.to_json(), values.join(" "))
                })
                .collect()
        };
        assert_eq!(shown(&rows), ["null 1 -", "1 2 20", "\"a\" 3 -", "\"b\" 9 10"]);

        let line = "group 'lambda d: d' count sum 'lambda d: 1' sort sum desc";
        let Ok(Some(Command::Group(group))) = crate::parse::line(line) else { panic!("a group") };
        sort(&mut rows, &group, &group.columns);
        assert_eq!(shown(&rows), ["1 2 20", "\"b\" 9 10", "null 1 -", "\"a\" 3 -"]);
    }

    #[test]
    fn a_single_value_has_the_same_form_as_without_a_sort() {
        let values = [("count", "2".to_owned()), ("avg", "1.5".to_owned())];
        assert_eq!(texts("\"a\"", &values[..1], false).0, r#"{"key": "a", "value": 2}"#);
        let (json, text) = texts("\"a\"", &values, false);
        assert_eq!(json, r#"{"key": "a", "count": 2, "avg": 1.5}"#);
        assert_eq!(text, "\"a\": count 2, avg 1.5");
    }
}
