//! Questions by key, when the input's producers use another partitioner than the member's output.

use std::num::NonZeroU32;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::producer::Partitioner;
use kafka_troupe::testkit::TestRecord;

use super::*;

const PARTITIONS: NonZeroU32 = NonZeroU32::new(3).unwrap();
const DECLARATION: &str = "troupe.input.partitioners";
const OUTPUT_AS_LIBRDKAFKA: Property = ("partitioner", "consistent_random");

fn run_with_partitions(test: impl AsyncFnOnce(&TestCluster)) {
    run(async |cluster| {
        cluster.create_topic("orders", PARTITIONS.get() as _);
        test(cluster).await;
    });
}

fn keys() -> impl Iterator<Item = String> {
    (0..100).map(|number| format!("customer {number}"))
}

/// Writes each key once, to the partition that Java's producer chooses.
fn produce_as_java(cluster: &TestCluster) {
    for key in keys() {
        cluster.produce("orders", TestRecord::value("x").key(key));
    }
}

async fn join(cluster: &TestCluster, properties: &[Property<'_>]) -> ConsumerHandle {
    let member = start(cluster, properties, Store::default().subscribe(topic())).await;
    group(cluster).until_owned("orders").await;
    member
}

/// Asks for each key, and counts the answers that come from the partition to which Java writes it.
async fn keys_found(member: &ConsumerHandle) -> usize {
    let mut found = 0;
    for key in keys() {
        let (partition, _) = member.ask_key::<Counter>("orders", &key).send(Count).await.unwrap();
        if partition == Partitioner::Murmur2.partition_of(key.as_bytes(), PARTITIONS) {
            found += 1;
        }
    }

    // the sample is read in the background
    sleep(secs(1)).await;
    found
}

fn warnings(log: &Log) -> Vec<String> {
    log.warnings().into_iter().filter(|line| line.contains(DECLARATION)).collect()
}

#[test]
fn a_wrong_declaration_causes_one_warning_whose_advice_finds_every_key() {
    run_with_partitions(async |cluster| {
        let (log, _guard) = Log::begin();
        produce_as_java(cluster);

        let mistaken = join(cluster, &[(DECLARATION, "orders:consistent_random")]).await;
        assert!(keys_found(&mistaken).await < 50);
        sleep(secs(700)).await;
        keys_found(&mistaken).await;
        mistaken.shutdown().await;

        let [warning] = &warnings(&log)[..] else { panic!("expected one warning: {:?}", log.warnings()) };
        let advised = warning.split(' ').find_map(|word| word.strip_prefix("troupe.input.partitioners="));
        assert_eq!(advised, Some("orders:murmur2_random"), "{warning}");

        let corrected = join(cluster, &[OUTPUT_AS_LIBRDKAFKA, (DECLARATION, advised.unwrap())]).await;
        assert_eq!(keys_found(&corrected).await, 100);
        assert_eq!(warnings(&log).len(), 1);
    });
}

#[test]
fn the_first_question_finds_the_partitioner_of_the_producers() {
    for partitions in [2, 3, 50].map(|count| NonZeroU32::new(count).unwrap()) {
        for (producers, output) in
            [(Partitioner::Crc32, &[][..]), (Partitioner::Murmur2, &[OUTPUT_AS_LIBRDKAFKA])]
        {
            run(async |cluster| {
                cluster.create_topic("orders", partitions.get() as _);
                for key in keys() {
                    let partition = producers.partition_of(key.as_bytes(), partitions);
                    cluster.produce("orders", TestRecord::value("x").key(key).partition(partition));
                }

                let (log, _guard) = Log::begin();
                let member = join(cluster, output).await;
                for key in keys() {
                    let (asked, _) = member.ask_key::<Counter>("orders", &key).send(Count).await.unwrap();
                    assert_eq!(
                        asked,
                        producers.partition_of(key.as_bytes(), partitions),
                        "{producers:?}: {key}"
                    );
                }
                assert_eq!(warnings(&log), [""; 0]);
            });
        }
    }
}

#[test]
fn keys_that_arrive_after_the_first_question_are_sampled_too() {
    run_with_partitions(async |cluster| {
        let member = join(cluster, &[OUTPUT_AS_LIBRDKAFKA]).await;
        assert!(keys_found(&member).await < 50);

        produce_as_java(cluster);
        assert_eq!(keys_found(&member).await, 100);

        // a sample without keys changes nothing
        for partition in 0..3 {
            (0..16).for_each(|_| _ = cluster.produce("orders", TestRecord::value("x").partition(partition)));
        }
        sleep(secs(700)).await;
        for _ in 0..2 {
            assert_eq!(keys_found(&member).await, 100);
        }
    });
}

#[test]
fn keys_that_fit_no_partitioner_fail_the_questions_until_a_later_sample_fits() {
    run_with_partitions(async |cluster| {
        for key in keys() {
            cluster.produce("orders", TestRecord::value("x").key(key).partition(0));
        }
        let member = join(cluster, &[]).await;
        let ask = || member.ask_key::<Counter>("orders", "key");

        let error = ask().send(Count).await.unwrap_err();
        assert_mentions(&error.to_string(), &[DECLARATION, "ask_partition"]);
        ask().partitioner(Partitioner::Murmur2).send(Count).await.unwrap();

        produce_as_java(cluster);
        assert_eq!(ask().send(Count).await, Err(error));

        sleep(secs(60)).await;
        assert_eq!(keys_found(&member).await, 100);
    });
}

#[test]
fn a_partitioner_that_fits_two_partitions_by_chance_is_not_used() {
    let two = NonZeroU32::new(2).unwrap();

    for salt in 0..10 {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            for key in keys() {
                let partition = Partitioner::Murmur2.partition_of(format!("{salt} {key}").as_bytes(), two);
                cluster.produce("orders", TestRecord::value("x").key(key).partition(partition));
            }

            let member = join(cluster, &[]).await;
            let error = member.ask_key::<Counter>("orders", "key").send(Count).await.unwrap_err();
            assert_mentions(&error.to_string(), &[DECLARATION]);
        });
    }
}

