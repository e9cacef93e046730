//! Gives up a total that its topic rejects, and keeps all its inputs.

use kafka_troupe_proto::TopicPartition;

use crate::system::consumer_system::ConsumerHandle;

/// Why [`ConsumerHandle::discard_output`] has given up no output.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiscardError {
    /// This member does not own the partition, or has shut down.
    #[error("discard the output of {0}: this member does not own the partition; call this on its owner")]
    NotOwned(TopicPartition),
    /// No rejected total holds up the partition at this offset.
    #[error(
        "discard the output of {partition}: no rejected total waits at offset {offset}; pass the offset that \
         health names now"
    )]
    #[non_exhaustive]
    NotBlocking {
        /// The input partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
}

impl ConsumerHandle {
    /// Gives up the rejected total that holds up an input partition at `offset`, as health names it. A total
    /// is the output of several records, such as that of
    /// [`PartitionClaim::emit`](crate::PartitionClaim::emit).
    ///
    /// **The records in that total are committed without it.** Any other total of the same window that is
    /// rejected goes with it, and each is logged and counted. The window's other output is stored. With
    /// `troupe.exactly.once`, this takes effect when the actor emits the window again.
    ///
    /// Only this member knows of the decision. If the partition moves before the commit, the total holds up
    /// its next owner.
    ///
    /// # Errors
    /// Returns [`DiscardError`] if this member does not own the partition, or no rejected total waits at
    /// `offset`. A repeated call therefore changes nothing.
    pub async fn discard_output(&self, topic: &str, partition: i32, offset: i64) -> Result<(), DiscardError> {
        let partition = TopicPartition::new(topic, partition);
        let Some(owner) = self.owner_of(&partition) else {
            return Err(DiscardError::NotOwned(partition));
        };

        // a member of a share group has no claims, and no totals
        let is_discarded = match owner.registry.get(&partition) {
            Some(claim) => claim.positions.with(|outbox| outbox.discard_totals(offset)),
            None => false,
        };

        if is_discarded { Ok(()) } else { Err(DiscardError::NotBlocking { partition, offset }) }
    }
}
