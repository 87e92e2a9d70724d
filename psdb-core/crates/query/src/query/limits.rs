//! The limits of a lambda, so that no query can run without end or use all memory.
//!
//! A step is about ten nanoseconds of work. A call to the standard library or to the regex crate
//! cannot be interrupted, so the work of one such call is limited too. That way a cancelled query
//! ends within 100 ms.
//!
//! **See also:** `executor`, which limits the size of a page of results.

use std::time::Duration;

/// The longest lambda, in bytes.
pub(crate) const TEXT_BYTES: usize = 64 << 10;
/// The longest lambda that has mostly constants, such as a long list of ids.
pub(crate) const LIST_TEXT_BYTES: usize = 1 << 20;
/// How many characters of such a lambda may be anything else. Compiling cannot be cancelled, and
/// computes the operators between constants.
pub(crate) const LIST_CODE_CHARS: u32 = 8 << 10;
/// The most bytes of the parameters of one lambda. Each value counts [`VALUE_BYTES`] besides its
/// text.
pub(crate) const PARAMETER_BYTES: usize = 4 << 20;
/// What each value of a parameter counts besides its text, also each element of a list or a dict.
pub(crate) const VALUE_BYTES: usize = 8;
/// The most bytes of texts that compiling one lambda computes from constants, as in `'a' * 9`. The
/// lambda of an index is too short to reach it.
pub(crate) const FOLDED_BYTES: usize = 1 << 20;
/// The longest message of an exception, in bytes. It may quote a value of any length.
pub(crate) const MESSAGE_BYTES: usize = 4 << 10;
/// How deep brackets, chained operators and calls of lambdas may nest in the text.
pub(crate) const NESTING: usize = 64;
/// How deep the evaluation may nest, with calls of lambdas.
pub(crate) const EVALUATION_DEPTH: u32 = 192;
/// The most steps for evaluating one document.
pub(crate) const DOCUMENT_FUEL: u64 = 10_000_000;
/// The most steps for all documents of one query on one shard.
pub(crate) const QUERY_FUEL: u64 = 5_000_000_000;
/// The most bytes of a query on one shard: what it keeps, and what it allocates for the current
/// document.
pub(crate) const MEMORY_BYTES: u64 = 64 << 20;
/// The largest integer, in bits.
pub(crate) const INTEGER_BITS: u64 = 4_096;
/// The most bytes that one call may search or copy. Each takes 3 ns at worst.
pub(crate) const SWEPT_BYTES: u64 = 24 << 20;
/// The longest time for one match of a regular expression.
pub(crate) const MATCHING: Duration = Duration::from_millis(60);
/// A query that is expected to read at most this many documents runs on the thread that received
/// it.
pub(crate) const BRIEF_DOCUMENTS: u64 = 100;
/// How many entries of an index are counted in one step. A leaf knows the number of its entries.
pub(crate) const COUNTED_ENTRIES: u64 = 16;
/// How many steps an evaluation takes between two checks whether its query was cancelled.
pub(crate) const CANCEL_EVERY: u64 = 1 << 12;
