//! Compiles the calls of the module `search`. Constant words are analysed here, once.
//!
//! **See also:** `syntax::fixed`, which puts the values of parameters into these calls.

use std::sync::Arc;

use super::Compiler;
use crate::query::eval::code::{Code, Element};
use crate::query::eval::search::{Function, Score, SearchCall, Vector, Words};
use crate::query::search::bm25::STATISTICS;
use crate::query::search::text_query::TextQuery;
use crate::query::search::{FUNCTIONS, Language, MODULE, Metric, ScoredWords};
use crate::query::syntax::ast::{Argument, Kind, Literal, Node, Unary};
use crate::query::syntax::lexer::invalid;
use crate::query::syntax::printer;
use crate::types::{Error, Result};

impl Compiler<'_> {
    /// Whether `node` names the module.
    pub(super) fn is_search(&self, node: &Node) -> bool {
        matches!(&node.kind, Kind::Name(name) if name == MODULE && !self.is_bound(name))
    }

    /// The code of `search.name(given)`.
    pub(super) fn search(&mut self, name: &str, given: &[Argument], column: u32) -> Result<Code> {
        let parameters: &[&str] = match name {
            "words" => &["text", "language"],
            "matches" => &["text", "words", "language", "any_word"],
            "bm25" | "relevance" | "spans" => &["text", "words", "language"],
            _ if Metric::named(name).is_some() => &["a", "b", "candidates"],
            _ => return Err(not_called(name, column)),
        };
        let call = Call::new(name, parameters, given, column)?;

        let (subject, function) = match (name, Metric::named(name)) {
            (_, Some(metric)) => self.similarity(metric, &call)?,
            ("bm25" | "relevance", _) => self.score(&call)?,
            ("words", _) => {
                (self.node(call.required("text")?)?, Function::Words(self.language(&call)?))
            }
            ("spans", _) => {
                (self.node(call.required("text")?)?, Function::Spans(self.words(&call, true)?))
            }
            _ => {
                let any_word = match self.option(&call, "any_word")? {
                    None => false,
                    Some((Code::Bool(any_word), _)) => any_word,
                    Some((_, column)) => {
                        return Err(invalid("any_word must be True or False", column, None));
                    }
                };
                (
                    self.node(call.required("text")?)?,
                    Function::Matches(self.words(&call, any_word)?),
                )
            }
        };
        Ok(Code::Search(Arc::new(SearchCall { subject, function })))
    }

    /// The code of an optional argument, with its column, unless it is `None`.
    fn option(&mut self, call: &Call<'_>, name: &str) -> Result<Option<(Code, u32)>> {
        let Some(node) = call.argument(name) else { return Ok(None) };
        Ok(Some((self.node(node)?, node.column)).filter(|(code, _)| *code != Code::None))
    }

    fn language(&mut self, call: &Call<'_>) -> Result<Language> {
        match self.option(call, "language")? {
            None => Ok(Language::NONE),
            Some((Code::Str(name), column)) => {
                Language::read(&name).map_err(|message| invalid(message, column, None))
            }
            Some((_, column)) => {
                let hint = Some("write a name such as \"english\", or a parameter");
                Err(invalid("the language must be a constant str", column, hint))
            }
        }
    }

    fn words(&mut self, call: &Call<'_>, any_word: bool) -> Result<Words> {
        let (node, language) = (call.required("words")?, self.language(call)?);
        let text = match self.node(node)? {
            Code::Str(text) => text.into_string(),
            Code::Int(number) => number.to_string(),
            code if code.is_constant_value() => {
                return Err(invalid("the words of a search must be a str", node.column, None));
            }
            code => return Ok(Words::Computed { code, language, any_word }),
        };
        let query = TextQuery::parse(&text, language, any_word);
        Ok(Words::Constant(Arc::new(query.map_err(|limit| invalid(limit, node.column, None))?)))
    }

    fn score(&mut self, call: &Call<'_>) -> Result<(Code, Function)> {
        let Call { name, column, .. } = *call;
        let Some(slot) = self.slots.of(STATISTICS) else {
            let hint = "a score depends on all documents, so only queries, counts and pipelines \
                        have it; use search.matches here";
            return Err(invalid(
                format!("'search.{name}' cannot be used here"),
                column,
                Some(hint),
            ));
        };
        let Words::Constant(query) = self.words(call, true)? else {
            let message = format!("the words of search.{name} must be a str or a parameter");
            return Err(invalid(message, column, Some("compute them before the query")));
        };

        // Shards run the text alone on their documents, so it may see no other variable.
        let text = call.required("text")?;
        let subject = self.node(text)?;
        let scopes = std::mem::take(&mut self.scopes);
        let alone = self.node(text);
        self.scopes = scopes;
        let mut is_open = false;
        subject.visit_all(&mut |code| is_open |= matches!(code, Code::Parameter(_)));
        let is_hidden = self.scopes.iter().any(|it| it.names.iter().any(|it| it == self.parameter));
        if alone.is_err() || is_open || is_hidden {
            let message = format!("the text of search.{name} must depend only on the document");
            return Err(invalid(message, text.column, None));
        }

        let scored = ScoredWords {
            subject: printer::print_lambda(self.parameter, text),
            words: query.text.clone(),
            language: query.language.name().to_owned(),
        };
        let (query, weights) = (Arc::unwrap_or_clone(query), (scored.key(), slot));
        Ok((
            subject,
            Function::Score(Box::new(Score {
                query,
                scored,
                weights,
                is_relative: name != "bm25",
            })),
        ))
    }

    fn similarity(&mut self, metric: Metric, call: &Call<'_>) -> Result<(Code, Function)> {
        let candidates = match self.option(call, "candidates")? {
            None => None,
            Some((Code::Int(count @ 1..), _)) => Some(u64::try_from(count).unwrap_or(u64::MAX)),
            Some((_, column)) => {
                return Err(invalid("candidates must be a constant int above 0", column, None));
            }
        };

        // All metrics are symmetric, and an index serves the argument that is not constant.
        let (mut a, mut b) = (call.required("a")?, call.required("b")?);
        let mut other = self.vector(b)?;
        if let (Vector::Computed(_), constant @ Vector::Constant(_)) = (&other, self.vector(a)?) {
            (a, b, other) = (b, a, constant);
        }
        if let (Metric::Cosine, Vector::Constant(vector)) = (metric, &other)
            && metric.of(vector, vector).is_err()
        {
            let message = if vector.iter().all(|element| *element == 0.0) {
                "a vector of zeros has no cosine"
            } else {
                "the numbers of this vector are too large or too small for a cosine"
            };
            return Err(invalid(message, b.column, None));
        }
        Ok((self.node(a)?, Function::Similarity { metric, other, candidates }))
    }

    fn vector(&mut self, node: &Node) -> Result<Vector> {
        // A parameter has hundreds of floats, and computing each minus would take long.
        if let Kind::List(items) = &node.kind
            && let Some(vector) = items.iter().map(float).collect::<Option<Vec<_>>>()
            && !vector.is_empty()
        {
            return Ok(Vector::Constant(vector));
        }

        let code = self.node(node)?;
        if !code.is_constant_value() {
            return Ok(Vector::Computed(code));
        }
        let number = |item: &Element| match item.code {
            Code::Float(number) => Some(number).filter(|number| number.is_finite()),
            Code::Int(number) => Some(number as f64),
            _ => None,
        };
        let vector = match &code {
            Code::List(items) | Code::Tuple(items) => items.iter().map(number).collect(),
            _ => None,
        };
        let vector = vector.filter(|vector: &Vec<f64>| !vector.is_empty()).map(Vector::Constant);
        vector.ok_or_else(|| invalid("a vector must be a list of numbers", node.column, None))
    }
}

