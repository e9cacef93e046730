//! handlers.md, "Delaying a topic".

use std::time::Duration;

use kafka_troupe::testkit::Simulation;
use kafka_troupe::{MarkError as _, Subscription};
use tokio::time::{Instant, sleep};
use troupe_stories::number;
use troupe_ways::Group;

use crate::harness::{Recipe, Scene, TOPIC, assert_at_least_once, recipe, some_orders};

const DELAY: Duration = Duration::from_secs(20);
const ORDERS: u64 = 30;

/// An order, and when it was handled.
type Delivery = (u64, Instant);

fn delayed(group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let began = Instant::now();
        let scene = Scene::<Vec<Delivery>>::new(run, group);

        scene.members(scene.config(), |builder, database| {
            builder.subscription(Subscription::topic(TOPIC).delay(DELAY).handle_async(async move |record| {
                let delivery = (number(&record.text()), Instant::now());
                database.transact("insert", move |rows| rows.push(delivery)).await.transient()
            }))
        });

        // A third of the records have the right timestamp, a third none, and a third one of next year.
        let produce = async {
            let mut written_at = Vec::new();
            for order in 0..ORDERS {
                sleep(Duration::from_millis(900)).await;
                written_at.push(Instant::now());

                let now = 1_000 + began.elapsed().as_millis() as i64;
                let timestamp = [now, -1, now + 365 * 86_400_000][order as usize % 3];
                let record = kafka_troupe::testkit::TestRecord::value((1_000 + order).to_string());
                scene.cluster.produce(TOPIC, record.key((order % 4).to_string()).timestamp(timestamp));
            }
            written_at
        };

        // The story's own inputs are backdated. Without stamps, they would release the orders before them.
        if group.is_broker_group() {
            scene.send();
        } else {
            scene.run.inputs(TOPIC, some_orders().into_iter().map(|order| order.timestamp(-1)));
        }
        let (written_at, _) = tokio::join!(produce, scene.run.settle());
        scene.run.finish().await;

        let mut handled = Vec::new();
        for (value, time) in scene.store.tables().iter() {
            let Some(order) = value.checked_sub(1_000) else { continue };
            assert!(*time >= written_at[order as usize] + DELAY, "order {order} is early");
            handled.push(order);
        }
        assert_at_least_once(&handled, &Vec::from_iter(0..ORDERS));
    })
}

recipe! {
    /// handlers.md, "Delaying a topic": no record is delivered early.
    no_record_is_early,
    Recipe { simulation: delayed, usual_group: Group::Cooperative, groups: Group::has_owners }
}

#[test]
fn no_record_is_early_in_a_zookeeper_group() {
    delayed(Group::ZooKeeper).stories(4).check();
}
