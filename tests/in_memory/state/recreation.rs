//! A topic is recreated while the application's store holds offset 5 of the old log.

use kafka_troupe_actors::testkit::OffsetsFault;

use super::*;

/// After the longer gap between deletion and creation, the partition has been revoked.
const GAPS: [Duration; 2] = [secs(0), secs(15)];

/// Offset 5 is in the new log at once, so no offset reset can correct it.
async fn recreate(cluster: &TestCluster, gap: Duration) {
    cluster.delete_topic("orders");
    sleep(gap).await;
    cluster.create_topic("orders", 1);
    produce_batch(cluster, &["x"; 8]);
}

/// A member may deliver later records first, until it notices the recreation. The reset then waits for their flush,
/// which is due after a minute.
async fn assert_reads_the_new_log(store: &Store) {
    sleep(secs(70)).await;
    let offsets: Vec<_> = store.handled.unread().iter().map(|it| it.1).collect();
    assert!(offsets.ends_with(&[0, 1, 2, 3, 4, 5, 6, 7]), "{offsets:?}");
}

async fn join(cluster: &TestCluster, id: &str, subscribed: Subscribed) -> ConsumerHandle {
    builder(cluster, id, &[]).subscription(subscribed).start().await.unwrap()
}

#[test]
fn the_start_offset_is_ignored_until_the_new_log_has_a_commit() {
    let matching = || Subscription::matching(TopicFilter::white_list("ord.*").unwrap());
    for (gap, subscription) in [(GAPS[0], topic as fn() -> _), (GAPS[1], topic), (GAPS[1], matching)] {
        in_each(one_of(owning_groups(), Group::ZooKeeper), async |cluster| {
            let store = Store::default();
            produce_batch(cluster, &["x"; 5]);
            let member = join(cluster, "a", store.subscribe(subscription())).await;
            store.handled.take(5).await;
            recreate(cluster, gap).await;
            assert_reads_the_new_log(&store).await;

            group(cluster).until_committed("orders").await;
            store.save(0, (7, 7));
            cluster.expire_session(&member).await;
            assert_eq!(store.handled.next().await, (0, 7));
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn the_start_offset_is_ignored_until_the_new_log_has_a_commit_in_more_groups() {
    in_more_groups(the_start_offset_is_ignored_until_the_new_log_has_a_commit);
}

/// The first owner of the new log commits offset 0, and leaves without a flush.
#[test]
fn a_member_that_only_watched_the_recreation_ignores_the_start_offset_too() {
    for gap in GAPS {
        in_each(one_of(owning_groups(), Group::Cooperative), async |cluster| {
            let store = Store::default();
            produce_batch(cluster, &["x"; 5]);
            store.save(0, (5, 5));
            store.set("flush", Action::Fail);
            let a = join(cluster, "a", store.subscribe(topic())).await;
            let b = join(cluster, "b", store.subscribe(topic())).await;
            settled(cluster, 2).await;
            recreate(cluster, gap).await;
            assert_reads_the_new_log(&store).await;
            let owner = if status(&a).await.partitions.is_empty() { &b } else { &a };
            owner.shutdown().await;
            assert_reads_the_new_log(&store).await;
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_member_that_only_watched_the_recreation_ignores_the_start_offset_too_in_more_groups() {
    in_more_groups(a_member_that_only_watched_the_recreation_ignores_the_start_offset_too);
}

#[test]
fn a_start_offset_that_waits_for_a_commit_does_not_outlast_a_recreation() {
    run_timed(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        store.save(0, (5, 5));
        store.set("load", Action::Sleep(secs(2)));
        let member = start(cluster, &[("offsets.storage", "kafka")], store.subscribe(topic())).await;
        store.events.reaches(1).await;
        sleep(millis(1_900)).await;
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(1)));
        let committing = member.clone();
        actix::spawn(async move { committing.commit().await });
        sleep(millis(200)).await;
        recreate(cluster, secs(0)).await;
        assert_reads_the_new_log(&store).await;
    });
}

/// The second member has seen the recreation, but the first has stored and committed records of the new log since.
#[test]
fn a_later_owner_trusts_the_start_offset_once_the_new_log_has_progress() {
    in_each(owning_groups().filter(|kind| *kind != Group::None), async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        let a = join(cluster, "a", store.subscribe(topic())).await;
        let b = join(cluster, "b", store.subscribe(topic())).await;
        settled(cluster, 2).await;
        recreate(cluster, GAPS[1]).await;
        assert_reads_the_new_log(&store).await;
        sleep(secs(600)).await;

        // The owner dies between a flush and its commit.
        let owner = if status(&a).await.partitions.is_empty() { &b } else { &a };
        cluster.kill(owner).await;
        produce_batch(cluster, &["x"; 3]);
        store.save(0, (10, 10));

        sleep(secs(70)).await;
        assert_eq!(store.handled.unread(), [(0, 10)]);
    });
}
