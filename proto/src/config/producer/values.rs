//! Parses the values of producer properties, whose ranges in Java and librdkafka are wider than Troupe's.

use std::time::Duration;

use crate::config::ConsumerConfigBuilder;

type Outcome = Result<(), String>;

/// The largest size or number of milliseconds.
const MAX: u32 = i32::MAX as u32;

/// Parses a number and multiplies it by `unit`. A result above [`MAX`] is lowered rather than refused,
/// because Java's users write `Long.MAX_VALUE` for no limit.
fn capped(text: &str, unit: u64) -> Result<u32, String> {
    let count: u64 =
        text.parse().map_err(|_| format!("{text:?} is not a whole number from 0 to {}", i64::MAX))?;

    let product = u32::try_from(count.saturating_mul(unit)).unwrap_or(MAX);
    Ok(product.min(MAX))
}

/// librdkafka allows fractions of a millisecond.
pub fn linger(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    let invalid = || format!("{text:?} is not a number of milliseconds from 0 to {MAX}");
    let millis: f64 = text.parse().map_err(|_| invalid())?;

    // `Duration` has no constructor for fractions of milliseconds, so the number is first read as seconds.
    let as_seconds = Duration::try_from_secs_f64(millis).map_err(|_| invalid())?;
    builder.output_linger = Some(as_seconds / 1000);
    Ok(())
}

/// Sets the size of the buffer from a count of `UNIT` bytes.
pub fn buffer<const UNIT: u64>(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    builder.output_max_bytes = Some(capped(text, UNIT)?);
    Ok(())
}

pub fn record_size(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    builder.output_record_max_bytes = Some(capped(text, 1)?);
    Ok(())
}

/// `inherit` is librdkafka's word for the default.
pub fn codec(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    builder.compression_type = Some(text.to_ascii_lowercase()).filter(|codec| codec != "inherit");
    Ok(())
}

/// In librdkafka, 0 means no limit.
pub fn delivery_timeout(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    let millis = match capped(text, 1)? {
        0 => MAX,
        millis => millis,
    };
    builder.delivery_timeout = Some(Duration::from_millis(millis.into()));
    Ok(())
}

pub fn max_block(builder: &mut ConsumerConfigBuilder, text: &str) -> Outcome {
    builder.max_block = Some(Duration::from_millis(capped(text, 1)?.into()));
    Ok(())
}
