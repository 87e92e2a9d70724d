//! A cache of recent lambdas, by the outline of their text and the names of their parameters.
//!
//! Clients send the same few lambdas again and again with other values, and parsing one takes
//! longer than finding a document with it through an index. The cache has two generations. A lambda
//! that is found in the older one moves to the newer one. When the newer one is full, the older one
//! is dropped.
//!
//! Long texts, and texts that do not parse, are not kept.
//!
//! **See also:** `template`, which makes the program for the values.

use std::fmt;
use std::sync::Arc;

use super::Program;
use super::expr::Expr;
use super::lambda::{Named, Parameters, in_order, is_hidden, value_in};
use super::search::bm25::STATISTICS;
use super::syntax::literals;
use super::template::Template;
use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;
use crate::types::{Result, Value};

/// The most lambdas in a generation.
const GENERATION_SIZE: usize = 256;
/// The most bytes of a text that is kept, with the names of its parameters.
const MAX_TEXT_BYTES: usize = 1 << 10;
/// Is before each name of a parameter in a key. No outline has this byte.
const BEFORE_NAME: u8 = 0xfd;

type Generation = SortedMap<Vec<u8>, Arc<Template>>;

/// A cache of compiled lambdas. Clones share it.
///
/// # Examples
///
/// ```
/// # use psdb_core_query as psdb_core;
/// use psdb_core::query::Programs;
///
/// let programs = Programs::default();
/// let text = "lambda d: d['age'] > 30";
/// assert_eq!(programs.compile(text)?.text(), programs.compile(text)?.text());
/// assert!(programs.compile("lambda d: import os").is_err());
/// # Ok::<(), psdb_core::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Programs(Arc<Mutex<Generations, rank::Programs>>);

#[derive(Default)]
struct Generations {
    newer: Generation,
    older: Generation,
}

impl Generations {
    fn get(&mut self, key: &[u8]) -> Option<Arc<Template>> {
        if let Some(template) = self.newer.get(key) {
            return Some(template.clone());
        }
        let (key, template) = self.older.remove_entry(key)?;
        self.add(key, template.clone());
        Some(template)
    }

    fn add(&mut self, key: Vec<u8>, template: Arc<Template>) {
        if self.newer.len() >= GENERATION_SIZE {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, template);
    }
}

impl fmt::Debug for Programs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Programs").finish_non_exhaustive()
    }
}

impl Programs {
    /// Compiles a lambda, or returns it from the cache. See [`Program::compile`].
    ///
    /// # Errors
    ///
    /// The same as [`Program::compile`].
    pub fn compile(&self, text: &str) -> Result<Program> {
        self.bind(text, &[], &[])
    }

    /// As [`Programs::compile`], with values for names in the lambda. It has to use all of its
    /// `own` parameters. They hide those that it shares with other lambdas.
    ///
    /// # Errors
    ///
    /// The same as [`Program::compile`], and [`crate::Error::InvalidRequest`] for a parameter that
    /// is not used.
    pub(crate) fn bind(&self, text: &str, own: &[Named], shared: &[Named]) -> Result<Program> {
        if own.is_empty() && shared.is_empty() && text.len() > MAX_TEXT_BYTES {
            return Program::compile(text);
        }

        let is_visible = |(name, _): &&Named| value_in(own, name).is_none();
        let parameters = own.iter().chain(shared.iter().filter(is_visible));
        let (template, constants) = self.template(text, &parameters.clone())?;
        if let Some(slot) = (0..own.len()).find(|slot| !template.uses(*slot)) {
            return Err(Parameters::unused(&own[slot].0));
        }

        let value = |(slot, (_, value)): (usize, &Named)| {
            if template.uses(slot) { value.clone() } else { Value::Null }
        };
        let mut values = Vec::with_capacity(own.len() + shared.len() + constants.len());
        values.extend(parameters.clone().enumerate().map(value).chain(constants));
        template.program(values).map_err(|error| {
            if parameters.clone().next().is_some() && parameters.clone().all(|it| is_hidden(&it.0))
            {
                return error;
            }
            // The column of a mistake is its place in the text that has the values as constants.
            let statistics = parameters.clone().find(|it| it.0 == STATISTICS);
            let filled = Parameters::fill_with(text, &in_order(parameters.cloned().collect()));
            let compile = |text: String| match statistics {
                Some(hidden) => Programs::default().bind(&text, &[], std::slice::from_ref(hidden)),
                None => Program::compile(&text),
            };
            let is_whole = |text: &String| Expr::parse(text).is_ok();
            filled.ok().filter(is_whole).and_then(|text| compile(text).err()).unwrap_or(error)
        })
    }

