//! migration.md, "Replacing librdkafka or Java members": an application that joins two topics by key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::Simulation;
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{Damage, Mistake, Trigger, assert_at_least_once, mistake, numbers, some_orders};

const TOPICS: [&str; 2] = ["orders", "payments"];

#[derive(Clone, Copy, PartialEq)]
enum Topics {
    CoPartitioned,
    Undeclared,
}

/// The join is in memory, and so the stories have no faults. An odd number of partitions cannot be divided evenly.
fn joining(topics: Topics) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(Group::Cooperative.cluster(3).topic("orders", 3).topic("payments", 3));
        let paid = Store::<Vec<u64>>::default();

        let shared = paid.clone();
        run.members(2, cluster.config("billing"), move |mut builder, process| {
            if topics == Topics::CoPartitioned {
                builder = builder.co_partitioned(TOPICS);
            }

            let database = shared.through(process);
            let topics_by_order = Mutex::new(BTreeMap::<u64, BTreeSet<String>>::new());

            builder.subscription(Subscription::topics(TOPICS).handle_async(async move |record| {
                let order = number(&record.text());
                let has_partner = {
                    let mut topics_by_order = topics_by_order.lock().unwrap();
                    let seen_in = topics_by_order.entry(order).or_default();
                    seen_in.insert(record.topic().to_owned());
                    seen_in.len() == TOPICS.len()
                };

                if has_partner {
                    database.transact("pay", move |paid| paid.push(order)).await?;
                }
                anyhow::Ok(())
            }))
        });

        let mut expected = numbers(&run.inputs("orders", some_orders()));
        let payments = numbers(&run.inputs("payments", some_orders()));
        expected.retain(|order| payments.contains(order));

        run.finish().await;
        assert_at_least_once(&paid.tables(), &expected);
    });

    simulation.only([])
}

mistake! {
    /// migration.md: declare joined topics as co-partitioned, or the join silently finds no partners.
    topics_that_are_not_declared_as_co_partitioned,
    Mistake {
        wrong: joining(Topics::Undeclared),
        corrected: joining(Topics::CoPartitioned),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=2 inputs=16,32",
    }
}
