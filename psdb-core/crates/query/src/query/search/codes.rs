//! The codes of vectors in an index, and what they say about a metric.
//!
//! ```text
//! key     01 id
//! exact   | length f64 | scale f32 | error f32 | an i8 for each element |
//! signs   | a bit for each element, the lowest first, filled up to 64 |
//! ```
//! An exact code times `scale` is the vector divided by its length, up to a rest whose length is at
//! most `error`. By Cauchy-Schwarz, the cosine from two codes is off by at most their errors. The
//! dot product and the distance follow from the cosine and the lengths.
//!
//! Signs give only an order: that of their dot product with the vector of the query.
//!
//! Invariant: no vector has a better value, as [`Metric::of`] computes it, than the bound of its
//! code. Sums of codes are integers, so all machines have the same bounds.

use super::Metric;
use crate::types::{PlantedBug, is_planted};

/// The first byte of the key of a code.
pub(super) const CODE: u8 = 1;

const HEADER_BYTES: usize = 16;
/// The compiler unrolls the products of so many elements.
const BLOCK: usize = 32;
/// The products of so many blocks fit into an `i32`.
const SUMMED_BLOCKS: usize = 16;
/// Far more than the rounding of floats can add to a cosine.
const SLACK: f64 = 1e-9;
/// Beyond these lengths, squares may lose their precision or overflow.
const LENGTHS: std::ops::Range<f64> = 1e-100..1e100;

/// A vector divided by its length, and rounded.
struct Rounded {
    length: f64,
    scale: f32,
    /// The length of what the rounding has lost, rounded up.
    error: f32,
    elements: Vec<i16>,
}

impl Rounded {
    /// With elements from `-most` to `most`; `None` if the vector is too short or too long.
    fn new(vector: &[f64], most: i16) -> Option<Rounded> {
        let length = length(vector)?;
        let largest = vector.iter().fold(0.0, |largest: f64, it| largest.max(it.abs()));
        let scale = (largest / length / f64::from(most)) as f32;

        let (to_unit, step) = (1.0 / length, f64::from(scale));
        let (per_step, most) = (1.0 / step, f64::from(most));
        let mut lost = 0.0;
        let round = |element: &f64| {
            let unit = element * to_unit;
            let rounded = (unit * per_step + 0.5_f64.copysign(unit)).clamp(-most, most) as i16;
            let rest = unit - f64::from(rounded) * step;
            lost += rest * rest;
            rounded
        };
        let elements = vector.iter().map(round).collect();
        Some(Rounded { length, scale, error: (f64::sqrt(lost) as f32).next_up(), elements })
    }
}

fn length(vector: &[f64]) -> Option<f64> {
    let length = vector.iter().fold(0.0, |sum, it| sum + it * it).sqrt();
    LENGTHS.contains(&length).then_some(length)
}

/// The exact code of a vector; `None` if it is too short or too long for one.
pub(super) fn exact(vector: &[f64]) -> Option<Vec<u8>> {
    let Rounded { length, scale, error, elements } = Rounded::new(vector, i16::from(i8::MAX))?;
    let mut code = Vec::with_capacity(HEADER_BYTES + elements.len());
    code.extend(length.to_le_bytes());
    code.extend(scale.to_le_bytes());
    code.extend(error.to_le_bytes());
    code.extend(elements.iter().map(|element| *element as u8));
    Some(code)
}

/// The signs of a vector, with the same exceptions.
pub(super) fn signs(vector: &[f64]) -> Option<Vec<u8>> {
    length(vector)?;
    let word = |some: &[f64]| some.iter().rfold(0, |word, it| word << 1 | u64::from(*it > 0.0));
    Some(vector.chunks(64).flat_map(|some| word(some).to_le_bytes()).collect())
}

/// A vector that is compared with the codes of an index.
pub(in crate::query) enum Probe {
    Exact(Exact),
    /// For each byte of a code and each of its values: the size of the elements with another sign.
    Signs(Vec<[u16; 256]>),
}

pub(in crate::query) struct Exact {
    rounded: Rounded,
    metric: Metric,
    /// 1 if the highest values are wanted, else -1.
    sign: f64,
}

