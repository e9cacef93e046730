//! `commit_record` passes no record of another call that is unfinished.

use kafka_troupe::{Gather, Gathered};

use crate::harness::*;

/// Works for as many seconds as the record's value says.
async fn work(record: &Record) {
    sleep(secs(record.text().parse().unwrap())).await;
}

/// Starts a member whose calls each commit their record, and then wait as long as a further request would.
async fn start_committing(cluster: &TestCluster, calls: InFlight) -> ConsumerHandle {
    let builder = builder(cluster, "a", &[NO_AUTO_COMMIT]);
    let offsets = builder.offsets();

    let subscribed = topic().in_flight(calls).handle_async(async move |record| {
        work(&record).await;
        offsets.commit_record(&record).await?;
        sleep(secs(10)).await;
        anyhow::Ok(())
    });
    builder.subscription(subscribed).start().await.unwrap()
}

#[test]
fn a_commit_stops_at_a_running_call_and_that_call_then_commits_the_later_records() {
    in_each([Group::Cooperative, Group::ZooKeeper], async |cluster| {
        produce(cluster, &["0", "1", "40", "2", "0"]);
        let _member = start_committing(cluster, InFlight::window(8)).await;

        sleep(secs(30)).await;
        assert_eq!(committed(cluster, 0), Some(2));
        sleep(secs(30)).await;
        assert_eq!(committed(cluster, 0), Some(5));
    });
}

#[test]
fn the_markers_of_transactions_hold_back_no_commit() {
    on_brokers(async |cluster| {
        for (key, value) in [("a", "3"), ("b", "2"), ("c", "1")] {
            transact(cluster, key, value);
            cluster.brokers().append_marker(&orders(0), true);
        }
        let _member = start_committing(cluster, InFlight::by_key(8)).await;

        sleep(secs(30)).await;
        assert_eq!(committed(cluster, 0), Some(5));
    });
}

#[test]
fn a_batch_that_may_be_reordered_commits_its_own_records_and_none_of_a_running_batch() {
    on_brokers(async |cluster| {
        produce(cluster, &["0", "0", "0", "40", "0", "0"]);
        let builder = builder(cluster, "a", &[NO_AUTO_COMMIT]);
        let offsets = builder.offsets();

        let pairs = Gather::records(2).in_flight(3).allow_reordering();
        let subscribed = topic().handle_gathered_async(pairs, async move |batch: Gathered| {
            work(&batch[1]).await;
            offsets.commit_record(&batch[1]).await.map(drop)
        });
        let _member = builder.subscription(subscribed).start().await.unwrap();

        sleep(secs(30)).await;
        assert_eq!(committed(cluster, 0), Some(2));
        sleep(secs(30)).await;
        assert_eq!(committed(cluster, 0), Some(6));
    });
}
