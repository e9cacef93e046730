//! Refusals that a plain retry would meet for ever.

use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::protocol::Decodable as _;
use kafka_troupe::LetterFormat;

use super::progress::{actors, emit, emitted};
use super::*;
use crate::exactly_once::transactions::{ON, run_exactly_once, transactions};
use crate::failures::unstored_letters::{lettering, letters};

/// Refuses each Produce request whose first batch `is_refused`, and records those.
fn refuse(cluster: &TestCluster, code: i16, is_refused: fn(&[u8]) -> bool) -> Recorder<()> {
    let (refusals, sink) = Recorder::pair();
    cluster.brokers().set_script(move |it| {
        let request = || ProduceRequest::decode(&mut it.body.clone(), it.version).unwrap();
        let batch = || request().topic_data[0].partition_data[0].records.clone().unwrap();
        if it.api != ApiKey::Produce.code() || !is_refused(&batch()) {
            return Fate::Respond;
        }
        sink.push(());
        Fate::RefuseProduce(code, "")
    });
    refusals
}

fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    fastrand::Rng::with_seed(bytes as u64).fill(&mut noise);
    noise
}

#[test]
fn a_broker_without_compression_gets_uncompressed_letters() {
    for (codec, code, mode) in [("none", 43, QUICK_COMMIT), ("lz4", 43, QUICK_COMMIT), ("zstd", 76, ON)] {
        run_exactly_once(async |cluster| {
            cluster.create_topic(DEAD, 1);
            let refusals = refuse(cluster, code, |batch| batch[22] & 7 != 0);
            produce(cluster, &[&"x".repeat(5_000)]);
            let failing = with_closure(lettering(), Arc::new(|_| Err("bad".into())));
            let member = start(cluster, &[("compression.type", codec), mode], failing).await;
            group(cluster).until_committed("orders").await;
            assert_eq!(
                (letters(cluster, DEAD), refusals.count()),
                (vec![0], usize::from(codec != "none")),
                "{codec}"
            );
            assert_eq!(member.status().await.unwrap().output.unwrap().is_idempotent, Some(true), "{codec}");
        });
    }
}

#[test]
fn a_broker_that_refuses_a_raised_epoch_gets_a_new_producer_id() {
    for code in [90, 49, 47, 45, 59] {
        run_pipeline(async |cluster| {
            let refusals = refuse(cluster, code, |batch| batch[51..53] != [0, 0]);
            let producer = cluster.producer().await;
            for value in ["first", "after a pause", "after another"] {
                producer.send(Outgoing::to(OUT).value(value)).await.unwrap();
                sleep(secs(61)).await;
            }
            assert_eq!((output(cluster).len(), refusals.count()), (3, 1), "error {code}");
        });
    }
}

#[test]
fn a_failed_verification_is_no_warning_of_missing_replicas() {
    const UNVERIFIED: Fate = Fate::RefuseProduce(
        19,
        "Unable to verify the partition has been added to the transaction. Underlying error: NETWORK_EXCEPTION",
    );
    run_exactly_once(async |cluster| {
        let (member, _) = start_with(cluster, &[ON], copying).await;
        let (log, _guard) = Log::begin();
        once(cluster, ApiKey::Produce, UNVERIFIED);
        produce(cluster, &["x"]);
        group(cluster).until_committed("orders").await;
        assert_eq!(log.lines().find(|it| it.contains("WARN")), None);
        cluster
            .brokers()
            .set_script(|it| if it.api == ApiKey::Produce.code() { UNVERIFIED } else { Fate::Respond });
        produce(cluster, &["x"]);
        sleep(secs(12)).await;
        assert_mentions(&transactions(&member).await.last_abort.unwrap(), &["NETWORK_EXCEPTION"]);
    });
}

