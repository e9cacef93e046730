//! The indexes that follow the schema id of a Protobuf message, and say which message of the file it is.

/// The smallest first byte of a message. A smaller one would be the tag of a field with the number 0.
const FIRST_TAG: u8 = 8;

/// Removes a count and that many indexes, all zigzag varints. A count of 0 is short for `[0]`.
pub(crate) fn take_message_indexes(after_id: &mut &[u8]) -> Option<Vec<u32>> {
    match take_varint(after_id)? {
        0 => Some(vec![0]),
        count => (0..count).map(|_| take_varint(after_id)).collect(),
    }
}

/// Whether a frame may have no indexes, as those of kafkajs do. `header_rest` follows an id in a header, and
/// `payload` one in a prefix.
///
/// Up to three indexes have a count that no message starts with. But `08 02 ..` is both four indexes, of
/// which the first is 1, and a message whose field 1 is 2.
#[inline]
pub(crate) fn may_lack_indexes(header_rest: Option<&[u8]>, payload: &[u8]) -> bool {
    match header_rest {
        Some(rest) => rest.is_empty(),
        None => payload.first().is_none_or(|first| *first >= FIRST_TAG),
    }
}

/// Removes a zigzag varint from the start of `bytes`. Returns `None` if it is malformed or negative.
fn take_varint(bytes: &mut &[u8]) -> Option<u32> {
    let varint = prost::decode_length_delimiter(bytes).ok()?;
    let zigzag = u32::try_from(varint).ok()?;

    let is_negative = zigzag & 1 == 1;
    if is_negative { None } else { Some(zigzag >> 1) }
}
