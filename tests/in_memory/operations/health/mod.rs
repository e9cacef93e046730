//! [`ConsumerHandle::health`] reports each problem, and recovers when the problem ends.

mod fault_kinds;
mod progress;
mod slow_handlers;

use kafka_troupe_proto::health;

use crate::handlers::rebalances::listeners::listening;
use crate::harness::*;

async fn becomes(handle: &ConsumerHandle, expected: &Health) {
    until_async_promptly(&format!("the member is {expected:?}"), async || handle.health().await == *expected)
        .await;
}

/// Waits until the member is failing, and returns the only reason.
async fn fails(handle: &ConsumerHandle) -> String {
    let mut reasons = Vec::new();
    let is_failing = async || {
        if let Health::Failing { why } = handle.health().await {
            reasons = why;
        }
        !reasons.is_empty()
    };
    until_async_promptly("the member is failing", is_failing).await;
    assert_eq!(reasons.len(), 1, "{reasons:?}");
    reasons.remove(0)
}

#[test]
fn a_partition_that_is_stopped_by_its_policy_fails_until_it_is_resumed() {
    run(async |cluster| {
        let script = Script::on("one", Action::Fail);
        let (handle, _) = scripted(cluster, FailurePolicy::retry(1), &script).await;
        becomes(&handle, &Health::Healthy).await;
        produce(cluster, &["one"]);
        let why = fails(&handle).await;
        assert_mentions(&why, &["orders-0", "offset 0", "one is bad"]);
        let status = handle.status().await.unwrap().snapshot;
        assert_eq!(status.health.unwrap().why, [why]);
        script.set("one", Action::Succeed);
        handle.resume([orders(0)]).await.unwrap();
        becomes(&handle, &Health::Healthy).await;
        handle.shutdown().await;
        assert_eq!(handle.health().await, Health::Ended);
    });
}

#[test]
fn a_suspended_member_says_what_it_lacks() {
    async fn why_suspended(member: &ConsumerHandle) -> String {
        becomes(member, &Health::Suspended).await;
        status(member).await.health.unwrap().why.join("; ")
    }

    run(async |cluster| {
        let (member, _stream) = pull(cluster, &[]).await;
        becomes(&member, &Health::Healthy).await;

        let session = cluster.zookeeper().sessions()[0];
        cluster.zookeeper().suspend(session);
        assert_mentions(&why_suspended(&member).await, &["connection to ZooKeeper", "quorum"]);

        cluster.zookeeper().reconnect(session);
        becomes(&member, &Health::Healthy).await;
        assert_eq!(status(&member).await.health.unwrap().why, [""; 0]);
    });
}

#[test]
fn a_lost_broker_fails_health_after_the_grace_period_until_it_returns() {
    run_timed(async |cluster| {
        // this broker keeps the cluster reachable, but is not elected
        cluster.brokers().start(1);
        let (handle, _stream) = pull(cluster, &[]).await;
        becomes(&handle, &Health::Healthy).await;
        let stopped = Instant::now();
        cluster.brokers().stop(0);
        sleep(health::GRACE - secs(1)).await;
        assert_eq!(handle.health().await, Health::Healthy, "it may be a leader's election");
        let why = fails(&handle).await;
        assert_kinds(&handle, &[FaultKind::FetchFailed]).await;
        assert!(why.contains("orders-0"), "{why}");
        assert!(stopped.elapsed() < health::GRACE + secs(5), "{:?}", stopped.elapsed());
        let since = handle.status().await.unwrap().partitions[0].unfetched_since_ms;
        sleep(secs(70)).await;
        let status = handle.status().await.unwrap();
        let lasted = status.taken_ms - status.partitions[0].unfetched_since_ms;
        assert_eq!(status.partitions[0].unfetched_since_ms, since);
        assert!((80_000..100_000).contains(&lasted), "{lasted} ms, by the clock of the timers");
        cluster.start_broker(0);
        becomes(&handle, &Health::Healthy).await;
        handle.shutdown().await;
    });
}

/// Checks the health of a member whose handlers come from `broken` until the test repairs them.
fn check_broken_handler(broken: Factory<Record>, reason: &str) {
    run(async |cluster| {
        let ((repair, repairs), (_, working)) = (Recorder::pair(), recording());
        let make = move || if repairs.count() == 0 { broken() } else { working() };
        let handle = start(cluster, &[], topic().handle(make)).await;
        produce(cluster, &["one"]);
        sleep(secs(5)).await;
        assert_eq!(handle.health().await, Health::Healthy, "it may pass");
        sleep(secs(60)).await;
        assert_mentions(&fails(&handle).await, &["orders-0", reason]);
        assert_eq!(actor(&handle, "stream-queue/orders-0").await.restarts, 0, "only the handler restarts");
        repair.push(());
        becomes(&handle, &Health::Healthy).await;
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    });
}