/// A call, with each argument at the place of its parameter.
struct Call<'c> {
    name: &'c str,
    parameters: &'c [&'c str],
    arguments: Vec<Option<&'c Node>>,
    column: u32,
}

impl<'c> Call<'c> {
    fn new(
        name: &'c str,
        parameters: &'c [&'c str],
        given: &'c [Argument],
        column: u32,
    ) -> Result<Call<'c>> {
        let mut call = Call { name, parameters, arguments: vec![None; parameters.len()], column };
        for (position, Argument { name, value }) in given.iter().enumerate() {
            let named = |name: &String| parameters.iter().position(|known| known == name);
            let place = name.as_ref().map_or(Some(position), named);
            match place.and_then(|place| call.arguments.get_mut(place)) {
                Some(free @ None) => *free = Some(value),
                _ => return Err(call.wrong("does not take this argument", value.column)),
            }
        }
        Ok(call)
    }

    fn argument(&self, name: &str) -> Option<&'c Node> {
        self.arguments[self.parameters.iter().position(|known| *known == name)?]
    }

    fn required(&self, name: &str) -> Result<&'c Node> {
        self.argument(name).ok_or_else(|| self.wrong(&format!("needs '{name}'"), self.column))
    }

    fn wrong(&self, what: &str, column: u32) -> Error {
        let hint = format!("it is search.{}({})", self.name, self.parameters.join(", "));
        invalid(format!("search.{} {what}", self.name), column, Some(&hint))
    }
}

/// The error for a member of the module that is not called, or does not exist.
pub(super) fn not_called(name: &str, column: u32) -> Error {
    let full = format!("{MODULE}.{name:.64}");
    if FUNCTIONS.contains(&full.as_str()) {
        return invalid(format!("'{full}' can only be called"), column, None);
    }
    let hint = format!("there are {}", FUNCTIONS.join(", "));
    invalid(format!("'{full}' is not supported"), column, Some(&hint))
}

fn float(node: &Node) -> Option<f64> {
    match &node.kind {
        Kind::Constant(Literal::Float(number)) if number.is_finite() => Some(*number),
        Kind::Unary(Unary::Negative, number) => float(number).map(|number| -number),
        _ => None,
    }
}
