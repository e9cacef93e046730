//! Parses the values of flags that several commands have.

use kafka_troupe::proto::producer::{TOPIC_NAME_RULE, is_topic_name};

pub fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("must be KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

pub fn topic_name(text: &str) -> Result<String, &'static str> {
    is_topic_name(text).then(|| text.to_owned()).ok_or(TOPIC_NAME_RULE)
}
