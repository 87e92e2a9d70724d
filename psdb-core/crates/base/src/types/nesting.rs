//! Limits how deep the parts of a message may nest.
//!
//! Serde calls itself for each level. Without a limit, a message of some kilobytes would overflow
//! the stack, which ends the process. So every type that can contain itself is decoded through this
//! module.

use std::cell::Cell;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// How deep values may nest. Documents and the results of lambdas have lower limits.
const LEVELS: u32 = 512;
/// As how many levels a request, an error or a plan counts. They need more stack than a value.
const LEVELS_OF_A_PART: u32 = 4;

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Sets the depth back to this number when it is dropped.
struct Outside(u32);

impl Drop for Outside {
    fn drop(&mut self) {
        DEPTH.set(self.0);
    }
}

/// Decodes something that is `levels` deeper than what contains it.
pub(super) fn deeper<T, E: Error>(
    levels: u32,
    decode: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let outside = Outside(DEPTH.get());
    if outside.0 + levels > LEVELS {
        return Err(E::custom("it is nested too deeply"));
    }
    DEPTH.set(outside.0 + levels);
    decode()
}

/// For `#[serde(deserialize_with)]` on a field that has the type of its owner.
pub fn nested<'de, T: Deserialize<'de>, D: Deserializer<'de>>(source: D) -> Result<T, D::Error> {
    deeper(LEVELS_OF_A_PART, || T::deserialize(source))
}
