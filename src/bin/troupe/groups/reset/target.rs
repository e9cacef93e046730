//! The position to which a group is reset.

use std::path::PathBuf;
use std::time::Duration;

use kafka_troupe::files::FileKind;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::parse_duration;
use kafka_troupe_proto::group::reset::ResetTarget;
use kafka_troupe_proto::group::reset::file::{self, ResetRow};

use crate::exit::Failure;
use crate::{input_file, time};

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub struct TargetArgs {
    /// Reset to the start of each log
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end of each log
    #[arg(long)]
    to_latest: bool,
    /// Keep the committed offsets, and use the log end for partitions that have none
    #[arg(long)]
    to_current: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Move forward by N offsets, or back if N is negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at or after this time, such as 2026-11-30T16:00:00 (UTC) or
    /// 2026-11-30T17:00:00+01:00
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    to_datetime: Option<i64>,
    /// Reset to this long before now, such as PT6H or P1DT30M
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    by_duration: Option<Duration>,
    /// Reset to the offsets in a CSV file (at most 8 MiB), as printed by --export
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "all_topics"])]
    from_file: Option<PathBuf>,
}

/// The new position of the selected partitions.
#[derive(Debug)]
pub enum Target {
    /// One rule for all partitions.
    Rule(ResetTarget),
    /// An offset for each listed partition.
    Rows(Vec<ResetRow>),
}

impl TargetArgs {
    /// Resolves the flags, reading the file or the clock if necessary.
    pub fn read(&self) -> Result<Target, Failure> {
        let rule = if self.to_earliest {
            ResetTarget::Earliest
        } else if self.to_latest {
            ResetTarget::Latest
        } else if self.to_current {
            ResetTarget::Current
        } else if let Some(offset) = self.to_offset {
            ResetTarget::Offset(offset)
        } else if let Some(shift) = self.shift_by {
            ResetTarget::Shift(shift)
        } else if let Some(time) = self.to_datetime {
            ResetTarget::Time(time)
        } else if let Some(age) = self.by_duration {
            ResetTarget::Time(time::before_now(age))
        } else if let Some(path) = &self.from_file {
            return input_file::offsets(path, FileKind::ResetCsv, file::read).map(Target::Rows);
        } else {
            // This cannot happen, because clap requires one of the flags.
            return Err(Failure::usage("a target such as --to-earliest is required"));
        };

        Ok(Target::Rule(rule))
    }
}

impl Target {
    /// Checks that every row of the file belongs to one of the groups.
    pub fn check(&self, groups: &[String]) -> Result<(), Failure> {
        let Self::Rows(rows) = self else { return Ok(()) };
        let names_given_group =
            |row: &ResetRow| row.group.as_ref().is_some_and(|group| groups.contains(group));

        match rows.iter().find(|row| !names_given_group(row)) {
            None => Ok(()),
            Some(ResetRow { group: Some(group), .. }) => {
                Err(Failure::usage(format!("the file has rows for group {group:?}: add it with --group")))
            }
            // A file without a group column applies to the only group.
            Some(_) if groups.len() == 1 => Ok(()),
            Some(_) => {
                let why =
                    "to reset several groups, the file needs a group column: group,topic,partition,offset";
                Err(Failure::usage(why))
            }
        }
    }

    /// The target of one partition, or `None` if the file does not list it.
    pub fn of(&self, group: &str, key: &TopicPartition) -> Option<ResetTarget> {
        match self {
            Self::Rule(target) => Some(*target),
            Self::Rows(rows) => {
                let row = rows.iter().find(|row| applies_to(row, group) && row.key == *key)?;
                Some(ResetTarget::Offset(row.offset))
            }
        }
    }

    /// The partitions that the file lists for a group.
    pub fn keys(&self, group: &str) -> Vec<TopicPartition> {
        match self {
            Self::Rule(_) => Vec::new(),
            Self::Rows(rows) => {
                rows.iter().filter(|row| applies_to(row, group)).map(|row| row.key.clone()).collect()
            }
        }
    }
}

/// Whether a row of the file names this group, or none.
fn applies_to(row: &ResetRow, group: &str) -> bool {
    row.group.as_deref().is_none_or(|named| named == group)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Target {
        Target::Rows(file::parse(text).unwrap())
    }

    #[test]
    fn rows_must_belong_to_the_given_groups() {
        let groups = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let of_one = rows("t,0,5");
        assert!(of_one.check(&groups(&["a"])).is_ok());
        assert!(of_one.check(&groups(&["a", "b"])).is_err());
        let of_two = rows("a,t,0,5\nb,t,0,6");
        assert!(of_two.check(&groups(&["a", "b"])).is_ok());
        assert!(of_two.check(&groups(&["a"])).is_err());
        let key = TopicPartition::new("t", 0);
        assert_eq!(of_two.of("b", &key), Some(ResetTarget::Offset(6)));
        assert_eq!(of_two.keys("b"), [key]);
        assert_eq!(of_two.of("b", &TopicPartition::new("t", 1)), None);
    }
}
