//! An application with an actor for each partition of the topics that match a pattern.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::{
    FailurePolicy, Flush, HandlerError, HandlerResult, PartitionClaim, Record, Subscribed, Subscription,
    Then, TopicFilter,
};

pub const GOOD: &str = "good";
/// The value of a record that fails until it is skipped.
pub const FAILING: &str = "failing";
/// The value of a record at which the actor panics until it is skipped.
pub const PANICKING: &str = "panicking";

pub fn subscription() -> Subscribed {
    let backoff = Duration::from_millis(100);
    let policy = FailurePolicy::retry(1).backoff(backoff, backoff).then(Then::Skip).give_up_at_most(9, 10);
    let load = async |_: PartitionClaim| Ok::<_, HandlerError>(Reader);

    // Each rebalance compiles the pattern, which takes much longer with a class of Unicode such as `.`.
    let topics = TopicFilter::white_list("events-[-a-z0-9]+").unwrap();
    Subscription::matching(topics).on_failure(policy).handle_partitions(load)
}

pub struct Reader;

impl Actor for Reader {
    type Context = Context<Self>;
}

impl Handler<Record> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        match &*record.text() {
            FAILING => Err("the record is refused".into()),
            // This skips the panic hook, whose output the test harness would keep in memory.
            PANICKING => std::panic::resume_unwind(Box::new("the actor panics")),
            _ => Ok(()),
        }
    }
}

#[derive(Message)]
#[rtype(result = "()")]
pub struct Question;

impl Handler<Question> for Reader {
    type Result = ();

    fn handle(&mut self, _: Question, _: &mut Context<Self>) {}
}

impl Handler<Flush> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}
