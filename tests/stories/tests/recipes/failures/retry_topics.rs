//! failures.md, "Retry topics".

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe::testkit::{Simulation, TestCluster};
use kafka_troupe::{FailurePolicy, MarkError as _, Record, Subscription, Then};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    BAD_ORDER, Damage, Mistake, Outages, Recipe, Trigger, assert_at_least_once, assert_exactly_once,
    assert_latest, bad_numbers, customer_of, good_numbers, letters_in, mistake, numbers, recipe, some_orders,
    validate,
};

const FIRST_RETRY_TOPIC: &str = "billing.orders.1m";
const SECOND_RETRY_TOPIC: &str = "billing.orders.1h";

fn cluster_with_retry_topics(group: Group) -> TestCluster {
    let cluster = group.cluster(3).topic("orders", 2).topic("orders-dlt", 1);
    cluster.topic(FIRST_RETRY_TOPIC, 1).topic(SECOND_RETRY_TOPIC, 1)
}

fn policy() -> FailurePolicy {
    FailurePolicy::retry(2)
        .retry_topics([
            (FIRST_RETRY_TOPIC, Duration::from_secs(60)),
            (SECOND_RETRY_TOPIC, Duration::from_secs(3_600)),
        ])
        .then(Then::DeadLetter("orders-dlt".into()))
}

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    AsAdvised,
    /// Takes the record's own place for its unique key.
    KeyedByOffset,
    /// Lets each order overwrite the customer's latest.
    ReliesOnOrder,
}

#[derive(Default)]
struct Tables {
    /// The orders by their unique key.
    rows: BTreeMap<String, u64>,
    /// The last order of each customer.
    latest: BTreeMap<u64, u64>,
}

impl Tables {
    fn store(&mut self, variant: Variant, key: String, order: u64) {
        self.rows.insert(key, order);

        let latest = self.latest.entry(customer_of(order)).or_default();
        if variant == Variant::ReliesOnOrder || order > *latest {
            *latest = order;
        }
    }
}

fn unique_key(variant: Variant, record: &Record) -> String {
    if variant == Variant::KeyedByOffset {
        return format!("{}-{}@{}", record.topic(), record.partition(), record.offset());
    }

    let origin = record.origin();
    format!("{}-{}@{}", origin.topic, origin.partition, origin.offset)
}

/// The handler stores an order, and then calls a service whose outages lead to the retry topics.
fn retrying(variant: Variant, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(cluster_with_retry_topics(group));
        let store = Store::<Tables>::default();
        let outages = Outages::add_to(&run);

        let shared = store.clone();
        run.members(2, cluster.config("billing"), move |builder, process| {
            let database = shared.through(process);
            let outages = outages.clone();

            builder.subscription(Subscription::topic("orders").on_failure(policy()).handle_async(
                async move |record| {
                    let order = validate(number(&record.text())).permanent()?;
                    let key = unique_key(variant, &record);

                    database.transact("store", move |tables| tables.store(variant, key, order)).await?;

                    // only some orders need the service, so that the others overtake them
                    if order % 3 == 0 {
                        outages.connect()?;
                    }
                    anyhow::Ok(())
                },
            ))
        });

        let mut sent = run.inputs("orders", some_orders());
        run.finish().await;

        let tables = store.tables();
        assert_exactly_once(&Vec::from_iter(tables.rows.values().copied()), &good_numbers(&sent));
        assert_at_least_once(&letters_in(&cluster, "orders-dlt"), &bad_numbers(&sent));

        sent.retain(|order| number(&order.text()) != BAD_ORDER);
        assert_latest(&tables.latest, &sent);
    })
}

