//! The text of a schema, in the form that a registry compares.

use serde::de::IgnoredAny;

use crate::json_text::without_white_space;

/// Removes a byte order mark, comments and white space. Keys keep their order, and numbers their digits.
///
/// # Errors
/// Returns the reason if the rest is not JSON.
pub fn compact(text: &str) -> Result<String, String> {
    let text = text.trim_start_matches('\u{feff}');
    let mut bytes = text.as_bytes().to_vec();
    json_strip_comments::strip_slice(&mut bytes)
        .map_err(|_| "a `/` outside a string must begin a comment")?;

    // Comments have become spaces. Their line breaks are restored, so that an error names the right line.
    for (index, _) in text.match_indices('\n') {
        bytes[index] = b'\n';
    }

    let json = String::from_utf8_lossy(&bytes);
    serde_json::from_str::<IgnoredAny>(&json).map_err(|error| error.to_string())?;
    Ok(without_white_space(&json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compact_schema_keeps_its_order_numbers_and_strings() {
        let text = "\u{feff}{ /* größe */ \"z\": 1.10, // why\r\n \"a\": \"x // \\\" y\" }";
        assert_eq!(compact(text).unwrap(), r#"{"z":1.10,"a":"x // \" y"}"#);
        assert!(compact("/*\n*/ [1 2]").unwrap_err().ends_with("line 2 column 7"));
    }
}
