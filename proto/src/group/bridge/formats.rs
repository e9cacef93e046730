//! What bridges store in ZooKeeper and in Kafka. Members and tools of all later versions must agree on it.

use crate::zk::paths::GroupPaths;

/// The name of the marker: a persistent child of `ids` that exists while brokers assign the group's
/// partitions.
pub const MARKER: &str = "moved-to-kafka";

/// The marker's data: a registration whose filter neither Scala members nor Troupe's first release can
/// evaluate, which keeps them from joining.
pub const MARKER_DATA: &str =
    r#"{"version":1,"subscription":{"(?=moved-to-kafka":1},"pattern":"white_list","timestamp":"0"}"#;

/// The metadata of every offset that a bridge commits to Kafka.
pub const TAG: &str = "troupe-bridge";

const CLIENT_ID_PREFIX: &str = "troupe-bridge-";

/// One life of the marker, identified by the node's `czxid`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Marker(pub i64);

/// `…/ids/moved-to-kafka`.
pub fn marker_path(paths: &GroupPaths) -> String {
    paths.id(MARKER)
}

/// `…/bridges`: persistent; its children are the consumer ids of the bridges.
pub(crate) fn bridges_path(paths: &GroupPaths) -> String {
    format!("{}/bridges", paths.root())
}

/// `…/bridges/<consumer>`: ephemeral, and created right after the registration in the same session. Its data
/// is an [`acknowledgement`].
pub fn bridge_path(paths: &GroupPaths, consumer_id: &str) -> String {
    format!("{}/{consumer_id}", bridges_path(paths))
}

/// The data of a bridge's node: the acknowledged marker's `czxid` in decimal, or nothing.
pub fn acknowledgement(marker: Option<Marker>) -> String {
    marker.map_or_else(String::new, |marker| marker.0.to_string())
}

/// Parses an [`acknowledgement`]. Invalid data acknowledges nothing.
pub fn acknowledged(data: &[u8]) -> Option<Marker> {
    str::from_utf8(data).ok()?.parse().ok().map(Marker)
}

/// The client id with which a bridge joins the broker group.
pub fn client_id(consumer_id: &str) -> String {
    format!("{CLIENT_ID_PREFIX}{consumer_id}")
}

/// The consumer id of the bridge that uses `client_id`. `None` means an outsider: a member without owner
/// nodes.
pub fn consumer_id(client_id: &str) -> Option<&str> {
    client_id.strip_prefix(CLIENT_ID_PREFIX)
}

/// An offset that is stored in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KafkaOffset {
    /// The next offset to consume.
    pub offset: i64,
    /// Whether its metadata is [`TAG`].
    pub is_tagged: bool,
}

/// Where a bridge's claim starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    /// The next offset to consume, or `None` if neither store has one.
    pub(crate) offset: Option<i64>,
    /// Whether `offset` must be written to ZooKeeper, even if it is lower, before any tagged commit and any
    /// delivery.
    pub(crate) overwrites_zookeeper: bool,
}

/// Chooses where a bridge's claim starts (rule 20).
///
/// That is the larger offset, unless the claim is made under a grant and Kafka's offset is untagged. An
/// outsider has committed that one, so it counts alone. If ZooKeeper has 9 and an outsider has sought back to
/// 5, the larger offset would undo the seek.
pub(crate) fn start(in_zookeeper: Option<i64>, in_kafka: Option<KafkaOffset>, is_granted: bool) -> Start {
    let stored = in_kafka.map(|stored| stored.offset);

    let is_outsiders = in_kafka.is_some_and(|stored| !stored.is_tagged);
    if is_granted && is_outsiders {
        Start { offset: stored, overwrites_zookeeper: stored != in_zookeeper }
    } else {
        Start { offset: stored.max(in_zookeeper), overwrites_zookeeper: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zk::registration::Registration;

    #[test]
    fn the_marker_is_a_registration_whose_filter_cannot_be_evaluated() {
        // Troupe's first release would ignore an unreadable registration
        let marker = Registration::parse(MARKER, MARKER_DATA.as_bytes()).unwrap();
        assert_eq!(marker.to_json(), MARKER_DATA);
        assert!(marker.subscription.topic_filter().unwrap().is_err());
    }

    #[test]
    fn stored_names_and_values_do_not_change() {
        let paths = GroupPaths::new("g");
        assert_eq!(marker_path(&paths), "/consumers/g/ids/moved-to-kafka");
        assert_eq!(bridge_path(&paths, "g_a"), "/consumers/g/bridges/g_a");
        assert_eq!([Some(Marker(42)), None].map(acknowledgement), ["42", ""]);
        assert_eq!([&b"42"[..], b"", b"\xff"].map(acknowledged), [Some(Marker(42)), None, None]);
        assert_eq!(client_id("g_a"), "troupe-bridge-g_a");
        assert_eq!(["troupe-bridge-g_a", "g_a"].map(consumer_id), [Some("g_a"), None]);
    }

    #[test]
    fn only_an_outsiders_offset_overrides_a_larger_one() {
        for (in_zookeeper, in_kafka, is_granted, offset, overwrites_zookeeper) in [
            (None, None, true, None, false),
            (Some(9), None, true, Some(9), false),
            (Some(9), Some((5, true)), true, Some(9), false),
            (Some(5), Some((9, true)), true, Some(9), false),
            (Some(9), Some((5, false)), false, Some(9), false),
            (Some(9), Some((5, false)), true, Some(5), true),
            (None, Some((5, false)), true, Some(5), true),
            (Some(5), Some((5, false)), true, Some(5), false),
        ] {
            let in_kafka = in_kafka.map(|(offset, is_tagged)| KafkaOffset { offset, is_tagged });
            assert_eq!(start(in_zookeeper, in_kafka, is_granted), Start { offset, overwrites_zookeeper });
        }
    }
}
