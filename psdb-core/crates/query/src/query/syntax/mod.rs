//! The text of a lambda: its tokens, the tree that the parser builds from them, and the printer
//! that turns a tree into text again. `bind`, `slots`, `fixed`, `literals` and `now` are about
//! parameters.

pub(super) mod ast;
pub(super) mod bind;
pub(super) mod explicit;
pub(super) mod fixed;
pub(super) mod known;
pub(super) mod lexer;
pub(super) mod literals;
pub(super) mod now;
pub(super) mod parser;
pub(super) mod printer;
pub(super) mod slots;
pub(super) mod token;
