//! Splits an encoded message into its fields.

use prost::encoding::{WireType, decode_key, decode_varint};

/// One occurrence of a field, before its type is applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wire<'m> {
    Varint(u64),
    Fixed32([u8; 4]),
    Fixed64([u8; 8]),
    /// A string, bytes, a message or packed numbers.
    Delimited(&'m [u8]),
    /// The fields between the start and the end of a group.
    Group(&'m [u8]),
}

/// One occurrence of a field, with its number.
pub(super) struct Occurrence<'m> {
    pub(super) number: u32,
    pub(super) value: Wire<'m>,
}

/// The deepest nesting of groups. A group has no length, so each level is scanned once for each group around
/// it.
const MAX_GROUP_LEVELS: usize = 100;

const CUT_OFF: &str = "a value is cut off";

impl<'m> Occurrence<'m> {
    /// Removes the next field from `rest`.
    pub(super) fn take(rest: &mut &'m [u8]) -> Result<Self, String> {
        let (number, wire_type) = decode_key(rest).map_err(|error| error.to_string())?;

        let value = match wire_type {
            WireType::StartGroup => Wire::Group(take_group(number, rest)?),
            other => Wire::take(other, rest)?,
        };
        Ok(Self { number, value })
    }
}

impl<'m> Wire<'m> {
    /// Removes a value that is not a group from `rest`.
    pub(super) fn take(wire_type: WireType, rest: &mut &'m [u8]) -> Result<Self, String> {
        Ok(match wire_type {
            WireType::Varint => Self::Varint(take_varint(rest)?),
            WireType::ThirtyTwoBit => Self::Fixed32(take_array(rest)?),
            WireType::SixtyFourBit => Self::Fixed64(take_array(rest)?),
            WireType::LengthDelimited => {
                let length = usize::try_from(take_varint(rest)?).unwrap_or(usize::MAX);
                Self::Delimited(rest.split_off(..length).ok_or(CUT_OFF)?)
            }
            WireType::StartGroup | WireType::EndGroup => {
                return Err("a group ends that has not begun".to_owned());
            }
        })
    }

    /// The value that an absent field has.
    pub(super) fn zero(wire_type: WireType) -> Self {
        match wire_type {
            WireType::Varint => Self::Varint(0),
            WireType::ThirtyTwoBit => Self::Fixed32([0; 4]),
            WireType::SixtyFourBit => Self::Fixed64([0; 8]),
            WireType::LengthDelimited | WireType::StartGroup | WireType::EndGroup => Self::Delimited(&[]),
        }
    }
}

/// Removes the fields of a group and its end from `rest`, and returns those fields.
fn take_group<'m>(group_number: u32, rest: &mut &'m [u8]) -> Result<&'m [u8], String> {
    let from_start = *rest;
    let mut inner_groups = 0_usize;

    loop {
        let fields = &from_start[..from_start.len() - rest.len()];
        let (number, wire_type) = decode_key(rest).map_err(|_| "a group has no end")?;

        match wire_type {
            WireType::StartGroup if inner_groups + 1 == MAX_GROUP_LEVELS => {
                return Err(format!("its groups are nested past the limit of {MAX_GROUP_LEVELS} levels"));
            }
            WireType::StartGroup => inner_groups += 1,
            WireType::EndGroup if inner_groups > 0 => inner_groups -= 1,
            WireType::EndGroup if number == group_number => return Ok(fields),
            other => _ = Wire::take(other, rest)?,
        }
    }
}

fn take_varint(rest: &mut &[u8]) -> Result<u64, String> {
    decode_varint(rest).map_err(|error| error.to_string())
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], String> {
    let (array, after) = rest.split_first_chunk().ok_or(CUT_OFF)?;
    *rest = after;
    Ok(*array)
}
