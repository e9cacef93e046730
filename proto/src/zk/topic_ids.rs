//! `/consumers/<group>/topics/<topic>`: the id of the topic that the group's offsets belong to.
//!
//! Troupe writes this node for groups that get metadata from brokers (`bootstrap.servers`). It lists one
//! topic id per line, the current one first, and then those of deleted topics of the same name. A cluster
//! never reuses an id. A member whose metadata has an id from further down the list therefore has stale
//! metadata, unless the first id was itself recorded from stale metadata.
//! Topics of another cluster are detected beforehand, by the [`cluster_id`](super::cluster_id).
//!
//! When the topic is recreated, its new id is prepended. Offsets that were committed before that write of the
//! node belong to a deleted topic. Creating the node does not invalidate older offsets, because members that
//! do not record ids may have committed them.

use std::fmt;

/// The number of previous ids to keep.
const KEPT: usize = 15;

/// The topic ids in one node, the current one first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicIds(Vec<String>);

/// How a topic id relates to the recorded ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The id of the current topic.
    Present,
    /// The id of a deleted topic of the same name.
    Earlier,
    /// An id that is not recorded.
    New,
}

impl TopicIds {
    /// Parses the node. Only Troupe writes it, so lines that are not ids are ignored.
    pub fn parse(data: &[u8]) -> Self {
        let text = String::from_utf8_lossy(data);
        let is_id = |line: &&str| !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_hexdigit());
        Self(text.lines().filter(is_id).map(str::to_owned).collect())
    }

    /// Compares `id` with the recorded ids.
    pub fn standing(&self, id: [u8; 16]) -> Standing {
        match self.0.iter().position(|known| *known == to_hex(id)) {
            Some(0) => Standing::Present,
            Some(_) => Standing::Earlier,
            None => Standing::New,
        }
    }

    /// Returns the ids to store after the topic is recreated with `id`.
    #[must_use]
    pub fn succeeded_by(&self, id: [u8; 16]) -> Self {
        let id = to_hex(id);
        let earlier = self.0.iter().filter(|known| **known != id).take(KEPT).cloned();

        Self(std::iter::once(id.clone()).chain(earlier).collect())
    }

    /// Whether `id` is the one that the current id has superseded.
    pub fn is_previous(&self, id: [u8; 16]) -> bool {
        self.0.get(1) == Some(&to_hex(id))
    }
}

impl fmt::Display for TopicIds {
    /// The node's data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

/// The zxid from which committed offsets belong to the current topic, given the node's version and `mzxid`.
/// Returns 0 if the topic was never recreated.
pub fn since(version: i32, mzxid: i64) -> i64 {
    if version == 0 { 0 } else { mzxid }
}

/// A topic id as the node holds it, in 32 hexadecimal digits.
fn to_hex(id: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> [u8; 16] {
        [number; 16]
    }

    #[test]
    fn the_current_id_is_first_and_earlier_ids_are_recognised() {
        let first = TopicIds::default().succeeded_by(id(1));
        assert_eq!(first.to_string(), "01".repeat(16));
        let second = TopicIds::parse(first.to_string().as_bytes()).succeeded_by(id(0xfe));
        assert_eq!(second.standing(id(0xfe)), Standing::Present);
        assert_eq!(second.standing(id(1)), Standing::Earlier);
        assert_eq!(second.standing(id(3)), Standing::New);
        assert_eq!(TopicIds::parse(second.to_string().as_bytes()), second);
        let many = (0..100).fold(second, |ids, number| ids.succeeded_by(id(number)));
        assert_eq!(many.to_string().lines().count(), KEPT + 1);
    }

    #[test]
    fn invalid_lines_are_ignored() {
        assert_eq!(TopicIds::parse(b"\n\xff{}\n"), TopicIds::default());
    }

    #[test]
    fn only_recreating_a_topic_invalidates_offsets() {
        assert_eq!((since(0, 77), since(1, 78)), (0, 78));
    }
}
