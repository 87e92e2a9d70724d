//! A template: a lambda that is parsed once, and becomes a program for any values of its
//! parameters.
//!
//! ```text
//! lambda d: d["age"] > n and d["role"] in roles
//!
//! n = 30, roles = ["Dev"]   compiled, with ["Dev"] in the code and a slot for n
//! n = 41, roles = ["Dev"]   the same code
//! n = 41, roles = ["Ops"]   compiled again from the tree: another variant
//! ```
//! A value is *fixed*, and part of the code, if it is a list or a dict, or if the compiler has to
//! see it (`syntax::fixed`). The other values are *open*.
//!
//! Invariant: a program has the results and the plan of the text that has its values as constants.
//!
//! **See also:** `program_cache`, which keeps templates.

use std::sync::Arc;

use super::Program;
use super::program::Compiled;
use super::syntax::ast::Node;
use super::syntax::bind::{Room, bind};
use super::syntax::slots::Slots;
use super::syntax::{fixed, literals, parser, printer};
use crate::env::lock::{Mutex, rank};
use crate::types::{Result, Value};

/// The most variants that a template keeps.
const MAX_VARIANTS: usize = 4;
/// The most bytes of values and of computed texts in a variant that is kept.
const MAX_KEPT_BYTES: usize = 4 << 10;

/// A lambda, and its recent programs.
pub(super) struct Template {
    tree: Arc<Tree>,
    /// One program of each variant, the newest first.
    variants: Mutex<Vec<Program>, rank::Variants>,
}

/// A parsed lambda with slots for values: first its parameters, then the constants of its text.
pub(super) struct Tree {
    /// The lambda's name for the document.
    parameter: String,
    body: Node,
    slots: Slots,
    /// For each parameter, how often the lambda uses it.
    uses: Vec<usize>,
    /// For each slot, whether the compiler has to see its value.
    fixed: Vec<bool>,
}

impl Template {
    /// Parses a lambda whose parameters have these names. The `constants` that `literals` takes out
    /// of the text get slots too. Returns `None` if that is not possible.
    pub(super) fn parse(
        text: &str,
        names: Vec<String>,
        constants: usize,
    ) -> Result<Option<Template>> {
        let (parameter, mut body) = parser::parse(text)?;
        if constants > 0 && literals::replace(text, &mut body).is_none() {
            return Ok(None);
        }

        let mut slots = Slots::default();
        for name in names {
            slots.push(name);
        }
        let any = |name: &str| slots.of(name).map(|_| &Value::Null);
        let (_, found) = bind(&parameter, body.clone(), (&any, &slots), Room::Values)?;
        let uses = slots.names().iter().map(|name| found.get(name).copied().unwrap_or(0)).collect();

        (0..constants).for_each(|n| slots.push(literals::name(n)));
        let fixed = fixed::fixed(&mut body, &slots);
        let tree = Arc::new(Tree { parameter, body, slots, uses, fixed });
        Ok(Some(Template { tree, variants: Mutex::default() }))
    }

    /// Whether the lambda uses its `slot`-th parameter.
    pub(super) fn uses(&self, slot: usize) -> bool {
        self.tree.uses[slot] > 0
    }

    /// The program for a value in each slot.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`] if it does not compile, or if the values are too large.
    pub(super) fn program(&self, values: Vec<Value>) -> Result<Program> {
        let tree = &self.tree;
        let bytes = tree.measure(&values)?;
        let is_fixed = |slot: usize| tree.fixed[slot] || !is_scalar(&values[slot]);
        let has_same_code = |variant: &&Program| {
            variant.values().iter().enumerate().all(|(slot, other)| {
                if is_fixed(slot) { are_identical(other, &values[slot]) } else { is_scalar(other) }
            })
        };

        if let Some(variant) = self.variants.lock().iter().find(has_same_code) {
            // The same program also has its access paths already.
            if variant.values().iter().zip(&values).all(|(a, b)| are_identical(a, b)) {
                return Ok(variant.clone());
            }
            let compiled = variant.compiled().clone();
            return Ok(Program::new(compiled, values));
        }

        // Compile without the lock, so that other queries do not wait.
        let compiled = tree.compile(&values, &is_fixed)?;
        let is_small = bytes + compiled.folded_bytes() <= MAX_KEPT_BYTES;
        let program = Program::new(compiled, values);
        if is_small {
            let mut variants = self.variants.lock();
            variants.insert(0, program.clone());
            variants.truncate(MAX_VARIANTS);
        }
        Ok(program)
    }
}

impl Tree {
    pub(super) fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Whether the lambda uses a parameter with this name.
    pub(super) fn uses(&self, name: &str) -> bool {
        self.slots.of(name).is_some_and(|slot| self.uses.get(slot).is_some_and(|uses| *uses > 0))
    }

    /// The parameters that the lambda uses, with their values.
    pub(super) fn named<'t>(
        &'t self,
        values: &'t [Value],
    ) -> impl Iterator<Item = (&'t str, &'t Value)> {
        let parameters = self.slots.names().iter().zip(values).zip(&self.uses);
        parameters.filter(|(_, uses)| **uses > 0).map(|((name, value), _)| (name.as_str(), value))
    }

    /// Compiles the lambda with the values of the fixed slots in its code.
    pub(super) fn compile(
        self: &Arc<Self>,
        values: &[Value],
        is_fixed: &dyn Fn(usize) -> bool,
    ) -> Result<Arc<Compiled>> {
        let body = self.body_with(values, is_fixed, Room::Values)?;
        let is_open = !(0..values.len()).all(is_fixed);
        Compiled::new(&self.parameter, &body, Some(self.clone()), is_open)
    }

    /// The text of the lambda with its values, or with their names if it would be too long.
    pub(super) fn shown(&self, values: &[Value]) -> String {
        let is_constant = |slot| slot >= self.uses.len();
        let body = self
            .body_with(values, &|_| true, Room::Text)
            .or_else(|_too_long| self.body_with(values, &is_constant, Room::Text));
        printer::print_lambda(&self.parameter, body.as_ref().unwrap_or(&self.body))
    }

    /// The body with the values of some slots as constants.
    fn body_with(
        &self,
        values: &[Value],
        is_constant: &dyn Fn(usize) -> bool,
        room: Room,
    ) -> Result<Node> {
        let value = |name: &str| {
            let slot = self.slots.of(name)?;
            is_constant(slot).then(|| &values[slot])
        };
        Ok(bind(&self.parameter, self.body.clone(), (&value, &self.slots), room)?.0)
    }

    /// The bytes of all values. Returns an error if they exceed the limit. An open value counts for
    /// each use too, since the planner makes a key of it each time.
    fn measure(&self, values: &[Value]) -> Result<usize> {
        let room = Room::Values;
        let mut bytes = 0;
        for ((name, value), uses) in self.slots.names().iter().zip(values).zip(&self.uses) {
            bytes += uses * room.taken_by(value);
            if bytes > room.bytes() {
                return Err(room.exceeded_by(name));
            }
        }
        Ok(bytes)
    }
}

fn is_scalar(value: &Value) -> bool {
    !matches!(value, Value::Array(_) | Value::Object(_))
}

/// Whether no lambda can tell two values apart. Unlike `==`, this distinguishes 0.0 from -0.0.
pub(super) fn are_identical(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Float(a), Value::Float(b)) => a.to_bits() == b.to_bits(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_identical(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && are_identical(&a.1, &b.1))
        }
        _ => a == b,
    }
}
