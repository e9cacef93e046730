//! Selects the partitions to reset.

use std::collections::BTreeSet;

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::proto::TopicPartition;

use super::plan::Found;
use super::target::Target;
use crate::exit::Failure;

#[derive(Debug, PartialEq, Eq)]
pub enum Scope {
    /// The partitions for which the group has an offset.
    Stored,
    /// The partitions in `--from-file`.
    File,
    /// The given partitions of each topic, or all for `None`.
    Topics(Vec<(String, Option<BTreeSet<i32>>)>),
}

impl Scope {
    pub fn of(topics: &[String], all: bool, target: &Target) -> Result<Self, Failure> {
        match target {
            Target::Rows(_) => Ok(Self::File),
            Target::Rule(_) if all => Ok(Self::Stored),
            Target::Rule(_) if topics.is_empty() => {
                Err(Failure::usage("--topic TOPIC or --all-topics is required"))
            }
            Target::Rule(_) => {
                topics.iter().map(|topic| named(topic)).collect::<Result<_, _>>().map(Self::Topics)
            }
        }
    }

    /// The partitions in order, and a message for each selection that matches nothing.
    pub async fn keys(
        &self,
        group: &str,
        found: &Found,
        target: &Target,
        kafka: &KafkaAdmin,
    ) -> Result<(Vec<TopicPartition>, Vec<String>), Failure> {
        let topics = match self {
            Self::Stored if found.stored.is_empty() => {
                let why = if found.exists { "it has no offsets" } else { "it does not exist" };
                return Ok((Vec::new(), vec![format!("{why}, so --all-topics selects nothing")]));
            }
            Self::Stored => return Ok((found.stored.keys().cloned().collect(), Vec::new())),
            Self::File => return Ok((target.keys(group), Vec::new())),
            Self::Topics(topics) => topics,
        };
        let known = kafka.topics_including(topics.iter().map(|topic| topic.0.as_str())).await?;
        let (mut keys, mut missing) = (BTreeSet::new(), Vec::new());
        for (name, numbers) in topics {
            let key = |number: &i32| TopicPartition::new(name.as_str(), *number);
            match (numbers, known.get(name.as_str())) {
                (Some(numbers), _) => keys.extend(numbers.iter().map(key)),
                (None, Some(topic)) => keys.extend(topic.partitions.iter().map(key)),
                (None, None) => missing.push(format!("the topic {name} does not exist")),
            }
        }
        Ok((keys.into_iter().collect(), missing))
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
                format!("--all-topics omits the partitions of {name} that have no offset ({omitted}); --topic {name} includes them")
            })
        };
        names.into_iter().filter_map(omission_in).collect()
    }
}

/// Parses `orders` or `orders:0,1`.
fn named(text: &str) -> Result<(String, Option<BTreeSet<i32>>), Failure> {
    let wrong = || Failure::usage(format!("invalid --topic {text:?}: expected TOPIC or TOPIC:0,1"));
    let Some((topic, numbers)) = text.split_once(':') else {
        return if text.is_empty() { Err(wrong()) } else { Ok((text.to_owned(), None)) };
    };
    let number = |text: &str| text.trim().parse().ok().filter(|number: &i32| *number >= 0);
    let numbers: Option<BTreeSet<i32>> = numbers.split(',').map(number).collect();
    match numbers {
        Some(numbers) if !topic.is_empty() => Ok((topic.to_owned(), Some(numbers))),
        _ => Err(wrong()),
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe::proto::group::reset::ResetTarget;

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
