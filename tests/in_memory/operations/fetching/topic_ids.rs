//! Fetches by topic id, and the newer errors of offset lookups.

use crate::harness::*;

const BY_ID: i16 = 13;
const BY_NAME: i16 = 11;

/// Only a failed fetch makes the member read its metadata during a test.
const RARE_POLLS: Property = ("metadata.max.age.ms", "3600000");

fn with_one_broker(test: impl AsyncFnOnce(&TestCluster)) {
    run_timed_on(|| TestCluster::without_zookeeper(1), test);
}

/// The version of the last fetch in the next five seconds.
async fn fetch_version(cluster: &TestCluster) -> i16 {
    let fetches = requests(cluster, ApiKey::Fetch);
    sleep(secs(5)).await;
    let (_, last) = fetches.all().pop().expect("a fetch");
    last.version
}

/// By name, the member would go on at offset 2 of the new topic, and get "c" first.
async fn a_recreated_topic_is_read_only_from_its_start(cluster: &TestCluster) {
    produce(cluster, &["old", "old"]);
    let (handle, mut stream) = pull(cluster, &[RARE_POLLS, EARLIEST]).await;
    assert_eq!(take(&mut stream, 2).await, ["old", "old"]);

    cluster.delete_topic("orders");
    cluster.create_topic("orders", 1);
    produce(cluster, &["a", "b", "c"]);

    assert_eq!(take(&mut stream, 3).await, ["a", "b", "c"]);
    assert_delivered(cluster, &mut stream, "d").await;
    handle.shutdown().await;
}

#[test]
fn an_offset_of_a_deleted_topic_reads_nothing_of_the_new_one() {
    in_each(protocols(), async |cluster| a_recreated_topic_is_read_only_from_its_start(cluster).await);
    run_in(Group::None, a_recreated_topic_is_read_only_from_its_start);

    // A ZooKeeper group has topic ids if it uses `bootstrap.servers`.
    run_timed_on(|| TestCluster::kraft(1), a_recreated_topic_is_read_only_from_its_start);
}

/// The member's polls show the old id, then none, then the new one. Its fetch session keeps the old id meanwhile.
async fn a_topic_is_recreated_while_polls_show_no_id(cluster: &TestCluster) {
    produce(cluster, &["old", "old"]);
    let (handle, mut stream) = pull(cluster, &[EARLIEST]).await;
    assert_eq!(take(&mut stream, 2).await, ["old", "old"]);

    cluster.brokers().hide_topic_ids(true);
    sleep(secs(60)).await;
    assert_eq!(fetch_version(cluster).await, BY_ID);

    cluster.delete_topic("orders");
    cluster.create_topic("orders", 1);
    cluster.brokers().hide_topic_ids(false);
    produce(cluster, &["a", "b", "c"]);

    assert_eq!(take(&mut stream, 3).await, ["a", "b", "c"]);
    handle.shutdown().await;
}

#[test]
fn a_recreation_that_no_poll_shows_is_found_by_the_failing_fetch() {
    run_timed_on(|| TestCluster::kraft(1), a_topic_is_recreated_while_polls_show_no_id);
    run_in(Group::None, a_topic_is_recreated_while_polls_show_no_id);
    in_each(protocols(), async |cluster| a_topic_is_recreated_while_polls_show_no_id(cluster).await);
}

#[test]
fn a_running_claim_fetches_by_the_id_that_a_later_group_read_finds() {
    run_in(Group::None, async |cluster| {
        cluster.brokers().hide_topic_ids(true);
        let (handle, mut stream) = pull(cluster, &[EARLIEST]).await;
        assert_delivered(cluster, &mut stream, "a").await;
        assert_eq!(fetch_version(cluster).await, BY_NAME);

        // The new partition makes the member read its topics again.
        cluster.brokers().hide_topic_ids(false);
        cluster.create_topic("orders", 2);
        sleep(secs(60)).await;

        assert_eq!(fetch_version(cluster).await, BY_ID);
        assert_delivered(cluster, &mut stream, "b").await;
        handle.shutdown().await;
    });
}

#[test]
fn an_id_that_returns_after_a_group_read_without_ids_is_no_recreation() {
    run_in(Group::None, async |cluster| {
        let (handle, mut stream) = pull(cluster, &[EARLIEST]).await;
        assert_delivered(cluster, &mut stream, "a").await;

        // Each new partition makes the member read its topics again.
        cluster.brokers().hide_topic_ids(true);
        cluster.create_topic("orders", 2);
        sleep(secs(60)).await;

        cluster.brokers().hide_topic_ids(false);
        cluster.create_topic("orders", 3);
        sleep(secs(60)).await;

        assert_delivered(cluster, &mut stream, "b").await;
        handle.shutdown().await;
    });
}

#[test]
fn a_leader_that_refuses_the_id_is_asked_again_after_a_backoff() {
    for error in [ErrorCode::UnknownTopicId, ErrorCode::InconsistentTopicId] {
        with_one_broker(async |cluster| {
            cluster.create_topic("orders", 2);
            let (handle, mut stream) = pull(cluster, &[EARLIEST]).await;
            assert_delivered(cluster, &mut stream, "before").await;

            let began = Instant::now();
            cluster.brokers().refuse_fetches(&orders(0), error, 20);
            produce_to(cluster, 0, &["delayed"]);
            produce_to(cluster, 1, &["other"]);

            assert_eq!(take(&mut stream, 2).await, ["other", "delayed"]);
            let took = began.elapsed();
            assert!(secs(1) < took && took < secs(15), "{error}: {took:?}");
            assert_eq!(fetch_version(cluster).await, BY_ID);
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_member_fetches_by_name_while_the_brokers_have_no_topic_ids() {
    for has_ids_at_first in [false, true] {
        with_one_broker(async |cluster| {
            cluster.brokers().hide_topic_ids(!has_ids_at_first);
            let (handle, mut stream) = pull(cluster, &[EARLIEST, ("group.protocol", "classic")]).await;
            assert_delivered(cluster, &mut stream, "a").await;
            assert_eq!(fetch_version(cluster).await, if has_ids_at_first { BY_ID } else { BY_NAME });

            // A session remembers the names of its ids, so only a new one is refused.
            cluster.brokers().hide_topic_ids(true);
            cluster.brokers().forget_sessions(0);
            assert_eq!(fetch_version(cluster).await, BY_NAME);
            assert_delivered(cluster, &mut stream, "b").await;
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_new_leader_without_a_high_watermark_is_asked_again_for_the_log_end() {
    for generation in [Generation::Kafka1_1, Generation::Latest] {
        with_one_broker(async |cluster| {
            cluster.brokers().set_generation(0, generation);
            cluster.brokers().withhold_high_watermark(&orders(0), true);
            produce(cluster, &["skipped"]);
            let lookups = requests(cluster, ApiKey::ListOffsets);
            let (handle, mut stream) = pull(cluster, &[LARGEST]).await;

            sleep(secs(10)).await;
            let expected =
                if generation == Generation::Latest { "OffsetNotAvailable" } else { "LeaderNotAvailable" };
            assert_mentions(&status(&handle).await.waiting[0].why, &[expected]);
            assert!(lookups.count() < 250, "{} lookups", lookups.count());

            cluster.brokers().withhold_high_watermark(&orders(0), false);
            sleep(secs(2)).await;
            assert_delivered(cluster, &mut stream, "first").await;
            handle.shutdown().await;
        });
    }
}