#[test]
fn a_policy_settles_the_inputs_of_rejected_output_and_no_others() {
    let modes = [(QUICK_COMMIT, true), (ON, true), (QUICK_COMMIT, false), (ON, false)];
    // `None` stands for a partition's actor that chooses its start offset.
    let handlers = SyncWay::handlers().map(Some).chain([None]);

    for (handler, (mode, has_letters)) in handlers.flat_map(|handler| modes.map(|mode| (handler, mode))) {
        let way = handler.map_or(Way::PartitionActor, |handler| handler.way);
        if !allows_exactly_once(way, mode == ON) {
            continue;
        }

        println!("{mode:?}, letters: {has_letters}");
        run_way_in(Group::Cooperative, way, async |cluster| {
            cluster.create_topic(OUT, 2);
            cluster.brokers().set_max_message_bytes(OUT, 2_000);
            produce_batch(cluster, &["x", "large", "x", "large", "large", "x"]);
            let then = if has_letters { Then::DeadLetter(DEAD.into()) } else { Then::Skip };
            let topic = topic().on_failure(retry(0).rejected_output(then));
            let subscribe = |out| match handler {
                Some(handler) => handler.subscribe(topic, Arc::new(move |it| emit(&out, it))),
                None => actors(topic, |_| Some(0), move |_, it| emit(&out, it)),
            };
            let (member, _) = start_with(cluster, &[mode], subscribe).await;
            let mut outputs = emitted(cluster).await;
            // without transactions, a handler that may summarise records receives them again
            let may_summarise = way.takes_batches() || way == Way::PartitionActor;
            outputs.dedup_by(|a, b| a == b && mode != ON && may_summarise);
            assert_eq!(outputs, [0, 2, 5]);
            let mut letters = letters(cluster, DEAD);
            letters.sort_unstable();
            let settled = (letters, status(&member).await.streams[0].skipped);
            assert_eq!(settled, if has_letters { (vec![1, 3, 4], 0) } else { (vec![], 3) });
            for letter in cluster.records(DEAD).iter().map(|it| it.dead_letter().unwrap()) {
                assert!(
                    letter.value() == b"large" && letter.reason.contains("max.message.bytes"),
                    "{letter:?}"
                );
            }
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn a_letter_that_is_too_large_is_abridged_and_then_follows_the_policy() {
    for (format, mode) in [
        (LetterFormat::Envelope, QUICK_COMMIT),
        (LetterFormat::Spring, QUICK_COMMIT),
        (LetterFormat::Envelope, ON),
    ] {
        run_exactly_once(async |cluster| {
            [DEAD, "roomy"].iter().for_each(|topic| cluster.create_topic(topic, 1));
            cluster.brokers().set_max_message_bytes(DEAD, 5_000);
            for bytes in [4_000, 4_990, 10] {
                cluster.produce("orders", TestRecord::value(noise(bytes)));
            }
            let policy = retry(0).then(Then::DeadLetter(DEAD.into())).letters(format);
            let topic = topic().on_failure(policy.rejected_output(Then::DeadLetter("roomy".into())));
            let failing = with_closure(topic, Arc::new(|_| Err(format!("bad {:?}", noise(1_500)).into())));
            let _member = start(cluster, &[mode], failing).await;
            group(cluster).until_committed("orders").await;
            assert_eq!(
                (letters(cluster, DEAD), letters(cluster, "roomy")),
                (vec![0, 2], vec![1]),
                "{format:?} {mode:?}"
            );
            for (topic, bytes) in [(DEAD, 4_000), ("roomy", 4_990)] {
                let letter = cluster.records(topic)[0].dead_letter().unwrap();
                assert!(
                    letter.value() == noise(bytes) && letter.reason.starts_with("bad ["),
                    "{format:?} {mode:?}"
                );
            }
        });
    }
}

#[test]
fn the_backoff_of_rejected_output_grows_although_each_attempt_blames_another_input() {
    run_exactly_once(async |cluster| {
        cluster.brokers().set_max_message_bytes(OUT, 2_000);
        produce_batch(cluster, &["large"; 30]);
        let calls = Recorder::default();
        let subscribe = |out| {
            topic().handle_batches_async(30, async move |batch| {
                calls.push(());
                emit(&out, &batch.records().nth(calls.count()).unwrap())
            })
        };
        let (member, _) = start_with(cluster, &[ON], subscribe).await;
        sleep(secs(40)).await;
        assert_eq!(transactions(&member).await.aborted, 5);
    });
}

#[test]
fn a_leader_that_suddenly_seems_old_gets_no_batch_without_its_sequence() {
    run_pipeline(async |cluster| {
        let producer = cluster.producer().await;
        producer.send(Outgoing::to(OUT).value("first")).await.unwrap();
        let fates = [
            (ApiKey::Produce, Fate::LoseResponse),
            (ApiKey::ApiVersions, Fate::Close),
            (ApiKey::ApiVersions, Fate::Close),
        ];
        let fates = std::sync::Mutex::new(fates.into_iter().peekable());
        cluster.brokers().set_script(move |it| {
            fates
                .lock()
                .unwrap()
                .next_if(|(api, _)| api.code() == it.api)
                .map_or(Fate::Respond, |(_, fate)| fate)
        });
        producer.send(Outgoing::to(OUT).value("second")).await.unwrap();
        assert_eq!(output(cluster), ["first", "second"]);
    });
}

#[test]
fn the_start_refuses_to_stop_a_stream_for_rejected_output() {
    run(async |cluster| {
        let subscribed = topic().on_failure(retry(0).rejected_output(Then::StopStream)).handle(recording().1);
        let error = builder(cluster, "a", &[]).subscription(subscribed).start().await.unwrap_err();
        assert_mentions(&error.to_string(), &["rejected_output", "Then::StopPartition"]);
    });
}

#[test]
fn a_run_of_rejected_records_costs_at_most_two_requests_each() {
    run_pipeline(async |cluster| {
        let (producer, refusals) = (cluster.producer().await, refuse(cluster, 87, |_| true));
        for _ in 0..128 {
            producer.enqueue(Outgoing::to(OUT)).await.unwrap();
        }
        assert_eq!(producer.flush().await.unwrap_err().not_stored, 128);
        assert!((128..256).contains(&refusals.count()), "{}", refusals.count());
    });
}
