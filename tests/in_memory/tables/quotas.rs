//! Loads of a compacted topic under a quota, whose partitions get empty responses until their turn.

use super::*;

const PARTITIONS: i32 = 24;

/// Each response has room for four partitions, and is followed by a pause of about 20 s.
fn fill_and_throttle(cluster: &TestCluster) {
    cluster.create_topic("orders", PARTITIONS as usize);
    for partition in 0..PARTITIONS {
        write_at(cluster, partition, 0, &format!("{partition}={}", "x".repeat(9_000)));
    }
    cluster.brokers().set_fetch_quota(Some(4_000));
}

fn with_slow_topic(test: impl AsyncFnOnce(&TestCluster)) {
    with_topic(async |cluster| {
        fill_and_throttle(cluster);
        test(cluster).await;
    });
}

#[test]
fn a_table_under_a_quota_starts_with_all_keys_and_reports_no_stall() {
    with_slow_topic(async |cluster| {
        let (log, _guard) = Log::begin();
        write_at(cluster, PARTITIONS - 1, 0, "removed");
        cluster.brokers().clean(&orders(PARTITIONS - 1), [1]);

        let table = timeout(secs(300), table(cluster).start()).await.unwrap().unwrap();
        assert_eq!(table.status().keys as i32, PARTITIONS);
        assert_eq!(log.count("partition is stalled"), 0, "{:?}", log.warnings());
    });
}

#[test]
fn a_job_under_a_quota_handles_all_records_of_a_compacted_topic() {
    with_slow_topic(async |cluster| {
        let (handled, handler) = recording();
        let member = start(cluster, &[EARLIEST], topic().handle(handler)).await;

        timeout(secs(300), member.run_to_end()).await.unwrap().unwrap();
        assert_eq!(handled.count() as i32, PARTITIONS);
    });
}

#[test]
fn a_job_of_a_zookeeper_group_under_a_quota_handles_all_records_too() {
    run_in(Group::ZooKeeper, async |cluster| {
        cluster.brokers().set_cleanup_policy("orders", "compact");
        fill_and_throttle(cluster);
        let (handled, handler) = recording();
        let member = start(cluster, &[], topic().handle(handler)).await;

        timeout(secs(300), member.run_to_end()).await.unwrap().unwrap();
        assert_eq!(handled.count() as i32, PARTITIONS);
    });
}

#[test]
fn the_admins_reader_under_a_quota_reads_all_records_of_a_compacted_topic() {
    with_slow_topic(async |cluster| {
        let mut reader = cluster.admin().await.read_topic("orders").await.unwrap();

        let mut count = 0;
        while let Some(record) = reader.next().await {
            count += record.map(|_| 1).unwrap();
        }
        assert_eq!(count, PARTITIONS);
    });
}

#[test]
fn empty_responses_do_not_prove_a_gap_until_the_partition_was_fetched_alone() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b");
        cluster.brokers().clean(&orders(0), [1]);
        let (connections, sink) = Recorder::pair();
        cluster.brokers().set_script(move |it| {
            if it.api == ApiKey::Fetch.code() {
                sink.push(it.connection);
            }
            Fate::Respond
        });
        let table = table(cluster).spawn().await.unwrap();

        sleep(secs(5)).await;
        let of_fetcher = connections.all().pop().unwrap();
        cluster.brokers().set_script(move |it| {
            let is_other_fetch = it.api == ApiKey::Fetch.code() && it.connection != of_fetcher;
            if is_other_fetch { Fate::Close } else { Fate::Respond }
        });
        sleep(secs(60)).await;
        assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Loading);

        cluster.brokers().set_script(|_| Fate::Respond);
        assert_eq!(current(&table).await, "a=1");
    });
}
