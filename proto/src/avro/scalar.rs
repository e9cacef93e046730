//! Writes a simple value as any type that holds it unchanged. Serde, generic values and defaults share these
//! rules.

use std::fmt;

use apache_avro::Uuid;

use super::decimal;
use super::error::{Error, Result};
use super::input::{put_length_prefixed, put_long, put_size};
use super::layout::{Kind, Layout, Logical, Node};

/// A value without parts.
#[derive(Clone, Copy)]
pub(super) enum Scalar<'v> {
    Null,
    Boolean(bool),
    /// An integer whose Rust type always fits an `int`.
    Int(i32),
    /// Any other integer.
    Long(i128),
    Float(f32),
    Double(f64),
    Text(&'v str),
    Bytes(&'v [u8]),
}

/// How much a branch of a union differs from a value's own type.
#[derive(Clone, Copy, PartialEq)]
enum Distance {
    Same,
    /// An integer of the other width, a `double` for a `float`, or an enum for a text.
    Near,
    /// Any other branch, which may still hold the value: a decimal holds a text of digits, for example.
    Far,
}

impl Scalar<'_> {
    /// Appends the value. A union takes it in the most similar branch that holds it.
    pub(super) fn put(self, layout: &Layout, node: &Node, out: &mut Vec<u8>) -> Result {
        if !node.is_union() {
            return self.put_as(node, out);
        }

        let start = out.len();
        let mut first_error = None;
        for distance in [Distance::Same, Distance::Near, Distance::Far] {
            for (position, branch) in layout.branches(node).enumerate() {
                if self.distance(branch) != Some(distance) {
                    continue;
                }

                put_size(out, position);
                let Err(error) = self.put_as(branch, out) else { return Ok(()) };
                first_error.get_or_insert(error);
                out.truncate(start);
            }
        }
        Err(first_error.unwrap_or_else(|| self.misfit()))
    }

    /// The distance to a branch, or `None` if only one of the two is null.
    fn distance(self, branch: &Node) -> Option<Distance> {
        match (self, &branch.kind) {
            (Self::Null, Kind::Null)
            | (Self::Boolean(_), Kind::Boolean)
            | (Self::Int(_), Kind::Int)
            | (Self::Long(_), Kind::Long)
            | (Self::Float(_), Kind::Float)
            | (Self::Double(_), Kind::Double)
            | (Self::Text(_), Kind::String)
            | (Self::Bytes(_), Kind::Bytes) => Some(Distance::Same),
            (Self::Bytes(bytes), Kind::Fixed(size)) if bytes.len() == *size => Some(Distance::Same),
            (Self::Int(_), Kind::Long)
            | (Self::Long(_), Kind::Int)
            | (Self::Float(_), Kind::Double)
            | (Self::Text(_), Kind::Enum { .. }) => Some(Distance::Near),
            (Self::Null, _) | (_, Kind::Null) => None,
            _ => Some(Distance::Far),
        }
    }

    /// Appends the value as a type that is not a union.
    fn put_as(self, node: &Node, out: &mut Vec<u8>) -> Result {
        match (self, &node.kind, node.logical) {
            (Self::Null, Kind::Null, _) => {}
            (Self::Boolean(value), Kind::Boolean, _) => out.push(value.into()),

            (Self::Int(number), ..) => Self::Long(number.into()).put_as(node, out)?,
            (Self::Long(number), Kind::Int, _) if i32::try_from(number).is_ok() => {
                put_long(out, number as i64);
            }
            (Self::Long(number), Kind::Long, _) if i64::try_from(number).is_ok() => {
                put_long(out, number as i64);
            }
            (Self::Long(number), Kind::Float, _) if is_exact(number, f32::MANTISSA_DIGITS) => {
                out.extend((number as f32).to_le_bytes());
            }
            (Self::Long(number), Kind::Double, _) if is_exact(number, f64::MANTISSA_DIGITS) => {
                out.extend((number as f64).to_le_bytes());
            }
            (Self::Long(number), _, Logical::Key) => put_length_prefixed(out, number.to_string().as_bytes()),

            (Self::Float(number), Kind::Float, _) => out.extend(number.to_le_bytes()),
            (Self::Float(number), Kind::Double, _) => out.extend(f64::from(number).to_le_bytes()),
            (Self::Double(number), Kind::Double, _) => out.extend(number.to_le_bytes()),
            (Self::Double(number), Kind::Float, _) if fits_float(number) => {
                out.extend((number as f32).to_le_bytes());
            }

            (Self::Long(number), ..) if node.is_decimal() => decimal::put(out, node, &number.into())?,
            (Self::Float(number), ..) if node.is_decimal() => {
                Scalar::Text(&number.to_string()).put_as(node, out)?;
            }
            (Self::Double(number), ..) if node.is_decimal() => {
                Scalar::Text(&number.to_string()).put_as(node, out)?;
            }
            (Self::Text(text), ..) if node.is_decimal() => decimal::put(out, node, &decimal::parse(text)?)?,

            (Self::Text(text), Kind::String, _) => put_length_prefixed(out, text.as_bytes()),
            (Self::Text(text), Kind::Enum { symbols, .. }, _) => {
                let unknown =
                    || Error::new(format_args!("{text:?} is not one of the symbols {}", symbols.join(", ")));
                let position = symbols.iter().position(|symbol| symbol == text).ok_or_else(unknown)?;
                put_size(out, position);
            }
            (Self::Text(text), _, Logical::Time(time)) => Self::Long(time.parse(text)?).put_as(node, out)?,
            (Self::Text(text), _, Logical::Uuid) => {
                let uuid = Uuid::try_parse(text).map_err(|_| self.misfit())?;
                Scalar::Bytes(uuid.as_bytes()).put_as(node, out)?;
            }

            (Self::Bytes(bytes), _, Logical::Decimal { .. }) => decimal::put_unscaled(out, node, bytes)?,
            (Self::Bytes(bytes), Kind::Bytes, _) => put_length_prefixed(out, bytes),
            (Self::Bytes(bytes), Kind::Fixed(size), _) if bytes.len() == *size => {
                out.extend_from_slice(bytes);
            }
            (Self::Bytes(bytes), Kind::String, Logical::Uuid) => {
                let uuid = Uuid::from_slice(bytes).map_err(|_| self.misfit())?;
                put_length_prefixed(out, uuid.to_string().as_bytes());
            }
            _ => return Err(self.misfit()),
        }
        Ok(())
    }

    fn misfit(self) -> Error {
        misfit(self)
    }
}

