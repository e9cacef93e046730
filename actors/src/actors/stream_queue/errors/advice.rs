//! What the log tells an operator about a record that holds up its partition.

use std::fmt::{self, Write as _};
use std::ops::Range;

use kafka_troupe_proto::TopicPartition;

/// The ways to clear the records at `offsets`, ending with a command that can be pasted into a shell.
pub(crate) struct Advice<'a> {
    /// Empty if the stream does not know it.
    pub(crate) group: &'a str,
    pub(crate) partition: &'a TopicPartition,
    pub(crate) offsets: Range<i64>,
}

impl fmt::Display for Advice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, partition: TopicPartition { topic, partition, .. }, offsets } = self;

        f.write_str(
            "Retry, Dead-letter or Skip the record in the dashboard, if it has actions \
             (Dashboard::with_actions), or post retry, dead-letter or skip: curl -X POST -H \"Authorization: \
             Bearer $ACTION_TOKEN\" \"$DASHBOARD/actions/skip?",
        )?;

        if !group.is_empty() {
            write!(f, "group={}&", InQuery(group))?;
        }
        write!(f, "topic={}&partition={partition}&offset={}", InQuery(topic), offsets.start)?;
        if offsets.end != offsets.start + 1 {
            write!(f, "&next={}", offsets.end)?;
        }
        f.write_char('"')
    }
}

/// Shows a name percent-encoded, so that no character of it has a meaning in a URL or a shell.
struct InQuery<'a>(&'a str);

impl fmt::Display for InQuery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in self.0.bytes() {
            if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) {
                f.write_char(byte.into())?;
            } else {
                write!(f, "%{byte:02X}")?;
            }
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_text_in_the_command() {
        let advice =
            Advice { group: "a\" $(b)&ü", partition: &TopicPartition::new("t.x", 3), offsets: 5..9 };
        let query = "?group=a%22%20%24%28b%29%26%C3%BC&topic=t.x&partition=3&offset=5&next=9\"";
        assert!(advice.to_string().ends_with(query), "{advice}");
    }
}
