//! The committed offset lies beyond the end of the input, as after a restore of the brokers.

use kafka_troupe::error::SeekError;

use super::*;

#[test]
fn no_policy_counts_records_again_and_a_seek_to_the_end_continues() {
    run_with_state(async |cluster| {
        prepare(cluster, &["add a"; 5]).await;
        cluster.brokers().truncate(&orders(0), 3);
        // An offset without a leader epoch shows no truncation.
        cluster.brokers().store_offset("g", &orders(0), 5);

        let builder = builder(cluster, "a", &[ON, EARLIEST]);
        let member = builder.subscription(keeping()).start().await.unwrap();
        assert_mentions(&fault_with(&member, "beyond").await, &["seek to 3", "durable state"]);
        assert_eq!((committed(cluster, 0), stored(cluster, 0)), (Some(5), "a=5".to_owned()));

        let refused = member.seek("orders", 0, 2).await;
        assert!(matches!(refused, Err(SeekError::BehindState { position: 3, .. })), "{refused:?}");
        member.seek("orders", 0, 3).await.unwrap();
        assert!(member.shutdown().await.is_complete());

        // The next owner starts at 3, although the log has the offset of the last mark again.
        produce(cluster, &["add b"; 4]);
        prepare(cluster, &[]).await;
        assert_eq!(stored(cluster, 0), "a=5 b=4");
    });
}

#[test]
fn no_policy_forwards_a_source_again() {
    run_with_state(async |cluster| {
        cluster.create_topic("left", 1);
        cluster.produce("left", "add a");
        cluster.brokers().store_offset("g", &TopicPartition::new("left", 0), 5);

        let fed =
            Style::Sync.subscribe(topic().fed_by(["left"]), Changelog::topic(CHANGELOG), &Switch::default());
        let source = Subscription::topic("left").handle(Script::default().factory());
        let builder = builder(cluster, "a", &[ON, EARLIEST]);
        let member = builder.subscription(source).subscription(fed).start().await.unwrap();

        assert_mentions(&fault_with(&member, "beyond").await, &["left", "seek to 1"]);
    });
}
