//! joins.md: in the example `checkout`, no order that was paid in time is cancelled, and each other one is cancelled once.

#[path = "../../../../examples/checkout/joining.rs"]
mod joining;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::testkit::{Simulation, TestCluster, TestRecord};
use tokio::time::{Instant, sleep, sleep_until};
use troupe_ways::Group;

use crate::harness::{Damage, Mistake, Recipe, Trigger, mistake, recipe};
use joining::Shop;

const LIMIT: Duration = Duration::from_secs(4);
/// How long a record takes from its timestamp to the broker.
const ON_ITS_WAY: Duration = Duration::from_millis(900);
const MARGIN: Duration = Duration::from_secs(1);
const ORDERS: u64 = 24;

/// The milliseconds from an order to each of its payments.
fn times_to_pay(order: u64) -> &'static [i64] {
    let all: [&[i64]; 7] = [&[300], &[], &[3_999], &[-500], &[4_500], &[2_000], &[3_900, 4_100]];
    all[order as usize % all.len()]
}

/// The results of an order, sorted.
fn expected_results(order: u64) -> Vec<String> {
    let payments = times_to_pay(order);
    let is_paid = payments.iter().any(|millis| *millis <= LIMIT.as_millis() as i64);

    let refunds = std::iter::repeat_n("refunded", payments.len() - usize::from(is_paid));
    [if is_paid { "paid" } else { "cancelled" }].into_iter().chain(refunds).map(str::to_owned).collect()
}

/// Writes each order and payment shortly after its timestamp. The test's clock showed one second at `began`.
async fn produce(cluster: &TestCluster, began: Instant) {
    let mut inputs = Vec::new();
    for order in 0..ORDERS {
        let placed_at = 3_000 + 700 * order as i64;
        inputs.push((placed_at, "orders", TestRecord::value("{}").key(order.to_string())));

        let payment = TestRecord::value(format!(r#"{{"order":"{order}"}}"#));
        inputs.extend(
            times_to_pay(order).iter().map(|millis| (placed_at + millis, "payments", payment.clone())),
        );
    }
    inputs.sort_by_key(|(time, ..)| *time);

    for (time, topic, record) in inputs {
        sleep_until(began + Duration::from_millis(time as u64 - 1_000) + ON_ITS_WAY).await;
        cluster.produce(topic, record.timestamp(time));
    }
}

fn results(cluster: &TestCluster) -> BTreeMap<u64, Vec<String>> {
    let mut results = BTreeMap::<u64, Vec<String>>::new();

    for record in cluster.records("checkout-results") {
        let order = str::from_utf8(record.key.as_deref().unwrap()).unwrap().parse().unwrap();
        results.entry(order).or_default().push(record.text());
    }
    results.values_mut().for_each(|own| own.sort());
    results
}

fn checkout(declares_sources: bool, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let began = Instant::now();
        let cluster = group.cluster(3).topic("orders", 2).topic("payments", 3).topic("checkout", 2);
        let cluster = run.cluster(cluster.topic("checkout-results", 1).compacted_topic("checkout-state", 2));

        let shop = Shop::new("", LIMIT, MARGIN);
        run.members(3, cluster.config("shop").exactly_once(true), move |builder, _| {
            let shop = Arc::clone(&shop);
            if declares_sources {
                shop.subscribe(builder)
            } else {
                shop.subscribe_with(builder, Subscription::topic("checkout"))
            }
        });

        // A story draws the times of its inputs, and these records need their own. The one input is never paid.
        let _: Vec<TestRecord> = run.inputs("orders", [TestRecord::value("{}").key(ORDERS.to_string())]);
        tokio::join!(produce(&cluster, began), run.settle());

        let expected = BTreeMap::from_iter((0..ORDERS).map(|order| (order, expected_results(order))));
        let found =
            || BTreeMap::from_iter(results(&cluster).into_iter().filter(|(order, _)| *order < ORDERS));
        for _ in 0..300 {
            if expected.iter().all(|(order, own)| found().get(order).is_some_and(|it| it.len() >= own.len()))
            {
                break;
            }
            sleep(Duration::from_secs(1)).await;
        }

        run.finish().await;
        assert_eq!(found(), expected, "{}", Damage::Wrong.heading());
    })
}

recipe! {
    /// joins.md: a timer waits for all that the sources held at its time.
    a_timer_waits_for_the_sources,
    Recipe {
        simulation: |group| checkout(true, group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// joins.md: without `fed_by`, a timer overtakes a payment that is not forwarded yet.
    sources_that_are_not_declared,
    Mistake {
        wrong: checkout(false, Group::Cooperative),
        corrected: checkout(true, Group::Cooperative),
        damage: Damage::Wrong,
        trigger: Trigger::Any,
        line: "v1 seed=264548409 members=3 inputs=1 kill/at/1941/4884",
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn a_thousand_stories_cancel_exactly_the_unpaid_orders() {
    for (group, stories) in [(Group::Cooperative, 400), (Group::Consumer, 400), (Group::Static, 200)] {
        println!("{group:?}: {}", checkout(true, group).seed(troupe_audit::seed(1)).stories(stories).check());
    }
}
