//! The dead-letter writer with lost leaders, closed connections and missing topics.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use kafka_troupe_actors::dead_letters::{DeadLetterError, DeadLetterProblem, Describe, Write, Written};
use kafka_troupe_actors::testkit::{Generation, StoredRecord};

use super::*;
use crate::support::dead_letters::*;

/// The socket timeout.
const SILENCE: Duration = Duration::from_secs(30);
const TOPIC: &str = "orders.dead";
const PRODUCE: i16 = 0;

struct World {
    brokers: MemoryBrokers,
    writer: Addr<DeadLetterWriter>,
}

/// Two brokers; each leads one of two partitions.
fn world() -> World {
    let brokers = brokers_with(2, TOPIC, 2);
    World { writer: writer_of(&brokers, TOPIC, SILENCE), brokers }
}

impl World {
    fn send(&self, letter: DeadLetter) -> impl Future<Output = Result<Written, DeadLetterError>> + use<> {
        let sent = self.writer.send(Write { topic: TOPIC.into(), letter });
        async { sent.await.unwrap() }
    }

    /// The offset, key and letter of each record in a partition.
    fn stored(&self, partition: i32) -> Vec<(i64, Option<Vec<u8>>, DeadLetter)> {
        let records = self.brokers.records(&key(TOPIC, partition)).expect("whole records");
        let letter = |it: &StoredRecord| it.dead_letter().expect("a dead letter");
        records.iter().map(|it| (it.offset, it.key.as_ref().map(|key| key.to_vec()), letter(it))).collect()
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_letter_is_written_with_acks_all_to_every_broker_generation() {
    use Generation::{Kafka0_8_2, Kafka0_9, Kafka1_1, Kafka2_4, Kafka4, Latest};
    for (generation, version) in
        [(Kafka0_8_2, 0), (Kafka0_9, 0), (Kafka1_1, 5), (Kafka2_4, 8), (Latest, 8), (Kafka4, 8)]
    {
        let world = world();
        (0..2).for_each(|broker| world.brokers.set_generation(broker, generation));
        let seen = Arc::<Mutex<Vec<i16>>>::default();
        let reported = Arc::clone(&seen);
        world.brokers.set_watch(Arc::new(move |request| {
            if request.api == PRODUCE {
                reported.lock().unwrap().push(request.version);
            }
        }));
        let keyed = DeadLetter { key: Some(b"k".as_slice().into()), value: None, ..letter(7, 5) };
        for (letter, offset) in [(letter(7, 4), 0), (keyed.clone(), 1)] {
            let written = world.send(letter).await.unwrap();
            // 7 modulo 2
            assert_eq!((written.partition, written.offset), (1, Some(offset)), "{generation:?}");
        }
        assert_eq!(world.stored(1), [(0, None, letter(7, 4)), (1, Some(b"k".to_vec()), keyed)]);
        assert!(world.stored(0).is_empty());
        assert_eq!(*seen.lock().unwrap(), [version; 2], "{generation:?}");
        assert_eq!(Vec::from_iter(world.brokers.acks_seen()), [-1], "all in-sync replicas");
        let status = status(&world.writer).await;
        assert_eq!((status.written, status.failures, status.last_error.as_str()), (2, 0, ""));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_stopped_leader_is_reported_and_writes_resume_when_it_returns() {
    let world = world();
    world.brokers.stop(1);
    let error = world.send(letter(1, 9)).await.expect_err("nobody leads it");
    assert!(matches!(error.problem, DeadLetterProblem::NoLeader { .. }), "{error}");
    assert!(error.to_string().contains("orders-1 at offset 9 to topic orders.dead"), "{error}");
    assert!(status(&world.writer).await.last_error.contains("no leader"));
    world.send(letter(0, 1)).await.expect("others are not concerned");
    world.brokers.start(1);
    world.brokers.elect();
    world.send(letter(1, 9)).await.unwrap();
    assert_eq!(world.stored(1).len(), 1);
    let status = status(&world.writer).await;
    assert!(status.written == 2 && status.failures >= 2 && status.last_error.is_empty(), "{status:?}");
}

#[actix_macros::test(system = "Paused")]
async fn a_missing_topic_is_reported_and_writes_resume_once_it_exists() {
    use Generation::{Kafka0_8_2, Latest};
    for generation in [Kafka0_8_2, Latest] {
        let world = world();
        (0..2).for_each(|broker| world.brokers.set_generation(broker, generation));
        world.brokers.delete_topic(TOPIC);
        let error = world.send(letter(3, 1)).await.expect_err("there is no such topic");
        assert!(matches!(error.problem, DeadLetterProblem::UnknownTopic { .. }), "{error}");
        let reported = error.to_string();
        assert!(
            reported.contains("topic orders.dead: the topic is unknown to broker 0 at broker-0:9092")
                && reported.contains("create it"),
            "{reported}"
        );
        assert_eq!(status(&world.writer).await.last_error, reported);
        world.brokers.create_topic(TOPIC, 3);
        assert_eq!(world.send(letter(3, 1)).await.unwrap().partition, 0);
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_rejection_names_the_limit_to_raise_or_the_right_to_grant() {
    let world = world();
    let large = DeadLetter { value: Some(noise(1000)), ..letter(0, 1) };
    for (code, parts) in [
        (10, ["max.message.bytes", "to at least 3072"]),
        (18, ["max.message.bytes", "segment.bytes"]),
        (29, ["grant Write", "principal"]),
        (87, ["broker-0:9092 rejected", "87 (InvalidRecord)"]),
    ] {
        world.brokers.refuse_produce(TOPIC, Some(ErrorCode::from(code)));
        let before = Instant::now();
        let error = world.send(large.clone()).await.expect_err("it is refused");
        assert!(before.elapsed().is_zero(), "reported without retries");
        assert!(parts.iter().all(|part| error.to_string().contains(part)), "{error}");
        if let DeadLetterProblem::TooLarge { bytes, .. } = error.problem {
            assert!((1000..1300).contains(&bytes), "{bytes}");
        }
    }
    // a transient error
    world.brokers.refuse_produce(TOPIC, Some(ErrorCode::NotEnoughReplicas));
    let sent = tokio::spawn(world.send(letter(0, 2)));
    sleep(Duration::from_millis(500)).await;
    world.brokers.refuse_produce(TOPIC, None);
    sent.await.unwrap().unwrap();
    assert_eq!(world.stored(0).len(), 1);
}

#[actix_macros::test(system = "Paused")]
async fn an_idle_connection_that_closes_is_not_a_failure() {
    let world = world();
    world.send(letter(0, 1)).await.unwrap();
    world.brokers.cut("test");
    let before = Instant::now();
    world.send(letter(0, 2)).await.unwrap();
    assert!(before.elapsed().is_zero(), "without a pause");
    assert_eq!(status(&world.writer).await.failures, 0);
}

#[actix_macros::test(system = "Paused")]
async fn a_broker_that_hangs_up_on_every_letter_is_reported() {
    let brokers = brokers_with(1, TOPIC, 1);
    let letters = AtomicU32::new(0);
    brokers.set_script(move |request| match request.api == PRODUCE && letters.fetch_add(1, SeqCst) < 100 {
        true => Fate::Close,
        false => Fate::Respond,
    });
    let world = World { writer: writer_of(&brokers, TOPIC, SILENCE), brokers };
    let error = world.send(letter(0, 1)).await.expect_err("it hangs up");
    assert!(matches!(error.problem, DeadLetterProblem::NoAnswer { .. }), "{error}");
    assert_eq!(status(&world.writer).await.failures, 4);
}

#[actix_macros::test(system = "Paused")]
async fn a_silent_broker_delays_only_its_own_partitions() {
    let world = world();
    world.send(letter(1, 1)).await.unwrap();
    world.brokers.set_generation(1, Generation::Silent);
    let silent = tokio::spawn(world.send(letter(1, 2)));
    sleep(Duration::from_secs(5)).await;
    assert!(!silent.is_finished());
    let quick = timeout(Duration::from_secs(5), world.send(letter(0, 3))).await;
    quick.expect("in time").unwrap();
    let error = silent.await.unwrap().expect_err("it is silent");
    assert!(error.to_string().contains("socket.timeout.ms"), "{error}");
}

#[actix_macros::test(system = "Paused")]
async fn a_broker_with_stale_metadata_does_not_hide_the_new_leader() {
    let world = world();
    world.brokers.freeze_metadata(0);
    world.brokers.set_leader(&key(TOPIC, 0), Some(1));
    timeout(SILENCE, world.send(letter(0, 4))).await.expect("in time").unwrap();
    assert_eq!(world.stored(0).len(), 1);
}

#[actix_macros::test(system = "Paused")]
async fn a_writer_outside_a_member_counts_its_messages() {
    let world = world();
    let messages = async || world.writer.send(Describe).await.unwrap().messages;
    let before = messages().await;

    world.send(letter(0, 4)).await.unwrap();
    assert!(messages().await >= before + 2, "the dead letter, and the request for the status");
}
