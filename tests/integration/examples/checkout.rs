//! The example that joins orders and payments, with three members.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::producer::{Outgoing, Producer};
use troupe_cluster::{Cluster, KafkaVersion, until};

use crate::examples::process::Example;

const PREFIX: &str = "example-checkout-";
const LIMIT: Duration = Duration::from_secs(10);

fn topic(name: &str) -> String {
    format!("{PREFIX}{name}")
}

fn start(cluster: &Cluster) -> Example {
    let brokers = cluster.bootstrap();
    let limit = LIMIT.as_secs().to_string();

    let mut example = Example::start(
        "checkout",
        &[("BROKERS", &brokers), ("PORT", "0"), ("PREFIX", PREFIX), ("LIMIT", &limit), ("MARGIN", "0")],
    );
    example.wait_for_line("its address", |line| line.starts_with("http://"));
    example
}

fn is_paid(order: u32) -> bool {
    !order.is_multiple_of(11)
}

/// Writes the shop's input, and reads its results.
struct Shop {
    runtime: tokio::runtime::Runtime,
    producer: Producer,
    admin: KafkaAdmin,
}

impl Shop {
    fn new(cluster: &Cluster) -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let config = || ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str());

        let producer = runtime.block_on(Producer::start(config().build_producer().unwrap())).unwrap();
        let admin = runtime.block_on(KafkaAdmin::from_config(config())).unwrap().with_read_committed(true);
        Self { runtime, producer, admin }
    }

    /// Places the orders, calls `between`, and pays most of them.
    fn order(&self, orders: Range<u32>, between: impl FnOnce()) {
        let began = Instant::now();
        let [of_orders, of_payments] = ["orders", "payments"].map(topic);

        self.write(orders.clone().map(|order| Outgoing::to(&of_orders).key(order.to_string()).value("{}")));
        between();

        let payment = |order| Outgoing::to(&of_payments).value(format!(r#"{{"order":"{order}"}}"#));
        self.write(orders.filter(|order| is_paid(*order)).map(payment));
        assert!(began.elapsed() < LIMIT, "the test has not paid in time");
    }

    fn write<'a>(&self, records: impl Iterator<Item = Outgoing<'a>>) {
        self.runtime.block_on(async {
            for record in records {
                drop(self.producer.enqueue(record).await.unwrap());
            }
            self.producer.flush().await.unwrap();
        });
    }

    /// The committed results of each order.
    fn results(&self) -> BTreeMap<u32, Vec<String>> {
        self.runtime.block_on(async {
            let mut results = BTreeMap::<u32, Vec<String>>::new();
            let mut reader = self.admin.read_topic(&topic("checkout-results")).await.unwrap();

            while let Some(record) = reader.next().await {
                let record = record.unwrap();
                let order = str::from_utf8(record.key().unwrap()).unwrap().parse().unwrap();
                results.entry(order).or_default().push(record.text().into_owned());
            }
            results
        })
    }

    fn until_settled(&self, orders: u32) {
        until("a result for each order", || {
            let count = self.results().len();
            if count == orders as usize { Ok(()) } else { Err(count) }
        });
    }
}

#[test]
fn only_unpaid_orders_are_cancelled_and_each_once_through_kills_and_downtime() {
    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    for (name, partitions) in [("orders", 3), ("payments", 5), ("checkout", 4), ("checkout-results", 1)] {
        cluster.create_topic(&topic(name), partitions, 1).unwrap();
    }
    cluster.create_topic_with(&topic("checkout-state"), 4, 1, &[("cleanup.policy", "compact")]).unwrap();

    let shop = Shop::new(cluster);
    let mut members = Vec::from_iter((0..3).map(|_| start(cluster)));
    shop.order(0..100, || {});
    shop.until_settled(100);

    // The killed member's partitions of the sources stand still for longer than the orders' limit.
    shop.order(100..1_100, || members.remove(0).kill());
    members.push(start(cluster));
    shop.until_settled(1_100);

    // The group is down when 20,000 payments arrive, and until all their timers are overdue.
    shop.order(1_100..23_100, || {
        std::thread::sleep(Duration::from_secs(2));
        members.drain(..).for_each(Example::kill);
    });
    std::thread::sleep(LIMIT);

    members.extend((0..3).map(|_| start(cluster)));
    shop.until_settled(23_100);
    members.into_iter().for_each(Example::terminate);

    for (order, results) in shop.results() {
        assert_eq!(results, [if is_paid(order) { "paid" } else { "cancelled" }], "order {order}");
    }
}
