//! An actor per partition, whose records count as handled only once it has stored them, and the questions to it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::AskError;
use kafka_troupe_actors::{Flush, HandlerError, HandlerResult, PartitionClaim, Record};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::InFlight;
use tokio::time::sleep;

use super::worker::HandlerState;
use super::world::World;

pub struct Stateful(Rc<State>);

struct State {
    shared: Arc<HandlerState>,
    claim: PartitionClaim,
    partition: TopicPartition,
    buffer: RefCell<Vec<Record>>,
    /// The offset after the last record that the state includes.
    next: Cell<i64>,
}

/// Creates an actor. The history serves as the application's store.
pub async fn load(
    shared: &Arc<HandlerState>,
    claim: PartitionClaim,
    chooses_start: bool,
) -> Result<Stateful, HandlerError> {
    let partition = TopicPartition::new(claim.topic(), claim.partition());
    shared.use_store("failed loads").await?;
    let next = if chooses_start { shared.history.handled(&partition) } else { 0 };
    if next > 0 {
        shared.history.add("chosen start offsets", (claim.offset() != Some(next)).into());
        claim.start_at(next);
    }
    let shared = Arc::clone(shared);
    Ok(Stateful(Rc::new(State { shared, claim, partition, buffer: RefCell::default(), next: next.into() })))
}

impl State {
    fn check_is_new(&self, record: &Record) {
        let Self { shared, partition, next, .. } = self;
        if record.offset() < next.get() && !shared.history.is_rewritten(partition) {
            shared.history.violated(format!("the state of {} already includes {record:?}", shared.member));
        }
    }

    fn store(&self) {
        self.buffer.take().iter().for_each(|record| self.shared.done(record));
    }
}

impl Actor for Stateful {
    type Context = Context<Self>;
}

impl Handler<Record> for Stateful {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let it = Rc::clone(&self.0);
        let shared = &self.0.shared;
        if !shared.is_alive() {
            return Box::pin(std::future::pending());
        }
        it.check_is_new(&record);
        // buffered records are not handled yet
        shared.take(&record, InFlight::window(2));
        let call = shared.work(vec![record.clone()]);
        Box::pin(async move {
            call.await?;
            it.check_is_new(&record);
            let receipt = it.claim.defer(&record);
            it.next.set(record.offset() + 1);
            it.buffer.borrow_mut().push(record);
            if it.shared.chance.once_in(30) {
                it.shared.history.count("receipts");
                it.store();
                receipt.acknowledge();
            }
            Ok(())
        })
    }
}

impl Handler<Flush> for Stateful {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> Self::Result {
        let it = Rc::clone(&self.0);
        it.shared.check_owner(&it.partition, format_args!("flushed {}", it.partition));
        Box::pin(async move {
            let stored = it.shared.use_store("failed flushes").await;
            // an error may hide a success, which leaves the store ahead of the commit
            if stored.is_err() && it.shared.chance.once_in(2) {
                it.store();
            }
            stored?;
            it.shared.history.count(if flush.is_final { "final flushes" } else { "flushes" });
            it.store();
            Ok(())
        })
    }
}

/// Asks whether the record at an offset has been handled or given up, or is in the actor's state.
#[derive(Message)]
#[rtype(result = "bool")]
struct Includes(i64);

impl Handler<Includes> for Stateful {
    type Result = bool;

    fn handle(&mut self, Includes(offset): Includes, _: &mut Context<Self>) -> bool {
        let State { shared, partition, next, .. } = &*self.0;
        // a record is given up before its letter is stored; the answer is early only if this actor still handles it
        if shared.history.has_failed(partition, offset) {
            next.set(next.get().max(offset + 1));
        }
        offset < next.get() || shared.output.get().is_some() || shared.history.is_handled(partition, offset)
    }
}

/// Keeps asking any member about the last record of any partition.
pub async fn ask(world: Rc<World>) {
    loop {
        sleep(world.keys.millis(20, 400)).await;
        let (member, partition) =
            (world.keys.one_of(&world.running()), world.keys.one_of(&world.partitions()));
        let (Some(member), Some(partition)) = (member, partition) else { continue };
        let (Some(handle), Some((_, end))) = (world.handle(&member), world.brokers.range(&partition)) else {
            continue;
        };
        let (shared, last) = (Arc::clone(&member.shared), end - 1);
        actix::spawn(async move {
            let question =
                handle.ask_partition::<Stateful>(&partition.topic, partition.partition).after(last);
            let history = &shared.history;
            match question.within(std::time::Duration::from_secs(2)).send(Includes(last)).await {
                Ok(is_included) => {
                    history.count("answers");
                    shared.check_owner(&partition, format_args!("answered for {partition}"));
                    if !is_included && shared.is_alive() && !history.is_rewritten(&partition) {
                        history.violated(format!("{} answered before {partition}@{last}", shared.member));
                    }
                }
                Err(AskError::NotOwner { .. }) => history.count("questions to others than the owner"),
                Err(_) => history.count("unanswered questions"),
            }
        });
    }
}
