//! A delay in ZooKeeper groups on old brokers, whose compressed messages do not show their first offsets.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use troupe_cluster::{Cluster, KafkaVersion};

const NAME: &str = "delayed-messages";
const DELAY: Duration = Duration::from_secs(3);

#[actix::test]
async fn each_compressed_message_waits_one_delay_and_is_delivered_once() {
    for version in [KafkaVersion::V0_8_2_2, KafkaVersion::V0_10_2_2] {
        let cluster = Cluster::shared(version);
        cluster.create_topic(NAME, 1, 1).unwrap();

        let config = || ConsumerConfig::builder().zookeeper_connect(cluster.zookeeper_connect());
        let writing = config().property("compression.type", "gzip").build_producer().unwrap();
        let producer = Producer::start(writing).await.unwrap();

        let calls = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&calls);
        let delayed = Subscription::topic(NAME).delay(DELAY).handle_async(async move |record| {
            noted.lock().unwrap().push((record.offset(), Instant::now()));
            anyhow::Ok(())
        });
        let reading = config().group_id(NAME).build().unwrap();
        let member = ConsumerSystem::builder(reading).subscription(delayed).start().await.unwrap();

        // The second and the third burst are fetched together, and are due at different times.
        let mut written_at = Vec::new();
        for _ in 0..3 {
            written_at.extend([Instant::now(); 20]);
            for _ in 0..20 {
                drop(producer.enqueue(Outgoing::to(NAME).value([b'v'; 100])).await.unwrap());
            }
            producer.flush().await.unwrap();
            tokio::time::sleep(DELAY / 3).await;
        }
        member.run_to_end().await.unwrap();

        let calls = calls.lock().unwrap().clone();
        assert_eq!(Vec::from_iter(calls.iter().map(|(offset, _)| *offset)), Vec::from_iter(0..60));
        for ((offset, handled_at), written_at) in calls.into_iter().zip(written_at) {
            assert!(handled_at >= written_at + DELAY, "{version:?}: {offset} is early");
        }
    }
}
