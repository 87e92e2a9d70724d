//! The lock of this crate. It is held for a few instructions, and never with another one.

// tidy-allow(locks): unlike those of `parking_lot`, it shares no table that a `fork` could damage.
use std::sync::{Mutex as Plain, MutexGuard, PoisonError};

#[derive(Default)]
pub(crate) struct Mutex<T>(Plain<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Mutex<T> {
        Mutex(Plain::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
