//! Keeps `--to` from handing one topic's records to the handler of another.

use std::collections::BTreeSet;

use kafka_troupe_proto::letters::StoredLetter;

use super::belongs_to;
use super::redrive::Args;
use crate::exit::Failure;
use crate::output::joined;

/// What the letters reveal about the target, which is the topic that `--to` names.
#[derive(Default)]
pub struct Mix {
    /// The topics whose records the target has, or would get.
    sources: BTreeSet<String>,
    /// The sources of the letters that the target would get, although it is neither their source nor their
    /// retry topic.
    unrelated_sources: BTreeSet<String>,
    /// The sources whose records the group retries in the target. Its handler expects their other letters
    /// too, such as those that were written before the subscription had retry topics.
    retried_sources: BTreeSet<String>,
    /// The groups whose letters name the target as their retry topic.
    retrying_groups: BTreeSet<String>,
}

impl Mix {
    /// Notes a letter. Even one that will not be written, because it is finished or belongs to another group,
    /// shows which records the target is meant for.
    pub fn add(&mut self, args: &Args, stored: &StoredLetter, is_finished: bool) {
        let Some(to) = &args.to else { return };
        let is_retry_topic = stored.retry_topic.as_ref() == Some(to);
        let is_related = is_retry_topic || stored.letter.topic == *to;
        let would_be_written = !is_finished && belongs_to(stored, &args.group);

        if is_related || would_be_written {
            self.sources.insert(stored.letter.topic.clone());
        }
        if is_retry_topic {
            self.retrying_groups.insert(stored.letter.group.clone());
        }
        if is_retry_topic && stored.letter.group == args.group {
            self.retried_sources.insert(stored.letter.topic.clone());
        }
        if would_be_written && !is_related {
            self.unrelated_sources.insert(stored.letter.topic.clone());
        }
    }

    /// Checks a target that would get letters of a source whose records the group does not retry there.
    ///
    /// Such a target is refused if it would mix several topics or is another group's retry topic, and
    /// otherwise causes a warning. `--force` skips the check.
    pub fn check(&self, args: &Args) -> Result<(), Failure> {
        let Some(to) = &args.to else { return Ok(()) };
        if args.force || self.unrelated_sources.is_subset(&self.retried_sources) {
            return Ok(());
        }

        let sources = joined(&self.sources, ", ");
        let is_of_other_groups =
            !self.retrying_groups.is_empty() && !self.retrying_groups.contains(&args.group);
        let why = if self.sources.len() > 1 {
            format!("would mix the records of several topics: {sources}")
        } else if is_of_other_groups {
            let groups = joined(&self.retrying_groups, ", ");
            format!(
                "is the retry topic of group {groups}, whose members skip the letters of other groups unless \
                 troupe.former.group.ids names them"
            )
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

#[cfg(test)]
mod tests {
    use clap::Parser;
    use kafka_troupe::{DeadLetter, LetterFormat};

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn letter(source: &str, group: &str, retry_topic: Option<&str>) -> StoredLetter {
        let letter =
            DeadLetter { topic: source.to_owned(), group: group.to_owned(), ..DeadLetter::default() };
        StoredLetter { format: LetterFormat::Spring, letter, retry_topic: retry_topic.map(str::to_owned) }
    }

    /// Checks `redrive --group billing --to retries` of these letters.
    fn check(letters: &[StoredLetter]) -> Result<(), String> {
        let line = "redrive --bootstrap-server broker:9092 --topic letters --group billing --to retries";
        let args = Command::parse_from(line.split(' ')).args;

        let mut mix = Mix::default();
        for stored in letters {
            mix.add(&args, stored, false);
        }
        mix.check(&args).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_retry_topic_takes_all_letters_of_the_sources_that_the_group_retries_in_it() {
        let mut letters = vec![
            letter("sales", "billing", None),
            letter("sales", "billing", Some("retries")),
            letter("returns", "billing", Some("retries")),
        ];
        assert_eq!(check(&letters), Ok(()));

        letters.push(letter("refunds", "billing", None));
        let refusal = check(&letters).unwrap_err();
        assert!(refusal.contains("several topics: refunds, returns, sales"), "{refusal}");
    }

    #[test]
    fn the_refusal_of_another_groups_retry_topic_says_how_to_proceed_after_a_rename() {
        let letters = [letter("sales", "billing", None), letter("sales", "invoicing", Some("retries"))];

        let refusal = check(&letters).unwrap_err();
        assert!(refusal.contains("the retry topic of group invoicing"), "{refusal}");
        assert!(refusal.contains("troupe.former.group.ids") && refusal.contains("--force"), "{refusal}");
    }
}
