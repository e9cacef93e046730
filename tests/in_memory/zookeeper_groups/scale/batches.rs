//! A member with many partitions starts and resets them in batches, which limits its memory.

use super::*;

/// More than the 1,024 offsets of a batch, and few enough for one request.
const PARTITIONS: i32 = 1_100;
const OFFSETS_IN_KAFKA: [Property; 4] =
    [("offsets.storage", "kafka"), ("dual.commit.enabled", "false"), RARE_FETCHES, DAILY_COMMIT];

#[test]
fn every_partition_of_a_large_member_gets_its_first_offset_and_its_commit() {
    run(async |cluster| {
        cluster.create_topic("orders", PARTITIONS as usize);
        let is_stored = |partition| cluster.brokers().stored_offset("g", &orders(partition)) == Some(0);

        let reads = requests(cluster, ApiKey::OffsetFetch);
        let (handle, _stream) = pull(cluster, &OFFSETS_IN_KAFKA).await;
        sleep(secs(1)).await;
        assert!(reads.count() > 1, "all partitions have started at once");
        assert!((0..PARTITIONS).all(is_stored), "a partition has not started");

        for partition in 0..PARTITIONS {
            cluster.brokers().store_offset("g", &orders(partition), -1);
        }
        let commits = requests(cluster, ApiKey::OffsetCommit);

        assert_eq!(handle.commit().await.unwrap().all(), Ok(PARTITIONS as usize));
        assert!((0..PARTITIONS).all(is_stored));
        assert_eq!(commits.count(), 1, "a commit must not be divided, or each part could take a timeout");
    });
}
