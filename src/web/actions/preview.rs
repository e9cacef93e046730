//! Shows a record that holds up its partition as bounded text.

use std::fmt::Write as _;

use kafka_troupe_actors::consumer_system::actions::BlockingRecord;
use kafka_troupe_proto::letters::shortened;
use serde_json::{Value, json};

use crate::Record;

/// The most bytes of a key, and of the name and the value of each header.
const FIELD_BYTES: usize = 256;
/// The most bytes of a record's value.
const VALUE_BYTES: usize = 2048;
/// The most bytes of an error, which may quote the whole record.
const ERROR_BYTES: usize = 4096;
const MAX_HEADERS: usize = 32;

/// The response of `actions/record`.
pub(super) fn describe(blocking: BlockingRecord) -> Value {
    let BlockingRecord {
        why,
        attempts,
        next,
        is_stopped,
        is_in_batch,
        is_held,
        is_total,
        timer,
        dead_letter_topic,
        record,
        ..
    } = blocking;

    let why = shortened(&why, ERROR_BYTES);
    let mut body = json!({ "why": why, "attempts": attempts, "next": next, "stopped": is_stopped });
    if is_in_batch {
        body["in_batch"] = true.into();
    }
    if is_held {
        body["held"] = true.into();
    }
    if is_total {
        body["total"] = true.into();
    }
    if let Some(number) = timer {
        body["timer"] = number.into();
    }

    match record {
        Ok(record) => {
            body["key"] = preview(record.key(), FIELD_BYTES);
            body["value"] = preview(record.value(), VALUE_BYTES);
            body["headers"] = headers(&record);
            body["header_count"] = record.headers().count().into();
            body["timestamp"] = record.timestamp().into();
            body["dead_letter_topic"] = dead_letter_topic.as_deref().into();
        }
        Err(why) => body["unread"] = why.into(),
    }
    body
}

fn headers(record: &Record) -> Value {
    let shown = record.headers().take(MAX_HEADERS).map(|header| {
        json!({ "key": preview(Some(header.key), FIELD_BYTES), "value": preview(header.value, FIELD_BYTES) })
    });
    shown.collect()
}

/// The first `most` bytes as text. Bytes that are no UTF-8, and characters that are invisible or reorder
/// text, are escaped.
fn preview(bytes: Option<&[u8]>, most: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };

    let is_cut = bytes.len() > most;
    let mut chunks = bytes[..bytes.len().min(most)].utf8_chunks().peekable();
    let mut text = String::new();

    // writing to a string cannot fail
    while let Some(chunk) = chunks.next() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' | '\\' | '\n' | '\t' => text.push(character),
                // Rust escapes the marks that combine with a letter, which most words in Hindi have.
                _ if unicode_ident::is_xid_continue(character) => text.push(character),
                _ => _ = write!(text, "{}", character.escape_debug()),
            }
        }

        let may_be_cut_character = is_cut && chunks.peek().is_none();
        if !may_be_cut_character {
            chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\x{byte:02x}"));
        }
    }

    json!({ "text": text, "bytes": bytes.len(), "cut": is_cut })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_script_stays_readable_also_where_it_is_cut() {
        let text = "नमस्ते \"สวัสดี\"\nمَرْحَبًا";
        assert_eq!(preview(Some(text.as_bytes()), VALUE_BYTES)["text"], text);
        assert_eq!(preview(Some(text.as_bytes()), 7)["text"], "नम");
    }
}
