//! Holds each record back until the timers before its timestamp have fired.

use std::task::{Context as Task, Poll};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::attempts::StateCallee;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::{Callee, OwnCall};
use crate::actors::stream_queue::delivery::reader::{ChunkReader, ReadStep};
use crate::actors::stream_queue::delivery::sequential::Driver;
use crate::actors::stream_queue::delivery::sequential::callee::{CallOrDecodeError, ChunkCallee};
use crate::data::record::HandlerResult;
use crate::services::state::Session;

/// The actor of a subscription with record time, lent to the sequential driver for one poll.
pub(super) struct InRecordTime<'a> {
    actor: &'a mut dyn StateCallee,
    session: &'a Session,
    /// A record is held back for the timers up to this time, in Unix milliseconds.
    pub(super) awaited_timers: Option<i64>,
}

impl<'a> InRecordTime<'a> {
    pub(super) fn new(actor: &'a mut dyn StateCallee, session: &'a Session) -> Self {
        Self { actor, session, awaited_timers: None }
    }
}

impl Callee for InRecordTime<'_> {
    /// A record that is held back also ends the driver's poll.
    fn is_waiting(&self) -> bool {
        self.awaited_timers.is_some() || self.actor.is_waiting()
    }

    fn is_stopping(&self) -> bool {
        self.actor.is_stopping()
    }

    fn poll_own(&mut self, call: &mut OwnCall, task: &mut Task<'_>) -> Poll<HandlerResult> {
        self.actor.poll_own(call, task)
    }
}

impl ChunkCallee for InRecordTime<'_> {
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&StreamHandling>,
    ) -> ReadStep<CallOrDecodeError> {
        let mut admit = |timestamp| {
            self.awaited_timers = self.session.timers_before_record(timestamp);
            self.awaited_timers.is_none()
        };

        reader.step_if(decompressor, Some(&mut admit), |record| self.actor.deliver(record, wrapped))
    }

    /// The fast path does not look at timestamps.
    fn read_fast_path(&mut self, _: &mut Driver, _: &mut u32, _: &mut Task<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}