impl Probe {
    /// A probe for the highest values of a metric, or the lowest.
    pub(in crate::query) fn exact(vector: &[f64], metric: Metric, is_high: bool) -> Option<Probe> {
        let sign = if is_high { 1.0 } else { -1.0 };
        Some(Probe::Exact(Exact { rounded: Rounded::new(vector, i16::MAX)?, metric, sign }))
    }

    /// A probe for the signs that fit the vector best.
    pub(in crate::query) fn signs(vector: &[f64]) -> Option<Probe> {
        let mut elements = Rounded::new(vector, i16::from(i8::MAX))?.elements;
        elements.resize(elements.len().next_multiple_of(64), 0);
        let table = |elements: &[i16; 8]| {
            let mut table = [0; 256];
            table[0] = elements.iter().filter(|it| **it > 0).sum::<i16>() as u16;
            for byte in 1..256_usize {
                let lowest = elements[byte.trailing_zeros() as usize];
                table[byte] = table[byte & (byte - 1)].wrapping_add_signed(-lowest);
            }
            table
        };
        Some(Probe::Signs(elements.as_chunks().0.iter().map(table).collect()))
    }

    /// How good the vector of a code can be at most; higher is better. If the lowest values are
    /// wanted, it is their negative. `None` if the code is damaged.
    #[inline]
    pub(super) fn bound(&self, code: &[u8]) -> Option<f64> {
        match self {
            Probe::Exact(exact) => exact.bound(code),
            Probe::Signs(tables) => {
                (tables.len() == code.len()).then(|| -f64::from(looked_up(code, tables)))
            }
        }
    }
}

impl Exact {
    #[inline]
    fn bound(&self, code: &[u8]) -> Option<f64> {
        let Exact { rounded: own, metric, sign } = self;
        let (length, code) = code.split_first_chunk()?;
        let (scale, code) = code.split_first_chunk()?;
        let (error, code) =
            code.split_first_chunk().filter(|it| it.1.len() == own.elements.len())?;
        let length = f64::from_le_bytes(*length);
        let scale = f64::from(f32::from_le_bytes(*scale)) * f64::from(own.scale);
        let error = f64::from(f32::from_le_bytes(*error));

        let cosine = dot(code, &own.elements) as f64 * scale;
        let error = if is_planted(PlantedBug::BoundWithoutError) { 0.0 } else { error };
        let error = sign * (error + (1.0 + error) * f64::from(own.error) + SLACK);
        let value = match metric {
            Metric::Cosine => cosine + error,
            Metric::Dot => (cosine + error) * length * own.length,
            Metric::Distance => {
                let squares = (length * length + own.length * own.length) * (1.0 + sign * SLACK);
                (squares - 2.0 * length * own.length * (cosine - error)).max(0.0).sqrt()
            }
        };
        Some(sign * value)
    }
}

/// Sums of integers have no order, so the compiler uses vector instructions here.
#[inline]
fn dot(code: &[u8], probe: &[i16]) -> i64 {
    let products = |code: &[u8], probe: &[i16]| {
        let products = code.iter().zip(probe).map(|(a, b)| i32::from(*a as i8) * i32::from(*b));
        products.fold(0, i32::wrapping_add)
    };
    let ((blocks, rest), (others, other_rest)) =
        (code.as_chunks::<BLOCK>(), probe.as_chunks::<BLOCK>());
    let summed = if is_planted(PlantedBug::SumOverflows) { usize::MAX } else { SUMMED_BLOCKS };
    let sum = |(blocks, others): (&[[u8; BLOCK]], &[[i16; BLOCK]])| {
        i64::from(blocks.iter().zip(others).map(|(a, b)| products(a, b)).fold(0, i32::wrapping_add))
    };
    let whole: i64 = blocks.chunks(summed).zip(others.chunks(summed)).map(sum).sum();
    whole + i64::from(products(rest, other_rest))
}

/// The sum of the entries that the bytes of a code select from their tables.
#[inline]
fn looked_up(code: &[u8], tables: &[[u16; 256]]) -> u32 {
    let word = |(bytes, tables): (&[u8; 8], &[[u16; 256]; 8])| -> u32 {
        bytes.iter().zip(tables).map(|(byte, table)| u32::from(table[usize::from(*byte)])).sum()
    };
    code.as_chunks().0.iter().zip(tables.as_chunks().0).map(word).sum()
}