#[test]
fn a_handler_factory_that_panics_fails_health_until_it_succeeds() {
    check_broken_handler(Box::new(|| panic!("no such database")), "no such database");
}

#[test]
fn a_handler_that_stops_on_start_fails_health_until_it_keeps_running() {
    check_broken_handler(on_start(recording().1, ActorContext::stop), "the handler panicked or stopped");
}

#[test]
fn an_idle_handler_fails_health_only_if_it_keeps_stopping() {
    for stops in [2, usize::MAX] {
        run(async |cluster| {
            let (starts, sink) = Recorder::pair();
            let earlier_starts = starts.clone();
            let make = on_start(recording().1, move |ctx| {
                if earlier_starts.count() < stops {
                    ctx.run_later(secs(6), |_, ctx| ctx.stop());
                }
                sink.push(());
            });
            let handle = start(cluster, &[], topic().handle(make)).await;

            for second in 1..=60 {
                sleep(secs(1)).await;

                if stops == 2 {
                    assert_eq!(handle.health().await, Health::Healthy, "at {second} s");
                } else if second >= 30 {
                    assert_mentions(&faults(&handle).await, &["has failed to start"]);
                }
            }
            assert!(starts.count() >= 3);
        });
    }
}

#[test]
fn a_member_that_is_shutting_down_is_leaving_and_not_ready() {
    run_timed(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[("troupe.drain.timeout.ms", "300")]).await;
        assert_delivered(cluster, &mut stream, "one").await;
        let leaving = handle.clone();
        actix::spawn(async move { leaving.shutdown().await });
        sleep(millis(100)).await;
        let mut health = handle.health().await;
        assert_eq!(health, Health::Leaving, "the record in flight is waited for");
        while health != Health::Ended {
            assert_eq!(health, Health::Leaving);
            sleep(millis(1)).await;
            health = handle.health().await;
        }
    });
}

