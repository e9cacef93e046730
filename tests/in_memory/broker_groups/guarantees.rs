//! The delivery guarantees and static membership, under each protocol.

use super::workload::{PER_RECORD, SESSION, Workload};
use super::*;

const STATIC_A: &[Property] = &[("group.instance.id", "a")];

#[test]
fn a_member_cut_off_from_the_coordinator_stops_before_its_partitions_move() {
    for properties in [&[][..], &[NO_AUTO_COMMIT]] {
        in_each(protocols(), async |cluster| {
            let work = Workload::new(cluster);
            let (a, _b) = (work.join("a", properties).await, work.join("b", &[]).await);
            work.flowing(2).await;
            let (share, cut) = (work.share("a"), Instant::now());
            cluster.brokers().set_script(|it| {
                match &*it.process == "g_a" && it.api != ApiKey::Fetch.code() {
                    true => Fate::Ignore,
                    false => Fate::Respond,
                }
            });
            work.flowing(1).await;

            let last = work.deliveries(|it| it.member == "a").pop().unwrap().at;
            assert!(
                (SESSION / 3..=SESSION * 2 / 3).contains(&(last - cut)),
                "stopped after {:?}",
                last - cut
            );
            let first =
                work.deliveries(|it| it.member == "b" && it.at > cut && share.contains(&it.partition))[0].at;
            assert!(last < first);

            cluster.brokers().set_script(|_| Fate::Respond);
            work.flowing(2).await;
            assert!(!work.deliveries(|it| it.member == "a" && it.at > first).is_empty());
            a.shutdown().await;
            work.finish().await;
        });
    }
}

#[test]
fn a_member_that_cannot_finish_a_rebalance_stops_before_the_rebalance_timeout() {
    run_in(Group::Cooperative, async |cluster| {
        let (work, properties) = (Workload::new(cluster), [("max.poll.interval.ms", "15000")]);
        let _a = work.join("a", &properties).await;
        work.flowing(1).await;
        // its heartbeats and commits still succeed
        cluster.brokers().set_script(|it| {
            match &*it.process == "g_a" && it.api == ApiKey::JoinGroup.code() {
                true => Fate::Ignore,
                false => Fate::Respond,
            }
        });
        let began = Instant::now();
        let _b = work.join("b", &properties).await;
        work.finish().await;
        let last = work.deliveries(|it| it.member == "a").pop().unwrap().at;
        assert!((secs(8)..=secs(10)).contains(&(last - began)), "stopped after {:?}", last - began);
    });
}

#[test]
fn joins_and_leaves_repeat_no_record() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        cluster.brokers().set_pace(Arc::new(|| millis(30)));
        let mut members = Vec::new();
        for name in ["a", "b", "c"] {
            members.push(work.join(name, &[]).await);
            work.flowing(members.len()).await;
            assert!(!work.deliveries(|it| it.member == name).is_empty());
        }
        while members.len() > 1 {
            members.remove(0).shutdown().await;
            assert_eq!(group(cluster).members().len(), members.len());
            work.flowing(members.len()).await;
        }
        assert_eq!(work.finish().await, 0);
    });
}

#[test]
fn kept_partitions_flow_during_a_rebalance_unless_the_assignor_is_eager() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let work = Workload::new(cluster);
            cluster.brokers().set_pace(Arc::new(|| millis(50)));
            let _a = work.join("a", &[]).await;
            work.flowing(1).await;
            let began = Instant::now();
            let b = work.join("b", &[]).await;
            work.flowing(2).await;
            let kept = work.share("a");
            b.shutdown().await;
            work.flowing(1).await;
            assert_eq!(kept.len(), 2);
            for pause in kept.iter().map(|it| work.longest_pause(it, began)) {
                assert_eq!(pause > PER_RECORD, protocol == Group::Eager, "paused for {pause:?}");
            }
        });
    }
}

#[test]
fn a_handler_slower_than_every_timeout_causes_no_eviction() {
    in_each(protocols(), async |cluster| {
        let (work, properties) = (Workload::new(cluster), [("max.poll.interval.ms", "45000")]);
        let _members = (work.join("a", &properties).await, work.join("b", &properties).await);
        work.flowing(2).await;
        let before = cluster.brokers().group("g");
        work.stall("a", secs(100)).await;
        assert_eq!(work.finish().await, 0);
        assert_eq!(cluster.brokers().group("g"), before);
    });
}

#[test]
fn a_handler_that_outlasts_a_revocation_costs_only_its_record() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let (work, properties) = (Workload::new(cluster), [("max.poll.interval.ms", "30000")]);
            let _a = work.join("a", &properties).await;
            work.flowing(1).await;
            work.stall("a", secs(50)).await;
            let (id, began) = (cluster.brokers().group("g").members.remove(0).id, Instant::now());
            let _b = work.join("b", &properties).await;
            until_promptly("b delivers", || !work.deliveries(|it| it.member == "b").is_empty()).await;
            assert!((secs(15)..secs(20)).contains(&began.elapsed()), "{:?}", began.elapsed());
            assert_eq!(work.finish().await, if protocol == Group::Eager { 4 } else { 2 });
            assert!(cluster.brokers().group("g").members.iter().any(|it| it.id == id));
        });
    }
}

