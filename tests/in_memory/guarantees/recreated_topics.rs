//! Recreated topics, and invalid topic and broker nodes.

use crate::harness::*;

/// Longer than a member takes to notice a recreated topic.
const QUIET: Duration = secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    ZooKeeper,
    Metadata,
}

/// Runs a test with ten records in the topic.
fn in_mode(mode: Mode, test: impl AsyncFnOnce(&TestCluster)) {
    in_mode_with(mode, 10, test);
}

fn in_mode_with(mode: Mode, records: i64, test: impl AsyncFnOnce(&TestCluster)) {
    let cluster = || if mode == Mode::ZooKeeper { TestCluster::new() } else { TestCluster::kraft(1) };
    run_on(cluster, async |cluster| {
        append(cluster, "old", 0..records);
        test(cluster).await;
    });
}

/// Starts a member that has read the old topic, and that skips to the end if it resets.
async fn having_read_the_old(cluster: &TestCluster) -> (ConsumerHandle, KafkaStream) {
    cluster.zookeeper().put(OFFSET, b"0");
    let largest = [LARGEST, ("auto.commit.interval.ms", "100")];
    let (handle, mut stream) = pull(cluster, &largest).await;
    assert_eq!(all(&mut stream).await, named("old", 10));
    assert_eq!(committed(cluster, 0), Some(10));
    (handle, stream)
}

fn create(cluster: &TestCluster, name: &str, records: i64) {
    cluster.create_topic("orders", 1);
    append(cluster, name, 0..records);
}

fn append(cluster: &TestCluster, name: &str, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        produce_batch(cluster, &[&format!("{name} {offset}")]);
    }
}

fn recreate(cluster: &TestCluster, records: i64) {
    cluster.delete_topic("orders");
    create(cluster, "new", records);
}

/// Reads until the stream is quiet.
async fn all(stream: &mut KafkaStream) -> Vec<String> {
    let mut values = Vec::new();
    while let Ok(Some(record)) = timeout(QUIET, stream.next()).await {
        values.push(record.unwrap().text().into_owned());
    }
    values
}

fn named(name: &str, records: i64) -> Vec<String> {
    (0..records).map(|offset| format!("{name} {offset}")).collect()
}

/// With more records than the old offset, the log itself does not reveal the recreation.
#[test]
fn a_restarted_group_reads_a_recreated_topic_from_its_beginning() {
    for (mode, records) in [Mode::ZooKeeper, Mode::Metadata].into_iter().flat_map(|it| [(it, 5), (it, 20)]) {
        in_mode(mode, async |cluster| {
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(all(&mut stream).await, named("old", 10));
            assert_eq!(shut_down(cluster, &handle).await, Some(10));
            recreate(cluster, records);
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(all(&mut stream).await, named("new", records));
            assert_eq!(shut_down(cluster, &handle).await, Some(records));
            // the new offset is not mistaken for one of the old topic
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(all(&mut stream).await, named("", 0));
            handle.shutdown().await;
        });
    }
}

/// The member must notice the recreation before `auto.offset.reset` applies. If the new log is longer by then, the
/// records past the old offset may be delivered twice.
#[test]
fn a_running_member_reads_a_recreated_topic_from_its_beginning() {
    for mode in [Mode::ZooKeeper, Mode::Metadata] {
        for (records, is_noticed_first) in [(5, true), (20, true), (5, false), (20, false)] {
            in_mode(mode, async |cluster| {
                let (handle, mut stream) = having_read_the_old(cluster).await;
                recreate(cluster, 0);
                if is_noticed_first {
                    assert_eq!(all(&mut stream).await, named("", 0));
                }
                append(cluster, "new", 0..records);
                let (read, new) = (all(&mut stream).await, named("new", records));
                let may_repeat = records > 10 && !is_noticed_first;
                assert!(read == new || may_repeat && read.ends_with(&new), "{mode:?}: {read:?}");
                assert_eq!(committed(cluster, 0), Some(records));
                handle.shutdown().await;
            });
        }
    }
}

#[test]
fn a_deleted_topic_is_released_without_a_commit_and_claimed_when_recreated() {
    for mode in [Mode::ZooKeeper, Mode::Metadata] {
        in_mode_with(mode, 8, async |cluster| {
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(all(&mut stream).await, named("old", 8));
            handle.commit().await.unwrap().all().unwrap();
            append(cluster, "old", 8..10);
            assert_eq!(all(&mut stream).await, ["old 8", "old 9"]);
            let position = committed(cluster, 0);
            cluster.delete_topic("orders");
            until_promptly("it is released", || owner(cluster, 0).is_none()).await;
            assert_eq!(committed(cluster, 0), position, "{mode:?}: an offset of nothing");
            sleep(QUIET).await;
            create(cluster, "new", 20);
            assert_eq!(all(&mut stream).await, named("new", 20), "{mode:?}");
            assert_eq!(shut_down(cluster, &handle).await, Some(20));
        });
    }
}

