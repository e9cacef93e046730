//! Selects the partitions to reset.

use std::collections::BTreeSet;

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe_proto::TopicPartition;

use super::plan::Found;
use super::target::Target;
use crate::exit::Failure;

/// Which partitions the command line selects.
#[derive(Debug, PartialEq, Eq)]
pub enum Scope {
    /// The partitions for which the group has an offset.
    Stored,
    /// The partitions in `--from-file`.
    File,
    /// The given partitions of each topic, or all for `None`.
    Topics(Vec<NamedTopic>),
}

/// A value of `--topic`: the topic's name, and its partitions if any are listed.
type NamedTopic = (String, Option<BTreeSet<i32>>);

/// The partitions of one group that a scope selects.
pub struct Selection {
    pub keys: Vec<TopicPartition>,
    /// A message for each part of the scope that matches nothing.
    pub unmatched: Vec<String>,
}

impl Scope {
    /// The scope of `--topic` and `--all-topics`, or of the file if the target is one.
    pub fn of(topics: &[String], all_topics: bool, target: &Target) -> Result<Self, Failure> {
        match target {
            Target::Rows(_) => Ok(Self::File),
            Target::Rule(_) if all_topics => Ok(Self::Stored),
            Target::Rule(_) if topics.is_empty() => {
                Err(Failure::usage("--topic TOPIC or --all-topics is required"))
            }
            Target::Rule(_) => {
                let named = topics.iter().map(|topic| parse_topic(topic)).collect::<Result<_, _>>()?;
                Ok(Self::Topics(named))
            }
        }
    }

    /// Selects a group's partitions, in order.
    pub async fn select(
        &self,
        group: &str,
        found: &Found,
        target: &Target,
        kafka: &KafkaAdmin,
    ) -> Result<Selection, Failure> {
        match self {
            Self::Stored => Ok(select_stored(found)),
            Self::File => Ok(Selection { keys: target.keys(group), unmatched: Vec::new() }),
            Self::Topics(topics) => select_named(topics, kafka).await,
        }
    }

    /// Returns a warning for each topic of which `--all-topics` selects only some partitions.
    pub async fn omissions(&self, found: &Found, kafka: &KafkaAdmin) -> Vec<String> {
        if *self != Self::Stored || found.stored.is_empty() {
            return Vec::new();
        }

        // The plan's rows already report brokers that do not respond.
        let names: BTreeSet<&str> = found.stored.keys().map(|key| &*key.topic).collect();
        let topics = kafka.topics_including(names.iter().copied()).await.unwrap_or_default();

        let omission_in = |name: &str| {
            let lacks_offset =
                |number: &&i32| !found.stored.contains_key(&TopicPartition::new(name, **number));
            let omitted = topics.get(name)?.partitions.iter().filter(lacks_offset).count();

            (omitted > 0).then(|| {
                format!(
                    "--all-topics omits the partitions of {name} that have no offset ({omitted}); \
                         --topic {name} includes them"
                )
            })
        };
        names.into_iter().filter_map(omission_in).collect()
    }
}

/// Selects the partitions for which the group has an offset.
fn select_stored(found: &Found) -> Selection {
    let mut unmatched = Vec::new();
    if found.stored.is_empty() {
        let why = if found.exists { "it has no offsets" } else { "it does not exist" };
        unmatched.push(format!("{why}, so --all-topics selects nothing"));
    }

    Selection { keys: found.stored.keys().cloned().collect(), unmatched }
}

/// Selects the partitions of `--topic`. Listed partitions are selected even if they do not exist.
async fn select_named(topics: &[NamedTopic], kafka: &KafkaAdmin) -> Result<Selection, Failure> {
    let known = kafka.topics_including(topics.iter().map(|(name, _)| name.as_str())).await?;

    let mut keys = BTreeSet::new();
    let mut unmatched = Vec::new();
    for (name, numbers) in topics {
        let key = |number: &i32| TopicPartition::new(name.as_str(), *number);
        match (numbers, known.get(name.as_str())) {
            (Some(numbers), _) => keys.extend(numbers.iter().map(key)),
            (None, Some(topic)) => keys.extend(topic.partitions.iter().map(key)),
            (None, None) => unmatched.push(format!("the topic {name} does not exist")),
        }
    }

    Ok(Selection { keys: keys.into_iter().collect(), unmatched })
}

/// Parses `orders` or `orders:0,1`.
fn parse_topic(text: &str) -> Result<NamedTopic, Failure> {
    let invalid = || Failure::usage(format!("invalid --topic {text:?}: expected TOPIC or TOPIC:0,1"));
    let Some((topic, numbers)) = text.split_once(':') else {
        return if text.is_empty() { Err(invalid()) } else { Ok((text.to_owned(), None)) };
    };

    let parse_number = |text: &str| text.trim().parse().ok().filter(|number: &i32| *number >= 0);
    let numbers: Option<BTreeSet<i32>> = numbers.split(',').map(parse_number).collect();
    match numbers {
        Some(numbers) if !topic.is_empty() => Ok((topic.to_owned(), Some(numbers))),
        _ => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe_proto::group::reset::ResetTarget;

    use super::*;

    #[test]
    fn topics_are_named_whole_or_by_partition() {
        let of = |topics: &[&str]| {
            let topics: Vec<String> = topics.iter().map(ToString::to_string).collect();
            Scope::of(&topics, false, &Target::Rule(ResetTarget::Earliest)).map_err(|why| why.to_string())
        };
        let some = |numbers: &[i32]| Some(numbers.iter().copied().collect());
        assert_eq!(
            of(&["a", "b:1,0"]),
            Ok(Scope::Topics(vec![("a".to_owned(), None), ("b".to_owned(), some(&[0, 1]))]))
        );
        for wrong in ["", ":0", "a:", "a:x", "a:-1", "a:0,"] {
            assert!(of(&[wrong]).is_err(), "{wrong}");
        }
        assert!(of(&[]).unwrap_err().contains("--all-topics"));
    }
}