#[test]
fn a_member_is_suspended_without_a_connection_and_rebalances_after_an_expiry() {
    run(async |cluster| {
        let (handle, _stream) = pull(cluster, &[]).await;
        becomes(&handle, &Health::Healthy).await;
        let session = cluster.zookeeper().sessions_of("a")[0];
        cluster.zookeeper().suspend(session);
        becomes(&handle, &Health::Suspended).await;
        cluster.zookeeper().reconnect(session);
        becomes(&handle, &Health::Healthy).await;
        // so that the rebalance takes its time
        cluster.zookeeper().set_pace(Arc::new(|| millis(50)));
        cluster.zookeeper().expire(session);
        becomes(&handle, &Health::Rebalancing).await;
        becomes(&handle, &Health::Healthy).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_problem_of_an_added_member_is_reported_with_its_name() {
    run(async |cluster| {
        cluster.create_topic("payments", 1);
        let (handle, _stream) = pull(cluster, &[]).await;
        let policy = FailurePolicy::retry(0);
        let refuse = Script::always(Action::Fail).factory();
        let subscription = Subscription::topic("payments").on_failure(policy).handle(refuse);
        let added = handle.subscribe().connector(Arc::new(cluster.zookeeper().connector("a.1")));
        let added = added.subscription(subscription).start().await.unwrap();
        becomes(&handle, &Health::Healthy).await;
        cluster.produce("payments", "one");
        let why = fails(&handle).await;
        assert_kinds(&handle, &[FaultKind::RecordFailed]).await;
        assert!(why.starts_with("g_a.1: payments-0 "), "{why}");
        added.shutdown().await;
        becomes(&handle, &Health::Healthy).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_late_listener_fails_health_until_it_replies() {
    run(async |cluster| {
        let builder = builder(cluster, "a", &[]).rebalance_listener_timeout(secs(3));
        let (handle, _stream, mut starts) = listening(builder, |_| {}).await;
        let call = starts().await;
        let why = fails(&handle).await;
        assert_kinds(&handle, &[FaultKind::Listener]).await;
        assert!(
            why.contains("Listener") && why.contains("orders-0") && why.contains("has not finished"),
            "{why}"
        );
        drop(call);
        becomes(&handle, &Health::Healthy).await;
        let listener = handle.status().await.unwrap().snapshot.listener.unwrap();
        assert_eq!((listener.asked, listener.failed, &*listener.failing), (1, 0, ""));
        handle.shutdown().await;
    });
}

#[test]
fn an_actor_that_is_being_restarted_is_named() {
    for child in ["rebalance-coordinator", "fetcher-manager", "offset-committer", "zk-session"] {
        run(async |cluster| {
            let (handle, _stream) = pull(cluster, &[]).await;
            becomes(&handle, &Health::Healthy).await;
            crash(&handle, child);
            let why = fails(&handle).await;
            assert_kinds(&handle, &[FaultKind::UnresponsiveActor]).await;
            assert!(why.contains(child), "{why}");
            becomes(&handle, &Health::Healthy).await;
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_subscribed_topic_that_stays_missing_makes_the_member_unready_unless_that_is_allowed() {
    for is_allowed in [false, true] {
        in_each(owning_groups(), async |cluster| {
            let properties = [("troupe.allow.missing.topics", "true")];
            let properties = &properties[..usize::from(is_allowed)];
            let (member, _stream) = pull_from(builder(cluster, "a", properties), "odrers").await;
            // first mistyped, and then deleted
            for _ in 0..2 {
                sleep(secs(10)).await;
                assert!(member.health().await.is_ready());
                crash(&member, "rebalance-coordinator");
                sleep(secs(14)).await;
                let health = member.health().await;
                assert_eq!((health.is_live(), health.is_ready()), (true, is_allowed), "{health:?}");
                assert_eq!(format!("{health:?}").contains("hides it: odrers; correct the name"), !is_allowed);

                cluster.create_topic("odrers", 1);
                group(cluster).until_owned("odrers").await;
                sleep(secs(10)).await;
                assert_eq!(member.health().await, Health::Healthy);
                cluster.delete_topic("odrers");
            }
        });
    }
}

#[test]
fn a_missing_or_hidden_retry_topic_is_reported_once_while_the_other_topic_flows() {
    use kafka_troupe_actors::testkit::TopicAccess;
    for (is_hidden, exactly_once) in [(false, "false"), (false, "true"), (true, "false"), (true, "true")] {
        run_on(
            || TestCluster::without_zookeeper(1),
            async |cluster| {
                if is_hidden {
                    cluster.create_topic("later", 1);
                    cluster.brokers().set_topic_access("later", TopicAccess::Nothing);
                }
                let ((seen, make), policy) = (recording(), retry(0).retry_topics([("later", secs(1))]));
                let properties = [("troupe.exactly.once", exactly_once)];
                let member = start(cluster, &properties, topic().on_failure(policy).handle(make)).await;
                sleep(secs(20)).await;
                let why = status(&member).await.failing;
                assert!(why.contains("later") && why.matches("grant Describe").count() == 1, "{why}");
                produce(cluster, &["order"]);
                assert_eq!(seen.settled().await, ["order"]);

                match is_hidden {
                    true => cluster.brokers().set_topic_access("later", TopicAccess::Read),
                    false => cluster.create_topic("later", 1),
                }
                until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
            },
        );
    }
}

#[test]
fn a_dead_letter_topic_is_checked_at_the_start_and_watched_afterwards() {
    in_each(owning_groups(), async |cluster| {
        let (log, _logging) = Log::begin();
        let (member, _) =
            scripted(cluster, retry(0).then(Then::DeadLetter("daed".into())), &Script::default()).await;
        let missing = async || {
            let topics = member.status().await.unwrap().missing_topics;
            let text = kafka_troupe::metrics::scrape([&member]).await;
            let is_set =
                |it: &str| it.starts_with("troupe_topic_missing{") && it.ends_with(r#"topic="daed"} 1"#);
            assert_eq!(text.lines().filter(|it| is_set(it)).count(), topics.len(), "{text}");
            topics
        };
        sleep(secs(1)).await;
        // first mistyped, and then deleted
        for round in 1..=2 {
            assert_eq!(missing().await, ["daed"]);
            sleep(secs(31)).await;
            assert_eq!(log.warnings().iter().filter(|it| it.contains("does not exist")).count(), round);
            assert_eq!(member.health().await, Health::Healthy, "no record waits for the topic");
            cluster.create_topic("daed", 1);
            sleep(secs(16)).await;
            assert_eq!(missing().await, [""; 0]);
            cluster.delete_topic("daed");
            sleep(secs(16)).await;
        }
    });
}
