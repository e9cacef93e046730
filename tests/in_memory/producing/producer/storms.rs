//! What a producer reports under random faults, against what the brokers hold.

use std::collections::BTreeMap;

use super::*;

const KEYS: usize = 7;

fn spoil_requests(cluster: &TestCluster, seed: u64) {
    let random = std::sync::Mutex::new(fastrand::Rng::with_seed(seed));
    cluster.brokers().set_script(move |request| {
        // a broker that keeps dropping this request is taken for Kafka 0.9, which has no idempotence
        if request.api == ApiKey::ApiVersions.code() {
            return Fate::Respond;
        }
        let mut random = random.lock().unwrap();
        match random.u8(..40) {
            0 | 1 => Fate::LoseResponse,
            2 => Fate::Close,
            3 => Fate::Ignore,
            4 => Fate::ApplyLate(millis(random.u64(..4_000))),
            _ => Fate::RespondLate(millis(random.u64(..80))),
        }
    });
}

fn disturb(cluster: &TestCluster, random: &mut fastrand::Rng) {
    let (broker, partition) = (random.i32(0..2), orders(random.i32(0..3)));
    match random.u8(..100) {
        0 => cluster.stop_broker(broker),
        1..=4 => cluster.start_broker(broker),
        5..=7 => cluster.brokers().set_leader(&partition, random.choice(cluster.brokers().up())),
        8 => cluster.brokers().refuse_produce("orders", Some(ErrorCode::NotEnoughReplicas)),
        9..=14 => cluster.brokers().refuse_produce("orders", None),
        _ => {}
    }
}

/// Returns how many records were confirmed, not stored and in doubt.
async fn storm(cluster: &TestCluster, seed: u64) -> [u64; 3] {
    eprintln!("seed {seed}");
    cluster.create_topic("orders", 3);
    cluster.brokers().set_max_message_bytes("orders", 500);
    let settings =
        [("delivery.timeout.ms", "3000"), ("request.timeout.ms", "1000"), ("buffer.memory", "8000")];
    let producer = producer(cluster, &settings).await;
    spoil_requests(cluster, seed);
    let (mut random, mut deliveries) = (fastrand::Rng::with_seed(seed), Vec::new());
    for number in 0..400 {
        let mut padding = vec![0; if random.u8(..40) == 0 { 600 } else { 10 }];
        random.fill(&mut padding);
        let record = order(&number.to_string()).key((number % KEYS).to_string()).header("padding", padding);
        deliveries.push(producer.enqueue(record).await.unwrap());
        if random.bool() {
            sleep(millis(random.u64(..300))).await;
        }
        disturb(cluster, &mut random);
    }
    let outcomes = timeout(PATIENCE, futures_util::future::join_all(deliveries)).await.unwrap();
    cluster.brokers().set_script(|_| Fate::Respond);
    cluster.brokers().refuse_produce("orders", None);
    (0..2).for_each(|broker| cluster.start_broker(broker));
    sleep(secs(10)).await;

    let mut places = BTreeMap::new();
    for record in cluster.records("orders") {
        let number: usize = record.text().parse().unwrap();
        assert_eq!(
            places.insert(number, (record.partition, record.offset)),
            None,
            "{number} is stored twice"
        );
    }
    let (mut counts, mut last_of_key) = ([0; 3], [-1; KEYS]);
    for (number, outcome) in outcomes.iter().enumerate() {
        match (outcome, places.get(&number)) {
            (Ok(written), Some(&(partition, offset))) => {
                assert_eq!((written.partition, written.offset.unwrap_or(offset)), (partition, offset));
                assert!(last_of_key[number % KEYS] < offset, "{number} is out of order");
                last_of_key[number % KEYS] = offset;
                counts[0] += 1;
            }
            (Err(error), _) if error.may_be_stored() => counts[2] += 1,
            (Err(_), None) => counts[1] += 1,
            (outcome, place) => panic!("{number} is at {place:?}, but its outcome is {outcome:?}"),
        }
    }
    let status = producer.status();
    assert_eq!([status.not_stored, status.in_doubt], counts[1..]);
    assert_eq!((status.buffered_bytes, status.restarts), (0, 0));
    for partition in 0..3 {
        producer.send(order("after").partition(partition)).await.unwrap();
    }
    counts
}

fn storms(seeds: impl Iterator<Item = u64>) {
    let mut counts = Vec::new();
    for seed in seeds {
        run_on(|| TestCluster::without_zookeeper(2), async |cluster| counts.push(storm(cluster, seed).await));
    }
    assert!(
        (0..3).all(|outcome| counts.iter().any(|it| it[outcome] > 0)),
        "an outcome is missing: {counts:?}"
    );
}

#[test]
fn confirmed_records_are_stored_once_and_in_order_and_unstored_ones_never() {
    storms(0..4);
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_storms() {
    storms((troupe_audit::seed(4)..).take(200));
}
