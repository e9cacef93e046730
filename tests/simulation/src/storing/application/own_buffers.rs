//! The actor of each stream fills a buffer of its own, which a timer writes to the store and then commits.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::{BufferOffsets, Subscribed};
use kafka_troupe_actors::{HandlerResult, Record, Subscription};

use super::buffer::FLUSH_INTERVAL;
use super::process::Process;
use super::sink::upsert;
use crate::INJECTED_PANIC;
use crate::storing::input::Input;
use crate::storing::plan::Feature;

pub fn subscribe(process: &Arc<Process>, orders: Subscription) -> Subscribed {
    let process = Arc::clone(process);

    orders.handle(move || OwnBuffer {
        process: Arc::clone(&process),
        records: Rc::default(),
        offsets: process.offsets.for_buffer(),
    })
}

#[derive(Clone)]
struct OwnBuffer {
    process: Arc<Process>,
    /// Acknowledged, but not stored yet.
    records: Rc<RefCell<Vec<Record>>>,
    offsets: BufferOffsets,
}

impl OwnBuffer {
    async fn flush(self) {
        let store = async || {
            let records = self.records.borrow().clone();
            if !records.is_empty() {
                upsert(&self.process, &records).await?;
                self.records.borrow_mut().drain(..records.len());
            }
            HandlerResult::Ok(())
        };

        // the next flush repeats whatever has failed
        let outcome = self.offsets.flush_and_commit(store).await;
        self.process.scene.count(if outcome.is_ok() { "flushes of own buffers" } else { "failed flushes" });
    }

    /// Ends the actor with its buffer, but only once for each record.
    fn panic_sometimes(&self, record: &Record) {
        let scene = &self.process.scene;
        if !scene.strikes(Feature::OwnBuffers, 40, &self.process.chance) {
            return;
        }

        let is_first_failure = scene.journal().failed_after_receipt.insert(Input::of(record));
        if is_first_failure {
            scene.count("lost buffers");
            panic!("{INJECTED_PANIC}");
        }
    }
}

impl Actor for OwnBuffer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        // each buffer has its own pace
        let interval = FLUSH_INTERVAL + self.process.chance.millis(0, 3_000);

        ctx.run_interval(interval, |buffer, _| {
            actix::spawn(buffer.clone().flush());
        });
    }
}

impl Handler<Record> for OwnBuffer {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.process.validate(&record)?;
        self.panic_sometimes(&record);
        self.process.emit(&record)?;

        self.records.borrow_mut().push(record.clone());
        self.offsets.add(&record);
        Ok(())
    }
}
