//! The fields of a dead letter or a retry that describe its failure. Output must not inherit them, and a
//! letter that is too large can spare some of them.

use prost::Message;

use super::Outgoing;
use crate::kafka::records::Header;
use crate::schemas::dead_letter::v1::DeadLetter;

/// Names the first retry topic of the letter's subscription, to which a redrive writes by default.
pub const RETRY_TOPIC: &str = "troupe_retry-topic";
/// The header with the text of the error.
pub const MESSAGE: &str = "kafka_dlt-exception-message";
/// The header with the error's class.
pub const CLASS_HEADER: &str = "kafka_dlt-exception-fqcn";
/// The value that Troupe gives [`CLASS_HEADER`].
pub const CLASS_NAME: &str = "kafka_troupe::HandlerError";
/// The beginnings of the headers that describe a failure.
const PREFIXES: [&str; 6] = [
    "kafka_dlt-",
    "kafka_original-",
    "kafka_exception-",
    "kafka_key-exception-",
    "retry_topic-",
    RETRY_TOPIC,
];
/// The bytes of an error that an abridged letter keeps.
const ABRIDGED_REASON: usize = 128;

/// Whether a header of this name describes a failure of its record.
pub fn is_of_failure(name: &[u8]) -> bool {
    PREFIXES.iter().any(|prefix| name.starts_with(prefix.as_bytes()))
}

/// Whether this header shows that Troupe has written the record's failure headers.
pub(super) fn is_by_troupe(name: &[u8], value: Option<&[u8]>) -> bool {
    name == CLASS_HEADER.as_bytes() && value == Some(CLASS_NAME.as_bytes())
}

/// Cuts an error's text to about `bytes`.
pub fn shortened(reason: &str, bytes: usize) -> String {
    if reason.len() <= bytes {
        return reason.to_owned();
    }

    let end = (0..=bytes).rfind(|at| reason.is_char_boundary(*at)).unwrap_or_default();
    format!("{}…", &reason[..end])
}

/// A letter with the whole failed record, but only the beginning of its error. Returns `None` if the record
/// is no letter of Troupe's.
///
/// An *envelope* is a letter whose value is an encoded [`DeadLetter`]. That holds the record's key too, so a
/// long key outside it is replaced with the record's position.
pub(super) fn abridged<'a>(
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Vec<Header<'a>>,
) -> Option<Outgoing<'a>> {
    let mut record = Outgoing::to("").key(key).value(value);

    let has_failure_headers = headers.iter().any(|header| is_by_troupe(header.key, header.value));
    if has_failure_headers {
        for header in headers {
            match header.value {
                Some(text) if header.key == MESSAGE.as_bytes() => {
                    record.add_header(MESSAGE, shortened(&String::from_utf8_lossy(text), ABRIDGED_REASON));
                }
                _ => record.add_raw_header(header.key, header.value),
            }
        }
        return Some(record);
    }

    // Other bytes can happen to decode as a letter, and must not be changed.
    let mut letter = DeadLetter::decode(value?).ok()?;
    let is_envelope = letter.given_up_ms > 0 && letter.key.as_deref() == key;
    if !is_envelope {
        return None;
    }

    letter.reason = shortened(&letter.reason, ABRIDGED_REASON);
    let position = format!("{}-{}@{}", letter.topic, letter.partition, letter.offset);
    if key.is_some_and(|key| key.len() > position.len()) {
        record = record.key(position);
    }

    Some(record.value(letter.encode_to_vec()).headers_without_failure(headers))
}
