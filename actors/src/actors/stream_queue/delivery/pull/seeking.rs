//! The seeks of a pulled stream. Unlike the member's handle, the stream knows that its caller holds the last
//! record.

use std::sync::Arc;
use std::time::SystemTime;

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use tokio::sync::oneshot;

use super::KafkaStream;
use super::blocking::BlockingStream;
use super::decoded::DecodedStream;
use crate::actors::offset_committer::SeekError;
use crate::data::registry::OwnedPartition;

/// Where a seek leads.
#[derive(Clone, Copy)]
pub(crate) enum SeekTarget {
    Offset(i64),
    Time(SystemTime),
    Beginning,
    End,
}

/// A claim that its stream has closed, without acknowledging what it had returned last.
#[derive(Clone)]
pub(crate) struct TakenBack {
    pub(crate) claim: Arc<OwnedPartition>,
    /// The first offset of that record or batch, or [`NOTHING_HELD`] if it belongs to another partition.
    pub(crate) held_from: i64,
}

/// The [`TakenBack::held_from`] of a claim whose records the caller does not hold. It lies after every
/// offset.
pub(super) const NOTHING_HELD: i64 = i64::MAX;

/// A stream asks its member for a seek. This is an event, so that it takes effect even if the caller stops
/// waiting.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct StreamSeek {
    pub(crate) partition: TopicPartition,
    pub(crate) target: SeekTarget,
    /// The member must replace this claim, even if the seek fails.
    pub(crate) taken_back: Option<TakenBack>,
    /// Receives the new offset.
    pub(crate) reply: oneshot::Sender<Result<i64, SeekError>>,
}

impl KafkaStream {
    /// Moves a partition, so that its next record is the first at or after `offset`. To retry a record, pass
    /// its offset.
    ///
    /// If the record or batch that this stream has returned last belongs to the partition, the seek neither
    /// waits for it nor acknowledges it. That also holds if the seek fails or its future is dropped: this
    /// member or the next owner then delivers the record again. So a retry can ignore the error.
    ///
    /// ```no_run
    /// use futures_util::StreamExt as _;
    /// # async fn store(_: &kafka_troupe::Record) -> std::io::Result<()> { Ok(()) }
    /// # async fn run(mut stream: kafka_troupe::pull::KafkaStream) -> anyhow::Result<()> {
    /// while let Some(record) = stream.next().await.transpose()? {
    ///     if store(&record).await.is_err() {
    ///         let _ = stream.seek(record.topic(), record.partition(), record.offset()).await;
    ///         tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// With [`pull_with_acks`](crate::Subscription::pull_with_acks), the seek waits up to
    /// `troupe.drain.timeout.ms` for the tokens of the partition's earlier records. A later
    /// [`ack`](Self::ack) covers no record of the partition that was returned before the seek. Otherwise this
    /// works like [`ConsumerHandle::seek_exactly`](crate::ConsumerHandle::seek_exactly).
    ///
    /// # Errors
    /// The errors of [`ConsumerHandle::seek`](crate::ConsumerHandle::seek), and
    /// [`SeekError::NotAcknowledged`] if `offset` lies after an earlier record that is still open. A retry of
    /// the last record fails likewise if the program holds earlier ones, which are then delivered again too.
    pub async fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> Result<(), SeekError> {
        self.seek_to(topic, partition, SeekTarget::Offset(offset)).await.map(drop)
    }