#[test]
fn older_keys_decide_if_the_last_records_have_only_hot_keys_that_fit_both_partitioners() {
    run_with_partitions(async |cluster| {
        let written_to = |key: &str| Partitioner::Crc32.partition_of(key.as_bytes(), PARTITIONS);
        let fits_both =
            |key: &String| written_to(key) == Partitioner::Murmur2.partition_of(key.as_bytes(), PARTITIONS);

        let hot = (0..16).flat_map(|_| keys().filter(fits_both));
        for key in keys().chain(hot) {
            cluster.produce("orders", TestRecord::value("x").partition(written_to(&key)).key(key));
        }

        let member = join(cluster, &[]).await;
        for key in keys() {
            let (asked, _) = member.ask_key::<Counter>("orders", &key).send(Count).await.unwrap();
            assert_eq!(asked, written_to(&key), "{key}");
        }
    });
}

#[test]
fn a_finding_from_a_few_keys_is_checked_again_soon() {
    run_with_partitions(async |cluster| {
        // as if these keys were from before the topic grew, and fit the other partitioner by chance
        for key in ["a", "b", "c", "d"] {
            let partition = Partitioner::Crc32.partition_of(key.as_bytes(), PARTITIONS);
            cluster.produce("orders", TestRecord::value("x").key(key).partition(partition));
        }
        let member = join(cluster, &[]).await;
        assert!(keys_found(&member).await < 50);

        produce_as_java(cluster);
        sleep(secs(5)).await;
        assert_eq!(keys_found(&member).await, 100);
    });
}

#[test]
fn a_sample_that_cannot_be_read_delays_only_the_first_question() {
    run_with_partitions(async |cluster| {
        produce_as_java(cluster);
        let member = join(cluster, &[]).await;
        sleep(secs(1)).await;
        cluster.brokers().set_script(|request| {
            if request.api == ApiKey::ListOffsets.code() { Fate::Close } else { Fate::Respond }
        });
        let ask = || member.ask_key::<Counter>("orders", "key");

        let began = Instant::now();
        let hurried = ask().within(millis(100)).send(Count).await.unwrap_err();
        assert_mentions(&hurried.to_string(), &["timed out", "the sample of keys"]);

        ask().send(Count).await.unwrap();
        assert!(began.elapsed() < millis(2_100), "{:?}", began.elapsed());

        sleep(secs(70)).await;
        ask().within(millis(100)).send(Count).await.unwrap();
    });
}

#[test]
fn only_a_question_by_key_reads_a_sample_and_many_questions_share_one() {
    run_with_partitions(async |cluster| {
        produce_as_java(cluster);
        let member = join(cluster, &[]).await;
        sleep(secs(1)).await;
        let lookups = requests(cluster, ApiKey::ListOffsets);

        member.ask_partition::<Counter>("orders", 0).send(Count).await.unwrap();
        sleep(secs(1)).await;
        assert_eq!(lookups.count(), 0);

        keys_found(&member).await;
        let of_one_sample = lookups.count();
        assert!(of_one_sample > 0);

        keys_found(&member).await;
        assert_eq!(lookups.count(), of_one_sample);
    });
}

#[test]
fn the_testkit_follows_a_declaration_and_a_question_overrides_it() {
    let cluster = || TestCluster::new().property(DECLARATION, "orders:consistent_random");
    run_on(cluster, async |cluster| {
        cluster.create_topic("orders", PARTITIONS.get() as _);
        let member = join(cluster, &[]).await;

        for key in keys() {
            let (written_to, _) = cluster.produce("orders", TestRecord::value("x").key(key.clone()));
            assert_eq!(written_to, Partitioner::Crc32.partition_of(key.as_bytes(), PARTITIONS));

            let ask = || member.ask_key::<Counter>("orders", &key);
            let (declared, _) = ask().send(Count).await.unwrap();
            assert_eq!(declared, written_to);

            let (overridden, _) = ask().partitioner(Partitioner::Murmur2).send(Count).await.unwrap();
            assert_eq!(overridden, Partitioner::Murmur2.partition_of(key.as_bytes(), PARTITIONS));
        }
    });
}

#[test]
fn a_declaration_is_given_as_text_or_typed_and_is_checked() {
    let builder = || ConsumerConfig::builder().bootstrap_servers("broker:9092").group_id("g");

    let from_text = builder().property(DECLARATION, "orders:murmur2_random, clicks:consistent_random");
    let typed =
        builder().input_partitioners([("orders", Partitioner::Murmur2), ("clicks", Partitioner::Crc32)]);
    assert_eq!(from_text.build().unwrap(), typed.build().unwrap());

    for (text, expected) in [
        ("murmur2_random", "is not topic:partitioner"),
        ("orders:fnv1a", "use murmur2_random"),
        ("orders:murmur2,orders:consistent", "named twice"),
        ("new orders:murmur2", "is not a topic"),
    ] {
        let error = builder().property(DECLARATION, text).build().unwrap_err();
        assert_mentions(&error.to_string(), &[DECLARATION, expected]);
    }
}
