//! The constructors, functions and methods of Python's module `datetime`. Local time is UTC.

use std::rc::Rc;

use super::months::Relative;
use super::time::{Time, length_of, seconds, too_long};
use super::zones::{Zone, is_folded};
use super::{
    DAY, DateTime, HOUR, SECOND, calendar, local, offset_out_of_range, plus, strftime, strptime,
};
use crate::query::eval::Context;
use crate::query::eval::arguments::{Given, argument_kind, index_of};
use crate::query::eval::exception::{Eval, EvalError, raised, refused, type_error, value_error};
use crate::query::eval::number::whole;
use crate::query::eval::object::integer::Integer;
use crate::query::eval::object::repr::quote;
use crate::query::eval::object::{Builtin, Method, Object, Text, Type};

/// The memory of one value, in bytes.
pub(crate) const TIME_BYTES: u64 = 128;

/// The parameters of `datetime(...)`.
pub(crate) const PARTS: [&str; 9] =
    ["year", "month", "day", "hour", "minute", "second", "microsecond", "tzinfo", "fold"];

/// The parameters of `timedelta(...)`.
const UNITS: [&str; 7] =
    ["days", "seconds", "microseconds", "milliseconds", "minutes", "hours", "weeks"];

/// A time zone, as an argument has it.
#[derive(Clone, Copy)]
enum TzInfo {
    /// Microseconds east of UTC.
    Fixed(i64),
    Named(Zone),
}

impl TzInfo {
    /// The time in this zone at a time in UTC, which has no offset.
    fn at_instant(self, utc: &DateTime) -> Eval<DateTime> {
        match self {
            TzInfo::Fixed(east) => Ok(DateTime { offset: Some(east), ..plus(utc, east.into())? }),
            TzInfo::Named(zone) => zone.at_instant(utc),
        }
    }
}

impl<'a> Context<'a> {
    /// Calls `datetime`, `date`, `timedelta`, `timezone`, `ZoneInfo` or `relativedelta`.
    pub(in crate::query::eval) fn construct_time(
        &mut self,
        kind: Type,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        self.meter.allocate(TIME_BYTES)?;
        let start = DateTime::at_day(0);
        Ok(Object::from(match kind {
            Type::DateTime => {
                let parts = given.named("function", PARTS, 0).map_err(unnamed)?;
                Time::DateTime(with_parts(start, &parts, 3)?)
            }
            Type::Date => {
                let parts = given.named("function", ["year", "month", "day"], 0);
                Time::Date(with_parts(start, &parts.map_err(unnamed)?, 3)?)
            }
            Type::TimeDelta => delta(&given.named("__new__", UNITS, 0)?)?,
            Type::RelativeDelta => Time::Relative(Relative::of(given)?),
            Type::ZoneInfo => {
                let [key] = given.named("ZoneInfo", ["key"], 1)?;
                let key = key.unwrap_or(Object::None);
                Time::NamedZone(Zone::named(text_of(&key, "ZoneInfo() argument 1")?)?)
            }
            _ => zone(given)?,
        }))
    }

    /// Calls a function of the types `datetime` and `date`.
    pub(in crate::query::eval) fn time_function(
        &mut self,
        function: Builtin,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = function.name();
        if matches!(function, Builtin::FromIsoFormat | Builtin::DateFromIsoFormat) {
            return self.read_iso(function, &given.one(name)?);
        }

        self.meter.allocate(TIME_BYTES)?;
        Ok(Object::from(match function {
            Builtin::FromTimestamp => {
                let [seconds, zone] = given.named("fromtimestamp", ["timestamp", "tz"], 1)?;
                let zone = tzinfo(zone.as_ref())?;
                let utc = at_timestamp(&seconds.unwrap_or(Object::None), f64::round_ties_even)?;
                Time::DateTime(match zone {
                    Some(zone) => zone.at_instant(&utc)?,
                    None => local(utc)?,
                })
            }
            Builtin::UtcFromTimestamp => {
                let [seconds] = exactly(given, "utcfromtimestamp")?;
                Time::DateTime(at_timestamp(&seconds, f64::round_ties_even)?)
            }
            Builtin::DateFromTimestamp => {
                Time::Date(at_timestamp(&given.one(name)?, f64::floor)?.date())
            }
            _ => {
                let [text, format] = exactly(given, "strptime")?;
                let text = text_of(&text, "strptime() argument 1")?;
                let format = text_of(&format, "strptime() argument 2")?;
                Time::DateTime(valid(strptime::read(text, format, self.meter)?)?)
            }
        }))
    }