/// The error of a value that its Avro type does not hold.
pub(super) fn misfit(value: impl fmt::Display) -> Error {
    Error::new(format_args!("{value} does not fit the type"))
}

/// Whether a floating-point type holds an integer exactly: the integer's bits from the highest set one to the
/// lowest set one fit the mantissa.
fn is_exact(number: i128, mantissa_bits: u32) -> bool {
    let magnitude = number.unsigned_abs();
    magnitude.leading_zeros() + magnitude.trailing_zeros() + mantissa_bits >= u128::BITS
}

/// Whether the nearest `float` is the same number, or prints as it, like 0.1.
fn fits_float(number: f64) -> bool {
    let nearest = number as f32;
    number.is_nan() || f64::from(nearest) == number || nearest.to_string().parse() == Ok(number)
}

impl fmt::Display for Scalar<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Boolean(value) => write!(f, "the bool {value}"),
            Self::Int(number) => write!(f, "the integer {number}"),
            Self::Long(number) => write!(f, "the integer {number}"),
            Self::Float(number) => write!(f, "the f32 {number:?}"),
            Self::Double(number) => write!(f, "the f64 {number:?}"),
            Self::Text(text) => write!(f, "the string {text:?}"),
            Self::Bytes(bytes) => write!(f, "a slice of {} bytes", bytes.len()),
        }
    }
}
