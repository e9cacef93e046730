//! Shows a key or a value, which may be null or binary.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

/// The bytes as text, with escapes if they are not UTF-8.
pub fn text(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "(null)".to_owned() };
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

/// The bytes as a string, or as `{"base64": ...}` if they are not UTF-8.
pub fn json(bytes: Option<&[u8]>) -> Option<Value> {
    let bytes = bytes?;

    match str::from_utf8(bytes) {
        Ok(text) => Some(text.into()),
        Err(_) => Some(serde_json::json!({ "base64": BASE64_STANDARD.encode(bytes) })),
    }
}
