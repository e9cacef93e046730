//! Names the ACL or the remedy for a refusal, and tells denied topics from missing ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, ListOffsetsRequest, ListOffsetsTopic};

use crate::clients::broker_connection::{BrokerConnection, ConnectionError};

/// The operation that a request must be allowed, named as in `kafka-acls.sh`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Acl {
    Describe,
    Read,
    Delete,
}

impl Acl {
    /// Describes a broker's error for the topic or group `name`, with the ACL to grant if it is a denial.
    pub(crate) fn explain(self, error: ErrorCode, name: &str) -> String {
        self.explain_offset(error, name, name)
    }

    /// Like [`Self::explain`], for a request that needs the operation on both a group and a topic.
    pub(crate) fn explain_offset(self, error: ErrorCode, group: &str, topic: &str) -> String {
        let resource = match error {
            ErrorCode::TopicAuthorizationFailed => format!("topic {topic}"),
            ErrorCode::GroupAuthorizationFailed => format!("group {group}"),
            ErrorCode::ClusterAuthorizationFailed => "the cluster".to_owned(),
            _ => return error.to_string(),
        };
        format!("{error}; grant {self:?} on {resource} to this client's principal")
    }
}

/// The error message for a topic that [`denied_topics`] has returned.
pub(crate) fn topic_denial(topic: &str) -> String {
    Acl::Describe.explain(ErrorCode::TopicAuthorizationFailed, topic)
}

/// Returns those of `topics` that the client may not describe, whether or not they exist. Metadata for all
/// topics omits them. Kafka 0.10.1 to 0.11 reports them as unknown instead, so none is returned there.
///
/// Uses ListOffsets, which any broker authorizes before it looks for the partition. A Metadata request that
/// names a missing topic could create it.
pub(crate) async fn denied_topics(
    connection: &mut BrokerConnection,
    topics: BTreeSet<Arc<str>>,
) -> Result<BTreeSet<Arc<str>>, ConnectionError> {
    if topics.is_empty() {
        return Ok(topics);
    }

    let topics =
        topics.into_iter().map(|topic| ListOffsetsTopic { topic, partitions: vec![(0, EARLIEST)] }).collect();
    let request = ListOffsetsRequest { read_committed: false, topics };
    let response = connection.call(&request).await?;

    let mut denied = response.topics;
    denied.retain(|topic| {
        topic.partitions.iter().any(|listed| listed.error == ErrorCode::TopicAuthorizationFailed)
    });
    Ok(denied.into_iter().map(|topic| topic.topic).collect_tree())
}

/// Returns the remedy to append to a permanent error of a commit, or an empty string.
pub(crate) fn hint(error: ErrorCode) -> &'static str {
    match error {
        // Kafka accepts a commit without generation and member id only while the group has no members there.
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress => {
            "; consumers of Kafka's own group protocol (such as the Java consumer) are active under this \
             group.id: stop them, or use another group.id"
        }
        _ => "",
    }
}
