//! Stored offsets are rewritten, so that Kafka does not expire those of quiet partitions.

use super::*;

/// The shortest possible `offsets.retention.minutes`.
const RETENTION: Duration = Duration::from_secs(60);

#[test]
fn stored_offsets_are_rewritten_unchanged_when_automatic_commits_are_off_or_rare() {
    for property in [("auto.commit.enable", "false"), ("auto.commit.interval.ms", "86400000")] {
        stored(Generation::default(), 1, async |world| {
            world.brokers.store_offset("g", &key(0), 40);
            let (handle, mut stream) = world.member(false, &[property]).await;
            for _ in 0..3 {
                next(&mut stream).await;
                let before = world.writes(0);
                tokio::time::sleep(RETENTION).await;
                assert!(world.writes(0) > before, "the offset expires with {property:?}");
                assert_eq!(world.in_kafka(0), Some(40), "progress is not committed");
            }
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_rewrite_invents_no_offset_and_keeps_one_that_another_client_committed() {
    stored(Generation::default(), 2, async |world| {
        world.brokers.store_offset("g", &key(0), 40);
        let (handle, mut stream) = world.member(false, &[("auto.commit.enable", "false")]).await;
        next(&mut stream).await;
        world.brokers.store_offset("g", &key(0), 90);
        let before = world.writes(0);
        until("it is rewritten", || world.writes(0) > before).await;
        assert_eq!((world.in_kafka(0), world.in_kafka(1)), (Some(90), None));
        handle.shutdown().await;
    });
}
