use crate::TopicPartition;
use crate::kafka::consumer_protocol::{read_partitions, read_version};
use crate::kafka::wire::{Reader, WireError};
use bytes::Bytes;

/// The assignment of a member of a Kafka-coordinated consumer group (`ConsumerProtocolAssignment`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerAssignment {
    /// The consumer protocol version, which does not affect the layout.
    pub(crate) version: i16,
    /// The assigned partitions, in encoded order.
    pub partitions: Vec<TopicPartition>,
    /// The assignor's custom data for the member.
    pub(crate) user_data: Option<Bytes>,
}

impl ConsumerAssignment {
    /// Reads [`GroupMember::assignment`](super::GroupMember::assignment) of a group whose protocol type is
    /// `consumer`.
    ///
    /// Empty input is an empty assignment: the leader omitted the member. Versions above 3 only append
    /// fields, which are ignored, as in Kafka's consumers.
    ///
    /// # Errors
    /// [`WireError`] names the field that cannot be read; groups of other protocol types have other formats.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }

        let mut reader = Reader::new(bytes);
        let version = read_version(&mut reader, "ConsumerProtocolAssignment.version")?;
        let partitions = read_partitions(&mut reader, "ConsumerProtocolAssignment.assigned_partitions")?;
        let user_data = reader.nullable_bytes("ConsumerProtocolAssignment.user_data")?;
        Ok(Self { version, partitions, user_data })
    }
}