/// A member with stale metadata can record the id of a deleted topic after that of its successor.
#[test]
fn deleting_the_node_of_topic_ids_as_advised_resumes_the_topic() {
    const IDS: &str = "/consumers/g/topics/orders";

    in_mode(Mode::Metadata, async |cluster| {
        let (log, _logged) = Log::begin();
        let (handle, mut stream) = having_read_the_old(cluster).await;

        // The brokers in memory number their topics, so the next id is known.
        let old_id = String::from_utf8(cluster.zookeeper().node(IDS).unwrap().data.to_vec()).unwrap();
        let new_id = u128::from_str_radix(&old_id, 16).unwrap() + 1;
        cluster.zookeeper().put(IDS, format!("{old_id}\n{new_id:032x}").as_bytes());
        assert_eq!(all(&mut stream).await, named("old", 10));

        recreate(cluster, 20);
        assert_eq!(all(&mut stream).await, named("", 0));
        let warning = log.lines().find(|line| line.contains("outdated topic id")).unwrap();
        assert_mentions(&warning, &[IDS, "delete this node"]);

        cluster.zookeeper().remove(IDS);
        assert_eq!(all(&mut stream).await, named("new", 20));
        assert_eq!(shut_down(cluster, &handle).await, Some(20));
    });
}

#[test]
fn uncommitted_progress_is_not_committed_to_the_recreated_topic() {
    for mode in [Mode::ZooKeeper, Mode::Metadata] {
        in_mode(mode, async |cluster| {
            let (handle, mut stream) = pull(cluster, &[DAILY_COMMIT]).await;
            assert_eq!(all(&mut stream).await, named("old", 10));
            recreate(cluster, 0);
            sleep(QUIET).await;
            handle.commit().await.unwrap().all().unwrap();
            assert_eq!(committed(cluster, 0), Some(0), "{mode:?}: its new position");
            assert_eq!(shut_down(cluster, &handle).await, Some(0));
        });
    }
}

#[test]
fn an_idle_stream_skips_nothing_of_a_recreated_topic() {
    for by_batch in [false, true] {
        in_mode(Mode::ZooKeeper, async |cluster| {
            let (handle, mut stream) = pull(cluster, &[("auto.commit.interval.ms", "100")]).await;
            match by_batch {
                true => {
                    let mut read = 0;
                    while read < 10 {
                        read += stream.next_batch(10).await.unwrap().unwrap().len();
                    }
                }
                false => {
                    assert_eq!(take(&mut stream, 10).await, named("old", 10));
                }
            }
            stream.ack();
            sleep(QUIET).await;
            assert_eq!(committed(cluster, 0), Some(10));
            recreate(cluster, 0);
            sleep(QUIET).await;
            append(cluster, "new", 0..20);
            sleep(QUIET).await;
            assert_eq!(committed(cluster, 0), Some(0), "nothing of it is handled");
            assert_eq!(all(&mut stream).await, named("new", 20));
            assert_eq!(shut_down(cluster, &handle).await, Some(20));
        });
    }
}

#[test]
fn a_suspended_handler_skips_nothing_of_a_recreated_topic() {
    for in_flight in [InFlight::one(), InFlight::window(4), InFlight::by_key(4)] {
        in_mode(Mode::ZooKeeper, async |cluster| {
            let (seen, sink) = Recorder::pair();
            let make = sync(move |record: Record, ctx| {
                if record.text() == "old 9" {
                    ctx.wait(fut::wrap_future(sleep(QUIET * 3)));
                }
                sink.push(record.text().into_owned());
                Ok(())
            });
            let handle = start(cluster, &[], topic().in_flight(in_flight).handle(make)).await;
            assert_eq!(seen.take(10).await, named("old", 10));
            recreate(cluster, 0);
            sleep(QUIET).await;
            append(cluster, "new", 0..20);
            assert_eq!(seen.take(20).await, named("new", 20), "{in_flight:?}");
            assert_eq!(shut_down(cluster, &handle).await, Some(20));
        });
    }
}

