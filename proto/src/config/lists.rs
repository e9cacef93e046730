//! The values of properties that are lists.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::property::PropertyValue;
use crate::Partitioner;

/// The names of consumer groups, as in `troupe.former.group.ids=billing,billing-v2`.
///
/// ```
/// # extern crate kafka_troupe_proto as kafka_troupe;
/// use kafka_troupe::config::ConsumerConfig;
/// let builder = ConsumerConfig::builder().group_id("invoicing").former_group_ids(["billing", "billing-v2"]);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupIds(Vec<String>);

impl GroupIds {
    /// Returns the names in the order in which they were given.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }
}

impl<Name: Into<String>> FromIterator<Name> for GroupIds {
    fn from_iter<Names: IntoIterator<Item = Name>>(names: Names) -> Self {
        Self(names.into_iter().map(Into::into).collect())
    }
}

impl<Name: Into<String>, const N: usize> From<[Name; N]> for GroupIds {
    fn from(names: [Name; N]) -> Self {
        Self::from_iter(names)
    }
}

impl<Name: Into<String>> From<Vec<Name>> for GroupIds {
    fn from(names: Vec<Name>) -> Self {
        Self::from_iter(names)
    }
}

impl PropertyValue for GroupIds {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(entries(text).collect())
    }
}

/// The partitioner with which the producers of each topic map keys to partitions, as in
/// `troupe.input.partitioners=orders:murmur2_random,clicks:consistent_random`.
///
/// ```
/// # mod kafka_troupe { pub use kafka_troupe_proto::{self as producer, config}; }
/// use kafka_troupe::config::ConsumerConfig;
/// use kafka_troupe::producer::Partitioner;
/// let builder = ConsumerConfig::builder()
///     .input_partitioners([("orders", Partitioner::Murmur2), ("clicks", Partitioner::Crc32)]);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicPartitioners(BTreeMap<String, Partitioner>);

impl TopicPartitioners {
    /// Returns the partitioner that is declared for a topic.
    pub fn get(&self, topic: &str) -> Option<Partitioner> {
        self.0.get(topic).copied()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl<Topic: Into<String>> FromIterator<(Topic, Partitioner)> for TopicPartitioners {
    fn from_iter<Pairs: IntoIterator<Item = (Topic, Partitioner)>>(pairs: Pairs) -> Self {
        Self(pairs.into_iter().map(|(topic, partitioner)| (topic.into(), partitioner)).collect())
    }
}

impl<Topic: Into<String>, const N: usize> From<[(Topic, Partitioner); N]> for TopicPartitioners {
    fn from(pairs: [(Topic, Partitioner); N]) -> Self {
        Self::from_iter(pairs)
    }
}

impl<Topic: Into<String>> From<Vec<(Topic, Partitioner)>> for TopicPartitioners {
    fn from(pairs: Vec<(Topic, Partitioner)>) -> Self {
        Self::from_iter(pairs)
    }
}

impl FromStr for TopicPartitioners {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut by_topic = BTreeMap::new();

        for entry in entries(text) {
            let Some((topic, name)) = entry.split_once(':') else {
                return Err(format!("{entry:?} is not topic:partitioner, such as orders:murmur2_random"));
            };
            let topic = topic.trim();
            let name = name.trim();

            let Some(partitioner) = Partitioner::named(name) else {
                return Err(format!(
                    "the partitioner {name:?} of {topic} is unknown; use murmur2_random (as in Java) or \
                     consistent_random (as in librdkafka)"
                ));
            };
            if by_topic.insert(topic.to_owned(), partitioner).is_some() {
                return Err(format!("{topic} is named twice; keep one entry"));
            }
        }

        Ok(Self(by_topic))
    }
}

impl PropertyValue for TopicPartitioners {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse()
    }
}

/// The entries of a comma-separated list, without surrounding spaces and without empty ones.
fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}
