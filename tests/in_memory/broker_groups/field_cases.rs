//! Failures that other Kafka clients have had.

use super::workload::{PARTITIONS, PER_RECORD, Workload};
use super::*;

fn leader(cluster: &TestCluster) -> Option<Arc<str>> {
    cluster.brokers().group("g").members.into_iter().find(|it| it.is_leader).map(|it| it.process)
}

/// KAFKA-14196.
#[test]
fn delivery_stops_before_the_final_commit_of_a_revocation() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let _a = work.join("a", &[DAILY_COMMIT]).await;
        work.flowing(1).await;
        cluster.brokers().set_script(|it| match it.api == ApiKey::OffsetCommit.code() {
            true => Fate::ApplyLate(secs(1)),
            false => Fate::Respond,
        });
        let _b = work.join("b", &[DAILY_COMMIT]).await;
        work.flowing(2).await;
        assert_eq!(work.share("b").len(), 2);
        for partition in work.share("b") {
            let by = |member| work.deliveries(|it| it.member == member && it.partition == partition);
            let (last, first) = (by("a").pop().unwrap(), by("b").remove(0));
            assert!(
                first.offset == last.offset + 1 && first.at - last.at >= secs(1),
                "{last:?}, then {first:?}"
            );
        }
    });
}

/// kafkajs issue 1679.
#[test]
fn topics_to_which_the_leader_does_not_subscribe_are_assigned_and_watched() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let work = Workload::new(cluster);
            work.grow("payments", 2, 100);
            let _a = work.join("a", &[]).await;
            work.flowing(1).await;
            let _b = work.subscribe("b", &["payments", "refunds"], &[]).await;
            group(cluster).until_handled("payments").await;
            work.grow("payments", 3, 100);
            group(cluster).until_handled("payments").await;
            work.grow("refunds", 1, 100);
            assert_eq!(work.finish().await, 0);
            assert_eq!(leader(cluster).as_deref(), (protocol != Group::Consumer).then_some("g_a"));
            assert_eq!(work.share("a"), (0..PARTITIONS as i32).map(orders).collect());
        });
    }
}

/// ruby-kafka issue 941.
#[test]
fn a_join_waits_for_a_slow_member_beyond_the_socket_timeout() {
    for protocol in [Group::Eager, Group::Cooperative] {
        run_in(protocol, async |cluster| {
            let work = Workload::new(cluster);
            let _members = (work.join("a", &[]).await, work.join("slow", &[]).await);
            work.flowing(2).await;
            let ((joins, sink), began) = (Recorder::pair(), Instant::now());
            let rejoin = began + secs(45);
            cluster.brokers().set_script(move |it| {
                match (it.api == ApiKey::JoinGroup.code(), &*it.process) {
                    (true, "g_slow") => return Fate::ApplyLate(rejoin - Instant::now()),
                    (true, "g_a") => sink.push(()),
                    _ => {}
                }
                Fate::Respond
            });
            work.grow("orders", PARTITIONS + 1, 1);
            sleep(secs(44)).await;
            assert_eq!((joins.count(), cluster.brokers().group("g").is_stable), (1, false));
            let pause = work.share("a").iter().map(|it| work.longest_pause(it, began)).max().unwrap();
            assert_eq!(pause > PER_RECORD, protocol == Group::Eager, "paused for {pause:?}");
            assert_eq!(work.finish().await, 0);
        });
    }
}

/// KAFKA-13435. Before Kafka 3.2, the coordinator hides from a restarted static member that it leads.
#[test]
fn partitions_added_around_the_restart_of_a_static_leader_are_assigned() {
    for (generation, grows_while_down) in
        [Generation::Kafka4, Generation::Kafka2_4].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        for protocol in one_of(protocols(), Group::Cooperative) {
            run_in(protocol, async |cluster| {
                if protocol != Group::Consumer {
                    cluster.brokers().set_generation(0, generation);
                }
                let (work, properties) = (Workload::new(cluster), [("group.instance.id", "a")]);
                let a = work.join("a", &properties).await;
                work.flowing(1).await;
                let _b = work.join("b", &[]).await;
                work.flowing(2).await;
                let before = work.generation();
                a.shutdown().await;
                work.grow("orders", PARTITIONS + usize::from(grows_while_down), 10);
                let _a = work.join("a", &properties).await;
                work.flowing(2).await;
                assert_eq!(leader(cluster).as_deref(), (protocol != Group::Consumer).then_some("g_a"));
                assert_eq!(work.generation() > before, grows_while_down);
                work.grow("orders", PARTITIONS + 2, 10);
                assert_eq!(work.finish().await, 0);
            });
        }
    }
}

#[test]
#[ignore = "long run: more groups"]
fn partitions_added_around_the_restart_of_a_static_leader_are_assigned_in_more_groups() {
    in_more_groups(partitions_added_around_the_restart_of_a_static_leader_are_assigned);
}

/// franz-go commit 9b92299f.
#[test]
fn an_assigned_topic_id_stays_pending_until_metadata_names_it() {
    run_in(Group::Consumer, async |cluster| {
        let work = Workload::new(cluster);
        (0..2).for_each(|broker| cluster.brokers().freeze_metadata(broker));
        work.grow("payments", 2, 100);
        let _a = work.subscribe("a", &["orders", "payments"], &[]).await;
        work.flowing(1).await;
        let began = Instant::now();
        sleep(secs(30)).await;
        assert_eq!((work.share("a").len(), group(cluster).lag("payments")), (PARTITIONS + 2, 200));
        (0..2).for_each(|broker| cluster.brokers().thaw(broker));
        group(cluster).until_handled("payments").await;
        assert!(work.longest_pause(&orders(0), began) <= PER_RECORD);
        assert_eq!(work.finish().await, 0);
    });
}