    /// [Seeks](Self::seek) to the first record whose timestamp is at or after `time`, or else to the end of
    /// the log. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::TimeNotFound`].
    pub async fn seek_to_time(
        &mut self,
        topic: &str,
        partition: i32,
        time: SystemTime,
    ) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::Time(time)).await
    }

    /// [Seeks](Self::seek) to the oldest record that the partition still has. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::EndNotFound`].
    pub async fn seek_to_beginning(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::Beginning).await
    }

    /// [Seeks](Self::seek) past all records that the partition has now. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`seek`](Self::seek), and [`SeekError::EndNotFound`].
    pub async fn seek_to_end(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.seek_to(topic, partition, SeekTarget::End).await
    }

    async fn seek_to(&mut self, topic: &str, partition: i32, target: SeekTarget) -> Result<i64, SeekError> {
        let partition = TopicPartition::new(topic, partition);
        let Some(member) = self.seeks.clone() else { return Err(SeekError::NotRunning(partition)) };

        let taken_back = self.take_back(&partition);
        let (reply, outcome) = oneshot::channel();
        member(StreamSeek { partition: partition.clone(), target, taken_back, reply });

        outcome.await.unwrap_or(Err(SeekError::NotRunning(partition)))
    }

    /// Closes the claim of the partition's unacknowledged records, so that neither a pull nor an `ack` can
    /// pass them.
    ///
    /// For example, the application fails to store record 5, seeks to 5, and drops the seek's future. If the
    /// claim stayed open, the next pull would acknowledge 5, and a commit could pass it.
    fn take_back(&mut self, partition: &TopicPartition) -> Option<TakenBack> {
        let reader = self.reader.take_if(|reader| reader.claim().topic_partition == *partition);
        let of_reader = reader.as_ref().map(|reader| TakenBack {
            claim: Arc::clone(reader.claim()),
            held_from: reader.first_held().unwrap_or(NOTHING_HELD),
        });
        let of_open_records = self.open.as_mut().and_then(|open| open.take_back(partition));
        let of_held_records = self.holding.as_mut().and_then(|holding| holding.take_back(partition));

        for taken_back in of_reader.iter().chain(&of_open_records).chain(&of_held_records) {
            taken_back.claim.gate.begin_drain();
        }

        // The reader's chunk is gone, so its claim must be replaced. An older claim with open records has
        // been replaced already.
        match (of_reader, of_open_records) {
            (Some(read), Some(open)) if !Arc::ptr_eq(&read.claim, &open.claim) => Some(read),
            (read, open) => open.or(read).or(of_held_records),
        }
    }
}

impl<T> DecodedStream<T> {
    /// Moves a partition to `offset`, without waiting for the last record or acknowledging it.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek`].
    pub async fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> Result<(), SeekError> {
        self.stream.seek(topic, partition, offset).await
    }

    /// [Seeks](Self::seek) to the first record at or after `time`, or else to the end of the log. Returns the
    /// new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_time`].
    pub async fn seek_to_time(
        &mut self,
        topic: &str,
        partition: i32,
        time: SystemTime,
    ) -> Result<i64, SeekError> {
        self.stream.seek_to_time(topic, partition, time).await
    }

    /// [Seeks](Self::seek) to the oldest record that the partition still has. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_beginning`].
    pub async fn seek_to_beginning(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.stream.seek_to_beginning(topic, partition).await
    }

    /// [Seeks](Self::seek) past all records that the partition has now. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_end`].
    pub async fn seek_to_end(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.stream.seek_to_end(topic, partition).await
    }
}

impl BlockingStream {
    /// Moves a partition to `offset`, without waiting for the last record or acknowledging it. Blocks until
    /// that is done.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek`].
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> Result<(), SeekError> {
        self.block_on(async |stream| stream.seek(topic, partition, offset).await)
    }

    /// [Seeks](Self::seek) to the first record at or after `time`, or else to the end of the log. Returns the
    /// new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_time`].
    pub fn seek_to_time(&mut self, topic: &str, partition: i32, time: SystemTime) -> Result<i64, SeekError> {
        self.block_on(async |stream| stream.seek_to_time(topic, partition, time).await)
    }

    /// [Seeks](Self::seek) to the oldest record that the partition still has. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_beginning`].
    pub fn seek_to_beginning(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.block_on(async |stream| stream.seek_to_beginning(topic, partition).await)
    }

    /// [Seeks](Self::seek) past all records that the partition has now. Returns the new offset.
    ///
    /// # Errors
    /// The errors of [`KafkaStream::seek_to_end`].
    pub fn seek_to_end(&mut self, topic: &str, partition: i32) -> Result<i64, SeekError> {
        self.block_on(async |stream| stream.seek_to_end(topic, partition).await)
    }
}
