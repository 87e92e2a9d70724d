//! Parses `readall`, `query`, `explain`, `distinct` and `group`.

use psdb::files::ExportOptions;
use psdb::operations::{GroupOrder, GroupSpec, QuerySpec};
use psdb::query::Aggregate;

use super::{Parsed, Parser, once};
use crate::command::{Command, Export, Pipeline, Query};

impl Parser<'_> {
    pub(super) fn read_all(&mut self) -> Parsed<Command> {
        let spec = QuerySpec { limit: self.limit()?, ..QuerySpec::default() };
        let page = if self.flag("page")? { Some(self.page()?) } else { None };
        Ok(Command::Query(Query { spec, page, into: None }))
    }

    pub(super) fn query(&mut self) -> Parsed<Query> {
        let mut spec = matching(&self.lambda()?);
        let (mut skip, mut page, mut into) = (None, None, None);
        let mut options = ExportOptions::default();
        while let Some(word) = self.tokens.word()? {
            match word {
                "sort" => self.sort(&mut spec)?,
                "skip" => once(&mut skip, self.number("skip")?, "'skip'")?,
                "limit" => once(&mut spec.limit, self.number("limit")?, "'limit'")?,
                "select" => once(&mut spec.select, self.lambda()?.into(), "'select'")?,
                "strict" => spec.strict = true,
                "page" => once(&mut page, self.page()?, "'page'")?,
                "into" => once(&mut into, self.path("a file after 'into'")?, "'into'")?,
                "--for-spreadsheets" => options.for_spreadsheets = true,
                other => {
                    return Err(format!(
                        "unexpected '{other}'; after the lambda come sort, skip, limit, select, \
                         strict, page and into"
                    ));
                }
            }
        }

        if into.is_some() && page.is_some() {
            return Err("'into' writes all results, so it has no 'page'".to_string());
        }
        if into.is_none() && options.for_spreadsheets {
            return Err("without 'into', '--for-spreadsheets' stands before the command".into());
        }
        spec.skip = skip.unwrap_or(0);
        Ok(Query { spec, page, into: into.map(|file| Export { file, options }) })
    }

    /// What follows `sort`: a lambda, and maybe `desc`.
    pub(super) fn sort(&mut self, spec: &mut QuerySpec) -> Parsed<()> {
        once(&mut spec.sort, self.lambda()?.into(), "'sort'")?;
        spec.descending = self.flag("desc")?;
        Ok(())
    }

    pub(super) fn explain(&mut self) -> Parsed<Command> {
        let analyze = self.flag("analyze")?;
        if self.flag("search")? {
            return Ok(Command::ExplainSearch { search: self.search()?, analyze });
        }
        if self.flag("from")? {
            return match self.pipeline()? {
                Pipeline { to: Some(_), .. } => Err("a plan goes to no file".to_string()),
                pipeline => Ok(Command::ExplainPipeline { pipeline, analyze }),
            };
        }
        match self.query()? {
            Query { page: Some(_), .. } => Err("a plan has no pages".to_string()),
            Query { into: Some(_), .. } => Err("a plan goes to no file".to_string()),
            Query { spec, .. } => Ok(Command::Explain { query: spec, analyze }),
        }
    }

    /// `group`, or `distinct`, which is the same without anything to compute.
    pub(super) fn group(&mut self) -> Parsed<Command> {
        let mut spec = GroupSpec::by(self.lambda()?);
        let is_group = self.name == "group";
        let (mut names, mut is_named) = (Vec::new(), false);
        let (mut sort, mut descending) = (None, false);

        while let Some(word) = self.tokens.word()? {
            if is_group && let Some(aggregate) = self.aggregate(word)? {
                let has_name = self.flag("as")?;
                names.push(if has_name { self.word("a name after 'as'")? } else { word.into() });
                is_named |= has_name;
                spec.aggregates.push(aggregate);
                continue;
            }
            match word {
                "where" => once(&mut spec.filter, self.lambda()?.into(), "'where'")?,
                "strict" => spec.strict = true,
                "sort" if is_group => {
                    once(&mut sort, self.word("a name after 'sort'")?, "'sort'")?;
                    descending = self.flag("desc")?;
                }
                "limit" if is_group => once(&mut spec.limit, self.number("limit")?, "'limit'")?,
                other => {
                    let options = if is_group {
                        "count, sum, avg, min, max or collect, where, sort, limit and strict"
                    } else {
                        "where and strict"
                    };
                    return Err(format!("unexpected '{other}'; after the lambda come {options}"));
                }
            }
        }
        if !is_group {
            return Ok(Command::Distinct(spec));
        }

        if names.is_empty() {
            names.push("count".to_owned());
        }
        spec.order = GroupOrder { aggregate: sorted_column(&names, sort.as_deref())?, descending };
        if names.len() == 1 && !is_named {
            names.clear();
        }
        Ok(Command::Group { spec, names })
    }

    /// The aggregate that begins with `word`, if it is the name of a function.
    fn aggregate(&mut self, word: &str) -> Parsed<Option<Aggregate>> {
        Ok(Some(match word {
            "count" => Aggregate::Count,
            "sum" => Aggregate::Sum(self.lambda()?),
            "avg" => Aggregate::Average(self.lambda()?),
            "min" => Aggregate::Min(self.lambda()?),
            "max" => Aggregate::Max(self.lambda()?),
            "collect" => Aggregate::Collect(self.lambda()?),
            _ => return Ok(None),
        }))
    }
}

/// The query that has only a filter.
pub(super) fn matching(filter: &str) -> QuerySpec {
    QuerySpec { filter: Some(filter.into()), ..QuerySpec::default() }
}

/// Checks that each column has its own name, and returns the position of the one that `sort` names;
/// `None` for the key.
fn sorted_column(names: &[String], sort: Option<&str>) -> Parsed<Option<usize>> {
    for (position, name) in names.iter().enumerate() {
        if name == "key" || names[..position].contains(name) {
            return Err(format!("the name '{name}' is taken; give another with 'as NAME'"));
        }
    }
    let Some(sort) = sort.filter(|sort| *sort != "key") else { return Ok(None) };
    let missing = || format!("groups have no '{sort}'; sort them by key, {}", names.join(", "));
    names.iter().position(|name| name == sort).map(Some).ok_or_else(missing)
}
