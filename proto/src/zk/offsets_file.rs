//! The file of the old tools `ExportZkOffsets` and `ImportZkOffsets`: one committed offset a line,
//! `/consumers/<group>/offsets/<topic>/<partition>:<offset>`, with paths relative to the chroot.
//!
//! The old import silently stopped at the first empty line; this parser skips empty lines. The old import
//! also split at the first colon; this parser allows colons in group names.

use std::fmt;

use crate::TopicPartition;
use crate::offset_lines::{self, Line, LineErrors, OffsetRows, is_filler};
use crate::zk::paths::{CONSUMERS, GroupPaths};

/// One exported offset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetLine {
    /// The group.
    pub group: String,
    /// The partition.
    pub key: TopicPartition,
    /// The next offset to consume; the old consumer writes -1 for "no position yet".
    pub offset: i64,
}

impl fmt::Display for OffsetLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", GroupPaths::new(&self.group).offset(&self.key), self.offset)
    }
}

/// Reads a file. Its rows come sorted by group, topic and partition, each partition once. The result also has
/// the title lines that were skipped.
///
/// # Errors
/// The first lines that are invalid, or that contradict an earlier line about the same partition.
pub fn read(text: &str) -> Result<OffsetRows<OffsetLine>, LineErrors> {
    let to_row = |(group, key), offset| OffsetLine { group, key, offset };
    offset_lines::read(text, parse_line, may_be_title, to_row)
}

/// Whether an invalid line may be a title. A line with a part of an offset's path is a damaged row instead.
fn may_be_title(line: &str) -> bool {
    let line = line.to_lowercase();
    !line.contains("consumers/") && !line.contains("/offsets")
}

/// Parses a line into its group and partition, and their offset.
fn parse_line(line: &str) -> Result<Line<(String, TopicPartition)>, String> {
    let line = line.trim_matches(is_filler);
    let separator = find_separator(line).ok_or("has no colon before an offset")?;
    let path = line[..separator].trim_matches(is_filler);
    let offset = line[separator + 1..].trim_matches(is_filler);

    let offset = offset.parse().map_err(|_| format!("ends with {offset:?}, which is not an offset"))?;
    let group_and_partition = parse_path(path)?;

    Ok(Line::Row(group_and_partition, offset))
}

/// The position of the character between the path and the offset: the first separator after the last slash,
/// or else the last colon. A spreadsheet may have replaced the colon with its own separator.
fn find_separator(line: &str) -> Option<usize> {
    if let Some(last_slash) = line.rfind('/')
        && let Some(distance) = line[last_slash..].find([':', ',', ';', '\t'])
    {
        return Some(last_slash + distance);
    }

    line.rfind(':')
}

