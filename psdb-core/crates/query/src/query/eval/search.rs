//! Evaluates the functions of the module `search`.
//!
//! **See also:** `compiler::search`, which makes these calls, and `query::search` for what they
//! compute.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::code::Code;
use super::exception::{Eval, EvalError, refused, type_error, value_error};
use super::object::Object;
use super::{Context, Env};
use crate::query::search::analysis::{self, Analyzer};
use crate::query::search::bm25::Weights;
use crate::query::search::metric::elements;
use crate::query::search::text_query::TextQuery;
use crate::query::search::{Language, Metric, ScoredWords};
use crate::types::Value;

/// A call of a function of `search`.
#[derive(Debug, PartialEq)]
pub(crate) struct SearchCall {
    /// The text or the vector of the document.
    pub(crate) subject: Code,
    pub(in crate::query) function: Function,
}

/// A function with its other arguments.
#[derive(Debug, PartialEq)]
pub(in crate::query) enum Function {
    Words(Language),
    Matches(Words),
    Spans(Words),
    Score(Box<Score>),
    Similarity { metric: Metric, other: Vector, candidates: Option<u64> },
}

/// The words of a search.
#[derive(Debug, PartialEq)]
pub(in crate::query) enum Words {
    Constant(Arc<TextQuery>),
    Computed { code: Code, language: Language, any_word: bool },
}

/// The vector with which that of the document is compared.
#[derive(Debug, PartialEq)]
pub(in crate::query) enum Vector {
    Constant(Vec<f64>),
    Computed(Code),
}

/// `bm25` or `relevance`.
#[derive(Debug, PartialEq)]
pub(in crate::query) struct Score {
    pub(in crate::query) query: TextQuery,
    pub(in crate::query) scored: ScoredWords,
    /// The key of its weights, and the slot of the parameter that has them.
    pub(in crate::query) weights: (u64, usize),
    pub(in crate::query) is_relative: bool,
}

impl SearchCall {
    pub(crate) fn allows_approximation(&self) -> bool {
        matches!(self.function, Function::Similarity { candidates: Some(_), .. })
    }

    /// Whether its value is a score or a distance.
    pub(crate) fn ranks(&self) -> bool {
        matches!(self.function, Function::Score(_) | Function::Similarity { .. })
    }

    /// Its second argument, if that is computed for each document.
    pub(crate) fn computed(&self) -> Option<&Code> {
        match &self.function {
            Function::Matches(Words::Computed { code, .. })
            | Function::Spans(Words::Computed { code, .. })
            | Function::Similarity { other: Vector::Computed(code), .. } => Some(code),
            _ => None,
        }
    }
}

impl Score {
    /// Its weights among the values of the parameters, and the divisor of its score.
    pub(in crate::query) fn weights<'v>(&self, values: &'v [Value]) -> Option<(Weights<'v>, f64)> {
        let weights = Weights::find(values.get(self.weights.1)?, self.weights.0)?;
        Some((weights, if self.is_relative { weights.highest(&self.query) } else { 1.0 }))
    }
}

impl<'a> Context<'a> {
    #[inline(never)]
    pub(super) fn search_call(&mut self, call: &'a SearchCall, env: &Env<'a>) -> Eval<Object<'a>> {
        let (subject, meter) = (self.searched(&call.subject, env)?, self.meter);
        match &call.function {
            Function::Words(language) => self.terms(&subject, *language),
            Function::Matches(words) => {
                self.text_query(words, env)?.matches(&subject, meter).map(Object::Bool)
            }
            Function::Spans(words) => {
                let query = self.text_query(words, env)?;
                self.spans(&subject, &query)
            }
            Function::Score(score) => {
                let missing = || refused("the request has no statistics for its text score");
                let (weights, divisor) = score.weights(self.values).ok_or_else(missing)?;
                let text = score.query.frequencies(&subject, meter)?;
                Ok(Object::Float(weights.score(&score.query, &text) / divisor))
            }
            Function::Similarity { metric, other, .. } => {
                let other = match other {
                    Vector::Constant(vector) => Cow::Borrowed(vector),
                    Vector::Computed(code) => Cow::Owned(elements(&self.eval(code, env)?, meter)?),
                };
                let own = elements(&subject, meter)?;
                let is_unfit = own.len() != other.len()
                    && meter
                        .vector_lengths
                        .get()
                        .is_some_and(|it| it.has(&call.subject, other.len()));
                let value = metric.of(&own, &other).map(Object::Float);
                if is_unfit { value.map_err(EvalError::into_unknown) } else { value }
            }
        }
    }

    fn text_query(&mut self, words: &'a Words, env: &Env<'a>) -> Eval<Cow<'a, TextQuery>> {
        let (code, language, any_word) = match words {
            Words::Constant(query) => return Ok(Cow::Borrowed(query)),
            Words::Computed { code, language, any_word } => (code, *language, *any_word),
        };
        let text = match self.eval(code, env)? {
            Object::Str(text) => text,
            other => {
                return Err(
                    other.type_error(format!("words must be str, not {}", other.type_name()))
                );
            }
        };
        self.meter.charge(text.len() as u64)?;
        TextQuery::parse(&text, language, any_word).map(Cow::Owned).map_err(value_error)
    }

    fn terms(&self, value: &Object<'a>, language: Language) -> Eval<Object<'a>> {
        let (mut analyzer, mut terms) = (Analyzer::new(language), Vec::new());
        let _all = analysis::texts(value, self.meter, &mut |text| {
            analyzer.words(text, self.meter, &mut |word| {
                for term in word.terms() {
                    self.meter.allocate(64 + term.len() as u64)?;
                    terms.push(Object::str(term));
                }
                Ok(ControlFlow::Continue(()))
            })
        })?;
        Ok(Object::list(terms))
    }

    fn spans(&self, value: &Object<'a>, query: &TextQuery) -> Eval<Object<'a>> {
        let spans = match value {
            Object::Str(text) => query.spans(text, self.meter)?,
            Object::Int(number) => query.spans(&number.to_string(), self.meter)?,
            Object::None | Object::Bool(_) | Object::Float(_) => Vec::new(),
            other => {
                return Err(type_error(format!("spans need a str, not {}", other.type_name())));
            }
        };
        self.meter.allocate(128 * spans.len() as u64)?;
        let pair = |span: std::ops::Range<usize>| {
            Object::list([span.start, span.end].map(|at| Object::Int(at as i128)).into())
        };
        Ok(Object::list(spans.into_iter().map(pair).collect()))
    }
}
