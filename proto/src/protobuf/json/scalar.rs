//! The JSON of numbers, booleans, strings and bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;
use serde_json::Value;

use super::wire::Wire;

pub(super) const WRONG_WIRE_TYPE: &str = "its wire type does not fit its type";

/// How a value of this type is encoded.
pub(super) fn wire_type_of(scalar: Type) -> WireType {
    match scalar {
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::String | Type::Bytes | Type::Message | Type::Group => WireType::LengthDelimited,
        Type::Int32 | Type::Int64 | Type::Uint32 | Type::Uint64 | Type::Sint32 | Type::Sint64 => {
            WireType::Varint
        }
        Type::Bool | Type::Enum => WireType::Varint,
    }
}

/// Returns the JSON of a value. An integer of 64 bits is a string, because a reader of JSON may round it.
pub(super) fn json_of(scalar: Type, value: Wire<'_>) -> Result<String, String> {
    Ok(match (scalar, value) {
        (Type::Bool, Wire::Varint(number)) => (number != 0).to_string(),

        (Type::Int32, Wire::Varint(number)) => (number as i32).to_string(),
        (Type::Uint32, Wire::Varint(number)) => (number as u32).to_string(),
        (Type::Sint32, Wire::Varint(number)) => unzigzag(u64::from(number as u32)).to_string(),
        (Type::Fixed32, Wire::Fixed32(bytes)) => u32::from_le_bytes(bytes).to_string(),
        (Type::Sfixed32, Wire::Fixed32(bytes)) => i32::from_le_bytes(bytes).to_string(),

        (Type::Int64, Wire::Varint(number)) => format!("\"{}\"", number as i64),
        (Type::Uint64, Wire::Varint(number)) => format!("\"{number}\""),
        (Type::Sint64, Wire::Varint(number)) => format!("\"{}\"", unzigzag(number)),
        (Type::Fixed64, Wire::Fixed64(bytes)) => format!("\"{}\"", u64::from_le_bytes(bytes)),
        (Type::Sfixed64, Wire::Fixed64(bytes)) => format!("\"{}\"", i64::from_le_bytes(bytes)),

        (Type::Float, Wire::Fixed32(bytes)) => float(f32::from_le_bytes(bytes))?,
        (Type::Double, Wire::Fixed64(bytes)) => float(f64::from_le_bytes(bytes))?,

        (Type::String, Wire::Delimited(bytes)) => {
            quoted(str::from_utf8(bytes).map_err(|_| "it is not UTF-8")?)
        }
        (Type::Bytes, Wire::Delimited(bytes)) => base64(bytes),

        _ => return Err(WRONG_WIRE_TYPE.to_owned()),
    })
}

pub(super) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

pub(super) fn base64(bytes: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(bytes))
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// An `f32` is not widened first, which would print 0.1 as 0.10000000149011612.
fn float(number: impl Into<f64> + serde::Serialize + Copy) -> Result<String, String> {
    match number.into() {
        f64::INFINITY => Ok(quoted("Infinity")),
        f64::NEG_INFINITY => Ok(quoted("-Infinity")),
        wide if wide.is_nan() => Ok(quoted("NaN")),
        _ => serde_json::to_string(&number).map_err(|error| error.to_string()),
    }
}
