//! The consumer's features work without ZooKeeper, under each protocol.

use kafka_troupe::error::StartError;

use super::*;

#[test]
fn a_filter_waits_for_a_topic_and_reads_it_from_its_beginning() {
    in_each(protocols(), async |cluster| {
        let (seen, make) = recording();
        let filter = TopicFilter::white_list("audit-.*").unwrap();
        let member = start(cluster, &[LARGEST], Subscription::matching(filter).streams(2).handle(make)).await;
        produce(cluster, &["does not match"]);
        for topic in ["audit-eu", "audit-us"] {
            sleep(secs(10)).await;
            cluster.create_topic(topic, 2);
            cluster.produce(topic, topic);
            assert_eq!(seen.next().await, topic);
        }
        cluster.delete_topic("audit-eu");
        sleep(secs(30)).await;
        cluster.produce("audit-us", "later");
        assert_eq!(seen.settled().await, ["later"]);
        assert!(member.shutdown().await.is_complete());
    });
}

#[test]
fn a_static_member_can_add_a_subscription() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic("refunds", 1);
        let (first, mut orders) = pull(cluster, &[("group.instance.id", "pod-1")]).await;
        let (_added, mut refunds) = pull_from(first.subscribe(), "refunds").await;
        cluster.produce("refunds", "refund");
        assert_eq!(next(&mut refunds).await, "refund");
        refunds.ack();
        assert_delivered(cluster, &mut orders, "order").await;
        orders.ack();
        assert_eq!(shut_down(cluster, &first).await, Some(1));
        assert_eq!(group(cluster).committed("refunds", 0), Some(1));
    });
}

#[test]
fn a_seek_during_a_pause_is_committed_and_a_failed_record_is_dead_lettered() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic("dead", 1);
        produce(cluster, &["0", "bad", "2"]);
        let policy = retry(0).then(Then::DeadLetter("dead".into()));
        let (member, seen) = scripted(cluster, policy, &Script::on("bad", Action::Fail)).await;
        assert_eq!(seen.settled().await, ["0", "bad", "2"]);
        assert_eq!((cluster.records("dead").len(), committed(cluster, 0)), (1, Some(3)));
        member.pause([orders(0)]).await.unwrap();
        member.seek("orders", 0, 2).await.unwrap();
        assert_eq!((seen.settled().await.len(), committed(cluster, 0)), (0, Some(2)));
        assert_eq!(halted(&member).await.reason, "paused");
        member.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.next().await, "2");
        member.shutdown().await;
    });
}

#[test]
fn a_pause_lasts_while_the_partition_stays_with_its_member() {
    in_each(protocols(), async |cluster| {
        cluster.create_topic("orders", 2);
        let (seen, make) = recording();
        let first = start(cluster, &[], topic().handle(make)).await;
        settled(cluster, 1).await;
        first.pause([orders(0), orders(1)]).await.unwrap();
        let (second, _stream) = pull_from(builder(cluster, "b", &[]), "orders").await;
        settled(cluster, 2).await;
        let moved = status(&second).await.partitions[0].partition;
        second.shutdown().await;
        settled(cluster, 1).await;
        produce_to(cluster, moved, &["moved"]);
        produce_to(cluster, 1 - moved, &["kept"]);
        assert_eq!(seen.settled().await, ["moved"]);
        first.shutdown().await;
    });
}

#[test]
fn a_listener_sees_each_start_loss_and_release() {
    in_each(protocols(), async |cluster| {
        let ((calls, sink), (seen, make)) = (Recorder::pair(), recording());
        let member = builder(cluster, "a", &[]).rebalance_listener(listener(move |notice| {
            sink.push(match notice {
                Notice::Start(it) => {
                    format!("start {:?} on {}", it.partitions[&orders(0)], it.assignment[&orders(0)])
                }
                Notice::Release(it) => format!("release {:?}", it.partitions[&orders(0)]),
                Notice::Loss(it) => format!("lose {}", it.partitions.len()),
            });
            async {}
        }));
        let member = member.subscription(Subscription::topic("orders").handle(make)).start().await.unwrap();
        produce(cluster, &["0"]);
        seen.next().await;
        member.commit().await.unwrap().all().unwrap();
        cluster.expire_session(&member).await;
        assert_eq!(calls.take(3).await, ["start None on g_a-0", "lose 1", "start Some(1) on g_a-0"]);
        settled(cluster, 1).await;
        member.shutdown().await;
        assert_eq!(calls.unread(), ["release Some(1)"]);
    });
}

#[test]
fn the_panic_of_any_actor_loses_no_record() {
    for child in
        ["group-session", "rebalance-coordinator", "offset-committer", "topic-metadata", "fetcher-manager"]
    {
        in_each(protocols(), async |cluster| {
            let script = Script::always(Action::Sleep(millis(20)));
            let values: Vec<_> = (0..50).map(|number| number.to_string()).collect();
            values.iter().for_each(|value| produce(cluster, &[value]));
            let (member, seen) = scripted(cluster, retry(0), &script).await;
            seen.reaches(10).await;
            crash(&member, child);
            group(cluster).until_committed("orders").await;
            assert_eq!(actor(&member, child).await.restarts, 1, "{child}");
            // only a restarted group session loses its partitions
            match child {
                "group-session" => assert!(values.iter().all(|value| script.done.all().contains(value))),
                _ => assert_eq!(script.done.all(), values, "{child}"),
            }
            assert!(member.shutdown().await.is_complete(), "{child}");
        });
    }
}

#[test]
fn the_start_waits_for_a_bootstrap_server_and_then_names_the_setting() {
    run_in(Group::Cooperative, async |cluster| {
        (0..2).for_each(|broker| cluster.stop_broker(broker));
        let start = || builder(cluster, "a", &[]).subscription(Subscription::topic("orders").pull()).start();
        let Err(StartError::Group(why)) = start().await else { panic!("the member started") };
        assert_mentions(&why, &["bootstrap.servers", "broker-0"]);
        let (member, ()) = tokio::join!(start(), async {
            sleep(secs(5)).await;
            cluster.start_broker(0);
        });
        member.unwrap().shutdown().await;
    });
}
