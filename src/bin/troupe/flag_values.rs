//! Parses the values of flags that several commands have.

use kafka_troupe_proto::producer::{TOPIC_NAME_RULE, is_topic_name};

/// Parses `KEY=VALUE`. Only the key is trimmed, because a value such as a separator may be white space.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("must be KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

/// Accepts a legal topic name.
pub fn topic_name(text: &str) -> Result<String, &'static str> {
    if is_topic_name(text) { Ok(text.to_owned()) } else { Err(TOPIC_NAME_RULE) }
}