#[test]
fn a_missing_or_invalid_topic_node_does_not_affect_other_topics() {
    let nodes = [None, Some(""), Some("{}"), Some(r#"{"version":1,"partitions":{}}"#), Some("garbage")];
    for (node, is_filter) in nodes.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        in_mode(Mode::ZooKeeper, async |cluster| {
            let (log, _logged) = Log::begin();
            node.inspect(|node| cluster.zookeeper().put("/brokers/topics/broken", node.as_bytes()));
            let (builder, script) = (builder(cluster, "a", &[]), Script::default());
            let builder = match is_filter {
                true => builder.subscription(
                    Subscription::matching(TopicFilter::white_list(".*").unwrap()).handle(script.factory()),
                ),
                false => builder
                    .subscription(Subscription::topic("broken").handle(script.factory()))
                    .subscription(Subscription::topic("orders").handle(script.factory())),
            };
            let handle = builder.start().await.unwrap();
            assert_eq!(script.seen.settled().await, named("old", 10));
            assert!(cluster.zookeeper().children("/consumers/g/owners/broken").is_empty());
            assert_eq!(status(&handle).await.failing, "");
            if node.is_none() && !is_filter {
                let warning = log.lines().find(|line| line.contains("topic does not exist")).unwrap();
                assert_mentions(&warning, &["WARN", "/brokers/topics/broken"]);
            }
            cluster.create_topic("broken", 1);
            cluster.produce("broken", "whole");
            assert_eq!(script.seen.settled().await, ["whole"]);
            handle.shutdown().await;
        });
    }
}

#[test]
fn unusable_broker_nodes_are_ignored_with_a_warning() {
    in_mode(Mode::ZooKeeper, async |cluster| {
        for (id, node) in [
            (7, "kafka-1234:host:9092"),
            (8, r#"{"endpoints":["SASL_SSL://h:9094"],"host":null,"port":-1,"version":4}"#),
            (9, r#"{"host":null,"port":-1,"version":1}"#),
            (10, "garbage"),
        ] {
            cluster.zookeeper().put(&format!("/brokers/ids/{id}"), node.as_bytes());
        }
        cluster.zookeeper().put("/brokers/ids/seed", b"not a number");
        let usable = cluster.zookeeper().node("/brokers/ids/0").unwrap().data;
        cluster.zookeeper().remove("/brokers/ids/0");
        let (log, _logged) = Log::begin();
        let (handle, mut stream) = pull(cluster, &[]).await;
        let is_reported =
            |line: String| line.contains("ERROR") && line.contains("no broker in /brokers/ids can be used");
        until("an error", || log.lines().any(is_reported)).await;
        cluster.zookeeper().put("/brokers/ids/0", &usable);
        assert_eq!(all(&mut stream).await, named("old", 10));
        handle.shutdown().await;
        for why in [
            "/brokers/ids/7 cannot be read: written by Kafka 0.7",
            "broker 8 has no PLAINTEXT listener to connect to; it offers SASL_SSL://h:9094",
            "broker 9 has no PLAINTEXT listener to connect to; it offers PLAINTEXT://(no host):-1",
            "/brokers/ids/10 cannot be read: not JSON",
        ] {
            assert!(log.lines().any(|line| line.contains("WARN") && line.contains(why)), "{why}");
        }
    });
}

/// With `bootstrap.servers`, only the next poll reveals the recreation, and the skipped records are delivered then.
#[test]
fn a_topic_recreated_during_a_revocation_gets_no_final_commit() {
    in_mode_with(Mode::ZooKeeper, 1, async |cluster| {
        let first =
            start(cluster, &[], topic().handle(Script::always(Action::Sleep(secs(2))).factory())).await;
        until_promptly("it owns the partition", || owner(cluster, 0).is_some()).await;
        sleep(millis(300)).await;
        // this member sorts first, so it gets the partition
        let builder = builder(cluster, "0", &[]).subscription(Subscription::topic("orders").pull());
        let second = actix::spawn(async move { builder.start().await.unwrap() });
        sleep(millis(300)).await;
        recreate(cluster, 20);
        let second = second.await.unwrap();
        assert_eq!(all(&mut second.streams("orders").remove(0)).await, named("new", 20));
        second.shutdown().await;
        first.shutdown().await;
    });
}

/// Otherwise the broker would refuse every fetch for its unknown epoch.
#[test]
fn a_lower_leader_epoch_reveals_a_recreated_topic_without_an_id() {
    for records in [5, 40] {
        in_mode(Mode::Metadata, async |cluster| {
            let partition = orders(0);
            cluster.brokers().set_generation(0, Generation::Kafka2_4);
            cluster.brokers().set_leader_epoch(&partition, 5);
            append(cluster, "old", 10..20);
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(all(&mut stream).await, named("old", 20));
            recreate(cluster, 0);
            cluster.brokers().set_leader_epoch(&partition, 0);
            append(cluster, "new", 0..records);
            assert_eq!(all(&mut stream).await, named("new", records));
            assert_eq!(shut_down(cluster, &handle).await, Some(records));
        });
    }
}

#[test]
fn a_topic_recreated_during_a_shutdown_gets_no_final_commit() {
    for mode in [Mode::ZooKeeper, Mode::Metadata] {
        in_mode_with(mode, 1, async |cluster| {
            let script = Script::always(Action::Sleep(secs(2)));
            let polling = [("metadata.max.age.ms", "500")];
            let first = start(cluster, &polling, topic().handle(script.factory())).await;
            script.seen.next().await;
            let stopped = actix::spawn(async move { first.shutdown().await });
            sleep(millis(300)).await;
            recreate(cluster, 20);
            stopped.await.unwrap();
            assert_eq!((script.done.count(), committed(cluster, 0)), (1, Some(0)), "{mode:?}");
        });
    }
}
