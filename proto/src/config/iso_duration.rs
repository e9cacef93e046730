//! ISO-8601 durations in the format of Java's `Duration`, without signs: `PnDTnHnMnS`.
//!
//! jiff could parse them, but would make the default build about 3% longer. It also accepts years, months and
//! weeks, which Java rejects.

use std::fmt;
use std::time::Duration;

/// A unit of a duration.
#[derive(Clone, Copy, PartialEq)]
struct Unit {
    /// The designator that follows the number.
    letter: char,
    seconds: u64,
}

const DAY: Unit = Unit { letter: 'D', seconds: 24 * 3600 };
const HOUR: Unit = Unit { letter: 'H', seconds: 3600 };
const MINUTE: Unit = Unit { letter: 'M', seconds: 60 };
const SECOND: Unit = Unit { letter: 'S', seconds: 1 };

/// The units before the `T`.
const DATE_UNITS: &[Unit] = &[DAY];
/// The units after the `T`, in the order that Java's `Duration.parse` requires.
const TIME_UNITS: &[Unit] = &[HOUR, MINUTE, SECOND];

/// A fraction of a second is a number of nanoseconds.
const FRACTION_DIGITS: usize = 9;

/// Parses a duration in the format of Java's `Duration`: `PnDTnHnMnS`, without signs and in any letter case.
/// Seconds may have up to 9 fractional digits, after a point or a comma.
///
/// # Errors
/// Returns a message with the reason and an example of a valid duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    parse_upper_case(&text.to_ascii_uppercase())
        .map_err(|why| format!("{text:?} is not a duration like PT6H or P1DT2H30M: {why}"))
}

fn parse_upper_case(text: &str) -> Result<Duration, String> {
    let fields = text.strip_prefix('P').ok_or("it does not begin with P")?;
    let (date_fields, time_fields) = fields.split_once('T').unwrap_or((fields, ""));

    let has_empty_time = fields.contains('T') && time_fields.is_empty();
    if fields.is_empty() || has_empty_time {
        return Err("a number is missing".to_owned());
    }

    let date = sum_fields(date_fields, DATE_UNITS)?;
    let time = sum_fields(time_fields, TIME_UNITS)?;

    date.checked_add(time).ok_or_else(|| "it is too long".to_owned())
}

/// Sums fields such as `2H30M`. Each unit may occur once, in the order of `units`.
fn sum_fields(mut text: &str, units: &[Unit]) -> Result<Duration, String> {
    let mut sum = Duration::ZERO;
    let mut later_units = units.iter();

    while !text.is_empty() {
        let Some((position, letter)) = text.char_indices().find(|(_, c)| c.is_ascii_alphabetic()) else {
            return Err(format!("{text:?} has no unit"));
        };
        let number = &text[..position];
        text = &text[position + 1..];

        let Some(unit) = later_units.find(|unit| unit.letter == letter) else {
            return Err(format!("misplaced {letter}"));
        };
        let new_sum = parse_field(number, *unit).and_then(|field| sum.checked_add(field));
        sum = new_sum.ok_or_else(|| format!("invalid number {number:?}"))?;
    }

    Ok(sum)
}

/// The length of `number` units, or `None` if the number is invalid. Only seconds may have a fraction.
fn parse_field(number: &str, unit: Unit) -> Option<Duration> {
    let (whole, fraction) = match number.split_once(['.', ',']) {
        Some((whole, fraction)) if unit == SECOND && !whole.is_empty() => (whole, fraction),
        Some(_) => return None,
        None => (number, ""),
    };

    let has_only_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    if !has_only_digits || fraction.len() > FRACTION_DIGITS {
        return None;
    }

    let count: u64 = whole.parse().ok()?;
    let seconds = count.checked_mul(unit.seconds)?;
    let nanos = format!("{fraction:0<FRACTION_DIGITS$}").parse().ok()?;

    Some(Duration::new(seconds, nanos))
}

/// Shows a duration in the form that [`parse`] reads. Fields of zero are omitted, except in `PT0S`.
pub(super) struct Iso(pub(super) Duration);

impl fmt::Display for Iso {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_zero() {
            return f.write_str("PT0S");
        }
        let mut seconds = self.0.as_secs();
        let nanos = self.0.subsec_nanos();

        f.write_str("P")?;
        seconds = write_field(f, seconds, DAY)?;
        if seconds == 0 && nanos == 0 {
            return Ok(());
        }

        f.write_str("T")?;
        seconds = write_field(f, seconds, HOUR)?;
        seconds = write_field(f, seconds, MINUTE)?;
        if nanos > 0 {
            let fraction = format!("{nanos:0FRACTION_DIGITS$}");
            write!(f, "{seconds}.{}S", fraction.trim_end_matches('0'))?;
        } else if seconds > 0 {
            write!(f, "{seconds}S")?;
        }

        Ok(())
    }
}

/// Writes the number of whole units in `seconds`, unless it is zero. Returns the remaining seconds.
fn write_field(f: &mut fmt::Formatter<'_>, seconds: u64, unit: Unit) -> Result<u64, fmt::Error> {
    if seconds >= unit.seconds {
        write!(f, "{}{}", seconds / unit.seconds, unit.letter)?;
    }

    Ok(seconds % unit.seconds)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn javas_durations_are_read() {
        for (text, seconds) in [
            ("PT0S", 0.0),
            ("PT20.345S", 20.345),
            ("PT0,5S", 0.5),
            ("PT15M", 900.0),
            ("PT10H", 36_000.0),
            ("P2D", 172_800.0),
            ("P2DT3H4M", 183_840.0),
            ("pt1h", 3600.0),
            ("PT90M", 5400.0),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_secs_f64(seconds)), "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        let incomplete = ["", "P", "PT", "1H", "PT1", "P1DT", "PT.5S", "PTS"];
        let misplaced = ["P1H", "PT1D", "PT1M1H", "PT1H1H", "PT1T1S", "PT1H ", "PTÄS"];
        let unsupported = ["PT-1H", "-PT1H", "PT+1H", "P1Y", "P1W", "P1M", "PT1.5H"];
        let too_long = ["PT1.1234567890S", "PT99999999999999999999S", "P999999999999999999D"];
        for text in [&incomplete[..], &misplaced, &unsupported, &too_long].concat() {
            let why = parse(text).expect_err(text);
            assert!(why.contains("is not a duration like PT6H"), "{why}");
        }
    }

    proptest! {
        #[test]
        fn durations_round_trip(seconds in any::<u64>(), nanos in 0_u32..1_000_000_000, exact in any::<bool>()) {
            let duration = Duration::new(seconds, if exact { 0 } else { nanos });
            prop_assert_eq!(parse(&Iso(duration).to_string()), Ok(duration));
        }

        #[test]
        fn no_text_makes_it_panic(text in "[PTDHMS0-9.,+-]{0,12}|.{0,6}") {
            let _ = parse(&text);
        }
    }
}
