//! Makes a partition wait while its decoder is [`NotReady`]. The wait is no attempt at the record, so no
//! failure policy, retry count or error metric sees it.

use std::sync::Arc;

use actix::prelude::*;

use crate::actors::stream_queue::{Failure, FetchedChunk, PartitionFailed, StreamQueue};
use crate::base::mailbox::Address;
use crate::data::record::decoder::NotReady;
use crate::data::registry::{DecoderWait, Halt, HaltReason, OwnedPartition, Round};

/// A sequential consumer returns its chunk, because the record at `offset` cannot be decoded yet.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct AwaitDecoder {
    pub(crate) chunk: FetchedChunk,
    pub(crate) offset: i64,
    pub(crate) not_ready: NotReady,
}

/// Waits for the decoder or the end of `round`, and shows the wait in the status. Stops the partition if the
/// decoder gives up.
pub(crate) fn until_ready(
    not_ready: NotReady,
    claim: &Arc<OwnedPartition>,
    round: Round,
    offset: i64,
    queue: Address<StreamQueue>,
) -> impl Future<Output = ()> + use<> {
    let claim = Arc::clone(claim);

    async move {
        let _shown = DecoderWait::begin(&claim, offset, not_ready.clone());
        tokio::select! {
            biased;
            () = claim.gate.round_ended(round) => {}
            result = not_ready.wait() => if let Err(why) = result {
                // The halt cannot be left to the queue, because the next record may start before that reads
                // its mailbox.
                let halt = Halt { offset: Some(offset), attempts: 1, ..Halt::now(&why) };
                claim.gate.halt(HaltReason::Failed, halt);

                let partition = Arc::clone(&claim);
                queue.do_send(PartitionFailed(Failure { partition, offset, why, attempts: 1 }));
            }
        }
    }
}