    fn read_iso(&mut self, function: Builtin, argument: &Object<'a>) -> Eval<Object<'a>> {
        let Object::Str(text) = argument else {
            return Err(argument.type_error("fromisoformat: argument must be str"));
        };
        self.meter.sweep(text.len())?;
        let is_date = function == Builtin::DateFromIsoFormat;
        let time = if is_date { super::reader::read_date(text) } else { DateTime::parse(text) };
        let Some(time) = time else {
            let mut message = "Invalid isoformat string: ".to_owned();
            quote(text, &mut message, self.meter)?;
            return Err(value_error(message));
        };
        Ok(valid(time).map(if is_date { Time::Date } else { Time::DateTime })?.into())
    }

    /// Calls a method that belongs to the type of `receiver`.
    pub(in crate::query::eval) fn time_method(
        &mut self,
        receiver: &Time,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let (Time::DateTime(time) | Time::Date(time)) = receiver else {
            no_arguments(&given, receiver, method)?;
            return seconds(receiver.key().1).map(Object::Float);
        };
        let is_date = matches!(receiver, Time::Date(_));

        // The steps of `isoformat()` are a part of the on-disk format.
        if method == Method::IsoFormat && !is_date {
            let given =
                if self.meter.has_earlier_times() { Given::positional(vec![]) } else { given };
            return isoformat(time, given).map(Object::str);
        }
        self.meter.allocate(TIME_BYTES)?;

        match method {
            Method::Replace if is_date => {
                let parts = given.named("replace", ["year", "month", "day"], 0)?;
                Ok(Time::Date(with_parts(time.clone(), &parts, 0)?).into())
            }
            Method::Replace => {
                let parts = given.named("replace", PARTS, 0)?;
                Ok(Time::DateTime(with_parts(time.clone(), &parts, 0)?).into())
            }
            Method::StrFTime => {
                let format = given.named("strftime", ["format"], 1)?;
                let [format] = format.map(|format| format.unwrap_or(Object::None));
                let format = text_of(&format, "strftime() argument 1")?;
                strftime::write(time, format, self.meter).map(Object::str)
            }
            Method::AsTimeZone => {
                let [zone] = given.named("astimezone", ["tz"], 0)?;
                let zone = tzinfo(zone.as_ref())?.unwrap_or(TzInfo::Fixed(0));
                let from = time.offset.map_or_else(|| local(time.clone()).map(|_| 0), Ok)?;
                // Python leaves a time in its own zone alone, even if the clocks never show it.
                if matches!(zone, TzInfo::Named(zone) if Zone::of(time) == Some(zone)) {
                    return Ok(receiver.clone().into());
                }
                let utc = plus(&DateTime { offset: None, zone: None, ..*time }, (-from).into())?;
                Ok(Time::DateTime(zone.at_instant(&utc)?).into())
            }
            _ => {
                no_arguments(&given, receiver, method)?;
                self.part_of(receiver, time, method)
            }
        }
    }

    /// Calls a method without arguments. `time` is that of `receiver`.
    fn part_of(&mut self, receiver: &Time, time: &DateTime, method: Method) -> Eval<Object<'a>> {
        let int = |number: i64| Object::Int(number.into());
        let since_1970 = time.moment() - DAY * calendar::number([1_970, 1, 1]);
        Ok(match method {
            Method::Weekday => int(time.weekday()),
            Method::IsoWeekday => int(time.weekday() + 1),
            Method::ToOrdinal => int(time.day_number() - calendar::number([1, 1, 1]) + 1),
            Method::Date => Time::Date(time.date()).into(),
            Method::UtcOffset => {
                time.offset.map_or(Object::None, |east| Time::Delta(east.into()).into())
            }
            Method::Timestamp if time.has_offset() => Object::Float(seconds(since_1970.into())?),
            Method::Timestamp => {
                let fraction = local(time.clone())?.microsecond as f64 / 1e6;
                Object::Float(since_1970.div_euclid(SECOND) as f64 + fraction)
            }
            Method::IsoCalendar => {
                let (year, week) = time.iso_week();
                let parts = Rc::new(vec![int(year), int(week), int(time.weekday() + 1)]);
                self.weeks.push(Rc::clone(&parts));
                Object::Tuple(parts)
            }
            _ => Object::str(receiver.text()),
        })
    }

    /// The attribute of a tuple that `isocalendar()` has returned.
    pub(in crate::query::eval) fn part_of_week(
        &self,
        tuple: &Rc<Vec<Object<'a>>>,
        name: &str,
    ) -> Eval<Option<Object<'a>>> {
        let at = ["year", "week", "weekday"].iter().position(|part| *part == name);
        let later = self.weeks.iter().rev().take_while(|week| !Rc::ptr_eq(week, tuple)).count();
        self.meter.charge(later as u64 / 16)?;
        Ok(at.filter(|_| later < self.weeks.len()).map(|at| tuple[at].clone()))
    }
}

