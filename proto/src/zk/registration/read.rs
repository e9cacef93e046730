//! Parses registrations, rejecting only those that every Scala consumer rejects.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::{Registration, Subscription};
use crate::collections::SharedSort;
use crate::zk::topic_filter::TopicFilterError;

/// Parses the data of a node. The error is the reason why no consumer can read it.
pub(super) fn registration(data: &[u8]) -> Result<Registration, String> {
    let record = object(data)?;
    let pattern = record.get("pattern").ok_or("it has no `pattern`")?;
    let pattern = pattern.as_str().ok_or("`pattern` is not a string")?;
    let subscription = subscription(pattern, topics_in_written_order(&record, data)?);

    // An unsupported filter is left to the caller, but one that Java cannot compile stops every peer.
    match subscription.topic_filter() {
        Some(Err(why @ TopicFilterError::Invalid { .. })) => Err(why.to_string()),
        Some(Ok(filter)) if filter.pattern().contains(',') => {
            Err(format!("Scala consumers take the comma in the filter {:?} for `|`", filter.pattern()))
        }
        _ => Ok(Registration { subscription, timestamp: timestamp(&record) }),
    }
}

/// The topics or filters of `record` with their numbers of streams, in the order that they have in `data`.
fn topics_in_written_order(record: &Map<String, Value>, data: &[u8]) -> Result<Vec<(String, u32)>, String> {
    let topics = record.get("subscription").ok_or("it has no `subscription`")?;
    let topics = topics.as_object().ok_or("`subscription` is not an object")?;

    // `record` has lost the order of the keys, so `data` is parsed a second time for it.
    let mut topics: Vec<_> = topics.iter().collect();
    if let Ok(Written { subscription: KeyOrder(order) }) = json(data) {
        topics.shared_sort_by_key(|(name, _)| order.get(*name));
    }

    topics.into_iter().map(|(name, count)| Ok((name.clone(), streams(name, count)?))).collect()
}

/// Returns the reason if Scala consumers before 1.0 reject a registration that later ones and
/// [`Registration::parse`] accept.
///
/// Consumers before 1.0 parse every JSON number, in any field, as a 32-bit integer.
pub fn unreadable_before_1_0(data: &[u8]) -> Option<String> {
    let record = object(data).ok()?;
    record.iter().find_map(|(field, value)| {
        let number = large_or_fractional(value)?;
        Some(format!("`{field}` holds the number {number}, which is not a 32-bit integer"))
    })
}

/// The order of the topics in a registration, which `Value` keeps only with serde_json's `preserve_order`.
/// Enabling that feature would change the application's own JSON.
#[derive(Deserialize)]
struct Written {
    subscription: KeyOrder,
}

/// The position of each key of a JSON object.
#[derive(Default)]
struct KeyOrder(BTreeMap<String, usize>);

impl<'de> Deserialize<'de> for KeyOrder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for KeyOrder {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((key, IgnoredAny)) = map.next_entry()? {
            let position = self.0.len();
            self.0.entry(key).or_insert(position);
        }
        Ok(self)
    }
}

fn object(data: &[u8]) -> Result<Map<String, Value>, String> {
    match json(data)? {
        Value::Object(record) => Ok(record),
        _ => Err("it is not a JSON object".into()),
    }
}

/// Parses JSON, also with the unescaped backslashes that Kafka 0.8 may have written.
fn json<T: DeserializeOwned>(data: &[u8]) -> Result<T, String> {
    if data.is_empty() {
        return Err("it is empty".into());
    }
    let text = str::from_utf8(data).map_err(|why| format!("it is not UTF-8: {why}"))?;

    let why = match serde_json::from_str(text) {
        Ok(parsed) => return Ok(parsed),
        Err(why) => why,
    };

    // A member of Kafka 0.8 may have a lone backslash in its filter. Kafka 1.1 reads such a registration by
    // doubling all backslashes.
    if text.contains('\\')
        && let Ok(parsed) = serde_json::from_str(&text.replace('\\', r"\\"))
    {
        return Ok(parsed);
    }

    Err(format!("it is not JSON: {why}"))
}

/// Reads the number of streams for the topic or filter `name`.
fn streams(name: &str, count: &Value) -> Result<u32, String> {
    match count.as_i64().map(i32::try_from) {
        Some(Ok(count @ 1..)) => Ok(count.unsigned_abs()),
        _ => Err(format!("the number of streams for {name:?} is not a positive 32-bit integer")),
    }
}

/// An unknown pattern or a missing filter means a static subscription. Only the first of several filters
/// applies.
fn subscription(pattern: &str, topics: Vec<(String, u32)>) -> Subscription {
    match (pattern, topics.first().cloned()) {
        ("white_list", Some((filter, streams))) => Subscription::WhiteList { filter, streams },
        ("black_list", Some((filter, streams))) => Subscription::BlackList { filter, streams },
        _ => Subscription::Static(topics),
    }
}

/// The time of the registration, from a string or a number. It is 0 if it is absent or invalid.
fn timestamp(record: &Map<String, Value>) -> i64 {
    match record.get("timestamp") {
        Some(Value::String(text)) => text.parse().unwrap_or(0),
        Some(Value::Number(number)) => number.as_i64().unwrap_or(0),
        _ => 0,
    }
}

/// The first number in `value`, at any depth, that is not a 32-bit integer.
fn large_or_fractional(value: &Value) -> Option<String> {
    match value {
        Value::Number(number) => {
            let fits = number.as_i64().is_some_and(|number| i32::try_from(number).is_ok());
            (!fits).then(|| number.to_string())
        }
        Value::Array(values) => values.iter().find_map(large_or_fractional),
        Value::Object(fields) => fields.values().find_map(large_or_fractional),
        Value::Null | Value::Bool(_) | Value::String(_) => None,
    }
}
