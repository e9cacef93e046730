//! A partition's actor that collects records in windows, and emits a total for each key. A total lists its inputs.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{
    Flush, HandlerError, HandlerResult, PartitionClaim, Receipt, Record, Subscription,
};
use kafka_troupe_proto::Outgoing;

use super::process::Process;
use crate::storing::input::{Input, MAX_MESSAGE_BYTES, OUTPUT, OVERSIZED_KEY};
use crate::storing::plan::Feature;

/// The number of records after which the next one closes the window.
const LENGTH: usize = 5;

pub fn subscribe(process: &Arc<Process>, orders: Subscription) -> Subscribed {
    let process = Arc::clone(process);
    let flush_after = process.chance.millis(2_000, 10_000);

    orders.flush_after(flush_after).handle_partitions(async move |claim| {
        process.scene.count("actors");
        Ok::<_, HandlerError>(Window { process: Arc::clone(&process), claim, inputs: Vec::new(), last: None })
    })
}

struct Window {
    process: Arc<Process>,
    claim: PartitionClaim,
    inputs: Vec<Input>,
    last: Option<Deferred>,
}

struct Deferred {
    record: Record,
    receipt: Receipt,
}

impl Window {
    /// Emits the totals, acknowledges their records, and forgets them.
    fn close(&mut self) -> HandlerResult {
        let Some(last) = self.last.take() else { return Ok(()) };
        let scene = &self.process.scene;
        let output = self.process.output();
        scene.trace.log(format_args!(
            "{} closes the window up to {}",
            self.process.name(),
            Input::of(&last.record)
        ));

        let is_output_of_record = scene.plan.has(Feature::TotalsOfLastRecord);
        let is_declared = scene.plan.has(Feature::DeclaredTotals);
        if is_output_of_record
            && !is_declared
            && let [sole_input] = self.inputs[..]
        {
            scene.journal().sole_inputs.insert(sole_input);
        }

        for total in self.totals() {
            if is_declared {
                output.emit_total(&last.record, total)?;
            } else if is_output_of_record {
                output.emit(&last.record, total)?;
            } else {
                self.claim.emit(output, total)?;
            }
        }

        last.receipt.acknowledge();
        self.inputs.clear();
        Ok(())
    }

    fn totals(&self) -> Vec<Outgoing<'static>> {
        let scene = &self.process.scene;
        let mut inputs_by_key: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for input in &self.inputs {
            inputs_by_key.entry(input.key(&scene.plan)).or_default().push(input.to_string());
        }

        let mut totals = Vec::new();
        for (key, inputs) in inputs_by_key {
            let mut value = inputs.join(" ").into_bytes();
            if key == OVERSIZED_KEY {
                // random bytes, because the writer compresses a record that is too large
                value = vec![0; MAX_MESSAGE_BYTES];
                self.process.chance.draw(|rng| rng.fill(&mut value));
                scene.count("oversized totals");
            }
            totals.push(Outgoing::to(OUTPUT).key(key).value(value));
        }

        totals
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let scene = &self.process.scene;
        if !scene.plan.has(Feature::WindowTimer) {
            return;
        }

        ctx.run_interval(self.process.chance.millis(1_000, 8_000), |window, ctx| {
            // the successor of a stopped actor receives the window's records again
            if window.close().is_err() {
                ctx.stop();
            }
        });
    }
}

impl Handler<Record> for Window {
    type Result = ResponseActFuture<Self, HandlerResult>;

    /// Closes a full window first. Each later step can fail, when the actor has already forgotten that window.
    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        if self.inputs.len() >= LENGTH {
            let closed = self.close().and_then(|()| self.process.continue_after_receipt(&record));
            if closed.is_err() {
                return Box::pin(fut::ready(closed));
            }
        }

        // a read from the store, as for the price of an order
        let process = Arc::clone(&self.process);
        let lookup = async move { process.transact("look-up", |_| ()).await };

        Box::pin(lookup.into_actor(self).map(move |looked_up, window, _| {
            looked_up?;
            window.process.validate(&record)?;

            let receipt = window.claim.defer(&record);
            window.inputs.push(Input::of(&record));
            window.last = Some(Deferred { record, receipt });
            Ok(())
        }))
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        let has_timer = self.process.scene.plan.has(Feature::WindowTimer);
        if has_timer && !flush.is_final && !flush.is_forced {
            flush.keep_open();
            return Ok(());
        }

        self.close()
    }
}
