//! What a later redrive repeats.

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::{ConsumerConfig, TopicPartition};

use super::{consume, letter, prepare, run, values};
use crate::tools::support::*;

#[test]
fn letters_stored_after_a_rejected_one_are_repeated_by_neither_a_rerun_nor_a_skip() {
    let (cluster, mut random) = (on_3_9_1(), fastrand::Rng::with_seed(1));
    let large: Vec<_> = (0..60_000).map(|_| random.u8(..)).collect();
    let letters = [&large[..], b"a", &large, b"b"].map(|it| letter("gaps", "g", it));
    let redrive = prepare(cluster, "gaps", letters);
    run(cluster, &redrive).assert(3, "redriven: 2 of 4");
    run(cluster, &redrive).assert(3, "redriven: 0 of 2").follow_advice(cluster);
    run(cluster, &redrive).assert(3, "redriven: 0 of 1").assert(3, "gaps-dlt-0 offset 2");
    topic(cluster, "gaps-roomy", 1, 0);
    run(cluster, &redrive.replace("--to gaps", "--to gaps-roomy")).assert(0, "redriven: 1 of 1");
    run(cluster, &redrive).assert(0, "0 of 0");
    assert_eq!(values(cluster, "gaps", 1), ["a", "b"]);
}

#[tokio::test]
async fn progress_in_the_released_form_is_continued() {
    let cluster = on_3_9_1();
    let redrive = prepare(
        cluster,
        "released",
        [letter("released", "g", "a"), "x".into(), letter("released", "g", "b")],
    );
    let time = consume(cluster, "released-dlt", 0)[1]["timestamp"].as_i64().unwrap();
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap());
    let admin = KafkaAdmin::from_config(config).await.unwrap();
    for (value, code, message) in
        [(b'y', 1, "truncated or recreated"), (b'x', 0, "1 of 1, after the last run")]
    {
        let checksum = format!("{:x}", (time * 31) ^ i64::from(value));
        let commit = (TopicPartition::new("released-dlt", 0), 2, checksum);
        admin.commit_with_metadata("troupe-redrive.g", &[commit]).await.unwrap();
        run(cluster, &redrive).assert(code, message);
    }
    assert_eq!(values(cluster, "released", 1), ["b"]);
}
