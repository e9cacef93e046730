//! Converts between ISO 8601 times and Kafka timestamps (milliseconds since 1970).

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// The current time as a Kafka timestamp.
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// The timestamp `age` ago, clamped to 0 as in [`parse`].
pub fn before_now(age: Duration) -> i64 {
    let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    now_ms().saturating_sub(age_ms).max(0)
}

/// Formats a timestamp in UTC, such as `2026-11-30T16:00:00Z`. `None` after the year 9999.
pub fn text(millis: i64) -> Option<String> {
    Some(Timestamp::from_millisecond(millis).ok()?.to_string())
}

/// Parses a time, which is UTC unless it has an offset, as in Kafka's tool. Times before 1970 are clamped to
/// 0, because brokers interpret -1 as the log end and -2 as the log start.
pub fn parse(text: &str) -> Result<i64, String> {
    let Some(time) = text.parse::<Timestamp>().ok().or_else(|| parse_as_utc(text)) else {
        return Err("expected a time such as 2026-11-30T16:00:00.000 or 2026-11-30T17:00:00+01:00".to_owned());
    };

    Ok(time.as_millisecond().max(0))
}

/// Parses a time without an offset.
fn parse_as_utc(text: &str) -> Option<Timestamp> {
    // `DateTime` would silently ignore a zone name such as `[Europe/Berlin]`.
    if text.contains('[') {
        return None;
    }

    let time = text.parse::<DateTime>().ok()?;
    TimeZone::UTC.to_timestamp(time).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_age_is_before_1970() {
        assert_eq!(before_now(Duration::from_millis(now_ms().unsigned_abs() + 60_000)), 0);
        assert_eq!(before_now(Duration::MAX), 0);
    }

    #[test]
    fn a_time_is_utc_unless_it_names_its_offset() {
        for (text, expected) in [
            ("1970-01-01T00:00:00.000", Ok(0)),
            ("1970-01-01T00:00:01.5", Ok(1500)),
            ("1970-01-02", Ok(86_400_000)),
            ("1970-01-01T00:00:00Z", Ok(0)),
            ("1970-01-01T01:00:00.000+01:00", Ok(0)),
            ("1970-01-01T01:00:00.000+0100", Ok(0)),
            ("1970-01-01T01:00:00.000+01", Ok(0)),
            ("1969-12-31T19:00:00.000-05:00", Ok(0)),
            ("1969-12-31T23:59:59.999", Ok(0)),
            ("1969-12-31T23:59:59.998Z", Ok(0)),
            ("1970-01-01T00:30:00+01:00", Ok(0)),
            ("0001-01-01", Ok(0)),
            ("1970-01-01T00:00:00[Europe/Berlin]", Err(())),
            ("yesterday", Err(())),
            ("", Err(())),
            ("1970-13-01T00:00:00", Err(())),
            ("1970-01-01T25:00:00Z", Err(())),
        ] {
            assert_eq!(parse(text).map_err(drop), expected, "{text}");
        }
    }
}
