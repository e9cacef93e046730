//! The actor of state.md, "Windows", with each way to write it, right or wrong.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::{Cause, Simulation};
use kafka_troupe::{
    FailurePolicy, Flush, HandlerResult, PartitionClaim, Receipt, Record, Subscribed, Subscription,
};
use troupe_stories::number;

use crate::harness::total_of;

#[derive(Clone, Copy, PartialEq)]
pub enum Variant {
    AsAdvised,
    /// Keeps the final flush open too.
    HandsOverWhole,
    DefersNothing,
    AcknowledgesBeforeEmitting,
    /// Neither closes the window nor keeps it open when a flush is due.
    IgnoresFlushes,
    /// Neither closes the window nor keeps it open when it loses its partition.
    IgnoresTheFinalFlush,
    DiscardsRejectedTotals,
}

/// With which calls an actor ends a window.
#[derive(Clone, Copy, PartialEq)]
pub enum Closing {
    CloseWindow,
    EmitAndAcknowledge,
}

/// An application that emits a total for each window of each partition.
#[derive(Clone, Copy)]
pub struct Windows {
    pub variant: Variant,
    pub closing: Closing,
    pub length: Duration,
    pub output_topic: &'static str,
}

impl Windows {
    pub fn subscribe(self, mut input: Subscription, output: Output) -> Subscribed {
        if self.variant == Variant::DiscardsRejectedTotals {
            input = input.on_failure(FailurePolicy::default().discard_rejected_totals());
        }

        input.handle_partitions(async move |claim| {
            anyhow::Ok(Window {
                settings: self,
                claim,
                output: output.clone(),
                orders: Vec::new(),
                last: None,
            })
        })
    }
}

/// Asserts that a story without faults stalls, because a total without a deferred record has stopped its
/// partition.
pub fn assert_stops_its_partition(simulation: Simulation) {
    let failure = simulation.only([]).try_check().unwrap_err();

    assert_eq!(failure.cause(), Cause::Stall, "{failure}");
    assert!(failure.to_string().contains("defer each input until its total is emitted"), "{failure}");
}

struct Window {
    settings: Windows,
    claim: PartitionClaim,
    output: Output,
    orders: Vec<u64>,
    last: Option<Receipt>,
}

impl Window {
    fn close(&mut self) -> HandlerResult {
        if self.orders.is_empty() {
            return Ok(());
        }
        if self.settings.variant == Variant::AcknowledgesBeforeEmitting
            && let Some(receipt) = self.last.take()
        {
            receipt.acknowledge();
        }

        let total = Outgoing::to(self.settings.output_topic).value(total_of(self.orders.iter().copied()));
        if self.settings.variant == Variant::IgnoresFlushes && self.last.is_none() {
            // `emit` would stop the partition, which would hide the loss of the flushed records
            actix::spawn(self.output.send(total));
        } else if self.settings.closing == Closing::CloseWindow
            && let Some(receipt) = self.last.clone()
        {
            self.claim.close_window(&self.output, [total], receipt)?;
        } else {
            self.claim.emit(&self.output, total)?;
            if let Some(receipt) = self.last.take() {
                receipt.acknowledge();
            }
        }

        self.orders.clear();
        self.last = None;
        Ok(())
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(self.settings.length, |window, ctx| {
            if window.close().is_err() {
                ctx.stop();
            }
        });
    }
}

impl Handler<Record> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.orders.push(number(&record.text()));
        if self.settings.variant != Variant::DefersNothing {
            self.last = Some(self.claim.defer(&record));
        }

        Ok(())
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        if flush.is_final && self.settings.variant == Variant::IgnoresTheFinalFlush {
            return Ok(());
        }
        if flush.is_forced || (flush.is_final && self.settings.variant != Variant::HandsOverWhole) {
            return self.close();
        }

        if self.settings.variant != Variant::IgnoresFlushes {
            flush.keep_open();
        } else {
            self.last = None;
        }
        Ok(())
    }
}