#[test]
fn a_killed_members_partitions_move_after_its_session_timeout() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let (a, _b) = (work.join("a", &[]).await, work.join("b", &[]).await);
        work.flowing(2).await;
        cluster.kill(&a).await;
        let killed = Instant::now();
        settled(cluster, 1).await;
        assert!(killed.elapsed().abs_diff(SESSION) <= secs(2), "{:?}", killed.elapsed());
        assert!(work.finish().await > 0, "its last records were not committed");
        assert!(work.deliveries(|it| it.member == "a" && it.at > killed).is_empty());
    });
}

#[test]
fn an_evicted_member_rejoins_at_the_committed_offsets() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let a = work.join("a", &[]).await;
        work.flowing(1).await;
        cluster.expire_session(&a).await;
        assert!(group(cluster).members().is_empty());
        assert!(work.finish().await > 0, "its last records were not committed");
        assert_eq!(group(cluster).members(), ["g_a"]);
    });
}

#[test]
fn a_new_coordinator_causes_neither_a_rebalance_nor_a_pause() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let _members = (work.join("a", &[]).await, work.join("b", &[]).await);
        work.flowing(2).await;
        let (before, began) = (cluster.brokers().group("g"), Instant::now());
        cluster.brokers().set_coordinator(Some(1), secs(2));
        sleep(SESSION * 2).await;
        assert!(work.longest_pause(&orders(0), began) <= PER_RECORD);
        assert_eq!((work.finish().await, cluster.brokers().group("g")), (0, before));
    });
}

#[test]
fn a_static_member_restarts_without_a_rebalance() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let (a, _b) = (work.join("a", STATIC_A).await, work.join("b", &[]).await);
        work.flowing(2).await;
        let (before, began) = ((work.generation(), work.share("a")), Instant::now());
        a.shutdown().await;
        sleep(SESSION / 2).await;
        let _a = work.join("restarted", STATIC_A).await;
        work.flowing(2).await;
        assert!(work.share("b").iter().all(|it| work.longest_pause(it, began) <= PER_RECORD));
        assert_eq!(work.finish().await, 0);
        assert_eq!((work.generation(), work.share("restarted")), before);
    });
}

#[test]
fn a_stopped_static_member_keeps_its_partitions_until_its_session_timeout() {
    in_each(protocols(), async |cluster| {
        let work = Workload::new(cluster);
        let (a, _b) = (work.join("a", STATIC_A).await, work.join("b", &[]).await);
        work.flowing(2).await;
        a.shutdown().await;
        let stopped = Instant::now();
        settled(cluster, 1).await;
        assert!(stopped.elapsed().abs_diff(SESSION) <= secs(2), "{:?}", stopped.elapsed());
        assert_eq!(work.finish().await, 0);
    });
}

#[test]
fn a_static_member_replaces_its_killed_predecessor() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let work = Workload::new(cluster);
            let a = work.join("a", STATIC_A).await;
            work.flowing(1).await;
            cluster.kill(&a).await;
            let killed = Instant::now();
            let _a = work.join("restarted", STATIC_A).await;
            settled(cluster, 1).await;
            // a KIP-848 coordinator reserves the instance id until its session has expired
            assert_eq!(killed.elapsed() > SESSION / 2, protocol == Group::Consumer);
            work.finish().await;
        });
    }
}

#[test]
fn after_a_long_outage_a_static_member_does_not_wait_for_its_own_session() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let (work, (log, _guard)) = (Workload::new(cluster), Log::begin());
            let _a = work.join("a", STATIC_A).await;
            work.flowing(1).await;

            // The new coordinator restarts the timeout of the session that the member has given up.
            cluster.brokers().set_coordinator(None, Duration::ZERO);
            sleep(SESSION * 2).await;
            cluster.brokers().set_coordinator(Some(1), Duration::ZERO);

            let returned = Instant::now();
            sleep(SESSION / 2).await;
            assert!(!work.deliveries(|it| it.at > returned).is_empty());
            assert_eq!(log.count("group.instance.id=a"), 0);
            work.finish().await;
        });
    }
}

#[test]
fn only_one_of_two_members_with_an_instance_id_delivers_and_the_other_names_the_setting() {
    for protocol in protocols() {
        run_in(protocol, async |cluster| {
            let (work, (log, _guard)) = (Workload::new(cluster), Log::begin());
            let _first = work.join("first", STATIC_A).await;
            work.flowing(1).await;
            let began = Instant::now();
            let _second = timeout(SESSION, work.join("second", STATIC_A)).await;
            sleep(SESSION).await;
            work.finish().await;
            let winner = if protocol == Group::Consumer { "first" } else { "second" };
            assert!(work.deliveries(|it| it.member != winner && it.at > began + secs(1)).is_empty());
            assert!(log.lines().any(|it| it.contains("group.instance.id=a")));
        });
    }
}

#[test]
fn the_outcome_of_a_fenced_member_is_an_error_and_that_of_its_successor_is_not() {
    run_in(Group::Cooperative, async |cluster| {
        let work = Workload::new(cluster);
        let fenced = work.join("first", STATIC_A).await;
        work.flowing(1).await;
        let successor = work.join("second", STATIC_A).await;
        sleep(SESSION).await;

        let outcome = fenced.shutdown().await;
        assert_mentions(&outcome.into_result().unwrap_err().to_string(), &["group.instance.id"]);
        assert_eq!(successor.shutdown().await.into_result(), Ok(()));
    });
}
