//! The messages with which a consumer asks its stream for turns, and ends them.

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use tokio::sync::oneshot;

use crate::actors::stream_queue::{FetchedChunk, StreamQueue};
use crate::base::mailbox::Address;

/// Requests the next chunk. The reply waits until a chunk is ready, and is `None` at the end of the stream.
#[derive(Message)]
#[rtype(result = "Option<FetchedChunk>")]
pub(crate) struct NextChunk;

/// A consumer's pending request for a chunk.
pub(crate) type Request = oneshot::Sender<Option<FetchedChunk>>;

/// Like [`NextChunk`], but can also ask for a turn of one partition.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct NextTurn {
    pub(crate) consumer: Consumer,
    pub(crate) request: Request,
}

/// Who asks for a turn.
#[derive(Clone)]
pub(crate) enum Consumer {
    /// The only consumer of all the stream's partitions.
    OfStream,
    /// One of several consumers of all the stream's partitions. Its request ends its turn of the partition
    /// `last_turn`.
    OneOfSeveral { last_turn: Option<TopicPartition> },
    /// The actor of one partition. `instance` is its number.
    OfPartition { partition: TopicPartition, instance: u64 },
}

impl NextTurn {
    /// Asks for a turn.
    ///
    /// The message brings its own channel, because a reply that waits would cost a task.
    pub(crate) fn ask(
        queue: &Address<StreamQueue>,
        consumer: Consumer,
    ) -> oneshot::Receiver<Option<FetchedChunk>> {
        let (request, chunk) = oneshot::channel();
        queue.do_send(Self { consumer, request });
        chunk
    }
}

/// The consumer returns a chunk that it has not finished.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct TurnEnded(pub(crate) FetchedChunk);

/// A partition that was waiting can have turns again.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct WaitEnded(pub(crate) TopicPartition);
