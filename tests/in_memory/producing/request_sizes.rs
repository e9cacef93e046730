//! Brokers that close the connection of a large request, and the rate at which distant ones get a backlog.

use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe::producer::Producer;
use kafka_troupe_actors::testkit::Quota;

use super::*;

/// The largest request that Azure Event Hubs takes.
const EVENT_HUBS: usize = 1_046_528;
const ADVICE: &str = "troupe.output.record.max.bytes=1000000";
/// The size of a request's header, if the client id has up to 20 bytes.
const HEADER: usize = 30;
static VALUE: [u8; 1_000] = [0; _];

/// Sets `socket.request.max.bytes`. Returns the sizes of the Produce requests.
fn limit_requests(cluster: &TestCluster, limit: usize) -> Recorder<usize> {
    let sizes = Recorder::default();
    let seen = sizes.clone();

    cluster.brokers().set_script(move |request| {
        if request.api == ApiKey::Produce.code() {
            seen.push(request.body.len());
        }
        if HEADER + request.body.len() > limit { Fate::Close } else { Fate::Respond }
    });
    sizes
}

async fn producer(cluster: &TestCluster, properties: &[Property<'_>]) -> Producer {
    let config = ProducerConfigBuilder::new().bootstrap_servers("kafka.invalid:9092");
    let config = properties.iter().fold(config, |config, (key, value)| config.property(key, value));
    cluster.producer_with(config.build().unwrap()).await.unwrap()
}

/// Spreads records of 1 KB over the partitions. The key of each is its number.
async fn enqueue_backlog(producer: &Producer, records: i32, partitions: i32) {
    for number in 0..records {
        let record = Outgoing::to(OUT).partition(number % partitions).key(number.to_be_bytes());
        producer.enqueue(record.value(VALUE.as_slice())).await.unwrap();
    }
}

/// Asserts that each record of the backlog is stored once, and in order.
fn assert_backlog_is_stored(cluster: &TestCluster, records: i32, partitions: i32) {
    let stored = cluster.records(OUT);
    assert_eq!(stored.len(), records as usize);

    for record in stored {
        let number = record.offset as i32 * partitions + record.partition;
        assert_eq!(record.key.unwrap(), number.to_be_bytes().as_slice());
    }
}

#[test]
fn no_request_of_a_producer_exceeds_the_default_or_its_property() {
    let cases: [(usize, &[Property]); 4] = [
        (EVENT_HUBS, &[]),
        (1_000_000, &[("max.request.size", "1000000")]),
        (100_000, &[("message.max.bytes", "100000")]),
        (3_000_000, &[("max.request.size", "3000000")]),
    ];

    for (limit, properties) in cases {
        run(async |cluster| {
            cluster.create_topic(OUT, 8);
            let sizes = limit_requests(cluster, limit);
            let producer = producer(cluster, properties).await;

            enqueue_backlog(&producer, 8_000, 8).await;
            producer.close(secs(60)).await.unwrap();
            assert_backlog_is_stored(cluster, 8_000, 8);

            let largest = sizes.all().into_iter().max().unwrap();
            assert!((limit * 3 / 4..=limit - HEADER).contains(&largest), "{largest} of {limit} bytes");
        });
    }
}

#[test]
fn the_output_and_the_dead_letters_of_a_member_reach_such_a_broker() {
    for mode in [QUICK_COMMIT, EXACTLY_ONCE] {
        on_brokers(async |cluster| {
            cluster.create_topic("orders", 8);
            cluster.create_topic(OUT, 8);
            cluster.create_topic(DEAD, 8);
            let sizes = limit_requests(cluster, EVENT_HUBS);

            let bad = "x".repeat(400_000);
            (0..8).for_each(|partition| produce_to(cluster, partition, &["good", &bad]));
            let policy = retry(0).then(Then::DeadLetter(DEAD.into())).give_up_at_once();
            let subscribe = |out: Output| {
                topic().on_failure(policy).handle_async(async move |record| {
                    anyhow::ensure!(record.text() == "good", "a bad record");
                    let copy = || Outgoing::to(OUT).partition(record.partition()).value(VALUE.as_slice());
                    Ok((0..500).try_for_each(|_| out.emit(&record, copy()))?)
                })
            };
            let _member = start_with(cluster, &[mode], subscribe).await;

            group(cluster).until_committed("orders").await;
            assert_eq!((cluster.records(OUT).len(), cluster.records(DEAD).len()), (4_000, 8));
            assert!(sizes.all().iter().all(|size| HEADER + size <= EVENT_HUBS), "{mode:?}");
        });
    }
}

#[test]
fn the_largest_record_goes_alone_and_holds_up_no_other_partition() {
    for limit in [2 << 20, EVENT_HUBS] {
        run(async |cluster| {
            cluster.create_topic(OUT, 3);
            let sizes = limit_requests(cluster, limit);
            let producer = producer(cluster, &[("delivery.timeout.ms", "5000")]).await;

            let record = |partition, bytes| Outgoing::to(OUT).partition(partition).value(vec![0; bytes]);
            let (largest, one, other) = tokio::join!(
                biased;
                producer.send(record(0, 1_048_000)),
                producer.send(record(1, 400_000)),
                producer.send(record(2, 400_000)),
            );

            assert_eq!((one.unwrap().offset, other.unwrap().offset), (Some(0), Some(0)));
            assert!(sizes.all().iter().all(|size| *size < 1_048_200), "{:?}", sizes.all());
            if limit == EVENT_HUBS {
                assert_mentions(&largest.unwrap_err().to_string(), &["socket.request.max.bytes", ADVICE]);
            } else {
                largest.unwrap();
            }
        });
    }
}

#[test]
fn with_the_advised_limit_a_record_that_is_too_large_for_the_broker_fails_alone() {
    run(async |cluster| {
        cluster.create_topic(OUT, 1);
        limit_requests(cluster, EVENT_HUBS);
        let producer = producer(cluster, &[ADVICE.split_once('=').unwrap()]).await;

        for bytes in [999_000, 1_000_001, 1_046_400, 1_047_000, 10] {
            let sent = timeout(secs(1), producer.send(Outgoing::to(OUT).value(vec![0; bytes]))).await;
            assert_eq!(sent.unwrap().is_ok(), bytes < 1_000_000, "{bytes}");
        }
    });
}

#[test]
fn a_connection_that_fails_amid_a_backlog_costs_no_record_and_no_order() {
    for fate in [Fate::LoseResponse, Fate::Close, Fate::RespondAndClose] {
        run(async |cluster| {
            cluster.create_topic(OUT, 8);
            cluster.brokers().set_round_trip(millis(20));
            let requests = Recorder::default();
            cluster.brokers().set_script(move |request| {
                if request.api != ApiKey::Produce.code() {
                    return Fate::Respond;
                }
                requests.push(());
                if requests.count() % 7 == 0 { fate } else { Fate::Respond }
            });

            let producer = producer(cluster, &[]).await;
            enqueue_backlog(&producer, 16_000, 8).await;
            producer.close(secs(60)).await.unwrap();
            assert_backlog_is_stored(cluster, 16_000, 8);
        });
    }
}

/// The broker reads no further request for longer than the timeout of a write.
#[test]
fn a_backlog_passes_a_tight_quota() {
    run(async |cluster| {
        cluster.create_topic(OUT, 8);
        let quota = Quota::new(20_000);
        cluster.brokers().set_script(move |request| {
            if request.api == ApiKey::Produce.code() { quota.charge(request) } else { Fate::Respond }
        });

        let producer = producer(cluster, &[("delivery.timeout.ms", "600000")]).await;
        enqueue_backlog(&producer, 4_000, 8).await;
        producer.close(secs(600)).await.unwrap();
        assert_backlog_is_stored(cluster, 4_000, 8);
    });
}

/// A round trip can carry five batches of 512 KiB for each partition, and 20 MiB for each broker.
#[test]
fn a_distant_broker_gets_many_requests_at_once() {
    for (partitions, round_trips) in [(1, 42), (8, 8), (64, 8)] {
        run(async |cluster| {
            cluster.create_topic(OUT, partitions as usize);
            cluster.brokers().set_round_trip(millis(20));
            let producer = producer(cluster, &[]).await;

            let began = Instant::now();
            enqueue_backlog(&producer, 100_000, partitions).await;
            producer.close(secs(60)).await.unwrap();

            println!("{partitions} partitions: 100 MB in {:?}", began.elapsed());
            assert!(began.elapsed() <= millis(20) * round_trips, "{partitions}: {:?}", began.elapsed());
        });
    }
}
