//! Members that find topics and brokers through `bootstrap.servers`. ZooKeeper holds only the group.

mod clusters;
mod holds;

use crate::harness::*;

fn run_on_kraft(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| TestCluster::kraft(2), test);
}

#[test]
fn topics_brokers_and_new_partitions_are_found_through_bootstrap_servers() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "one").await;
        // the second partition is added after a panic of the metadata actor
        for partition in 1..3 {
            cluster.create_topic("orders", partition as usize + 1);
            produce_to(cluster, partition, &["added"]);
            let added = Instant::now();
            assert_eq!(next(&mut stream).await, "added");
            assert!(added.elapsed() <= millis(5500), "metadata.max.age.ms is 5 s");
            let actor = actor(&handle, "topic-metadata").await;
            assert!(actor.restarts + 1 == partition as u64 && actor.handled > 0, "{actor:?}");
            crash(&handle, "topic-metadata");
            sleep(secs(1)).await;
        }
        assert!(cluster.zookeeper().children("/brokers/topics").is_empty(), "nobody told ZooKeeper");
        handle.shutdown().await;
    });
}

#[test]
fn a_filter_matches_all_but_internal_topics() {
    run_on_kraft(async |cluster| {
        // one that no member of the old consumer knows as internal
        cluster.create_topic("__share_group_state", 1);
        cluster.create_topic("__consumer_offsets", 1);
        let all = TopicFilter::white_list(".*").unwrap();
        let handle = builder(cluster, "a", &[])
            .subscription(Subscription::matching(all).pull())
            .start()
            .await
            .unwrap();
        let mut stream = handle.matching_streams().remove(0);
        assert_delivered(cluster, &mut stream, "one").await;
        cluster.create_topic("made later", 1);
        cluster.produce("made later", "two");
        assert_eq!(next(&mut stream).await, "two");
        assert_eq!(cluster.zookeeper().children("/consumers/g/owners"), ["made later", "orders"]);
        cluster.delete_topic("made later");
        until("the partition is released", || group(cluster).owner("made later", 0).is_none()).await;
        assert!(owner(cluster, 0).is_some());
        handle.shutdown().await;
    });
}

#[test]
fn a_member_survives_the_loss_of_its_bootstrap_broker_and_of_all_brokers() {
    run_on_kraft(async |cluster| {
        let (log, _logged) = Log::begin();
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "one").await;
        // the bootstrap broker; the other was learnt
        cluster.stop_broker(0);
        assert_delivered(cluster, &mut stream, "two").await;
        cluster.brokers().stop(1);
        sleep(secs(60)).await;
        assert_eq!(owner(cluster, 0).as_deref(), Some("g_a-0"), "it stays with us");
        assert!(log.lines().any(|line| line.contains("WARN") && line.contains("keeping the known topics")));
        let status = handle.status().await.unwrap().snapshot;
        let topics = status.topic_metadata.expect("bootstrap.servers is set");
        assert!(topics.age_ms > Some(50_000) && topics.last_error.contains("broker-1:9092"), "{topics:?}");
        cluster.start_broker(1);
        assert_delivered(cluster, &mut stream, "three").await;
        handle.shutdown().await;
    });
}

#[test]
fn a_member_that_starts_without_any_broker_waits_for_one() {
    run_on_kraft(async |cluster| {
        (0..2).for_each(|broker| cluster.brokers().stop(broker));
        let (handle, mut stream) = pull(cluster, &[]).await;
        sleep(secs(30)).await;
        assert_eq!(owner(cluster, 0), None);
        (0..2).for_each(|broker| cluster.brokers().start(broker));
        cluster.brokers().elect();
        assert_delivered(cluster, &mut stream, "one").await;
        handle.shutdown().await;
    });
}

