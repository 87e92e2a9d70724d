//! A cache of recently compiled lambdas, by their text.
//!
//! Clients send the same few lambdas again and again, and compiling one takes longer than finding a
//! document with it through an index. The cache has two generations. A lambda that is found in the
//! older one moves to the newer one. When the newer one is full, the older one is dropped.
//!
//! Long texts, and texts that do not compile, are not kept.

use std::sync::Arc;

use super::Program;
use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;
use crate::types::Result;

/// The most lambdas in a generation.
const GENERATION_SIZE: usize = 128;
/// The longest text that is kept, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 10;

type Generation = SortedMap<Arc<str>, Program>;

/// A cache of compiled lambdas. Clones share it.
///
/// # Examples
///
/// ```
/// use psdb_core::query::Programs;
///
/// let programs = Programs::default();
/// let text = "lambda d: d['age'] > 30";
/// assert_eq!(programs.compile(text)?.text(), programs.compile(text)?.text());
/// assert!(programs.compile("lambda d: import os").is_err());
/// # Ok::<(), psdb_core::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Programs(Arc<Mutex<Generations, rank::Programs>>);

#[derive(Debug, Default)]
struct Generations {
    newer: Generation,
    older: Generation,
}

impl Generations {
    fn add(&mut self, text: Arc<str>, program: Program) {
        if self.newer.len() >= GENERATION_SIZE {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(text, program);
    }
}

impl Programs {
    /// Compiles a lambda, or returns it from the cache. See [`Program::compile`].
    ///
    /// # Errors
    ///
    /// The same as [`Program::compile`].
    pub fn compile(&self, text: &str) -> Result<Program> {
        {
            let mut cached = self.0.lock();
            if let Some(program) = cached.newer.get(text) {
                return Ok(program.clone());
            }
            if let Some((text, program)) = cached.older.remove_entry(text) {
                cached.add(text, program.clone());
                return Ok(program);
            }
        }

        // Compile without the lock, so that other queries do not wait.
        let program = Program::compile(text)?;
        if text.len() <= MAX_TEXT_BYTES {
            self.0.lock().add(text.into(), program.clone());
        }
        Ok(program)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a lambda in frequent use stays in the cache, and that the cache is bounded.

    use super::{GENERATION_SIZE, Programs};

    #[test]
    fn what_is_asked_again_stays_and_the_rest_goes() {
        let programs = Programs::default();
        let often = "lambda d: d['a'] == 0";
        for n in 0..10 * GENERATION_SIZE {
            programs.compile(&format!("lambda d: d['b'] == {n}")).expect("a lambda");
            programs.compile(often).expect("a lambda");
        }
        let cached = programs.0.lock();
        assert!(cached.newer.contains_key(often) || cached.older.contains_key(often));
        assert!(cached.newer.len() + cached.older.len() <= 2 * GENERATION_SIZE);
        drop(cached);
        let long = format!("lambda d: d['a'] == '{}'", "x".repeat(2_000));
        programs.compile(&long).expect("a lambda");
        assert!(!programs.0.lock().newer.contains_key(&long[..]));
    }
}
