//! Parses `from SOURCE STEP ...`. The database checks the order of the steps and their limits.
//!
//! ```text
//! from flights  where late  group origin, to count avg delay as mean  sort mean desc, origin
//!      database step        step  keys       aggregates               step
//! ```
//!
//! The place of a word decides what it is, so a field may have the name of a keyword. There is one
//! exception: after `group` and the commas of keys, the name of a function is that function.
//!
//! Invariant: the name of a field gets into a lambda only as a string.
//!
//! - `sources`: databases, files, values and ranges. `window`: that step.
//!
//! **See also:** [`words`](super::words), which cuts the words and knows what may come next.

mod sources;
mod window;

use std::collections::HashMap;

use psdb::files::{ExportOptions, FileFormat};
use psdb::query::Lambda;
use psdb::query::pipeline::{Function, Join, PipelineSpec, SortKey, Step, Subpipeline, Summary};
use psdb::{FieldPath, Value};

use super::scanner::is_lambda;
use super::tokens::Tokens;
use super::words::{ExpectedToken, PipelineToken, Words};
use super::{Parsed, Parser, check_path, number, once, spellings};
use crate::command::{Export, Pipeline, PipelineOrigin, SourceFile};

const STEPS: [&str; 17] = [
    "where", "select", "set", "unnest", "join", "left", "semi", "anti", "group", "window", "sort",
    "skip", "limit", "sample", "union", "let", "into",
];
pub(super) const AGGREGATES: [&str; 12] = [
    "count",
    "count_values",
    "count_distinct",
    "sum",
    "avg",
    "min",
    "max",
    "median",
    "percentile",
    "stddev",
    "collect",
    "top",
];
const ODD_NAME: &str = "a field with such a name is written as '\"NAME\"'";

impl Parser<'_> {
    /// What follows `from`.
    pub(super) fn pipeline(&mut self) -> Parsed<Pipeline> {
        self.name = "from";
        let tokens = std::mem::replace(&mut self.tokens, Tokens::Line(""));
        Reader::new(tokens).pipeline()
    }
}

/// What can follow `text`, which is the beginning of what follows `from`.
pub(crate) fn after(text: &str) -> Vec<ExpectedToken> {
    let mut reader = Reader::new(Tokens::Line(text));
    // Most beginnings are not complete.
    let _ = reader.pipeline();
    reader.words.expected_at_end()
}

/// Reads one pipeline.
struct Reader<'a> {
    words: Words<'a>,
    /// The texts of the lambdas so far.
    lambdas: Vec<String>,
    /// How many of them get stored documents, once a step has made something else.
    of_documents: Option<usize>,
    files: Vec<SourceFile>,
}

/// A lambda, and the last name of the field if it was written as one.
struct Operand {
    lambda: Lambda,
    field: Option<String>,
}

/// A field that `group` or `window` makes.
struct Column<T> {
    value: T,
    /// The name after `as`.
    given: Option<String>,
    default: String,
}