/// Returns the group and the partition in `/consumers/<group>/offsets/<topic>/<partition>`.
fn parse_path(path: &str) -> Result<(String, TopicPartition), String> {
    let below_consumers = path.strip_prefix(CONSUMERS).and_then(|rest| rest.strip_prefix('/'));
    let names: Vec<&str> = below_consumers.unwrap_or_default().split('/').collect();
    let [group, "offsets", topic, partition] = names[..] else {
        return Err("is not /consumers/<group>/offsets/<topic>/<partition>:<offset>".to_owned());
    };

    if let Some(invalid) = [group, topic].into_iter().find(|name| matches!(*name, "" | "." | "..")) {
        return Err(format!("names {invalid:?}, which is not a valid znode name"));
    }

    // `00` and `+0` parse as 0, but name other nodes than that of partition 0.
    match partition.parse::<i32>() {
        Ok(number @ 0..) if number.to_string() == partition => {
            Ok((group.to_owned(), TopicPartition::new(topic, number)))
        }
        _ => Err(format!("names {partition:?}, which is not a partition")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<Vec<OffsetLine>, LineErrors> {
        read(text).map(|file| file.rows)
    }

    fn line(group: &str, topic: &str, partition: i32, offset: i64) -> OffsetLine {
        OffsetLine { group: group.to_owned(), key: TopicPartition::new(topic, partition), offset }
    }

    fn errors(text: &str) -> Vec<String> {
        parse(text).expect_err(text).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_line_is_the_path_and_the_offset() {
        let line = line("g", "t.x", 7, 125);
        assert_eq!(line.to_string(), "/consumers/g/offsets/t.x/7:125");
        assert_eq!(parse("/consumers/g/offsets/t.x/7:125\n"), Ok(vec![line]));
    }

    #[test]
    fn lines_after_an_empty_line_are_read() {
        let text = "\n/consumers/g/offsets/t/1:5\r\n\r\n\n/consumers/g/offsets/t/0:4";
        assert_eq!(parse(text), Ok(vec![line("g", "t", 0, 4), line("g", "t", 1, 5)]));
        assert_eq!(parse(""), Ok(vec![]));
    }

    #[test]
    fn leftovers_of_editors_and_spreadsheets_are_ignored() {
        for text in [
            "\u{feff} /consumers/g/offsets/t/0 : 3 \r",
            "Backup of 1/2/2026\n,,\n\"/consumers/g/offsets/t/0:3\",,\n#/consumers/g/offsets/t/1:4",
            "path;offset\n/consumers/g/offsets/t/0;3",
        ] {
            assert_eq!(parse(text), Ok(vec![line("g", "t", 0, 3)]), "{text:?}");
        }
        let damaged = "consumers/g/offsets/t/0:3\n/consumers/g/offsets/t/1:3";
        assert!(errors(damaged)[0].starts_with("line 1: "), "a damaged first line is not a title");
    }

    #[test]
    fn names_may_have_colons() {
        let text = "/consumers/a:b/offsets/t/0:-1";
        assert_eq!(parse(text), Ok(vec![line("a:b", "t", 0, -1)]));
    }

    #[test]
    fn every_bad_line_is_reported_with_its_number() {
        let shape = "is not /consumers/<group>/offsets/<topic>/<partition>:<offset>";
        let text = "/consumers/g/offsets/t/0:1\n/consumers/g/offsets/t/0\n\n/consumers/g/offsets/t/0:x\nt,0,5\n\
                    /kafka/consumers/g/offsets/t/0:1\n/consumers/g/owners/t/0:1\n/consumers/../offsets/t/0:1\n\
                    /consumers/g/offsets//0:1\n/consumers/g/offsets/t/-1:1\n/consumers/g/offsets/t/00:1\n\
                    /consumers/g/offsets/t/0:1,234";
        assert_eq!(
            errors(text),
            [
                "line 2: \"/consumers/g/offsets/t/0\" has no colon before an offset",
                "line 4: \"/consumers/g/offsets/t/0:x\" ends with \"x\", which is not an offset",
                "line 5: \"t,0,5\" has no colon before an offset",
                &format!("line 6: \"/kafka/consumers/g/offsets/t/0:1\" {shape}"),
                &format!("line 7: \"/consumers/g/owners/t/0:1\" {shape}"),
                "line 8: \"/consumers/../offsets/t/0:1\" names \"..\", which is not a valid znode name",
                "line 9: \"/consumers/g/offsets//0:1\" names \"\", which is not a valid znode name",
                "line 10: \"/consumers/g/offsets/t/-1:1\" names \"-1\", which is not a partition",
                "line 11: \"/consumers/g/offsets/t/00:1\" names \"00\", which is not a partition",
                "line 12: \"/consumers/g/offsets/t/0:1,234\" ends with \"1,234\", which is not an offset",
            ]
        );
    }

    #[test]
    fn lines_that_contradict_each_other_are_refused() {
        let text = "/consumers/g/offsets/t/0:1\n/consumers/g/offsets/t/0:1\n/consumers/g/offsets/t/0:2\n";
        assert_eq!(errors(text), ["line 3: \"/consumers/g/offsets/t/0:2\" conflicts with line 1"]);
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_again(
            lines in proptest::collection::btree_map(
                ("[^/\r\n\0\u{fffd}]{1,9}", "[a-zA-Z0-9._-]{1,9}", 0..=i32::MAX), any::<i64>(), 0..20,
            ),
            is_windows in any::<bool>(),
        ) {
            prop_assume!(lines.keys().all(|(group, topic, _)| ![group, topic].iter().any(|name| [".", ".."].contains(&name.as_str()))));
            let lines: Vec<OffsetLine> =
                lines.iter().map(|((group, topic, partition), offset)| line(group, topic, *partition, *offset)).collect();
            let end = if is_windows { "\r\n" } else { "\n" };
            let text: String = lines.iter().map(|line| format!("{line}{end}")).collect();
            let mut sorted = lines;
            sorted.sort();
            prop_assert_eq!(parse(&text), Ok(sorted));
        }

        #[test]
        fn no_text_makes_it_panic(text in "(/consumers/|/offsets/|[a:/0-9\\.\n-]){0,12}|.{0,40}") {
            let _ = parse(&text);
        }
    }
}
