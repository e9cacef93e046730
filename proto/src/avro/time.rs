//! Converts Avro's dates and times to ISO 8601 text and back, which is the serde form of Rust's time crates.

use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, civil};

use super::error::{Error, Result};

const EPOCH: civil::DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);
const NANO: i128 = 1;
const MICRO: i128 = 1_000;
const MILLI: i128 = 1_000_000;
pub(super) const SECOND: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * SECOND;

/// A type whose number counts units of time.
#[derive(PartialEq)]
pub(super) struct Time {
    /// The `logicalType`, or Debezium's `connect.name`.
    pub(super) name: &'static str,
    /// `int` or `long`.
    base: &'static str,
    pub(super) meaning: Meaning,
    /// In nanoseconds.
    pub(super) unit: i128,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Meaning {
    Date,
    TimeOfDay,
    Instant,
    /// A date and a time without a zone.
    Local,
}

/// The dates and times of "Logical Types" in the Avro specification.
pub(super) static STANDARD: [Time; 9] = [
    Time::new("date", "int", Meaning::Date, DAY),
    Time::new("time-millis", "int", Meaning::TimeOfDay, MILLI),
    Time::new("time-micros", "long", Meaning::TimeOfDay, MICRO),
    Time::new("timestamp-millis", "long", Meaning::Instant, MILLI),
    Time::new("timestamp-micros", "long", Meaning::Instant, MICRO),
    Time::new("timestamp-nanos", "long", Meaning::Instant, NANO),
    Time::new("local-timestamp-millis", "long", Meaning::Local, MILLI),
    Time::new("local-timestamp-micros", "long", Meaning::Local, MICRO),
    Time::new("local-timestamp-nanos", "long", Meaning::Local, NANO),
];

/// Debezium's dates and times. By default they have no logical type, so `connect.name` identifies them.
pub(super) static DEBEZIUM: [Time; 7] = [
    Time::new("io.debezium.time.Date", "int", Meaning::Date, DAY),
    Time::new("io.debezium.time.Time", "int", Meaning::TimeOfDay, MILLI),
    Time::new("io.debezium.time.MicroTime", "long", Meaning::TimeOfDay, MICRO),
    Time::new("io.debezium.time.NanoTime", "long", Meaning::TimeOfDay, NANO),
    Time::new("io.debezium.time.Timestamp", "long", Meaning::Local, MILLI),
    Time::new("io.debezium.time.MicroTimestamp", "long", Meaning::Local, MICRO),
    Time::new("io.debezium.time.NanoTimestamp", "long", Meaning::Local, NANO),
];

impl Time {
    const fn new(name: &'static str, base: &'static str, meaning: Meaning, unit: i128) -> Self {
        Self { name, base, meaning, unit }
    }

    pub(super) fn find(among: &'static [Self], name: &str, base: &str) -> Option<&'static Self> {
        among.iter().find(|time| time.name == name && time.base == base)
    }

    /// Whether a number means the same in both types. If one of them is Debezium's, only the units must be
    /// equal, so that a reader may declare that Debezium's local times are in UTC.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        self == other || (self.unit == other.unit && (DEBEZIUM.contains(self) || DEBEZIUM.contains(other)))
    }

    /// The text of a count of the type's unit.
    pub(super) fn format(&self, count: i64) -> Result<String> {
        let Some(moment) = self.moment(count) else {
            return Err(Error::new(format_args!(
                "{count} is outside the range of such times; read it as an i64"
            )));
        };

        Ok(match self.meaning {
            Meaning::Date => moment.date().to_string(),
            Meaning::TimeOfDay => moment.time().to_string(),
            Meaning::Instant => format!("{moment}Z"),
            Meaning::Local => moment.to_string(),
        })
    }

    /// The date and time that lies `count` units after the epoch. A time of day must be on the epoch's day.
    fn moment(&self, count: i64) -> Option<civil::DateTime> {
        let nanos = i128::from(count) * self.unit;
        if self.meaning == Meaning::TimeOfDay && !(0..DAY).contains(&nanos) {
            return None;
        }

        let seconds = i64::try_from(nanos / SECOND).ok()?;
        let since_epoch = SignedDuration::new(seconds, (nanos % SECOND) as i32);
        EPOCH.checked_add(since_epoch).ok()
    }

    /// The count of the type's unit that a text means.
    pub(super) fn parse(&self, text: &str) -> Result<i128> {
        match self.nanos_in(text) {
            Some(nanos) => self.count(nanos),
            None => Err(Error::new(format_args!("the text {text:?} is not in the form {}", self.format(0)?))),
        }
    }

    /// Converts nanoseconds to the type's unit.
    pub(super) fn count(&self, nanos: i128) -> Result<i128> {
        if nanos % self.unit != 0 {
            return Err(Error::new("the time is more precise than the type; round it to the type's unit"));
        }
        Ok(nanos / self.unit)
    }

    /// The nanoseconds from the epoch to the time in a text. The text must have exactly the parts of the
    /// type, because jiff would drop any other.
    fn nanos_in(&self, text: &str) -> Option<i128> {
        // jiff would read a leap second as the second before it.
        if text.contains(":60") {
            return None;
        }

        // The parser needs a date, so a time of day gets that of the epoch.
        let dated = (self.meaning == Meaning::TimeOfDay).then(|| format!("{}T{text}", EPOCH.date()));
        let pieces = Pieces::parse(dated.as_deref().unwrap_or(text)).ok()?;
        let (time, offset_seconds) = match (self.meaning, pieces.time(), pieces.to_numeric_offset()) {
            (Meaning::Date, None, None) => (EPOCH.time(), 0),
            (Meaning::TimeOfDay | Meaning::Local, Some(time), None) => (time, 0),
            (Meaning::Instant, Some(time), Some(offset)) => (time, offset.seconds()),
            _ => return None,
        };

        let local_nanos = pieces.date().to_datetime(time).duration_since(EPOCH).as_nanos();
        Some(local_nanos - i128::from(offset_seconds) * SECOND)
    }
}
