//! Lists, tuples, sets and dicts, written out (Python calls this a display) or as comprehensions.
//!
//! A generator expression is a comprehension that runs step by step. [`super::iterate`] asks for
//! each of its elements.

use std::rc::Rc;

use super::code::{Code, Comprehension, Element, Target};
use super::exception::{Eval, EvalError, value_error};
use super::logic::Failure;
use super::object::iterate::Generator;
use super::object::{Dict, Frame, Iter, Object};
use super::{Context, Env, not_iterable};
use crate::query::syntax::ast::Made;

impl<'a> Context<'a> {
    /// The values of arguments, or of what `is_display`. `*values` is replaced with its elements.
    pub(super) fn elements(
        &mut self,
        elements: &'a [Element],
        is_display: bool,
        env: &Env<'a>,
    ) -> Eval<Vec<Object<'a>>> {
        self.meter.allocate(32 * elements.len() as u64)?;
        let mut values = Vec::with_capacity(elements.len());
        for element in elements {
            if element.spread {
                let value = self.eval(&element.code, env)?;
                self.spread(&value, &mut values)?;
            } else if is_display {
                values.push(self.member(&element.code, env)?);
            } else {
                values.push(self.eval(&element.code, env)?);
            }
        }
        Ok(values)
    }

    fn spread(&mut self, value: &Object<'a>, values: &mut Vec<Object<'a>>) -> Eval<()> {
        if self.iterator(value).is_err() && self.is_not_iterable(value) {
            let message = format!("Value after * must be an iterable, not {}", value.type_name());
            return Err(value.type_error(message));
        }
        values.extend(self.collect(value)?);
        Ok(())
    }

    pub(super) fn set_display(
        &mut self,
        elements: &'a [Element],
        env: &Env<'a>,
    ) -> Eval<Object<'a>> {
        let mut set = Dict::default();
        for element in elements {
            if element.spread {
                let value = self.eval(&element.code, env)?;
                if self.is_not_iterable(&value) {
                    return Err(not_iterable(&value));
                }
                for value in self.collect_unordered(&value)? {
                    set.add(value, self.meter)?;
                }
            } else {
                set.add(self.member(&element.code, env)?, self.meter)?;
            }
        }
        Ok(Object::Set(Rc::new(set)))
    }

    pub(super) fn dict_display(
        &mut self,
        entries: &'a [(Option<Code>, Code)],
        env: &Env<'a>,
    ) -> Eval<Object<'a>> {
        let mut dict = Dict::default();
        for (key, value) in entries {
            let Some(key) = key else {
                let more = self.eval(value, env)?;
                if !matches!(more, Object::Dict(_) | Object::Fields(_)) {
                    let message = format!("'{}' object is not a mapping", more.type_name());
                    return Err(more.type_error(message));
                }
                self.add_entries(&mut dict, &more)?;
                continue;
            };
            let key = self.eval(key, env)?;
            let value = self.member(value, env)?;
            dict.insert(key, value, self.meter)?;
        }
        Ok(Object::Dict(Rc::new(dict)))
    }

    /// Begins a comprehension.
    pub(super) fn open(&mut self, parts: &'a Comprehension, env: &Env<'a>) -> Eval<Generator<'a>> {
        let source = self.eval(&parts.clauses[0].source, env)?;
        // The order of a set's elements does not matter if the result is a set.
        let source = match (&source, parts.made) {
            (Object::Set(set), Made::Set) => Object::list(set.keys().cloned().collect()),
            _ => source,
        };
        let first = self.iterator(&source)?;

        let frame = self.frame(env.clone(), parts.slots, parts.captured)?;
        Ok(Generator { code: parts, frame, open: vec![first] })
    }

    pub(super) fn comprehension(
        &mut self,
        parts: &'a Comprehension,
        env: &Env<'a>,
    ) -> Eval<Object<'a>> {
        let mut run = self.open(parts, env)?;
        match parts.made {
            Made::Generator => Ok(Object::iterator(Iter::Generator(run))),
            Made::List => {
                let mut items = Vec::new();
                while self.advance(&mut run)? {
                    self.meter.allocate(32)?;
                    items.push(self.element(&run)?);
                }
                Ok(Object::list(items))
            }
            Made::Set => {
                let mut set = Dict::default();
                while self.advance(&mut run)? {
                    let item = self.element(&run)?;
                    set.add(item, self.meter)?;
                }
                Ok(Object::Set(Rc::new(set)))
            }
            Made::Dict => {
                let mut dict = Dict::default();
                while self.advance(&mut run)? {
                    let env = Some(Rc::clone(&run.frame));
                    let key = self.eval(&parts.element, &env)?;
                    let value = match &parts.value {
                        Some(value) => self.member(value, &env)?,
                        None => Object::None,
                    };
                    dict.insert(key, value, self.meter)?;
                }
                Ok(Object::Dict(Rc::new(dict)))
            }
        }
    }

    /// Evaluates the element for the present values of the variables.
    pub(super) fn element(&mut self, run: &Generator<'a>) -> Eval<Object<'a>> {
        self.member(&run.code.element, &Some(Rc::clone(&run.frame)))
    }

    /// Sets the variables to the next combination for which all conditions hold. Returns false if
    /// there is none left.
    pub(super) fn advance(&mut self, run: &mut Generator<'a>) -> Eval<bool> {
        self.advance_despite(run, None)
    }

    /// As [`Context::advance`]. With `raised`, the conditions of the last clause also hold if they
    /// raise, and it gets their exception.
    pub(super) fn advance_despite(
        &mut self,
        run: &mut Generator<'a>,
        mut raised: Option<&mut Option<Failure<'a>>>,
    ) -> Eval<bool> {
        let clauses = &run.code.clauses;
        let env = Some(Rc::clone(&run.frame));

        // The innermost open clause moves on. At its end the next outer one does.
        while let Some(iterator) = run.open.last().cloned() {
            let clause = &clauses[run.open.len() - 1];
            let Some(item) = self.next(&iterator)? else {
                run.open.pop();
                continue;
            };

            self.bind(&clause.target, item, &run.frame)?;
            let is_last = run.open.len() == clauses.len();
            if !clause.conditions.is_empty() {
                match (self.passes(&clause.conditions, &env), &mut raised) {
                    (Ok(true), _) => {}
                    (Ok(false), _) => continue,
                    (Err(EvalError::Raised(it)), Some(raised)) if is_last && !self.is_final => {
                        **raised = Some(self.caught(it));
                    }
                    (Err(error), _) => return Err(error),
                }
            }

            // Open the next inner clause. After the last one the combination is complete.
            let Some(inner) = clauses.get(run.open.len()) else { return Ok(true) };
            let source = self.eval(&inner.source, &env)?;
            run.open.push(self.iterator(&source)?);
        }
        Ok(false)
    }

    /// Sets the variables of a `for` to `value`, which is unpacked if there are several.
    fn bind(&mut self, target: &'a Target, value: Object<'a>, frame: &Rc<Frame<'a>>) -> Eval<()> {
        let targets = match target {
            Target::Slot(slot) => {
                frame.set(*slot, value);
                return Ok(());
            }
            Target::Many(targets) => targets,
        };
        if self.is_not_iterable(&value) {
            let message = format!("cannot unpack non-iterable {} object", value.type_name());
            return Err(value.type_error(message));
        }

        // One value too many is enough to know that there are too many.
        let iterator = self.iterator(&value)?;
        let mut values = Vec::with_capacity(targets.len());
        while values.len() <= targets.len() {
            let Some(value) = self.next(&iterator)? else { break };
            values.push(value);
        }

        let expected = targets.len();
        if values.len() > expected {
            return Err(value_error(format!("too many values to unpack (expected {expected})")));
        }
        if values.len() < expected {
            return Err(value_error(format!(
                "not enough values to unpack (expected {expected}, got {})",
                values.len()
            )));
        }

        for (target, value) in targets.iter().zip(values) {
            self.bind(target, value, frame)?;
        }
        Ok(())
    }
}
