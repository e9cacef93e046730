//! Reads and writes decimals with their scale. Nothing is rounded.
//!
//! By "Decimal" in the Avro specification, a `decimal` is its unscaled number in big-endian two's complement,
//! and the schema has the scale. A `big-decimal` holds that number as `bytes`, followed by its own scale, as
//! Java's `Conversions.BigDecimalConversion` writes it.

use apache_avro::{BigDecimal, Decimal};

use super::error::{Error, Result};
use super::input::{Flaw, Input, MAX_DECIMAL, put_length_prefixed, put_long};
use super::layout::{Kind, Logical, Node};

/// Converts the content of a `decimal` or a `big-decimal`.
pub(super) fn read(node: &Node, bytes: &[u8]) -> Result<BigDecimal> {
    let (unscaled, scale) = match node.logical {
        Logical::Decimal { scale, .. } => (bytes, scale as i64),
        _ => {
            let mut content = Input::new(bytes);
            let unscaled = content.length_prefixed()?;
            let scale = content.long()?;
            (unscaled, scale)
        }
    };
    check_length(unscaled.len())?;
    check_scale(scale)?;

    let unscaled = Decimal::new(unscaled).map_err(Error::new)?;
    Ok(BigDecimal::new(unscaled.into(), scale))
}

/// The digits without an exponent. `BigDecimal` would print a zero with a negative scale as several zeros.
pub(super) fn text(number: &BigDecimal) -> String {
    number.with_scale(number.fractional_digit_count().max(0)).to_plain_string()
}

pub(super) fn parse(text: &str) -> Result<BigDecimal> {
    // Refuses a huge text before parsing it. The limit is four characters for each allowed byte: fewer than
    // three for the byte's digits, and one for the zeros that the scale may add.
    check_length(text.len() / 4)?;
    text.parse().map_err(|_| Error::new(format_args!("the text {text:?} is not a decimal number")))
}

/// Appends a number as a `decimal` or a `big-decimal`.
pub(super) fn put(out: &mut Vec<u8>, node: &Node, number: &BigDecimal) -> Result {
    check_scale(number.fractional_digit_count())?;
    let Logical::Decimal { precision, scale } = node.logical else {
        put_big_decimal(out, number);
        return Ok(());
    };

    check_scale(scale as i64)?;
    let scaled = number.with_scale(scale as i64);
    let misfit = |what| Err(Error::new(format_args!("{} has too many {what}", number.to_plain_string())));
    if scaled != *number {
        return misfit("decimal places for the scale");
    }
    if scaled.digits() > precision as u64 {
        return misfit("digits for the precision");
    }

    put_unscaled(out, node, &unscaled_bytes(&scaled))
}

fn put_big_decimal(out: &mut Vec<u8>, number: &BigDecimal) {
    let mut content = Vec::new();
    put_length_prefixed(&mut content, &unscaled_bytes(number));
    put_long(&mut content, number.fractional_digit_count());
    put_length_prefixed(out, &content);
}

fn unscaled_bytes(number: &BigDecimal) -> Vec<u8> {
    let (unscaled, _) = number.as_bigint_and_scale();
    unscaled.to_signed_bytes_be()
}

/// Appends a big-endian number in two's complement, whose sign is extended to fill a `fixed`.
pub(super) fn put_unscaled(out: &mut Vec<u8>, node: &Node, mut bytes: &[u8]) -> Result {
    let first = *bytes.first().ok_or_else(|| Error::new("a decimal needs at least one byte"))?;
    let Kind::Fixed(size) = node.kind else {
        put_length_prefixed(out, bytes);
        return Ok(());
    };

    // A leading byte that only repeats the sign of the next one is not needed.
    while let [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }

    let too_large = || Error::new(format_args!("the number needs more than {size} bytes"));
    let padding = size.checked_sub(bytes.len()).ok_or_else(too_large)?;
    check_length(padding)?;

    let sign_extension = if first < 0x80 { 0 } else { 0xff };
    out.resize(out.len() + padding, sign_extension);
    out.extend_from_slice(bytes);
    Ok(())
}

fn check_length(length: usize) -> Result<(), Flaw> {
    if length > MAX_DECIMAL { Err(Flaw::DecimalTooLarge) } else { Ok(()) }
}

fn check_scale(scale: i64) -> Result<(), Flaw> {
    if scale.unsigned_abs() > MAX_DECIMAL as u64 { Err(Flaw::DecimalTooLarge) } else { Ok(()) }
}
