//! Dead letters as the output of their records.

use crate::harness::*;
use crate::producing::progress::actors;
use crate::producing::{copy, copying, output, run_pipeline, start_with};

const NO_WAIT: Property = ("troupe.dead.letters.wait", "false");

pub fn lettering() -> Subscription {
    topic().on_failure(retry(0).then(Then::DeadLetter(DEAD.into())))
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
fn without_the_wait_a_partition_continues_while_its_commit_waits_for_the_letters() {
    // A partition's actor may store offsets, so it always waits.
    let continues = |handler: &SyncWay| !matches!(handler.way, Way::PartitionActor | Way::State);

    for handler in SyncWay::handlers().filter(continues) {
        run_way(handler.way, async |cluster| {
            cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
            let handled = Recorder::default();
            produce_batch(cluster, &["good", "bad", "good", "bad", "good"]);
            let member =
                start(cluster, &[QUICK_COMMIT, NO_WAIT], handler.subscribe(lettering(), judging(&handled)))
                    .await;
            sleep(secs(5)).await;
            assert!(handled.all().contains(&4) && committed(cluster, 0) <= Some(1));
            assert_eq!(status(&member).await.streams[0].dead_letters, 0);
            let failed = if handler.fails_whole_batch { vec![0, 1, 2, 3] } else { vec![1, 3] };
            assert_eq!(recover(cluster).await, failed);
            assert_eq!(status(&member).await.streams[0].dead_letters, failed.len() as u64);
        });
    }
}

#[test]
fn unstored_letters_are_bounded_and_survive_the_restart_of_their_stream() {
    run_in_outage(async |cluster| {
        produce_batch(cluster, &[&*"x".repeat(1_000); 50]);
        let properties = [QUICK_COMMIT, NO_WAIT, ("troupe.output.max.bytes", "20000")];
        let member =
            start(cluster, &properties, with_closure(lettering(), judging(&Recorder::default()))).await;
        sleep(secs(3)).await;
        assert!((5..20).contains(&status(&member).await.partitions[0].acked));
        crash(&member, "stream-queue/orders-0");
        sleep(secs(3)).await;
        assert_eq!(recover(cluster).await, Vec::from_iter(0..50));
    });
}

/// The offset of a later record would pass the letter, and a crash would then lose it.
#[test]
fn even_without_the_wait_a_partition_waits_for_each_letter_if_the_application_may_store_offsets() {
    for case in ["partition actor", "listener", "gathering with a listener", "no automatic commits"] {
        run_in_outage(async |cluster| {
            let handled = Recorder::default();
            let (usual, work) = (builder(cluster, "a", &[NO_WAIT]), judging(&handled));
            let listening = || builder(cluster, "a", &[NO_WAIT]).rebalance_listener(listener(async |_| {}));
            let builder = match case {
                "partition actor" => usual.subscription(actors(lettering(), |_| None, move |_, it| work(it))),
                "listener" => listening().subscription(with_closure(lettering(), work)),
                "no automatic commits" => builder(cluster, "a", &[NO_AUTO_COMMIT, NO_WAIT])
                    .subscription(with_closure(lettering(), work)),
                _ => listening().subscription(
                    lettering().handle_gathered_async(kafka_troupe::Gather::records(2), async move |batch| {
                        batch.iter().try_for_each(|it| work(it))
                    }),
                ),
            };
            produce_batch(cluster, &["bad", "good"]);
            let _member = builder.start().await.unwrap();
            sleep(secs(5)).await;
            assert_eq!(handled.count(), 0, "{case}");
            cluster.brokers().refuse_produce(DEAD, None);
            assert_eq!((handled.next().await, letters(cluster, DEAD)), (1, vec![0]), "{case}");
        });
    }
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

#[test]
fn only_a_seek_past_all_handled_records_gives_up_their_unstored_letters() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        produce_batch(cluster, &["bad", "good", "good"]);
        let member =
            start(cluster, &[NO_WAIT], with_closure(lettering(), judging(&Recorder::default()))).await;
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
        produce_batch(cluster, &["bad", "bad", "good"]);
        let member =
            start(cluster, &[NO_WAIT], with_closure(lettering(), judging(&Recorder::default()))).await;
        sleep(secs(2)).await;
        member.seek("orders", 0, 3).await.unwrap();
        assert_mentions(
            &log.lines().find(|it| it.contains("the seek skips")).unwrap(),
            &["WARN", "letters=2"],
        );
    });
}
