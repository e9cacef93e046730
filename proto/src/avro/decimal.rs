//! Reads and writes decimals with their scale. Nothing is rounded.

use apache_avro::{BigDecimal, Decimal};

use super::error::{Error, Result};
use super::input::{Flaw, Input, MAX_DECIMAL, put_long, put_sized};
use super::layout::{Kind, Logical, Node};

/// Converts the content of a `decimal` or a `big-decimal`.
pub(super) fn read(node: &Node, bytes: &[u8]) -> Result<BigDecimal> {
    let mut input = Input::new(bytes);
    let (unscaled, scale) = match node.logical {
        Logical::Decimal { scale, .. } => (bytes, scale as i64),
        _ => (input.sized()?, input.long()?),
    };
    check(unscaled.len(), scale)?;
    Ok(BigDecimal::new(Decimal::new(unscaled).map_err(Error::new)?.into(), scale))
}

/// The digits without an exponent. The library would print a zero with a negative scale as several zeros.
pub(super) fn text(number: &BigDecimal) -> String {
    number.with_scale(number.fractional_digit_count().max(0)).to_plain_string()
}

pub(super) fn parse(text: &str) -> Result<BigDecimal> {
    // a byte has fewer than three digits, and the scale may add zeros
    check(text.len() / 4, 0)?;
    text.parse().map_err(|_| Error::new(format_args!("the text {text:?} is not a decimal number")))
}

/// Appends a number as a `decimal` or a `big-decimal`.
pub(super) fn put(out: &mut Vec<u8>, node: &Node, number: &BigDecimal) -> Result {
    let unscaled = |number: &BigDecimal| number.as_bigint_and_scale().0.to_signed_bytes_be();
    check(0, number.fractional_digit_count())?;
    let Logical::Decimal { precision, scale } = node.logical else {
        let mut content = Vec::new();
        put_sized(&mut content, &unscaled(number));
        put_long(&mut content, number.fractional_digit_count());
        put_sized(out, &content);
        return Ok(());
    };
    check(0, scale as i64)?;
    let scaled = number.with_scale(scale as i64);
    let misfit = |what| Err(Error::new(format_args!("{} has too many {what}", number.to_plain_string())));
    if scaled != *number {
        return misfit("decimal places for the scale");
    }
    if scaled.digits() > precision as u64 {
        return misfit("digits for the precision");
    }
    put_unscaled(out, node, &unscaled(&scaled))
}

/// Appends a big-endian number in two's complement, whose sign is extended to fill a `fixed`.
pub(super) fn put_unscaled(out: &mut Vec<u8>, node: &Node, mut bytes: &[u8]) -> Result {
    let first = *bytes.first().ok_or_else(|| Error::new("a decimal needs at least one byte"))?;
    let Kind::Fixed(size) = node.kind else {
        put_sized(out, bytes);
        return Ok(());
    };
    while let [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }
    let padding = size.checked_sub(bytes.len());
    let padding =
        padding.ok_or_else(|| Error::new(format_args!("the number needs more than {size} bytes")))?;
    check(padding, 0)?;
    out.resize(out.len() + padding, if first < 0x80 { 0 } else { 0xff });
    out.extend_from_slice(bytes);
    Ok(())
}

fn check(length: usize, scale: i64) -> Result<(), Flaw> {
    if length > MAX_DECIMAL || scale.unsigned_abs() > MAX_DECIMAL as u64 {
        Err(Flaw::Decimal)
    } else {
        Ok(())
    }
}
