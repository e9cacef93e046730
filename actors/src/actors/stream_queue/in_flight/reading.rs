//! Takes the stream's records from its chunks, one turn at a time.

use std::pin::Pin;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use actix::dev::Request;
use actix::prelude::*;
use tokio::time::sleep;

use super::InFlightDriver;
use super::claims::Origin;
use super::taken::Taken;
use super::walk::{Walk, Walked};
use crate::actors::stream_queue::scheduling::TurnEnded;
use crate::actors::stream_queue::turn::Wait;
use crate::actors::stream_queue::{ChunkFailed, FetchedChunk, NextChunk, StreamQueue};
use crate::base::clock;
use crate::data::record::decoder::Decoder;

/// How long the only partition with queued records keeps its turn once its window is full.
const WINDOW_WAIT: Duration = Duration::from_millis(10);

/// Where the next record comes from.
pub(super) enum Source {
    /// Waiting for the next chunk.
    Asking(Pin<Box<Request<StreamQueue, NextChunk>>>),
    Reading(Box<Walk>),
}

impl Source {
    pub(super) fn ask(queue: &Addr<StreamQueue>) -> Self {
        Self::Asking(Box::pin(queue.send(NextChunk)))
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        match self {
            Self::Asking(_) => None,
            Self::Reading(walk) => Some(walk.origin),
        }
    }
}

impl<H: Actor<Context = Context<H>>, D: Decoder> InFlightDriver<H, D> {
    pub(super) fn ask(&mut self) {
        self.source = Source::ask(&self.queue);
    }

    /// Ends the turn if its time is over or the partition's window is full. The next turn decodes its first batch again,
    /// so a partition whose window may soon have room keeps the turn briefly, if no other partition wants it.
    pub(super) fn check_turn(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let Source::Reading(walk) = &mut self.source else { return Poll::Ready(()) };
        let partition = &walk.chunk.partition;
        let is_over = walk.turn.is_over_at(clock::tick()) || partition.positions.is_full();
        if !self.windows.has_room(&partition.topic_partition) {
            let is_alone = partition.credit.used().1 <= partition.queue.bytes();
            if !is_over && is_alone && self.windows.has_ready() {
                return Poll::Pending;
            }
            if !is_over && is_alone && self.windows.expects_room(&partition.topic_partition) {
                ready!(
                    walk.window_timeout
                        .get_or_insert_with(|| Box::pin(sleep(WINDOW_WAIT)))
                        .as_mut()
                        .poll(task)
                );
            }
            self.windows.wait_for_room(&partition.topic_partition, Wait::begin(partition, &self.queue));
        } else if !is_over {
            return Poll::Ready(());
        }
        self.queue.do_send(TurnEnded(walk.chunk.for_next_turn()));
        self.ask();
        Poll::Ready(())
    }

    pub(super) fn read(&mut self, chunk: FetchedChunk) {
        let Some(origin) = self.claims.register(&chunk) else { return self.ask() };
        let stale = self.windows.take_waiting(&chunk.partition.topic_partition, Some(origin));
        stale.iter().for_each(|taken| self.forget(taken));
        if self.gathers() {
            self.gathering.watch(&chunk.partition, origin.round);
        }
        self.source = Source::Reading(Box::new(Walk::new(chunk, origin, &self.options)));
    }

    /// Reads the next record of the chunk, and returns it if it can start now.
    pub(super) fn take(&mut self) -> Option<Taken> {
        let gathers = self.gathers();
        let Source::Reading(walk) = &mut self.source else { return None };
        let origin = walk.origin;
        match walk.next(&mut self.decompressor) {
            Walked::Record(record, size) if self.claims.take(origin, record.offset(), gathers) => {
                let mut taken = Taken::new(&record, size, &walk.chunk.partition, origin);
                if let Some(known) = self.known.take_at(&taken.claim, record.offset()) {
                    taken.inherit(&known);
                }
                if !gathers {
                    taken.lane = self.handling.in_flight.lane(taken.partition(), record.key());
                    return self.windows.take(taken);
                }
                taken.lane = Some(0);
                self.gathering.push(taken);
            }
            Walked::Record(..) => {}
            Walked::Passed(next) => self.claims.pass(origin, next),
            Walked::End(next) => {
                self.claims.pass(origin, next);
                self.ask();
            }
            Walked::Failed(error) => {
                let unreadable = self.claims.unreadable(origin, error);
                self.report_unreadable(unreadable);
                self.ask();
            }
        }
        None
    }

    pub(super) fn report_unreadable(&self, unreadable: Option<ChunkFailed>) {
        if let Some(unreadable) = unreadable {
            self.queue.do_send(unreadable);
        }
    }
}