/// CPython does not name `datetime` and `date` in errors about their arguments.
fn unnamed(error: EvalError) -> EvalError {
    let EvalError::Raised(raised) = error else { return error };
    let message = raised.message.replace("for function()", "for this function");
    let message = message.replace("this function given", "function given");
    type_error(message.replace("function()", "function"))
}

fn no_arguments(given: &Given<'_>, receiver: &Time, method: Method) -> Eval<()> {
    let count = given.by_position.len();
    if count == 0 && given.by_name.is_empty() {
        return Ok(());
    }
    let owner = if method.belongs_to(Type::Date) { Type::Date } else { receiver.kind() };
    let name = format!("{}.{}", owner.name().trim_start_matches("datetime."), method.name());
    given.no_names(&name)?;
    Err(type_error(format!("{name}() takes no arguments ({count} given)")))
}

/// Exactly `N` arguments by position.
fn exactly<'a, const N: usize>(given: Given<'a>, function: &str) -> Eval<[Object<'a>; N]> {
    given.no_names(format_args!("datetime.{function}"))?;
    let (count, plural) = (given.by_position.len(), if N == 1 { "" } else { "s" });
    given.by_position.try_into().map_err(|_| {
        type_error(format!("{function}() takes exactly {N} argument{plural} ({count} given)"))
    })
}

fn text_of<'t, 'a>(argument: &'t Object<'a>, what: &str) -> Eval<&'t Text<'a>> {
    match argument {
        Object::Str(text) => Ok(text),
        other => Err(other.type_error(format!("{what} must be str, not {}", argument_kind(other)))),
    }
}

fn valid(time: DateTime) -> Eval<DateTime> {
    time.out_of_range().map_or(Ok(time), |message| Err(value_error(message)))
}

