//! Tests of the query language as a whole. Tests of one module are next to that module.

mod bounds;
mod compiler;
mod explicit;
mod language;
mod now;
mod parameters;
mod plan;
mod property;
mod python;
mod script;
mod unknown;
