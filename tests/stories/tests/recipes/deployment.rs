//! deployment.md: a clean shutdown neither repeats nor loses a record.

use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{ErrorCode, Fault, Simulation, TestCluster};
use tokio::time::sleep;
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_exactly_once, duration_up_to, mistake, numbers, orders_in,
    recipe, some_orders,
};

const CALL_DURATION: Duration = Duration::from_secs(2);
const LONG_DRAIN: &str = "3000";
const SHORT_DRAIN: &str = "500";

fn draining(drain_timeout_ms: &'static str, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4));
        let rows = Store::<Vec<u64>>::default();

        let shared = rows.clone();
        let config = cluster.config("billing").property("troupe.drain.timeout.ms", drain_timeout_ms);
        run.members(2, config, move |builder, process| {
            let database = shared.through(process);
            builder.subscription(Subscription::topic("orders").streams(2).handle_async(async move |record| {
                let order = number(&record.text());
                database.transact("append", move |rows| rows.push(order)).await?;

                sleep(CALL_DURATION).await;
                anyhow::Ok(())
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_exactly_once(&rows.tables(), &numbers(&sent));
    });

    simulation.only([Fault::Join, Fault::Leave])
}

recipe! {
    /// deployment.md, "The grace period": `troupe.drain.timeout.ms` exceeds the slowest handler call.
    a_drain_timeout_above_the_slowest_call,
    Recipe {
        simulation: |group| draining(LONG_DRAIN, group),
        usual_group: Group::Static,
        groups: Group::has_owners,
    }
}

mistake! {
    /// deployment.md, "The grace period": a shorter drain timeout cuts a call off, and its record is repeated.
    a_drain_timeout_below_the_slowest_call,
    Mistake {
        wrong: draining(SHORT_DRAIN, Group::Cooperative),
        corrected: draining(LONG_DRAIN, Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["join", "leave"]),
        line: "v1 seed=264548409 members=1 inputs=3 leave/before/append/3/1",
    }
}

const LONGEST_REFUSAL: Duration = Duration::from_secs(8);
/// This outlasts the refusals of a story, which begin within 12 s.
const CLOSE_LIMIT: Duration = Duration::from_secs(25);
const END_POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum Exit {
    ClosesTheProducer,
    /// As with `std::process::exit`. A simulated process never waits for its producer by itself.
    AtOnce,
}

fn enqueuing(exit: Exit, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4));
        let analytics = TestCluster::without_zookeeper(1).topic("clicks", 1);

        let refusing = analytics.clone();
        run.fault("refused-writes", async move |choice| {
            refusing.brokers().refuse_produce("clicks", Some(ErrorCode::NotEnoughReplicas));
            sleep(duration_up_to(LONGEST_REFUSAL, choice)).await;
            refusing.brokers().refuse_produce("clicks", None);
        });

        let shared = analytics.clone();
        run.processes(2, cluster.config("billing"), async move |builder, _| {
            let producer = shared.producer().await;

            let enqueuing = producer.clone();
            let orders = Subscription::topic("orders").handle_async(async move |order| {
                enqueuing.enqueue(Outgoing::to("clicks").value(order.value())).await.map(drop)
            });

            let member = builder.subscription(orders).spawn().await?;
            while member.status().await.is_ok() {
                sleep(END_POLL).await;
            }

            if exit == Exit::ClosesTheProducer {
                producer.close(CLOSE_LIMIT).await?;
            }
            anyhow::Ok(())
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_exactly_once(&orders_in(&analytics, "clicks"), &numbers(&sent));
    });

    simulation.only([Fault::Join, Fault::Leave])
}

recipe! {
    /// deployment.md, "Producers": at shutdown, stop the member that writes, and then await `producer.close(limit)`.
    a_producer_that_is_closed,
    Recipe {
        simulation: |group| enqueuing(Exit::ClosesTheProducer, group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// producing.md, "The producer": `std::process::exit` bypasses the wait for enqueued records.
    an_exit_without_closing_the_producer,
    Mistake {
        wrong: enqueuing(Exit::AtOnce, Group::Cooperative),
        corrected: enqueuing(Exit::ClosesTheProducer, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::OneOf(&["refused-writes"]),
        line: "v1 seed=522717797 members=1 inputs=13 own:refused-writes/at/10266/6548 \
            leave/at/11758/6676 own:refused-writes/at/3872/5564",
    }
}
