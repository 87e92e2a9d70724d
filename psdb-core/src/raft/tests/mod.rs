//! Tests of whole groups. Tests of one module are next to that module.

mod deposed;
mod failures;
mod outsiders;