/// `time` with the [`PARTS`] that are given. The first `required` have to be.
fn with_parts(mut time: DateTime, parts: &[Option<Object<'_>>], required: usize) -> Eval<DateTime> {
    let was_folded = is_folded(&time);
    let DateTime { year, month, day, hour, minute, second, microsecond, .. } = &mut time;
    let places = [year, month, day, hour, minute, second, microsecond];
    for (at, (place, part)) in places.into_iter().zip(parts).enumerate() {
        let Some(part) = part else {
            if at < required {
                let (name, at) = (PARTS[at], at + 1);
                let message = format!("function missing required argument '{name}' (pos {at})");
                return Err(type_error(message));
            }
            continue;
        };
        *place = index_of(part)?;
        let wrong = match *place {
            i64::MIN | i64::MAX => "Python int too large to convert to C long",
            number if number > i32::MAX.into() => "signed integer is greater than maximum",
            number if number < i32::MIN.into() => "signed integer is less than minimum",
            _ => continue,
        };
        return Err(raised("OverflowError", wrong));
    }

    let time = valid(time)?;
    let zone = match parts.get(7) {
        Some(Some(zone)) => tzinfo(Some(zone))?,
        _ => Zone::of(&time).map(TzInfo::Named).or(time.offset.map(TzInfo::Fixed)),
    };
    match (zone, parts.get(8).and_then(Option::as_ref)) {
        (Some(TzInfo::Named(zone)), fold) => match fold.map_or(Ok(was_folded.into()), index_of)? {
            fold @ (0 | 1) => Ok(zone.at_clock(&time, fold == 1)),
            _ => Err(value_error("fold must be either 0 or 1")),
        },
        (_, Some(_)) => Err(refused("'fold' is not supported: fixed offsets repeat no hour")),
        (Some(TzInfo::Fixed(east)), _) => Ok(DateTime { offset: Some(east), zone: None, ..time }),
        (None, _) => Ok(DateTime { offset: None, zone: None, ..time }),
    }
}

/// The zone of an argument that is a `timezone`, a `ZoneInfo` or `None`.
fn tzinfo(zone: Option<&Object<'_>>) -> Eval<Option<TzInfo>> {
    match zone.map(|zone| (zone, zone.time())) {
        None | Some((Object::None, _)) => Ok(None),
        Some((_, Some(Time::Zone(east)))) => Ok(Some(TzInfo::Fixed(*east))),
        Some((_, Some(Time::NamedZone(zone)))) => Ok(Some(TzInfo::Named(*zone))),
        Some((other, _)) => Err(type_error(format!(
            "tzinfo argument must be None or of a tzinfo subclass, not type '{}'",
            other.type_name()
        ))),
    }
}

fn zone(given: Given<'_>) -> Eval<Time> {
    let [offset, name] = given.named("timezone", ["offset", "name"], 1)?;
    let offset = offset.unwrap_or(Object::None);
    let Some(east) = length_of(&offset) else {
        let kind = argument_kind(&offset);
        let message = format!("timezone() argument 1 must be datetime.timedelta, not {kind}");
        return Err(type_error(message));
    };
    if name.is_some() {
        return Err(refused("names of time zones are not supported here; write ZoneInfo(name)"));
    }
    offset_out_of_range(east).map_or(Ok(Time::Zone(east as i64)), |it| Err(value_error(it)))
}

/// The sum of the [`UNITS`] that are given. Fractions are added in the order of CPython, and
/// rounded once, to even.
fn delta(amounts: &[Option<Object<'_>>; 7]) -> Eval<Time> {
    let integer = |value: &Object<'_>| Integer::of(value).map_or(0, |it| it.clamped());
    let (mut sum, mut fractions) = (0_i128, 0.0);
    let units = [(2, 1), (3, 1_000), (1, SECOND), (4, 60 * SECOND), (5, HOUR), (0, DAY)];
    for (at, unit) in units.into_iter().chain([(6, 7 * DAY)]) {
        let (count, fraction) = match &amounts[at] {
            None => continue,
            Some(Object::Float(count)) => (integer(&whole(*count)?), count.fract() * unit as f64),
            Some(count) if Integer::of(count).is_some() => (integer(count), 0.0),
            Some(other) => {
                let (unit, kind) = (UNITS[at], other.type_name());
                let message = format!("unsupported type for timedelta {unit} component: {kind}");
                return Err(other.type_error(message));
            }
        };
        let length = count.saturating_mul(unit.into()).saturating_add(fraction as i128);
        if length.unsigned_abs() >> 120 > 0 {
            return Err(too_long());
        }
        sum += length;
        fractions += fraction.fract();
    }
    let odd = sum & 1;
    let is_half = (fractions.round() - fractions).abs() == 0.5;
    let rounded = if is_half {
        (fractions + odd as f64).round_ties_even() as i128 - odd
    } else {
        fractions.round() as i128
    };
    Time::delta(sum + rounded)
}

/// The time in UTC, without an offset, at this number of seconds since 1970.
fn at_timestamp(seconds: &Object<'_>, round: fn(f64) -> f64) -> Eval<DateTime> {
    let (seconds, microseconds) = match seconds {
        Object::Float(value) if value.is_nan() => {
            return Err(value_error("Invalid value NaN (not a number)"));
        }
        Object::Float(value) => (*value as i64, round(value.fract() * 1e6) as i64),
        other => (index_of(other)?, 0),
    };
    if seconds == i64::MAX || seconds == i64::MIN {
        return Err(raised("OverflowError", "timestamp out of range for platform time_t"));
    }

    let seconds = seconds + microseconds.div_euclid(SECOND);
    let day = seconds.div_euclid(DAY / SECOND) + calendar::number([1_970, 1, 1]);
    let date = DateTime::at_day(day);
    if i32::try_from(date.year - 1_900).is_err() {
        return Err(raised("OSError", "[Errno 75] Value too large for defined data type"));
    }
    let of_day = SECOND * seconds.rem_euclid(DAY / SECOND) + microseconds.rem_euclid(SECOND);
    plus(&valid(date)?, of_day.into())
}

/// `isoformat(sep, timespec)`.
fn isoformat(time: &DateTime, given: Given<'_>) -> Eval<String> {
    let [separator, precision] = given.named("isoformat", ["sep", "timespec"], 0)?;
    let separator = match &separator {
        None => "T",
        Some(Object::Str(text)) if text.len() <= 4 && text.chars_count() == 1 => text,
        Some(other) => {
            let kind = argument_kind(other);
            let message = format!("isoformat() argument 1 must be a unicode character, not {kind}");
            return Err(type_error(message));
        }
    };
    let precision = precision.as_ref().map(|it| text_of(it, "isoformat() argument 2"));
    let digits = match precision.transpose()?.map_or("auto", |text| text) {
        "hours" => 2,
        "minutes" => 5,
        "auto" if time.microsecond == 0 => 8,
        "seconds" => 8,
        "milliseconds" => 12,
        "auto" | "microseconds" => 15,
        _ => return Err(value_error("Unknown timespec value")),
    };
    Ok(time.written(separator, digits))
}
