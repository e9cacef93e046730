use crate::TopicPartition;
use crate::kafka::wire::{Reader, WireError, WireProblem};
use bytes::Bytes;

/// The assignment of a member of a Kafka-coordinated consumer group (`ConsumerProtocolAssignment`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerAssignment {
    /// The consumer protocol version, which does not affect the layout.
    pub version: i16,
    /// The assigned partitions, in encoded order.
    pub partitions: Vec<TopicPartition>,
    /// The assignor's custom data for the member.
    pub user_data: Option<Bytes>,
}

impl ConsumerAssignment {
    /// Reads [`GroupMember::assignment`](super::GroupMember::assignment) of a group whose protocol type is `consumer`.
    ///
    /// Empty input is an empty assignment: the leader omitted the member. Versions above 3 only append fields, which
    /// are ignored, as in Kafka's consumers.
    ///
    /// # Errors
    /// [`WireError`] names the field that cannot be read; groups of other protocol types have other formats.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut r = Reader::new(bytes);
        let version = r.i16("ConsumerProtocolAssignment.version")?;
        if version < 0 {
            let problem = WireProblem::Version { version, min: 0, max: i16::MAX };
            return Err(WireError { what: "ConsumerProtocolAssignment.version", at: 0, problem });
        }
        let mut partitions = Vec::new();
        let what = "ConsumerProtocolAssignment.assigned_partitions";
        r.array(what, 6, |r| topic(r, &mut partitions))?;
        let user_data = r.nullable_bytes("ConsumerProtocolAssignment.user_data")?;
        Ok(Self { version, partitions, user_data })
    }
}

fn topic(r: &mut Reader, all: &mut Vec<TopicPartition>) -> Result<(), WireError> {
    let topic = r.string("ConsumerProtocolAssignment.assigned_partitions.topic")?;
    let what = "ConsumerProtocolAssignment.assigned_partitions.partitions";
    r.array(what, 4, |r| {
        let partition = r.i32(what)?;
        all.push(TopicPartition::new(topic.clone(), partition));
        Ok(())
    })?;
    Ok(())
}
