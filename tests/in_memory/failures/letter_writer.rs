//! The writer of dead letters with lost leaders, closed connections and missing topics.

use kafka_troupe::testkit::TestRecord;
use kafka_troupe_proto::schemas::status::v1::DeadLetters;

use crate::harness::*;

/// A member that gives up every record at once.
struct Failing<'a> {
    cluster: &'a TestCluster,
    member: ConsumerHandle,
}

/// Runs a test on two brokers. Broker 0 leads the four partitions of `orders`, and each broker leads one of the
/// two partitions of the dead-letter topic.
fn run_failing(generation: Generation, test: impl AsyncFnOnce(Failing<'_>)) {
    run_on(
        || TestCluster::with_brokers(2),
        async |cluster| {
            let brokers = cluster.brokers();
            cluster.create_topic("orders", 4);
            cluster.create_topic(DEAD, 2);
            (0..4).for_each(|partition| brokers.set_leader(&orders(partition), Some(0)));
            for broker in 0..2 {
                brokers.set_leader(&TopicPartition::new(DEAD, broker), Some(broker));
                brokers.set_generation(broker, generation);
            }

            let policy = retry(0).then(Then::DeadLetter(DEAD.into()));
            let subscribed =
                topic().on_failure(policy).handle_async(async |_| HandlerResult::Err("no".into()));
            test(Failing { cluster, member: start(cluster, &[], subscribed).await }).await;
        },
    );
}

impl Failing<'_> {
    fn fail(&self, partition: i32) {
        produce_to(self.cluster, partition, &["bad"]);
    }

    async fn status(&self) -> DeadLetters {
        status(&self.member).await.dead_letters.unwrap()
    }

    async fn until_written(&self, count: u64) {
        until_async("the letters are written", async || self.status().await.written == count).await;
    }

    /// Waits until the writer's last error contains `text`, and returns that error.
    async fn error_with(&self, text: &str) -> String {
        until_async(text, async || self.status().await.last_error.contains(text)).await;
        self.status().await.last_error
    }

    /// The partition and the offset of each record that has a letter in this partition.
    fn stored(&self, partition: i32) -> Vec<(i32, i64)> {
        let records = self.cluster.brokers().records(&TopicPartition::new(DEAD, partition)).unwrap();
        let letters = records.iter().map(|record| record.dead_letter().unwrap());
        letters.map(|letter| (letter.partition, letter.offset)).collect()
    }
}

#[test]
fn a_letter_is_written_with_acks_all_to_every_broker_generation() {
    use Generation::{Kafka0_8_2, Kafka0_9, Kafka1_1, Kafka2_4, Kafka4, Latest};

    for (generation, version) in
        [(Kafka0_8_2, 0), (Kafka0_9, 0), (Kafka1_1, 5), (Kafka2_4, 8), (Latest, 8), (Kafka4, 8)]
    {
        run_failing(generation, async |failing| {
            let cluster = failing.cluster;
            let writes = requests(cluster, ApiKey::Produce);
            failing.fail(3);
            failing.until_written(1).await;
            cluster.brokers().append_keyed(&orders(3), &[(Some("k"), "bad")]);
            failing.until_written(2).await;

            // 3 modulo 2
            assert_eq!(
                (failing.stored(0), failing.stored(1)),
                (vec![], vec![(3, 0), (3, 1)]),
                "{generation:?}"
            );
            let keys = Vec::from_iter(cluster.records(DEAD).into_iter().map(|record| record.key));
            assert_eq!(keys, [None, Some("k".into())]);

            let versions = Vec::from_iter(writes.all().iter().map(|(_, request)| request.version));
            assert_eq!(versions, [version; 2], "{generation:?}");
            assert_eq!(Vec::from_iter(cluster.brokers().acks_seen()), [-1], "all in-sync replicas");
            let status = failing.status().await;
            assert_eq!((status.failures, status.last_error.as_str()), (0, ""));
        });
    }
}

