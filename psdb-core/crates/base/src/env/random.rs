//! Randomness: one generator for each [`Env`](super::Env), and one for each thread for the Raft
//! library.
//!
//! The Raft library gets its random election timeouts from a static function, which has no `Env`.
//! That function returns [`ThreadRandom`], the generator of the calling thread. [`seed_thread`]
//! sets its seed, so that a run can be repeated. Without that, the seed comes from the operating
//! system.
//!
//! The generator of an `Env` is ChaCha. Outside of simulations its seed comes from the operating
//! system, so its numbers may be used as secret keys.
//!
//! **Not supported:** deleting generated numbers from memory.

use std::cell::RefCell;
use std::fmt;

use rand::rngs::StdRng;
use rand::{Error, Rng, RngCore, SeedableRng};

use super::lock::{Mutex, rank};

thread_local! {
    static THREAD: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

/// Sets the seed of the calling thread's generator. With the same seed, [`ThreadRandom`] returns
/// the same numbers.
///
/// # Examples
///
/// ```
/// # use psdb_core_base as psdb_core;
/// use psdb_core::env::random::{ThreadRandom, seed_thread};
/// use rand::RngCore;
///
/// seed_thread(7);
/// let first = ThreadRandom.next_u64();
/// seed_thread(7);
/// assert_eq!(ThreadRandom.next_u64(), first);
/// ```
pub fn seed_thread(seed: u64) {
    THREAD.with_borrow_mut(|generator| *generator = Some(StdRng::seed_from_u64(seed)));
}

/// The calling thread's generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct ThreadRandom;

impl ThreadRandom {
    fn with<T>(draw: impl FnOnce(&mut StdRng) -> T) -> T {
        THREAD.with_borrow_mut(|generator| draw(generator.get_or_insert_with(StdRng::from_entropy)))
    }
}

impl RngCore for ThreadRandom {
    fn next_u32(&mut self) -> u32 {
        ThreadRandom::with(RngCore::next_u32)
    }

    fn next_u64(&mut self) -> u64 {
        ThreadRandom::with(RngCore::next_u64)
    }

    fn fill_bytes(&mut self, dest: &mut [u8]) {
        ThreadRandom::with(|generator| generator.fill_bytes(dest));
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), Error> {
        ThreadRandom::with(|generator| generator.try_fill_bytes(dest))
    }
}

/// The generator of an `Env`, which all its clones share.
pub(crate) struct SharedRandom(Mutex<StdRng, rank::Random>);

impl SharedRandom {
    /// A generator with a seed from the operating system.
    pub(crate) fn from_os() -> SharedRandom {
        SharedRandom(Mutex::new(StdRng::from_entropy()))
    }

    /// A generator that returns the same numbers for the same `seed`.
    pub(crate) fn seeded(seed: u64) -> SharedRandom {
        SharedRandom(Mutex::new(StdRng::seed_from_u64(seed)))
    }

    /// A random number. All values are equally likely.
    pub(crate) fn next(&self) -> u64 {
        self.0.lock().next_u64()
    }

    /// A random number below `n`. `n` must not be 0.
    pub(crate) fn below(&self, n: u64) -> u64 {
        self.0.lock().gen_range(0..n)
    }

    /// A random number from 0 (inclusive) to 1 (exclusive), with 53 random bits.
    pub(crate) fn unit(&self) -> f64 {
        const STEP: f64 = 1.0 / (1_u64 << 53) as f64;
        (self.next() >> 11) as f64 * STEP
    }
}

impl fmt::Debug for SharedRandom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedRandom")
    }
}
