//! Writes the lambdas of a search, for the shell and for other front ends.
//!
//! Invariant: the words and the vector are parameters. They never become a part of a text.

use super::{Language, MODULE, Metric, lambda_path};
use crate::query::syntax::ast::{Kind, Node};
use crate::query::syntax::{parser, printer};
use crate::query::{Lambda, Parameters, lambda};
use crate::types::{Error, FieldPath, Result, Value, read_field_path};

/// The names of the parameters.
const WORDS: &str = "search_words";
const VECTOR: &str = "search_vector";

/// A field that is searched, with the language of its texts. It writes the lambdas for that.
///
/// # Examples
///
/// ```
/// # use psdb_core_query as psdb_core;
/// use psdb_core::query::search::{Language, SearchField};
///
/// let plot = SearchField::new("plot")?.in_language(Language::named("en")?);
/// let text = "lambda d: search.bm25(d.get('plot'), 'lost ark', 'english')";
/// assert_eq!(plot.bm25("lost ark").to_text()?, text);
/// # Ok::<(), psdb_core::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct SearchField {
    path: FieldPath,
    /// The name of the document in `expression`.
    parameter: String,
    expression: String,
    language: Language,
}

impl SearchField {
    /// Takes a path or a lambda, as an index does. `lambda d: d` is the whole document.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidName`] and [`Error::InvalidQuery`].
    pub fn new(field: &str) -> Result<SearchField> {
        let path = if FieldPath::is_lambda(field) {
            lambda_path(&Lambda::explicit_text(field)?)?
        } else {
            read_field_path(field)?
        };
        let (parameter, body) = parser::parse(Lambda::of_path(&path).text())?;
        let expression = printer::print_expression(&body);
        Ok(SearchField { path, parameter, expression, language: Language::NONE })
    }

    /// Sets the language of the texts. The default is [`Language::NONE`].
    #[must_use]
    pub fn in_language(self, language: Language) -> SearchField {
        SearchField { language, ..self }
    }

    /// Returns its path; `None` if it is a lambda.
    pub fn path(&self) -> Option<&FieldPath> {
        Some(&self.path).filter(|path| path.lambda().is_none())
    }

    /// Returns the filter for documents that match the words, and `filter` too.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] if `filter` is not a lambda.
    pub fn matches(&self, words: &str, any_word: bool, filter: Option<Lambda>) -> Result<Lambda> {
        let own = self.of_words("matches", words, if any_word { ", any_word=True" } else { "" });
        let Some(Lambda { text, mut parameters, expects }) = filter else { return Ok(own) };
        if parameters.has(MODULE) {
            let reason = format!("the filter of a search cannot have a parameter '{MODULE}'");
            return Err(Error::InvalidRequest { reason });
        }

        // Both need one name for the document, which no other variable has.
        let (theirs, _) = parser::parse(&text)?;
        let mut parameter = self.parameter.clone();
        while theirs != self.parameter
            && (text.contains(&parameter) || own.text.contains(&parameter))
        {
            parameter.push('_');
        }
        let body_of = |text: &str, name: &str| {
            let renamed = (name != parameter).then(|| Lambda::renamed_text(text, name, &parameter));
            parser::parse(renamed.as_deref().unwrap_or(text)).map(|(_, body)| body)
        };
        let (mut operands, body) =
            (vec![body_of(&own.text, &self.parameter)?], body_of(&text, &theirs)?);
        match body.kind {
            Kind::And(more) => operands.extend(more),
            _ => operands.push(body),
        }
        parameters.add_all(own.parameters);
        let text = printer::print_lambda(&parameter, &Node::new(Kind::And(operands), 0));
        Ok(Lambda { text, parameters, expects })
    }

    /// Returns the lambda of the BM25 score. Sort by it in descending order.
    pub fn bm25(&self, words: &str) -> Lambda {
        self.of_words("bm25", words, "")
    }

    /// Returns the lambda of the BM25 score as a share of the highest possible one.
    pub fn relevance(&self, words: &str) -> Lambda {
        self.of_words("relevance", words, "")
    }

    /// Returns the lambda of the places of the words in the text.
    pub fn spans(&self, words: &str) -> Lambda {
        self.of_words("spans", words, "")
    }

    /// Returns the lambda that compares the field with a vector. With `candidates`, a sort by it
    /// may be approximate.
    pub fn similarity(&self, metric: Metric, vector: &[f64], candidates: Option<u64>) -> Lambda {
        let more = candidates.map_or_default(|count| format!(", candidates={count}"));
        self.call(metric.name(), VECTOR, &more).bind(VECTOR, vector)
    }

    fn of_words(&self, function: &str, words: &str, more: &str) -> Lambda {
        let more = match self.language {
            Language::NONE => more.to_owned(),
            language => format!(", '{language}'{more}"),
        };
        let mut parameters = Parameters::default();
        parameters.set_converted(WORDS, Ok(Value::from(words)));
        Lambda { parameters, ..self.call(function, WORDS, &more) }
    }

    fn call(&self, function: &str, name: &str, more: &str) -> Lambda {
        let SearchField { parameter, expression, .. } = self;
        lambda(format!("lambda {parameter}: {MODULE}.{function}({expression}, {name}{more})"))
    }
}
