//! A partition's actor that does not end with its partition.

use kafka_troupe::Flush;
use kafka_troupe::state::{Changelog, Timer};
use troupe_ways::CHANGELOG;

use crate::harness::*;

/// Refuses to stop, and hangs in `ctx.wait` at any record.
#[derive(Clone, Default)]
struct Stubborn {
    events: Recorder,
}

impl Actor for Stubborn {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.events.push("started".to_owned());

        // A timer keeps an actor alive that has no address.
        ctx.run_interval(secs(1), |_, _| {});
    }

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        Running::Continue
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.events.push("stopped".to_owned());
    }
}

impl Handler<Record> for Stubborn {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(std::future::pending().into_actor(self)))
    }
}

impl Handler<Flush> for Stubborn {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Timer> for Stubborn {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn an_actor_that_outlives_its_partition_is_terminated_one_drain_timeout_later() {
    for way in [Way::PartitionActor, Way::State] {
        for hangs in [false, true] {
            run_way(way, async |cluster| {
                let (log, _guard) = Log::begin();
                let stubborn = Stubborn::default();
                let events = stubborn.events.clone();

                let load = move || anyhow::Ok(stubborn.clone());
                let mut properties = vec![("troupe.drain.timeout.ms", "5000")];
                let subscribed = if way.has_durable_state() {
                    properties.push(EXACTLY_ONCE);
                    topic().handle_state(Changelog::topic(CHANGELOG), async move |_| load())
                } else {
                    topic().handle_partitions(async move |_| load())
                };

                let member = start(cluster, &properties, subscribed).await;
                assert_eq!(events.next().await, "started");
                if hangs {
                    produce(cluster, &["x"]);
                    sleep(secs(2)).await;
                }

                // A seek ends the claim, and starts another actor.
                let end = i64::from(hangs);
                member.seek_exactly("orders", 0, end).await.unwrap();
                assert_eq!(events.next().await, "started");
                let replaced = Instant::now();

                assert_eq!(events.next().await, "stopped");
                assert!((secs(4)..secs(6)).contains(&replaced.elapsed()), "{:?}", replaced.elapsed());
                assert_eq!(events.settled().await, [""; 0]);

                let warnings = log.warnings();
                assert_eq!(warnings.iter().filter(|line| line.contains("outlived its partition")).count(), 1);
            });
        }
    }
}