#[test]
fn a_stopped_leader_is_reported_and_writes_resume_when_it_returns() {
    run_failing(Generation::Latest, async |failing| {
        let brokers = failing.cluster.brokers();
        brokers.stop(1);
        failing.fail(1);
        assert_mentions(&failing.error_with("no leader").await, &["orders-1 at offset 0 to topic dead"]);

        failing.fail(0);
        failing.until_written(1).await;
        assert_eq!(failing.stored(0), [(0, 0)], "the other partition is not concerned");

        brokers.start(1);
        brokers.elect();
        failing.until_written(2).await;
        assert_eq!(failing.stored(1), [(1, 0)]);
        let status = failing.status().await;
        assert!(status.failures > 0 && status.last_error.is_empty(), "{status:?}");
    });
}

#[test]
fn a_missing_topic_is_reported_and_writes_resume_once_it_exists() {
    for generation in [Generation::Kafka0_8_2, Generation::Latest] {
        run_failing(generation, async |failing| {
            failing.cluster.brokers().delete_topic(DEAD);
            failing.fail(3);
            let error = failing.error_with("topic dead: the topic is unknown to broker").await;
            assert_mentions(&error, &[":9092", "create it"]);

            failing.cluster.create_topic(DEAD, 3);
            failing.until_written(1).await;
            assert_eq!(failing.stored(0), [(3, 0)]);
        });
    }
}

#[test]
fn a_rejection_names_the_limit_to_raise_or_the_right_to_grant() {
    for (code, parts) in [
        (10, ["max.message.bytes", "to at least 3072"]),
        (18, ["max.message.bytes", "segment.bytes"]),
        (29, ["grant Write", "principal"]),
        (87, ["broker-0:9092 rejected", "87 (InvalidRecord)"]),
    ] {
        run_failing(Generation::Latest, async |failing| {
            failing.cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::from(code)));

            // gzip cannot shrink it
            let mut random = fastrand::Rng::with_seed(1);
            let noise = Vec::from_iter((0..1000).map(|_| random.u8(..)));
            failing.cluster.produce("orders", TestRecord::value(noise).partition(0));

            assert_mentions(&failing.error_with(parts[0]).await, &parts);
        });
    }
}

#[test]
fn a_letter_outlasts_a_transient_error() {
    run_failing(Generation::Latest, async |failing| {
        failing.cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
        failing.fail(0);
        failing.error_with("NotEnoughReplicas").await;

        failing.cluster.brokers().refuse_produce(DEAD, None);
        failing.until_written(1).await;
        assert_eq!(failing.stored(0), [(0, 0)]);
    });
}

#[test]
fn an_idle_connection_that_closes_is_not_a_failure() {
    run_failing(Generation::Latest, async |failing| {
        failing.fail(0);
        failing.until_written(1).await;

        failing.cluster.brokers().cut(&failing.member.config().client_id);
        failing.fail(0);
        failing.until_written(2).await;
        assert_eq!(failing.status().await.failures, 0);
    });
}

#[test]
fn a_broker_that_hangs_up_on_every_letter_is_reported() {
    run_failing(Generation::Latest, async |failing| {
        let is_write = |api| api == ApiKey::Produce.code();
        let brokers = failing.cluster.brokers();
        brokers.set_script(move |request| if is_write(request.api) { Fate::Close } else { Fate::Respond });

        failing.fail(0);
        failing.error_with("the letter may still have been written").await;
        assert_eq!(committed(failing.cluster, 0), Some(0));
    });
}

#[test]
fn a_silent_broker_delays_only_its_own_partitions() {
    run_failing(Generation::Latest, async |failing| {
        failing.fail(1);
        failing.until_written(1).await;

        failing.cluster.brokers().set_generation(1, Generation::Silent);
        failing.fail(1);
        sleep(secs(5)).await;
        failing.fail(0);
        sleep(secs(5)).await;
        assert_eq!((failing.stored(0), failing.stored(1)), (vec![(0, 0)], vec![(1, 0)]));

        failing.error_with("socket.timeout.ms").await;
    });
}

#[test]
fn a_broker_with_stale_metadata_does_not_hide_the_new_leader() {
    run_failing(Generation::Latest, async |failing| {
        let brokers = failing.cluster.brokers();
        brokers.freeze_metadata(0);
        brokers.set_leader(&TopicPartition::new(DEAD, 0), Some(1));

        failing.fail(0);
        failing.until_written(1).await;
        assert_eq!(failing.stored(0), [(0, 0)]);
    });
}
