//! The rows about producers and transactions.

use kafka_troupe::error::OutputProblem;
use kafka_troupe::producer::{Delivery, Producer};
use kafka_troupe::testkit::StoredRecord;

use super::*;

fn invoice(value: &str) -> Outgoing<'_> {
    Outgoing::to("invoices").value(value)
}

fn invoices(cluster: &TestCluster) -> Vec<String> {
    cluster.records("invoices").iter().map(StoredRecord::text).collect()
}

/// Stops the broker, and starts it again after `time`.
fn outage(cluster: &TestCluster, time: Duration) {
    let cluster = cluster.clone();
    cluster.stop_broker(0);
    actix::spawn(async move {
        sleep(time).await;
        cluster.start_broker(0);
    });
}

/// Enqueues the numbers. An outage of `time` begins when 50 are stored.
async fn enqueue_into_outage(cluster: &TestCluster, time: Duration) -> (Producer, Vec<Delivery>) {
    let (producer, mut deliveries) = (cluster.producer().await, Vec::new());
    for number in numbers() {
        if deliveries.len() == 50 {
            producer.flush().await.unwrap();
            outage(cluster, time);
        }
        deliveries.push(producer.enqueue(invoice(&number)).await.unwrap());
    }
    assert_eq!(invoices(cluster).len(), 50);
    (producer, deliveries)
}

