//! The CPU time of the application's own messages, through a supervised actor and through actix's mailbox.
//!
//! Both actors run in this process, each on a thread of its own. The supervised one is subscribed to the
//! empty topics, so that it looks for records as in a service.

use actix::prelude::*;
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerError, HandlerResult, Record, SharedActor,
    Subscription,
};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use crate::Result;
use crate::orders::{Backlog, PARTITIONS, TOPICS};
use crate::table::Table;

const FLOOD: u32 = 2_000_000;
const ROUND_TRIPS: u32 = 50_000;

#[derive(Clone, Copy)]
enum Pattern {
    /// The sender never waits.
    Flood,
    /// The sender waits for each response.
    RoundTrips,
}

/// The nanoseconds of CPU time for each message, on all threads.
struct Round {
    supervised: f64,
    plain: f64,
}

pub fn measure(rounds: u32) -> Result {
    let backlog = Backlog::start(0)?;
    let system = System::new();
    let Counters { supervised, plain, member } = system.block_on(Counters::start(&backlog))?;

    let variants = [("A flood of `do_send`", Pattern::Flood), ("Round trips of `send`", Pattern::RoundTrips)];
    let mut turns = 0;
    let table = Table::measure("Messages", &variants, rounds, |pattern| {
        let cost_through = |counter: &Addr<Counter>| system.block_on(cost(counter, pattern));
        let is_supervised_first = (turns / variants.len()).is_multiple_of(2);
        turns += 1;

        Ok(if is_supervised_first {
            Round { supervised: cost_through(&supervised.address())?, plain: cost_through(&plain)? }
        } else {
            Round { plain: cost_through(&plain)?, supervised: cost_through(&supervised.address())? }
        })
    })?;

    table.median("Supervised, x actix's mailbox", "At most 1.5", 2, |round| round.supervised / round.plain);
    table.median("Supervised, CPU ns", "", 0, |round| round.supervised);
    table.median("actix's mailbox, CPU ns", "", 0, |round| round.plain);

    system.block_on(async {
        member.shutdown().await;
        supervised.stop().await;
    });
    System::current().stop();
    Ok(system.run()?)
}

async fn cost(counter: &Addr<Counter>, pattern: Pattern) -> Result<f64> {
    counter.send(Take).await?;
    let before = cpu_nanoseconds()?;

    let sent = match pattern {
        Pattern::Flood => {
            (0..FLOOD).for_each(|_| counter.do_send(Increment));
            FLOOD
        }
        Pattern::RoundTrips => {
            for _ in 0..ROUND_TRIPS {
                counter.send(Increment).await?;
            }
            ROUND_TRIPS
        }
    };

    let handled = counter.send(Take).await?;
    if handled != sent {
        return Err(format!("the actor has handled {handled} of {sent} messages").into());
    }
    Ok((cpu_nanoseconds()? - before) / f64::from(sent))
}

fn cpu_nanoseconds() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    Ok((usage.user_time() + usage.system_time()).num_nanoseconds() as f64)
}

struct Counters {
    supervised: SharedActor<Counter>,
    plain: Addr<Counter>,
    member: ConsumerHandle,
}

impl Counters {
    async fn start(backlog: &Backlog) -> Result<Self> {
        let plain = Counter::start_in_arbiter(&Arbiter::new().handle(), |_| Counter(0));
        let supervised = SharedActor::start(async |_| Ok::<_, HandlerError>(Counter(0)));

        let zookeeper = backlog.cluster.zookeeper_connect();
        let config = ConsumerConfig::builder().zookeeper_connect(&zookeeper).group_id("counter").build()?;
        let mut builder = ConsumerSystem::builder(config);
        for topic in TOPICS {
            let records = Subscription::topic(topic).streams(PARTITIONS).handle_shared(&supervised);
            builder = builder.subscription(records);
        }

        Ok(Self { member: builder.start().await?, supervised, plain })
    }
}

struct Counter(u32);

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Record> for Counter {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Increment;

impl Handler<Increment> for Counter {
    type Result = ();

    fn handle(&mut self, _: Increment, _: &mut Context<Self>) {
        self.0 += 1;
    }
}

/// Asks for the count, and resets it.
#[derive(Message)]
#[rtype(result = "u32")]
struct Take;

impl Handler<Take> for Counter {
    type Result = u32;

    fn handle(&mut self, _: Take, _: &mut Context<Self>) -> u32 {
        std::mem::take(&mut self.0)
    }
}
