//! Explicit commits by handlers and other tasks, and commits by record count.

mod counted;
mod flushed;
mod outcomes;
mod overtaking;
mod waiting;

use kafka_troupe::Offsets;
use kafka_troupe::messages::CommittedOffset;

use crate::harness::*;

type Outcomes = Recorder<Result<CommittedOffset, CommitError>>;

/// Observes the offset nodes. The function returns every value written to one, such as `orders/0`.
fn observe_writes(cluster: &TestCluster) -> impl Fn(&str) -> Vec<i64> {
    let (writes, sink) = Recorder::pair();
    cluster.zookeeper().observe(move |path, node| {
        let offset = node.and_then(|node| String::from_utf8_lossy(&node.data).parse().ok());
        if let (Some(partition), Some(offset)) = (path.strip_prefix("/consumers/g/offsets/"), offset) {
            sink.push((partition.to_owned(), offset));
        }
    });
    move |partition| writes.all().into_iter().filter(|it| it.0 == partition).map(|it| it.1).collect()
}

/// Crashes the member's committer again and again, until the task is aborted.
fn keep_committer_down(handle: ConsumerHandle) -> tokio::task::JoinHandle<()> {
    actix::spawn(async move {
        loop {
            crash(&handle, "offset-committer");
            sleep(millis(1)).await;
        }
    })
}

/// Creates a topic and appends one batch to each partition.
fn fill_with(cluster: &TestCluster, topic: &str, partitions: i32, values: &[&str]) {
    cluster.create_topic(topic, usize::try_from(partitions).unwrap());
    for partition in 0..partitions {
        cluster.brokers().append(&TopicPartition::new(topic, partition), values);
    }
}

fn stored(outcome: Result<CommittedOffset, CommitError>) -> (i64, bool) {
    let committed = outcome.unwrap();
    (committed.offset, committed.written)
}

#[test]
fn automatic_commits_never_undo_a_commit_of_the_record_in_flight() {
    run_timed(async |cluster| {
        let written = observe_writes(cluster);
        produce_batch(cluster, &["0", "1", "2", "3"]);
        let builder = builder(cluster, "a", &[("auto.commit.interval.ms", "10")]);
        let (outcomes, sink) = Outcomes::pair();
        let offsets = builder.offsets();
        let subscribed = topic().handle_async(async move |record| {
            // automatic commits run before and after this one, while the record is in flight
            sleep(millis(55)).await;
            if record.offset() % 2 == 1 {
                sink.push(offsets.commit_record(&record).await);
                sleep(millis(55)).await;
            }
            anyhow::Ok(())
        });
        let handle = builder.subscription(subscribed).start().await.unwrap();
        assert_eq!(stored(outcomes.next().await), (2, true));
        assert_eq!(stored(outcomes.next().await), (4, true));
        handle.shutdown().await;
        assert_eq!(written("orders/0"), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn a_synchronous_handler_commits_through_its_context() {
    run(async |cluster| {
        let written = observe_writes(cluster);
        cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
        produce_batch(cluster, &["0", "1", "2"]);
        let builder = builder(cluster, "a", &[NO_AUTO_COMMIT]);
        let (outcomes, sink) = Outcomes::pair();
        let offsets = builder.offsets();
        let make = sync(move |record: Record, ctx| {
            let (commit, sink) = (offsets.commit_record(&record), sink.clone());
            ctx.wait(fut::wrap_future(async move { sink.push(commit.await) }));
            Ok(())
        });
        let handle = builder.subscription(Subscription::topic("orders").handle(make)).start().await.unwrap();
        for offset in 1..=3 {
            assert_eq!(stored(outcomes.next().await), (offset, true));
        }
        handle.shutdown().await;
        assert_eq!(written("orders/0"), [1, 2, 3]);
    });
}

#[test]
fn another_task_can_commit_only_while_the_member_runs() {
    run(async |cluster| {
        produce(cluster, &["0", "1"]);
        let builder =
            builder(cluster, "a", &[NO_AUTO_COMMIT]).subscription(Subscription::topic("orders").pull());
        let offsets: Offsets = builder.offsets();
        let commit = async || actix::spawn(offsets.commit()).await.unwrap()?.all();
        assert_eq!(commit().await, Err(CommitError::NotRunning), "not started");
        let handle = builder.start().await.unwrap();
        let mut stream = handle.streams("orders").remove(0);
        assert_eq!(take(&mut stream, 2).await, ["0", "1"]);
        assert_eq!(commit().await, Ok(1));
        assert_eq!(committed(cluster, 0), Some(1));
        assert_eq!(commit().await, Ok(0));
        stream.ack();
        assert_eq!(handle.offsets().commit().await.unwrap().all(), Ok(1));
        assert_eq!(committed(cluster, 0), Some(2));
        handle.shutdown().await;
        assert_eq!(commit().await, Err(CommitError::NotRunning), "ended");
        assert_eq!(handle.commit().await, Err(CommitError::NotRunning));
    });
}

#[test]
fn committing_an_already_committed_record_succeeds_without_a_write() {
    run(async |cluster| {
        produce(cluster, &["0", "1", "2"]);
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let offsets = handle.offsets();
        let records =
            [next_record(&mut stream).await, next_record(&mut stream).await, next_record(&mut stream).await];
        assert_eq!(stored(offsets.commit_record(&records[1]).await), (2, true));
        assert_eq!(stored(offsets.commit_record(&records[0]).await), (2, false));
        assert_eq!(stored(offsets.commit_record(&records[1]).await), (2, false));
        assert_eq!(stored(offsets.commit_record(&records[2]).await), (3, true));
        handle.shutdown().await;
    });
}

#[test]
fn without_automatic_commits_only_explicit_offsets_are_written() {
    run(async |cluster| {
        let (written, script) = (observe_writes(cluster), Script::default());
        fill_with(cluster, "orders", 2, &["0", "1", "2"]);
        let join = |id| {
            builder(cluster, id, &[NO_AUTO_COMMIT])
                .subscription(Subscription::topic("orders").handle(script.factory()))
                .start()
        };
        let first = join("a").await.unwrap();
        assert_eq!(script.seen.settled().await.len(), 6);
        assert_eq!(first.commit_offsets([(orders(0), 2)]).await.unwrap().all(), Ok(1));
        assert_eq!(script.seen.settled().await, [""; 0], "a commit moves no position");
        let second = join("b").await.unwrap();
        assert_eq!(script.seen.settled().await, ["0", "1", "2"]);
        first.shutdown().await;
        assert_eq!(script.seen.settled().await, ["2"]);
        second.shutdown().await;
        assert_eq!((written("orders/0"), written("orders/1")), (vec![2], vec![]));
    });
}
