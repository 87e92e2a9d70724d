//! Python's module `math`.
//!
//! Logarithms, powers and trigonometry come from the system's library, as in CPython, so their last
//! digits may differ between machines ([`Builtin::depends_on_machine`]). The other functions use
//! only operations whose results IEEE 754 defines exactly.

use std::f64::consts;

use num_bigint::BigInt;
use num_integer::Integer as _;
use num_traits::Signed;

use super::Context;
use super::arguments::{Given, index_of};
use super::exception::{Eval, EvalError, raised, type_error, value_error};
use super::number::{floats, to_float, whole};
use super::object::integer::{Integer, from_big, true_quotient, work};
use super::object::{Builtin, Object};
use crate::query::syntax::ast::Binary;

/// The steps for one call of the system's library.
const CALL_STEPS: u64 = 4;

/// The constant with a name such as `math.pi`.
pub(super) fn constant(name: &str) -> Option<f64> {
    Some(match name {
        "math.pi" => consts::PI,
        "math.tau" => consts::TAU,
        "math.e" => consts::E,
        "math.inf" => f64::INFINITY,
        "math.nan" => f64::NAN,
        _ => return None,
    })
}

impl<'a> Context<'a> {
    pub(super) fn math(&mut self, function: Builtin, given: Given<'a>) -> Eval<Object<'a>> {
        self.meter.charge(CALL_STEPS)?;
        let name = function.name();
        let short = name.trim_start_matches("math.");
        if function != Builtin::IsClose && function != Builtin::Log {
            given.no_names(name)?;
        }
        let pair = |given: Given<'a>| {
            given.up_to::<2>(short, 2).map(|pair| pair.map(|it| it.unwrap_or(Object::None)))
        };

        Ok(Object::Float(match function {
            Builtin::Floor | Builtin::Ceil | Builtin::Trunc => {
                return rounded(function, &given.one(name)?);
            }
            Builtin::IsNan => return Ok(Object::Bool(real(&given.one(name)?)?.is_nan())),
            Builtin::IsInf => return Ok(Object::Bool(real(&given.one(name)?)?.is_infinite())),
            Builtin::IsFinite => return Ok(Object::Bool(real(&given.one(name)?)?.is_finite())),
            Builtin::IsClose => return is_close(given).map(Object::Bool),
            Builtin::Gcd | Builtin::Lcm => return self.common_factor(function, &given.by_position),
            Builtin::Log => {
                given.no_names("log")?;
                match &given.by_position[..] {
                    [value] => logarithm(value, f64::ln)?,
                    [value, base] => {
                        let value = logarithm(value, f64::ln)?;
                        return floats(Binary::Divide, value, logarithm(base, f64::ln)?);
                    }
                    _ => return Err(type_error("math.log requires 1 to 2 arguments")),
                }
            }
            Builtin::Log2 => logarithm(&given.one(name)?, f64::log2)?,
            Builtin::Log10 => logarithm(&given.one(name)?, f64::log10)?,
            Builtin::Pow | Builtin::Atan2 | Builtin::CopySign | Builtin::FMod => {
                let [a, b] = pair(given)?;
                of_two(function, real(&a)?, real(&b)?)?
            }
            Builtin::Hypot => {
                self.meter.charge(CALL_STEPS * given.by_position.len() as u64)?;
                norm(&given.by_position.iter().map(real).collect::<Eval<Vec<_>>>()?)
            }
            Builtin::Dist => {
                let [a, b] = pair(given)?;
                let (a, b) = (self.collect(&a)?, self.collect(&b)?);
                if a.len() != b.len() {
                    return Err(value_error("both points must have the same number of dimensions"));
                }
                self.meter.charge(CALL_STEPS * a.len() as u64)?;
                let differences = a.iter().zip(&b).map(|(a, b)| Ok(real(a)? - real(b)?));
                norm(&differences.collect::<Eval<Vec<_>>>()?)
            }
            Builtin::FSum => self.exact_sum(&given.one(name)?)?,
            _ => of_one(function, real(&given.one(name)?)?)?,
        }))
    }

