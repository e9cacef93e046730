//! Loops that acknowledge late, never, or pull only on demand.

use std::collections::BTreeMap;

use crate::harness::*;

const NO_STORE: Property = ("enable.auto.offset.store", "false");
const TWENTY_OPEN: Property = ("troupe.pull.max.open.records", "20");

async fn pull_with_acks(cluster: &TestCluster, properties: &[Property<'_>]) -> (ConsumerHandle, KafkaStream) {
    let member = start(cluster, properties, topic().pull_with_acks()).await;
    let stream = member.streams("orders").remove(0);
    (member, stream)
}

#[test]
fn a_loop_with_acks_commits_nothing_before_its_first_ack_and_health_names_the_limit() {
    for mode in [QUICK_COMMIT, EXACTLY_ONCE] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &["x"; 50]);
            let (member, mut stream) = pull_with_acks(cluster, &[mode, TWENTY_OPEN]).await;

            take(&mut stream, 20).await;
            assert!(timeout(secs(40), stream.next()).await.is_err());
            fault_with(&member, "raise troupe.pull.max.open.records").await;
            assert_eq!(shut_down(cluster, &member).await, Some(0));

            let (member, mut stream) = pull_with_acks(cluster, &[mode, (TWENTY_OPEN.0, "30")]).await;
            take(&mut stream, 30).await;
            stream.ack();
            assert_eq!(shut_down(cluster, &member).await, Some(30));
        });
    }
}

#[test]
fn an_offset_reset_acknowledges_nothing_for_a_loop_with_acks() {
    run(async |cluster| {
        let (_member, mut stream) = pull_with_acks(cluster, &[QUICK_COMMIT]).await;
        assert_delivered(cluster, &mut stream, "first").await;
        produce(cluster, &["lost", "third"]);
        cluster.brokers().delete_before(&orders(0), 2);

        assert!(timeout(secs(10), stream.next()).await.is_err());
        assert_eq!(committed(cluster, 0), Some(0));

        stream.ack();
        assert_eq!(next(&mut stream).await, "third");
    });
}

#[test]
fn a_shutdown_reports_the_open_records() {
    for acknowledges in [false, true] {
        run(async |cluster| {
            produce_batch(cluster, &["x"; 500]);
            let (member, mut stream) = pull(cluster, &[NO_STORE]).await;
            take(&mut stream, 100).await;
            if acknowledges {
                stream.ack();
            }
            take(&mut stream, 400).await;
            drop(stream);

            let outcome = member.shutdown().await;
            let open = if acknowledges { 400 } else { 500 };
            assert_eq!(outcome.open_records, BTreeMap::from([(orders(0), open)]));
        });
    }
}

#[test]
fn a_loop_that_pulls_on_demand_stays_ready_and_is_reported() {
    in_each(owning_groups(), async |cluster| {
        let (log, _guard) = Log::begin();
        produce(cluster, &["order"]);
        let (member, mut stream) = pull(cluster, &[]).await;
        sleep(secs(5)).await;

        // a failure that has passed is no reason to refuse requests either
        cluster.fail_fetches("orders", 0, ErrorCode::NotLeaderOrFollower, 10);
        for second in 0..120 {
            assert!(member.health().await.is_ready(), "after {second} s: {:?}", member.health().await);
            sleep(secs(1)).await;
        }

        let status = member.status().await.unwrap();
        assert_mentions(&status.retried[0].why, &["the application does not pull stream orders-0"]);
        assert!(status.unpulled[&orders(0)] >= secs(100));
        assert_eq!(log.warnings().iter().filter(|line| line.contains("does not pull")).count(), 1);

        next(&mut stream).await;
        stream.ack();
        assert_eq!(member.status().await.unwrap().retried, []);
    });
}
