//! Document ids: UUIDs of version 7 (RFC 9562), strictly increasing within one source.
//!
//! The 122 free bits are one counter: 48 bits of Unix milliseconds, then 74 random bits. In a new
//! millisecond the random bits are new. Within one millisecond, or after the clock went back, the
//! counter grows by a random step (RFC 9562, section 6.2, method 2). If the random bits overflow,
//! the milliseconds grow, so the order is kept.

use super::lock::{Mutex, rank};
use super::random::SharedRandom;
use crate::types::Timestamp;

const RANDOM_BITS: u32 = 74;
/// Bits of the lower half of a UUID below its two variant bits.
const LOW_BITS: u32 = 62;

/// Generates ids.
#[derive(Debug, Default)]
pub(crate) struct UuidSource {
    /// The counter of the last id.
    last: Mutex<u128, rank::LastId>,
}

impl UuidSource {
    /// The next id with hyphens. It is greater than every id before it.
    pub(crate) fn next(&self, now: Timestamp, random: &SharedRandom) -> String {
        format_bits(self.next_bits(now, random))
    }

    /// As [`UuidSource::next`], but the 128 bits.
    pub(crate) fn next_bits(&self, now: Timestamp, random: &SharedRandom) -> u128 {
        let mut last = self.last.lock();
        let millis = u128::from(now.as_millis()) & 0xffff_ffff_ffff;
        *last = if millis > *last >> RANDOM_BITS {
            // The highest random bit stays 0, so that the counter can grow without an overflow.
            let high = u128::from(random.next() >> 55);
            let low = u128::from(random.next());
            millis << RANDOM_BITS | high << 64 | low
        } else {
            *last + 1 + u128::from(random.next() >> 32)
        };
        bits_of(*last)
    }
}

/// The bits of a UUID: a counter, with the version and the variant at their places.
fn bits_of(counter: u128) -> u128 {
    let millis = counter >> RANDOM_BITS;
    let random_a = counter >> LOW_BITS & 0xfff;
    let random_b = counter & ((1 << LOW_BITS) - 1);
    millis << 80 | 7 << 76 | random_a << 64 | 2 << LOW_BITS | random_b
}

/// Writes a UUID with hyphens.
fn format_bits(bits: u128) -> String {
    const PLACES: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = [b'-'; 36];
    for (byte, at) in bits.to_be_bytes().into_iter().zip(PLACES) {
        text[at] = DIGITS[usize::from(byte >> 4)];
        text[at + 1] = DIGITS[usize::from(byte & 15)];
    }
    String::from_utf8(text.into()).expect("digits and hyphens are ASCII")
}

#[cfg(test)]
mod tests {
    //! Proves that the format is that of the RFC's example, and that ids grow even if the clock
    //! goes back.

    use super::*;

    #[test]
    fn the_example_of_the_rfc_has_the_right_format() {
        // RFC 9562, appendix A.6.
        let counter =
            0x017f_22e2_79b0_u128 << RANDOM_BITS | 0xcc3 << LOW_BITS | 0x18c4_dc0c_0c07_398f_u128;
        assert_eq!(format_bits(bits_of(counter)), "017f22e2-79b0-7cc3-98c4-dc0c0c07398f");
    }

    #[test]
    fn ids_grow_even_when_the_clock_goes_back() {
        let source = UuidSource::default();
        let random = SharedRandom::seeded(1);
        let ids: Vec<String> = (0..1_000)
            .map(|i| source.next(Timestamp(1_000_000 + i % 7 - i / 100), &random))
            .collect();
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
    }

    #[test]
    fn an_overflow_of_the_random_bits_adds_a_millisecond() {
        let source = UuidSource::default();
        let random = SharedRandom::seeded(1);
        *source.last.lock() = 5 << RANDOM_BITS | ((1 << RANDOM_BITS) - 1);
        let id = source.next(Timestamp(5), &random);
        assert!(id.starts_with("00000000-0006-7000-8"), "{id}");
    }
}
