//! Dead letters as the output of their records.

use crate::harness::*;
use crate::producing::{copy, copying, output, run_pipeline, start_with};

pub fn lettering() -> Subscription {
    topic().on_failure(retry(0).then(Then::DeadLetter(DEAD.into())).give_up_at_once())
}

/// The original offsets of the letters in a topic.
pub fn letters(cluster: &TestCluster, topic: &str) -> Vec<i64> {
    cluster.records(topic).iter().map(|it| it.dead_letter().unwrap().offset).collect()
}

/// Fails for every value but `good`, whose offsets it records.
fn judging(handled: &Recorder<i64>) -> Work {
    let handled = handled.clone();
    Arc::new(move |record| {
        (record.text() == "good").then(|| handled.push(record.offset())).ok_or_else(|| "not good".into())
    })
}

fn run_in_outage(test: impl AsyncFnOnce(&TestCluster)) {
    run_pipeline(async |cluster| {
        cluster.create_topic(DEAD, 1);
        cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
        test(cluster).await;
    });
}

async fn recover(cluster: &TestCluster) -> Vec<i64> {
    cluster.brokers().refuse_produce(DEAD, None);
    group(cluster).until_committed("orders").await;
    letters(cluster, DEAD)
}

#[test]
fn the_commit_waits_for_each_letter_and_so_do_records_that_keep_their_order() {
    for handler in SyncWay::handlers().filter(|handler| handler.way != Way::State) {
        run_way(handler.way, async |cluster| {
            cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
            let handled = Recorder::default();
            produce_batch(cluster, &["good", "bad", "good", "bad", "good"]);
            let member =
                start(cluster, &[QUICK_COMMIT], handler.subscribe(lettering(), judging(&handled))).await;
            sleep(secs(5)).await;
            let is_in_order =
                matches!(handler.way.concurrency(), Concurrency::One | Concurrency::ByPartition);
            assert!(!(is_in_order && handled.all().contains(&4)));
            assert!(committed(cluster, 0) <= Some(1));
            assert_eq!(status(&member).await.streams[0].dead_letters, 0);
            assert_eq!(recover(cluster).await, [1, 3]);
            assert_eq!(status(&member).await.streams[0].dead_letters, 2);
        });
    }
}

#[test]
fn an_unstored_letter_survives_the_restart_of_its_stream() {
    run_in_outage(async |cluster| {
        produce_batch(cluster, &[&*"x".repeat(1_000); 50]);
        let member =
            start(cluster, &[QUICK_COMMIT], with_closure(lettering(), judging(&Recorder::default()))).await;
        sleep(secs(3)).await;
        assert_eq!(status(&member).await.partitions[0].acked, 0);
        crash(&member, "stream-queue/orders-0");
        sleep(secs(3)).await;
        assert_eq!(recover(cluster).await, Vec::from_iter(0..50));
    });
}

#[test]
fn letters_stay_in_their_cluster_when_the_output_is_that_of_another_member() {
    run_in_outage(async |cluster| {
        let other = TestCluster::new().topic("orders", 1).topic(OUT, 1);
        let (_other, out) = start_with(&other, &[], copying).await;
        let judge = judging(&Recorder::default());
        produce_batch(cluster, &["bad", "good", "good", "bad", "good"]);
        let subscribed = lettering().handle_async(async move |it| copy(&out, &it).and(judge(&it)));
        let _member = start(cluster, &[QUICK_COMMIT], subscribed).await;
        assert_eq!((recover(cluster).await, output(&other).len(), output(cluster).len()), (vec![0, 3], 3, 0));
    });
}

#[test]
fn a_letter_for_an_invalid_topic_stops_its_partition() {
    for handler in SyncWay::handlers() {
        run_way(handler.way, async |cluster| {
            produce(cluster, &["bad"]);
            let subscription = topic().on_failure(retry(0).then(Then::DeadLetter("a b".into())));
            let member =
                start(cluster, &[], handler.subscribe(subscription, judging(&Recorder::default()))).await;
            sleep(secs(2)).await;
            assert_mentions(&halted(&member).await.why, &["not good", "a topic's name must"]);
            assert_eq!(shut_down(cluster, &member).await, Some(0));
        });
    }
}

/// Each record has a key of its own, so none waits for the letter of another.
async fn start_by_key(cluster: &TestCluster, [a, b, c]: [&str; 3]) -> ConsumerHandle {
    cluster.brokers().append_keyed(&orders(0), &[(Some("a"), a), (Some("b"), b), (Some("c"), c)]);

    let by_key = lettering().in_flight(InFlight::by_key(4));
    start(cluster, &[], with_closure(by_key, judging(&Recorder::default()))).await
}

#[test]
fn only_a_seek_past_all_handled_records_gives_up_their_unstored_letters() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        let member = start_by_key(cluster, ["bad", "good", "good"]).await;
        sleep(secs(2)).await;
        assert_mentions(&member.seek("orders", 0, 2).await.unwrap_err().to_string(), &["is not stored"]);
        sleep(secs(2)).await;
        member.seek("orders", 0, 3).await.unwrap();
        assert_mentions(
            &log.lines().find(|it| it.contains("the seek skips")).unwrap(),
            &["WARN", "letters=1"],
        );
    });
}

#[test]
fn a_seek_past_a_rejected_letter_reports_the_letters_that_it_drops() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        cluster.create_topic(DEAD, 1);
        cluster.brokers().set_max_message_bytes(DEAD, 10);
        let member = start_by_key(cluster, ["bad", "bad", "good"]).await;
        sleep(secs(2)).await;
        member.seek("orders", 0, 3).await.unwrap();
        assert_mentions(
            &log.lines().find(|it| it.contains("the seek skips")).unwrap(),
            &["WARN", "letters=2"],
        );
    });
}

#[test]
fn the_time_that_a_transaction_waits_for_earlier_records_does_not_count_against_a_letter() {
    on_brokers(async |cluster| {
        cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
        produce_batch(cluster, &["slow", "bad"]);
        let subscribed = lettering().in_flight(InFlight::window(2)).handle_async(async |record| {
            anyhow::ensure!(record.text() == "slow", "not good");
            sleep(secs(25)).await;
            Ok(())
        });
        let member = start(cluster, &[EXACTLY_ONCE], subscribed).await;

        sleep(secs(30)).await;
        assert_eq!(member.health().await, Health::Healthy);
        assert_eq!(recover(cluster).await, [1]);
    });
}