recipe! {
    /// failures.md, "Retry topics": a record is delivered again after a delay, and keeps its `origin()`.
    retries_after_a_delay,
    Recipe {
        simulation: |group| retrying(Variant::AsAdvised, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// failures.md, "Retry topics": only `origin()` has a retried record's first topic, partition and offset.
    a_unique_key_from_the_offset,
    Mistake {
        wrong: retrying(Variant::KeyedByOffset, Group::Cooperative),
        corrected: retrying(Variant::AsAdvised, Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["outage"]),
        line: "v1 seed=36297970 members=1 inputs=15 own:outage/at/2419/2718",
    }
}

mistake! {
    /// failures.md, "Retry topics": later records overtake a retried one.
    a_retry_that_overwrites_a_later_record,
    Mistake {
        wrong: retrying(Variant::ReliesOnOrder, Group::Cooperative),
        corrected: retrying(Variant::AsAdvised, Group::Cooperative),
        damage: Damage::Wrong,
        trigger: Trigger::OneOf(&["outage"]),
        line: "v1 seed=36297970 members=1 inputs=9,14 own:outage/at/2419/2718",
    }
}

/// The order that the previous release has left in the first retry topic.
const WAITING_ORDER: u64 = 100;

/// How a release differs from the previous one.
#[derive(Clone, Copy, PartialEq)]
enum Release {
    RenamesAndListsTheGroup,
    KeepsTheRetryTopics,
    RemovesTheRetryTopics,
}

/// Runs a member of the group `billing` until it has moved one order to the first retry topic.
async fn leave_a_waiting_retry(cluster: &TestCluster) {
    cluster.produce("orders", WAITING_ORDER.to_string());

    let orders = Subscription::topic("orders").on_failure(policy());
    let failing = orders.handle_async(async |_| Err(anyhow::anyhow!("the service is down")));
    let builder = cluster.builder(cluster.config("billing").build().unwrap());
    let member = builder.subscription(failing).start().await.unwrap();

    cluster.group("billing").until_committed("orders").await;
    member.shutdown().await.into_result().unwrap();
}

fn copy_offsets(cluster: &TestCluster, new_group: &str) {
    for partition in 0..2 {
        if let Some(offset) = cluster.group("billing").committed("orders", partition) {
            cluster.group(new_group).commit("orders", partition, offset);
        }
    }
}

fn releasing(release: Release, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(cluster_with_retry_topics(group));
        let rows = Store::<Vec<u64>>::default();

        leave_a_waiting_retry(&cluster).await;
        copy_offsets(&cluster, "invoicing");

        let config = match release {
            Release::RenamesAndListsTheGroup => {
                cluster.config("invoicing").property("troupe.former.group.ids", "billing")
            }
            Release::KeepsTheRetryTopics | Release::RemovesTheRetryTopics => cluster.config("billing"),
        };

        let shared = rows.clone();
        run.members(2, config, move |builder, process| {
            let database = shared.through(process);
            let policy =
                if release == Release::RemovesTheRetryTopics { FailurePolicy::retry(2) } else { policy() };

            builder.subscription(Subscription::topic("orders").on_failure(policy).handle_async(
                async move |record| {
                    let order = number(&record.text());
                    database.transact("insert", move |rows| rows.push(order)).await.transient()
                },
            ))
        });

        let mut expected = numbers(&run.inputs("orders", some_orders()));
        expected.push(WAITING_ORDER);

        run.finish().await;
        assert_at_least_once(&rows.tables(), &expected);
    })
}

recipe! {
    /// failures.md, "Retry topics": when you rename a group, copy its offsets and list the old name.
    a_renamed_group,
    Recipe {
        simulation: |group| releasing(Release::RenamesAndListsTheGroup, group),
        usual_group: Group::Consumer,
        groups: |group| matches!(group, Group::Cooperative | Group::Consumer | Group::ZooKeeper),
    }
}

mistake! {
    /// failures.md, "Retry topics": remove one from the policy only when it has no lag.
    a_retry_topic_that_is_removed_with_lag,
    Mistake {
        wrong: releasing(Release::RemovesTheRetryTopics, Group::Cooperative),
        corrected: releasing(Release::KeepsTheRetryTopics, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=1 inputs=16",
    }
}
