//! Stored offsets are rewritten, so that Kafka does not expire those of quiet partitions.

use super::*;

/// The shortest possible `offsets.retention.minutes`.
const RETENTION: Duration = secs(60);

#[test]
fn offsets_are_rewritten_unchanged_when_automatic_commits_are_off_or_rare() {
    for property in [NO_AUTO_COMMIT, DAILY_COMMIT] {
        run_with(Generation::default(), 1, async |cluster| {
            cluster.brokers().store_offset("g", &orders(0), 40);
            let (handle, mut stream) = member(cluster, "a", false, &[property]).await;
            for _ in 0..3 {
                next(&mut stream).await;
                let writes = observe_writes(cluster);
                sleep(RETENTION).await;
                assert!(writes.count() > 0, "the offset expires with {property:?}");
                assert_eq!(in_kafka(cluster, 0), Some(40), "progress is not committed");
            }
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_rewrite_invents_no_offset_and_keeps_one_that_another_client_committed() {
    run_with(Generation::default(), 2, async |cluster| {
        cluster.brokers().store_offset("g", &orders(0), 40);
        let (handle, mut stream) = member(cluster, "a", false, &[NO_AUTO_COMMIT]).await;
        next(&mut stream).await;
        cluster.brokers().store_offset("g", &orders(0), 90);
        let writes = observe_writes(cluster);
        assert_eq!(writes.next().await.partition, orders(0));
        assert_eq!((in_kafka(cluster, 0), in_kafka(cluster, 1)), (Some(90), None));
        handle.shutdown().await;
    });
}