    /// The template of a text, and the constants that it takes from the text.
    fn template<'p>(
        &self,
        text: &str,
        parameters: &(impl Iterator<Item = &'p Named> + Clone),
    ) -> Result<(Arc<Template>, Vec<Value>)> {
        let names = || parameters.clone().map(|(name, _)| name);
        let name_bytes: usize = names().map(|name| name.len() + 1).sum();
        let is_kept = text.len() + name_bytes <= MAX_TEXT_BYTES;
        // A name that no lambda can have could be that of a constant.
        let mut takes_constants = is_kept && !names().any(|name| literals::is_name(name));

        loop {
            let mut key = Vec::with_capacity(text.len() + name_bytes);
            let mut constants = Vec::new();
            let take = &mut |_, value| constants.push(value);
            if !takes_constants || literals::outline(text, &mut key, take).is_none() {
                constants.clear();
                text.as_bytes().clone_into(&mut key);
            }
            for name in names() {
                key.push(BEFORE_NAME);
                key.extend_from_slice(name.as_bytes());
            }
            if let Some(template) = self.0.lock().get(&key) {
                return Ok((template, constants));
            }

            // Parse without the lock, so that other queries do not wait.
            match Template::parse(text, names().cloned().collect(), constants.len())? {
                Some(template) => {
                    let template = Arc::new(template);
                    if is_kept {
                        self.0.lock().add(key, template.clone());
                    }
                    return Ok((template, constants));
                }
                None => takes_constants = false,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves which lambdas share their code, that a lambda in frequent use stays in the cache, and
    //! that the cache is bounded.

    use std::sync::Arc;

    use super::{GENERATION_SIZE, Programs};
    use crate::query::Program;
    use crate::types::Value;

    fn share_code(a: &Program, b: &Program) -> bool {
        Arc::ptr_eq(a.compiled(), b.compiled())
    }

    #[test]
    fn other_values_and_other_constants_share_the_code() {
        let programs = Programs::default();
        for (body, is_shared) in [
            ("d['a'] == X", true),
            ("X <= d.a < X and d.get('b') != X", true),
            ("X in d['tags'] or d['a'].startswith(X)", true),
            ("{'n': d['n'] + X, 'by': X}", true),
            ("d['a'] in (X, None)", false),
            ("d['a'] == X + X", false),
            ("d.get('a', X) == 1", false),
        ] {
            let text = |x: &str| format!("lambda d: {}", body.replace('X', x));
            let bound = |value: Value| programs.bind(&text("x"), &[("x".to_owned(), value)], &[]);
            let written = |x| programs.compile(&text(x));
            for (a, b) in [
                (bound(1.into()), bound("b".into())),
                (written("1"), written("2.5")),
                (written("'a'"), written("\"b's\"")),
            ] {
                assert_eq!(share_code(&a.unwrap(), &b.unwrap()), is_shared, "{body}");
            }
        }
    }

    #[test]
    fn what_is_asked_again_stays_and_the_rest_goes() {
        let programs = Programs::default();
        let often = || programs.compile("lambda d: d['a'] == 0").expect("a lambda");
        let first = often();
        for n in 0..5 * GENERATION_SIZE {
            programs.compile(&format!("lambda d: d['b{n}'] == 1")).expect("a lambda");
            assert!(share_code(&often(), &first));
        }
        let cached = programs.0.lock();
        assert!(cached.newer.len() + cached.older.len() <= 2 * GENERATION_SIZE);
        drop(cached);

        // Neither a long text, nor a large value, nor a long computed text is kept.
        let long = "x".repeat(5_000);
        for (text, value) in [
            (format!("lambda d: d['{long}'] == x"), Value::Null),
            ("lambda d: d['a'] in x".to_owned(), vec![long.as_str()].into()),
            ("lambda d: d['a'] == x * 4_000 + x * 90".to_owned(), "y".into()),
        ] {
            let bound = || programs.bind(&text, &[("x".to_owned(), value.clone())], &[]).unwrap();
            assert!(!share_code(&bound(), &bound()), "{text:.40}");
        }
    }
}