impl<'a> Reader<'a> {
    fn new(tokens: Tokens<'a>) -> Reader<'a> {
        Reader {
            words: Words::new(tokens, "from"),
            lambdas: Vec::new(),
            of_documents: None,
            files: Vec::new(),
        }
    }

    fn pipeline(&mut self) -> Parsed<Pipeline> {
        let Subpipeline { database, steps, .. } = self.source()?;
        let mut spec = PipelineSpec { steps, ..PipelineSpec::default() };
        if !spec.reads_database() || !self.files.is_empty() {
            self.of_documents = Some(0);
        }
        let to = loop {
            self.steps(&mut spec.steps)?;
            if self.words.take("strict")? {
                spec.strict = true;
            } else if self.words.take("to")? {
                break Some(self.file(&mut spec)?);
            } else {
                break None;
            }
        };
        self.words.end()?;
        if to.is_some() && spec.target().is_some() {
            return Err("the results go 'into' a database or 'to' a file, not both".to_owned());
        }
        if let Some(Export { file, options }) = &to
            && options.format.is_none()
            && !file.contains(['.', '/'])
        {
            return Err(format!(
                "'to' names a file, which needs an extension or '--format'; for a database: into \
                 {file}"
            ));
        }

        let lambdas = std::mem::take(&mut self.lambdas);
        let of_documents = lambdas[..self.of_documents.unwrap_or(lambdas.len())].to_vec();
        let source = PipelineOrigin { database, lambdas: of_documents };
        Ok(Pipeline { source, spec, lambdas, files: std::mem::take(&mut self.files), to })
    }

    /// Adds all steps that come next.
    fn steps(&mut self, steps: &mut Vec<Step>) -> Parsed<()> {
        while let Some(word) = self.words.one_of(&STEPS)? {
            // The lambdas of another pipeline get other documents.
            if matches!(word, "union" | "let") {
                self.of_documents.get_or_insert(self.lambdas.len());
            }
            steps.push(self.step(word)?);
            if !matches!(word, "where" | "sort" | "skip" | "limit" | "sample" | "semi" | "anti") {
                self.of_documents.get_or_insert(self.lambdas.len());
            }
        }
        Ok(())
    }

    /// `(from SOURCE STEP ...)`, if it comes next.
    fn inner(&mut self) -> Parsed<Option<Subpipeline>> {
        if !self.words.open()? {
            return Ok(None);
        }
        let mut inner = self.source()?;
        self.steps(&mut inner.steps)?;
        self.words.close()?;
        Ok(Some(inner))
    }

    /// The step that begins with `word`, which is one of [`STEPS`].
    fn step(&mut self, word: &str) -> Parsed<Step> {
        Ok(match word {
            "where" => Step::Filter(self.operand()?.lambda),
            "select" => Step::Select(self.operand()?.lambda),
            "set" => Step::Set { name: self.name()?, value: self.operand()?.lambda },
            "unnest" => Step::Unnest { list: self.operand()?.lambda, name: self.given_name()? },
            "join" | "left" | "semi" | "anti" => Step::Join(self.join(word)?),
            "window" => Step::Window(self.window()?),
            "union" => match self.inner()? {
                Some(inner) => Step::Union(inner),
                None => Step::Union(self.source()?),
            },
            "let" => {
                let name = self.name()?;
                let missing = "a pipeline in parentheses, such as (from films group avg year)";
                Step::Let { name, value: self.inner()?.ok_or_else(|| self.words.mistake(missing))? }
            }
            "group" => Step::Group(self.group()?),
            "sort" => Step::Sort(self.order(&[])?),
            "skip" => Step::Skip(self.number(word)?),
            "limit" => Step::Limit(self.number(word)?),
            "sample" => {
                let size = self.number(word)?;
                let seed = if self.words.take("seed")? { Some(self.number("seed")?) } else { None };
                Step::Sample { size, seed }
            }
            _into => {
                let database = self.database()?;
                if database.contains(['.', '/']) {
                    return Err(format!("'into' names a database; for a file: to {database}"));
                }
                Step::InsertInto(database)
            }
        })
    }

    /// The join that begins with `word`.
    fn join(&mut self, word: &str) -> Parsed<Join> {
        if word != "join" {
            self.words.need("join")?;
        }
        let (database, name) = self.database_or_file()?;
        self.words.need("on")?;
        let keys = self.listed(Reader::operand)?;
        let fields = if self.words.take("=")? {
            let field = |it: &mut Self| it.words.text("a field of the other database", &[]);
            self.listed(field)?
        } else {
            vec!["_id"]
        };
        if keys.len() != fields.len() {
            return Err(
                "a join needs one field for each key, as in 'on day, shop = date, store'".into()
            );
        }

        let mut pairs = keys.into_iter().map(|key| key.lambda).zip(fields);
        let (key, field) = pairs.next().expect("a list has an item");
        let join = Join::new(&database, key).field(field);
        let join = pairs.fold(join, |join, (key, field)| join.and(key, field));
        Ok(match word {
            "semi" => join.semi(),
            "anti" => join.anti(),
            _ => {
                let join = join.named(&self.given_name()?.unwrap_or(name));
                if word == "left" { join.left() } else { join }
            }
        })
    }

    /// One item, or several with commas between them.
    fn listed<T>(&mut self, item: impl Fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.words.comma()? {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Keys with commas between them, and then aggregates, which need none.
    fn group(&mut self) -> Parsed<Summary> {
        let (mut keys, mut aggregates) = (Vec::new(), Vec::new());
        let mut needs_more = true;
        loop {
            if let Some(word) = self.words.one_of(&AGGREGATES)? {
                let (function, field) = self.aggregate(word)?;
                let default = default_name(word, field);
                aggregates.push(Column { value: function, given: self.given_name()?, default });
            } else if !needs_more {
                break;
            } else if aggregates.is_empty() {
                let Operand { lambda, field } = self.operand()?;
                let default = field.unwrap_or_else(|| "key".to_owned());
                keys.push(Column { value: lambda, given: self.given_name()?, default });
            } else {
                return Err(self
                    .words
                    .unexpected("an aggregate (keys come before the aggregates)"));
            }
            needs_more = self.words.comma()?;
        }

        let given = keys.iter().map(|it| &it.given).chain(aggregates.iter().map(|it| &it.given));
        let mut taken = given.flatten().map(|name| (name.clone(), 1)).collect();
        let mut summary = Summary::all();
        summary.keys = keys.into_iter().map(|key| key.named(&mut taken)).collect();
        summary.aggregates = aggregates.into_iter().map(|it| it.named(&mut taken)).collect();
        Ok(summary)
    }

    /// The aggregate that begins with `word`, which is one of [`AGGREGATES`], and its field.
    fn aggregate(&mut self, word: &str) -> Parsed<(Function, Option<String>)> {
        let percent = match word {
            "count" => return Ok((Function::Count, None)),
            "top" => return self.top(),
            "percentile" => self.percent()?,
            _ => 50.0,
        };
        let Operand { lambda, field } = self.operand()?;
        let function = match word {
            "count_values" => Function::CountValues(lambda),
            "count_distinct" => Function::CountDistinct(lambda),
            "sum" => Function::Sum(lambda),
            "avg" => Function::Average(lambda),
            "min" => Function::Min(lambda),
            "max" => Function::Max(lambda),
            "stddev" => Function::Stddev(lambda),
            "collect" => Function::Collect(lambda),
            _median_or_percentile => Function::Percentile(percent, lambda),
        };
        Ok((function, field))
    }

    fn top(&mut self) -> Parsed<(Function, Option<String>)> {
        let size = self.number("top")?;
        self.words.need("by")?;
        let by = self.order(&AGGREGATES)?;
        if !self.words.take("of")? {
            return Ok((Function::Top { size, by, of: None }, None));
        }
        let Operand { lambda, field } = self.operand()?;
        Ok((Function::Top { size, by, of: Some(lambda) }, field))
    }

    /// Keys to sort by. The list ends before a comma that one of `others` follows.
    fn order(&mut self, others: &[&'static str]) -> Parsed<Vec<SortKey>> {
        let mut keys = Vec::new();
        loop {
            let key = self.operand()?.lambda;
            let descending = self.words.one_of(&["asc", "desc"])? == Some("desc");
            keys.push(SortKey { key, descending });

            let mut ahead = self.words.clone();
            if (ahead.comma()? && ahead.one_of(others)?.is_some()) || !self.words.comma()? {
                return Ok(keys);
            }
        }
    }

    /// What follows `to`.
    fn file(&mut self, spec: &mut PipelineSpec) -> Parsed<Export> {
        let file = self.words.file()?;
        check_path(file)?;
        if file == "-" {
            return Err("'to' needs a file; without it the results go to standard output".into());
        }

        let mut options = ExportOptions::default();
        while let Some(word) = self.words.one_of(&["--format", "--for-spreadsheets", "strict"])? {
            match word {
                "--format" => {
                    const FORMATS: [&str; 5] = ["ndjson", "json", "csv", "tsv", "parquet"];
                    let format = self.words.one_of(&FORMATS)?.and_then(FileFormat::named);
                    let format = format
                        .ok_or_else(|| self.words.mistake("ndjson, json, csv, tsv or parquet"))?;
                    once(&mut options.format, format, "'--format'")?;
                }
                "strict" => spec.strict = true,
                _ => options.for_spreadsheets = true,
            }
        }
        Ok(Export { file: file.to_owned(), options })
    }

    /// A lambda, or a field, which becomes one.
    fn operand(&mut self) -> Parsed<Operand> {
        if let Some(PipelineToken::Bare(word)) = self.words.peek()?
            && let Some(hint) = spellings::of_field(word)
        {
            return Err(format!("'{word}' is not a field; {hint}; {ODD_NAME}"));
        }
        let text = self.words.text("a field or a lambda", &[ExpectedToken::Field])?;
        let (lambda, field) = if is_lambda(text) {
            (Lambda::from(text), None)
        } else {
            let path: Vec<String> = FieldPath::parse(text)?.names().map(str::to_owned).collect();
            if let Some(lambda) = spellings::of_position(text, &path) {
                return Err(format!(
                    "an element of a list is read with a lambda: '{lambda}'; if '{text}' is a \
                     field, write its names in double quotes, as in 'sales.\"2020\"'"
                ));
            }
            let mut names = names_of(text)?;
            (Lambda::of_path(&FieldPath::parse(text)?), names.pop())
        };
        self.lambdas.push(lambda.text().to_owned());
        Ok(Operand { lambda, field })
    }

    /// The name after `as`, if that comes next.
    fn given_name(&mut self) -> Parsed<Option<String>> {
        if self.words.take("as")? { self.name().map(Some) } else { Ok(None) }
    }

    /// The name of a new field.
    fn name(&mut self) -> Parsed<String> {
        if let Some(PipelineToken::Bare(it) | PipelineToken::Quoted(it)) = self.words.peek()?
            && is_lambda(it)
        {
            return Err(self.words.mistake("a name"));
        }
        let text = self.words.text("a name", &[])?;
        let names = <[String; 1]>::try_from(names_of(text)?);
        names.map(|[name]| name).map_err(|_| {
            format!(
                "a new field has one name, not the path '{text}'; for a dot, write '\"{text}\"'"
            )
        })
    }

    fn database(&mut self) -> Parsed<String> {
        self.words.text("a database's name", &[ExpectedToken::Database]).map(str::to_owned)
    }

    fn number(&mut self, keyword: &str) -> Parsed<u64> {
        number(keyword, self.words.text("a number", &[])?)
    }

    fn percent(&mut self) -> Parsed<f64> {
        let text = self.words.text("a number from 0 to 100", &[])?;
        let percent = text.parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
        percent.ok_or_else(|| format!("'percentile' needs a number from 0 to 100, not '{text}'"))
    }
}

impl<T> Column<T> {
    /// The name and the value. A default name that is `taken` gets the number after its last one.
    fn named(self, taken: &mut HashMap<String, u64>) -> (String, T) {
        let Column { value, given, default } = self;
        if let Some(given) = given {
            return (given, value);
        }
        let mut name = default.clone();
        while taken.contains_key(&name) {
            let number = taken.entry(default.clone()).or_default();
            *number += 1;
            name = format!("{default}{number}");
        }
        taken.insert(name.clone(), 1);
        (name, value)
    }
}

/// The name of a function's field without `as`.
fn default_name(function: &str, field: Option<String>) -> String {
    field.map_or(function.to_owned(), |field| format!("{function}_{field}"))
}

/// The names of a path. An expression without `lambda` is refused: as a field it would be null in
/// every document.
fn names_of(text: &str) -> Parsed<Vec<String>> {
    let names: Vec<String> = FieldPath::parse(text)?.names().map(str::to_owned).collect();
    let is_odd = |name: &&String| name.is_empty() || name.contains(['[', '<', '>', '=']);
    match names.iter().filter(is_odd).find(|name| !text.contains(&string(name))) {
        None => Ok(names),
        Some(_) => Err(format!(
            "'{text}' is neither a field nor a lambda such as 'lambda d: d[\"year\"] > 1990'; \
             {ODD_NAME}"
        )),
    }
}

/// A JSON string is a string of Python too.
pub(super) fn string(name: &str) -> String {
    Value::String(name.to_owned()).to_json()
}

#[cfg(test)]
mod tests;
