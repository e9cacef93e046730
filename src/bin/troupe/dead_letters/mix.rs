//! Keeps `--to` from handing one topic's records to the handler of another.

use std::collections::BTreeSet;

use kafka_troupe::proto::letters::StoredLetter;

use super::belongs_to;
use super::redrive::Args;
use crate::exit::Failure;
use crate::output::joined;

/// What the letters reveal about the topic of `--to`.
#[derive(Default)]
pub struct Mix {
    /// The topics whose records it has, or would get.
    sources: BTreeSet<String>,
    /// Whether it would get a letter of which it is neither the source nor the retry topic.
    has_strangers: bool,
    /// The groups whose letters name it as their retry topic.
    retrying: BTreeSet<String>,
}

impl Mix {
    /// Letters that are finished, or belong to other groups, also show what a topic is for.
    pub fn add(&mut self, args: &Args, stored: &StoredLetter, is_finished: bool) {
        let Some(to) = &args.to else { return };
        let is_retry_topic = stored.retry_topic.as_ref() == Some(to);
        let is_at_home = is_retry_topic || stored.letter.topic == *to;
        let is_written = !is_finished && belongs_to(stored, &args.group);
        if is_at_home || is_written {
            self.sources.insert(stored.letter.topic.clone());
        }
        if is_retry_topic {
            self.retrying.insert(stored.letter.group.clone());
        }
        self.has_strangers |= is_written && !is_at_home;
    }

    pub fn check(&self, args: &Args) -> Result<(), Failure> {
        let Some(to) = args.to.as_ref().filter(|_| self.has_strangers && !args.force) else { return Ok(()) };
        let sources = joined(&self.sources, ", ");
        let why = if self.sources.len() > 1 {
            format!("would mix the records of several topics: {sources}")
        } else if !self.retrying.is_empty() && !self.retrying.contains(&args.group) {
            let groups = joined(&self.retrying, ", ");
            format!("is the retry topic of group {groups}, whose members skip the letters of other groups")
        } else {
            say!("warning: {to} receives records of {sources}; check that its consumers expect them");
            return Ok(());
        };
        Err(Failure::usage(format!(
            "--to {to} {why}. Replace it with `--to-source` to return each letter to its own topic, or add \
             `--force` if the group handles all these letters in {to}"
        )))
    }
}