    /// `gcd` and `lcm`.
    fn common_factor(&mut self, function: Builtin, numbers: &[Object<'a>]) -> Eval<Object<'a>> {
        let mut result = BigInt::from(u8::from(function == Builtin::Lcm));
        for number in numbers {
            index_of(number)?;
            let number = Integer::of(number).map_or_default(|it| it.big().abs());
            // Each step of the algorithm removes about one bit.
            let bits = result.bits().max(number.bits());
            self.meter.charge(2 * bits + 16 * work(bits, bits))?;
            let divisor = result.gcd(&number);
            let is_multiple = function == Builtin::Lcm && divisor.is_positive();
            result = if is_multiple { &result * &(&number / &divisor) } else { divisor };
            from_big(result.clone())?;
        }
        from_big(result)
    }

    /// `fsum`. It keeps the sum as floats without common digits, the smallest first (Shewchuk).
    fn exact_sum(&mut self, source: &Object<'a>) -> Eval<f64> {
        let mut parts: Vec<f64> = Vec::new();
        let (mut special, mut infinite) = (0.0, 0.0_f64);
        let iterator = self.iterator(source)?;
        while let Some(item) = self.next(&iterator)? {
            self.meter.charge(1 + parts.len() as u64)?;
            let mut sum = real(&item)?;
            if !sum.is_finite() {
                special += sum;
                infinite += if sum.is_nan() { 0.0 } else { sum };
                parts.clear();
                continue;
            }
            parts.retain_mut(|part| {
                let (large, small) =
                    if sum.abs() < part.abs() { (*part, sum) } else { (sum, *part) };
                sum = large + small;
                *part = small - (sum - large);
                *part != 0.0
            });
            if !sum.is_finite() {
                return Err(raised("OverflowError", "intermediate overflow in fsum"));
            }
            parts.extend((sum != 0.0).then_some(sum));
        }
        if infinite.is_nan() {
            return Err(value_error("-inf + inf in fsum"));
        }
        if special != 0.0 {
            return Ok(special);
        }

        let (mut sum, mut lost) = (parts.pop().unwrap_or(0.0), 0.0);
        while lost == 0.0
            && let Some(part) = parts.pop()
        {
            lost = part - ((sum + part) - sum);
            sum += part;
        }
        // If exactly half of the last digit was lost, the next part decides how to round.
        let is_further = parts.last().is_some_and(|next| (*next < 0.0) == (lost < 0.0));
        let is_half = (sum + 2.0 * lost) - sum == 2.0 * lost;
        Ok(if is_further && is_half { sum + 2.0 * lost } else { sum })
    }
}

fn real(value: &Object<'_>) -> Eval<f64> {
    to_float(value).unwrap_or_else(|| {
        Err(value.type_error(format!("must be real number, not {}", value.type_name())))
    })
}

fn domain_error() -> EvalError {
    value_error("math domain error")
}

/// The result of a function of the system's library, or its error. An infinity is an overflow
/// unless the function has a pole there.
fn checked(result: f64, arguments: &[f64], is_pole: bool) -> Eval<f64> {
    if result.is_nan() && !arguments.iter().any(|it| it.is_nan()) {
        return Err(domain_error());
    }
    if result.is_infinite() && arguments.iter().all(|it| it.is_finite()) {
        let overflow = || raised("OverflowError", "math range error");
        return Err(if is_pole { domain_error() } else { overflow() });
    }
    Ok(result)
}

fn of_one(function: Builtin, x: f64) -> Eval<f64> {
    let result = match function {
        Builtin::Radians => return Ok(x * (consts::PI / 180.0)),
        Builtin::Degrees => return Ok(x * (180.0 / consts::PI)),
        Builtin::Sqrt => x.sqrt(),
        Builtin::Exp => x.exp(),
        Builtin::Log1p => x.ln_1p(),
        Builtin::Sin => x.sin(),
        Builtin::Cos => x.cos(),
        Builtin::Tan => x.tan(),
        Builtin::Asin => x.asin(),
        Builtin::Acos => x.acos(),
        Builtin::Atan => x.atan(),
        Builtin::Tanh => x.tanh(),
        _ => x.abs(),
    };
    checked(result, &[x], function == Builtin::Log1p)
}

fn of_two(function: Builtin, a: f64, b: f64) -> Eval<f64> {
    let result = match function {
        Builtin::Pow => a.powf(b),
        Builtin::Atan2 => a.atan2(b),
        Builtin::FMod => a % b,
        // The sign of a NaN that an operation returns differs between processors.
        _ => a.copysign(if b.is_nan() { 1.0 } else { b }),
    };
    checked(result, &[a, b], a == 0.0)
}

/// `floor`, `ceil` and `trunc`.
fn rounded<'a>(function: Builtin, value: &Object<'a>) -> Eval<Object<'a>> {
    match (function, Integer::of(value)) {
        (_, Some(integer)) => from_big(integer.big().into_owned()),
        (Builtin::Floor, _) => whole(real(value)?.floor()),
        (Builtin::Ceil, _) => whole(real(value)?.ceil()),
        _ => whole(real(value).map_err(|_| {
            value.type_error(format!("type {} doesn't define __trunc__ method", value.type_name()))
        })?),
    }
}