#[test]
fn members_that_see_new_partitions_at_different_times_settle_without_errors() {
    for later in [0, 500, 2000, 3500, 4500] {
        run_on_kraft(async |cluster| {
            cluster.create_topic("orders", 4);
            let (first, _stream) = pull(cluster, &[]).await;
            let (second, _stream) = pull_from(builder(cluster, "b", &[]), "orders").await;
            let owners = || (0..8).map(|partition| owner(cluster, partition)).collect::<Vec<_>>();
            let halves =
                |n| (0..n).map(move |it| Some(if it < n / 2 { "g_a-0" } else { "g_b-0" }.to_owned()));
            until_promptly("both own a half", || owners()[..4].iter().cloned().eq(halves(4))).await;
            sleep(millis(later)).await;
            crash(&second, "topic-metadata");
            sleep(secs(27)).await;
            let seen = Instant::now();
            cluster.create_topic("orders", 8);
            until_promptly("both own their halves of eight", || owners().into_iter().eq(halves(8))).await;
            assert!(seen.elapsed() < secs(6), "{:?}", seen.elapsed());
            sleep(secs(30)).await;
            for member in [&first, &second] {
                let status = status(member).await;
                assert!(status.peers.is_empty() && status.failing.is_empty(), "{status:?}");
            }
            second.shutdown().await;
            first.shutdown().await;
        });
    }
}

/// This happens when a group moves to a mirror and back: ZooKeeper holds a newer id than the brokers report.
#[test]
fn a_topic_with_a_superseded_id_waits_while_others_continue() {
    run_on_kraft(async |cluster| {
        cluster.create_topic("payments", 1);
        let (handle, _stream) = pull(cluster, &[]).await;
        until("it is noted", || cluster.zookeeper().node("/consumers/g/topics/orders").is_some()).await;
        handle.shutdown().await;
        let present = cluster.zookeeper().node("/consumers/g/topics/orders").unwrap().data;
        let there = ["ab".repeat(16).as_bytes(), b"\n", &present].concat();
        cluster.zookeeper().put("/consumers/g/topics/orders", &there);

        let handle = builder(cluster, "a", &[])
            .subscription(topic().pull())
            .subscription(Subscription::topic("payments").pull())
            .start()
            .await
            .unwrap();
        let (mut orders, mut payments) =
            (handle.streams("orders").remove(0), handle.streams("payments").remove(0));
        produce(cluster, &["one"]);
        cluster.produce("payments", "two");
        assert_eq!(next(&mut payments).await, "two");
        assert!(timeout(secs(30), orders.next()).await.is_err());
        assert_eq!(owner(cluster, 0), None, "it waits");
        // the remedy that the warning suggests
        cluster.zookeeper().remove("/consumers/g/topics/orders");
        assert_eq!(next(&mut orders).await, "one");
        cluster.produce("payments", "three");
        assert_eq!(next(&mut payments).await, "three");
        handle.shutdown().await;
    });
}

#[test]
fn nothing_is_committed_once_another_member_has_seen_the_topic_recreated() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "one").await;
        let present = cluster.zookeeper().node("/consumers/g/topics/orders").unwrap().data;
        let later = ["ab".repeat(16).as_bytes(), b"\n", &present].concat();
        cluster.zookeeper().put("/consumers/g/topics/orders", &later);
        sleep(secs(1)).await;
        produce(cluster, &["two"]);
        assert_eq!(next(&mut stream).await, "two", "it stays ours");
        assert_delivered(cluster, &mut stream, "three").await;
        assert_eq!(shut_down(cluster, &handle).await, Some(0));
    });
}

#[test]
fn a_repeated_fetch_error_causes_no_extra_metadata_requests() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        assert_delivered(cluster, &mut stream, "one").await;
        cluster.brokers().set_generation(1, Generation::HangsUp);
        cluster.brokers().set_leader(&orders(0), Some(1));
        let polls = async || {
            let status = handle.status().await.unwrap().snapshot;
            status.topic_metadata.expect("bootstrap.servers is set").polls
        };
        sleep(secs(5)).await;
        let before = polls().await;
        sleep(secs(30)).await;
        let asked = polls().await - before;
        assert!((5..=7).contains(&asked), "{asked} in 30 s, metadata.max.age.ms is 5 s");
        handle.shutdown().await;
    });
}
