//! The actor of one partition. With deferral it collects records in a window, whose output may be one summary.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::{Flush, HandlerError, HandlerResult, PartitionClaim, Receipt, Record};
use tokio::time::{Instant, sleep};

use super::Choice::*;
use super::Id;
use super::application::{Application, Attempt, result};
use super::journal::Excuse;
use super::standstill::Stall;

pub struct Summing {
    app: Arc<Application>,
    claim: PartitionClaim,
    /// No earlier record may be delivered.
    next: i64,
    /// The window has one output, instead of one for each record.
    summarizes: bool,
    /// The number of records after which the next one closes the window.
    length: usize,
    window: Vec<Id>,
    last: Option<(Record, Receipt)>,
    waiting_outputs: usize,
    /// Shared with a running call that has closed the window.
    closing: Rc<()>,
}

pub async fn load(app: Arc<Application>, claim: PartitionClaim) -> Result<Summing, HandlerError> {
    let (scene, chance) = (&app.scene, &app.scene.chance);
    sleep(chance.millis(0, if chance.once_in(2) { 400 } else { 2 })).await;
    let mut next = claim.offset().unwrap_or(0);
    if scene.has(StartAt) {
        next = chance.one_of(&[0, (next - 5).max(0), next]).unwrap_or(0);
        scene.trace.log(format_args!("{} starts at {next} for {:?}", claim.partition(), claim.offset()));
        scene.journal().excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
        claim.start_at(next);
    }
    let summarizes = scene.has(Deferral) && scene.has(Emits) && scene.seed.is_multiple_of(2);
    let length = if summarizes || chance.once_in(4) { 3 } else { 100 };
    Ok(Summing {
        app,
        claim,
        next,
        summarizes,
        length,
        window: Vec::new(),
        last: None,
        waiting_outputs: 0,
        closing: Rc::new(()),
    })
}

impl Summing {
    /// Emits the window's summary and acknowledges its records, but leaves the state unchanged.
    fn close(&self, attempt: u64) -> HandlerResult {
        let Some((record, receipt)) = &self.last else { return Ok(()) };
        self.app.scene.journal().stored.extend(&self.window);
        if self.summarizes && self.app.scene.has(Timers) {
            self.claim.emit(&self.app.output, result(attempt, &self.window))?;
        } else if self.summarizes {
            self.app.output.emit(record, result(attempt, &self.window))?;
        }
        receipt.clone().acknowledge();
        Ok(())
    }

    fn clear(&mut self) {
        self.app.waiting_outputs.fetch_sub(std::mem::take(&mut self.waiting_outputs), SeqCst);
        self.window.clear();
        self.last = None;
    }

    fn add(&mut self, record: Record) {
        let scene = &self.app.scene;
        self.next = record.offset() + 1;
        if !scene.has(Deferral) {
            scene.journal().stored.insert(Id::of(&record));
            return;
        }
        let is_replayed = scene.has(Transactions) && Some(record.offset()) < self.claim.offset();
        if !is_replayed {
            self.window.push(Id::of(&record));
        }
        if !is_replayed && scene.has(Transactions) && scene.has(Emits) && !self.summarizes {
            self.waiting_outputs += 1;
            self.app.waiting_outputs.fetch_add(1, SeqCst);
        }
        let receipt = self.claim.defer(&record);
        self.last = Some((record, receipt));
    }
}

impl Drop for Summing {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Actor for Summing {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if !self.app.scene.has(Timers) {
            return;
        }
        ctx.run_interval(self.app.scene.chance.millis(200, 6_000), |this, ctx| {
            if Rc::strong_count(&this.closing) == 1 {
                match this.close(0) {
                    Ok(()) => this.clear(),
                    Err(_) => ctx.stop(),
                }
            }
        });
    }
}

impl Handler<Record> for Summing {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        if record.offset() < self.next {
            self.app.scene.violated(format!("early record: an actor at {} got {record:?}", self.next));
        }
        let mut attempt = Attempt::begin(&self.app, vec![record.clone()]);
        let closing = (self.window.len() >= self.length).then(|| Rc::clone(&self.closing));
        attempt.closes_window = closing.is_some();

        let closed = if closing.is_some() { self.close(attempt.number) } else { Ok(()) };
        let emitted = closed.and_then(|()| attempt.emit(self.summarizes));
        let call = async move {
            emitted?;
            attempt.work(true).await.map(|()| attempt)
        };
        Box::pin(call.into_actor(self).map(move |attempt, this, ctx| {
            attempt?.succeed();
            if this.app.scene.is_stalled_by(Stall::StoppingActors) {
                ctx.run_later(Duration::from_millis(200), |_, ctx| ctx.stop());
            }
            if closing.is_some() {
                this.clear();
            }
            this.add(record);
            Ok(())
        }))
    }
}

impl Handler<Flush> for Summing {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> Self::Result {
        if self.app.scene.has(Timers) && !flush.is_forced {
            flush.keep_open();
            return Box::pin(fut::ready(Ok(())));
        }
        let waited = sleep(self.app.scene.chance.millis(0, 30));
        Box::pin(waited.into_actor(self).map(move |(), this, _| {
            let (scene, attempt) = (&this.app.scene, Attempt::begin(&this.app, Vec::new()).number);
            this.close(attempt)?;
            if scene.is_troubled() && scene.chance.once_in(10) && scene.meets(FailingCalls) {
                scene.journal().failed_attempts.insert(attempt);
                scene.journal().excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
                return Err("a failed flush".into());
            }
            this.clear();
            Ok(())
        }))
    }
}