/// Copies the numbers to `invoices` with two members. The first is killed while it has written more than it has committed.
async fn copy_through_a_crash(cluster: &TestCluster, properties: &[Property<'_>]) {
    backlog(cluster);
    let member = copying(cluster, "a", properties).await;
    cluster.brokers().set_script({
        let cluster = cluster.clone();
        move |it| {
            let is_lost = it.api == ApiKey::EndTxn.code() && invoices(&cluster).len() >= 50;
            if is_lost { Fate::Ignore } else { Fate::Respond }
        }
    });
    until_promptly("a part is copied", || invoices(cluster).len() >= 50).await;
    sleep(secs(1)).await;
    cluster.kill(&member).await;
    cluster.brokers().set_script(|_| Fate::Respond);
    let successor = copying(cluster, "b", properties).await;
    group(cluster).until_handled("orders").await;
    successor.shutdown().await;
}

/// `FutureProducer::send`
#[test]
fn sent_and_emitted_records_are_stored() {
    follow(&[], async |cluster| {
        let producer = cluster.producer().await;
        for (offset, number) in (0..).zip(numbers()) {
            if offset == 50 {
                outage(cluster, secs(10));
            }
            assert_eq!(producer.send(invoice(&number)).await.unwrap().offset, Some(offset));
        }
    });
    follow(&[], async |cluster| {
        copy_through_a_crash(cluster, &[]).await;
        assert_eq!(BTreeSet::from_iter(invoices(cluster)), BTreeSet::from_iter(numbers()));
    });
}

/// `FutureRecord::to(..).key(..).payload(..)`
#[test]
fn a_record_has_its_key_and_value() {
    follow(&[], async |cluster| {
        let producer = cluster.producer().await;
        producer.enqueue(Outgoing::to("invoices").key("7").value("paid")).await.unwrap();
        producer.close(secs(5)).await.unwrap();
        let stored = cluster.records("invoices").remove(0);
        assert_eq!((stored.key, stored.value), (Some("7".into()), Some("paid".into())));
    });
}

/// `send_result`, `ThreadedProducer::send`
#[test]
fn each_delivery_says_whether_its_record_was_stored() {
    follow(&[], async |cluster| {
        let (producer, deliveries) = enqueue_into_outage(cluster, secs(60)).await;
        producer.close(secs(1)).await.unwrap_err();
        for (index, delivery) in deliveries.into_iter().enumerate() {
            assert_eq!(delivery.await.is_ok(), index < 50);
        }
    });
}

/// The `queue_timeout` of `send`
#[test]
fn the_wait_for_room_is_limited() {
    follow(&[("max.block.ms", "2000"), ("queue.buffering.max.kbytes", "100")], async |cluster| {
        let (producer, value) = (cluster.producer().await, "x".repeat(30_000));
        outage(cluster, secs(10));
        let (began, mut accepted) = (Instant::now(), 0);
        while producer.enqueue(invoice(&value)).await.is_ok() {
            accepted += 1;
        }
        assert_eq!(began.elapsed().as_secs(), 2);
        producer.flush().await.unwrap();
        assert_eq!(invoices(cluster).len(), accepted);
    });
}

/// `flush`
#[test]
fn a_flush_waits_for_all_records_and_a_close_counts_the_rest() {
    follow(&[], async |cluster| {
        enqueue_into_outage(cluster, secs(30)).await.0.flush().await.unwrap();
        assert_eq!(invoices(cluster), numbers());
    });
    follow(&[], async |cluster| {
        let (producer, _) = enqueue_into_outage(cluster, secs(30)).await;
        let rest = timeout(secs(6), producer.close(secs(5))).await.unwrap().unwrap_err();
        assert_eq!(rest.not_stored + rest.in_doubt, 100);
    });
}

#[test]
fn the_aborted_records_of_a_crashed_writer_are_omitted_unless_they_are_asked_for() {
    for properties in [&[][..], &[("isolation.level", "read_uncommitted")]] {
        follow(&[], async |cluster| {
            copy_through_a_crash(cluster, &[EXACTLY_ONCE]).await;
            let store = Recorder::default();
            start(cluster, properties, storing(Subscription::topic("invoices"), &store)).await;
            group(cluster).until_handled("invoices").await;
            assert_eq!(store.all() == numbers(), properties.is_empty());
        });
    }
}

/// `partitioner`
#[test]
fn a_key_stays_in_the_partition_of_librdkafka() {
    follow(&[], async |cluster| {
        cluster.create_topic("invoices", 10);
        // the CRC-32 of this key is 3421780262
        let record = || invoice("").key("123456789");
        assert_eq!(cluster.producer().await.send(record()).await.unwrap().partition, 2);
        let (member, _stream) = pull(cluster, &[]).await;
        outage(cluster, secs(5));
        assert_eq!(member.output().await.unwrap().send(record()).await.unwrap().partition, 2);
    });
}

/// `enable.idempotence`
#[test]
fn a_lost_response_duplicates_nothing() {
    follow(&[("enable.idempotence", "false")], async |cluster| {
        let (producer, _) = enqueue_into_outage(cluster, secs(1)).await;
        let has_lost = AtomicBool::new(false);
        let is_lost = move |api| api == ApiKey::Produce.code() && !has_lost.swap(true, SeqCst);
        cluster
            .brokers()
            .set_script(move |it| if is_lost(it.api) { Fate::LoseResponse } else { Fate::Respond });
        producer.flush().await.unwrap();
        assert_eq!(invoices(cluster), numbers());
    });
}

/// `acks`
#[test]
fn enqueued_records_wait_for_all_replicas() {
    follow(&[("acks", "0")], async |cluster| {
        enqueue_into_outage(cluster, secs(5)).await.0.close(secs(30)).await.unwrap();
        assert_eq!((invoices(cluster), cluster.brokers().acks_seen()), (numbers(), [-1].into()));
    });
}

/// `message.timeout.ms`
#[test]
fn a_longer_timeout_outlasts_a_longer_outage() {
    for (properties, stored) in [(&[][..], 50), (&[("message.timeout.ms", "300000")], ALL)] {
        follow(properties, async |cluster| {
            let (producer, _) = enqueue_into_outage(cluster, secs(200)).await;
            assert_eq!((producer.flush().await.is_ok(), invoices(cluster).len()), (stored == ALL, stored));
        });
    }
}

/// `queue.buffering.max.kbytes`
#[test]
fn a_larger_buffer_absorbs_a_larger_burst() {
    for (properties, absorbs) in [(&[][..], false), (&[("queue.buffering.max.kbytes", "1048576")], true)] {
        follow(properties, async |cluster| {
            let (producer, value) = (cluster.producer().await, "x".repeat(1_000_000));
            cluster.stop_broker(0);
            let burst = async {
                for _ in 0..40 {
                    producer.enqueue(invoice(&value)).await.unwrap();
                }
            };
            assert_eq!(timeout(secs(1), burst).await.is_ok(), absorbs);
        });
    }
}

/// `allow.auto.create.topics`
#[test]
fn a_write_fails_until_its_topic_is_created() {
    follow(&[("allow.auto.create.topics", "true")], async |cluster| {
        let producer = cluster.producer().await;
        assert!(!producer.send(Outgoing::to("new")).await.unwrap_err().may_be_stored());
        cluster.create_topic("new", 1);
        assert_eq!(producer.send(Outgoing::to("new")).await.unwrap().offset, Some(0));
    });
}

/// `transactional.id`
#[test]
fn a_member_writes_each_result_once() {
    follow(&[("transactional.id", "billing")], async |cluster| {
        assert_mentions(&cluster.config("g").build_producer().unwrap_err().to_string(), &[EXACTLY_ONCE.0]);
        copy_through_a_crash(cluster, &[EXACTLY_ONCE]).await;
        assert_eq!(invoices(cluster), numbers());
    });
}

/// `BaseProducer::send`, `QueueFull`
#[test]
fn a_record_that_finds_the_buffer_full_is_refused_at_once_and_not_stored() {
    follow(&[("queue.buffering.max.kbytes", "2048")], async |cluster| {
        let producer = cluster.producer().await;
        outage(cluster, secs(10));

        let value = "x".repeat(100_000);
        let results = Vec::from_iter((0..100).map(|_| producer.try_enqueue(invoice(&value))));
        let accepted = results.iter().take_while(|result| result.is_ok()).count();
        let refusal = results[accepted].as_ref().err().unwrap();
        assert!(matches!(refusal.problem, OutputProblem::BufferFull { .. }), "{refusal}");

        producer.flush().await.unwrap();
        producer.try_enqueue(invoice("after the outage")).unwrap().await.unwrap();
        assert!(accepted > 10 && invoices(cluster).len() == accepted + 1, "{accepted} were accepted");
    });
}
