//! The id of a Kafka cluster, as Kafka stores it for itself and as Troupe stores it with a group.

use std::sync::Arc;

use serde_json::Value;

/// Reads Kafka's node [`CLUSTER_ID`](super::paths::CLUSTER_ID). Returns `None` if it holds no id.
pub fn of_kafka(data: &[u8]) -> Option<Arc<str>> {
    let node: Value = serde_json::from_slice(data).ok()?;
    node.get("id")?.as_str().map(Arc::from)
}

/// Reads a group's [`cluster`](super::paths::GroupPaths::cluster) node, which holds the id as plain text.
pub fn of_group(data: &[u8]) -> Arc<str> {
    String::from_utf8_lossy(data).trim().into()
}