/// A logarithm, also of an integer that is larger than all floats.
fn logarithm(value: &Object<'_>, log: fn(f64) -> f64) -> Eval<f64> {
    match (real(value), Integer::of(value)) {
        (Ok(x), _) => checked(log(x), &[x], true),
        (Err(_), Some(integer)) if integer.is_negative() => Err(domain_error()),
        (Err(_), Some(integer)) => {
            let power = BigInt::from(1) << integer.bits();
            let fraction = true_quotient(&integer, &Integer::Big(&power))?;
            Ok(log(fraction) + log(2.0) * integer.bits() as f64)
        }
        (Err(error), None) => Err(error),
    }
}

fn is_close(given: Given<'_>) -> Eval<bool> {
    let count = given.by_position.len();
    let arguments = given.named("isclose", ["a", "b", "rel_tol", "abs_tol"], 2)?;
    if count > 2 {
        let message = format!("isclose() takes exactly 2 positional arguments ({count} given)");
        return Err(type_error(message));
    }
    let mut numbers = [0.0, 0.0, 1e-9, 0.0];
    for (number, argument) in numbers.iter_mut().zip(&arguments) {
        *number = argument.as_ref().map_or(Ok(*number), real)?;
    }
    let [a, b, relative, absolute] = numbers;
    if relative < 0.0 || absolute < 0.0 {
        return Err(value_error("tolerances must be non-negative"));
    }
    let tolerances = [(relative * a).abs(), (relative * b).abs(), absolute];
    let is_near = tolerances.iter().any(|tolerance| (a - b).abs() <= *tolerance);
    Ok(a == b || a.is_finite() && b.is_finite() && is_near)
}

/// The length of a vector, with the rounding of CPython: the squares are split into parts that a
/// float holds exactly, and one step of Newton's method corrects the root.
fn norm(vector: &[f64]) -> f64 {
    let largest = vector.iter().fold(0.0, |largest, x| x.abs().max(largest));
    if largest.is_finite() && vector.iter().any(|x| x.is_nan()) {
        return f64::NAN;
    }
    if largest.is_infinite() || largest == 0.0 || vector.len() == 1 {
        return largest;
    }

    // A power of two that brings the largest to at most 2, in two factors that are both normal.
    let exponent = 1_022 - (largest.to_bits() >> 52) as i64;
    let power = |exponent: i64| f64::from_bits(((1_023 + exponent) as u64) << 52);
    let factors = [power(exponent / 2), power(exponent - exponent / 2)];

    // Beginning at 1 keeps the sum larger than what is added to it.
    let (mut sum, mut lost) = (1.0, [0.0; 3]);
    let mut add_square = |x: f64, sign: f64| {
        let split = x * 134_217_729.0;
        let high = split - (split - x);
        let low = x - high;
        for (lost, part) in lost.iter_mut().zip([high * high, 2.0 * high * low, low * low]) {
            let before = sum;
            sum += sign * part;
            *lost += (before - sum) + sign * part;
        }
        sum - 1.0 + (lost[0] + lost[1] + lost[2])
    };
    let scaled = vector.iter().map(|x| x.abs() * factors[0] * factors[1]);
    let root = scaled.fold(0.0, |_, x| add_square(x, 1.0)).sqrt();
    (root + add_square(root, -1.0) / (2.0 * root)) / factors[0] / factors[1]
}
