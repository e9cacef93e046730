//! Members and partitions that fail to start, and members that are added at run time.

use crate::harness::*;

#[test]
fn a_start_that_is_dropped_leaves_no_member_behind() {
    run(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(100)));
        for delay in [1, 150, 250] {
            let start = builder(cluster, "a", &[]).subscription(topic().pull()).start();
            assert!(timeout(millis(delay), start).await.is_err(), "it takes longer than that");
            sleep(secs(60)).await;
            assert_eq!(cluster.zookeeper().sessions_of("a"), [0; 0], "after {delay} ms");
            assert_eq!(owner(cluster, 0), None);
        }
        cluster.zookeeper().set_pace(Arc::new(|| Duration::ZERO));
        let (handle, _stream) = pull(cluster, &[]).await;
        handle.shutdown().await;
    });
}

#[test]
fn a_shutdown_is_complete_at_any_moment_of_the_start() {
    for kind in groups() {
        for delay in (0..30).map(|step| millis(50 * step)) {
            run_in(kind, async |cluster| {
                if matches!(kind, Group::ZooKeeper | Group::Bridge) {
                    cluster.zookeeper().set_pace(Arc::new(|| millis(40)));
                }
                let subscribed = topic().handle(recording().1);
                let member = builder(cluster, "a", &[]).subscription(subscribed).spawn().await.unwrap();
                sleep(delay).await;

                let outcome = member.shutdown().await;
                assert!(outcome.is_complete(), "after {delay:?}: {outcome:?}");
            });
        }
    }
}

#[test]
fn a_member_logs_the_warnings_that_build_could_not_return() {
    run(async |cluster| {
        let (log, _capturing) = Log::begin();
        let prefixed = cluster.config("billing").property("kafka.session.timeout.ms", "9000");
        let (built, reported) =
            (prefixed.clone().build().unwrap(), prefixed.build_with_report().unwrap().config);
        assert_eq!(built, reported);
        for config in [built, reported] {
            cluster.builder(config).subscription(topic().pull()).start().await.unwrap().shutdown().await;
        }
        let warnings: Vec<_> =
            log.lines().filter(|line| line.contains("did you mean session.timeout.ms?")).collect();
        assert!(warnings.len() == 1 && warnings[0].contains("WARN"), "{warnings:?}");
    });
}

/// The session is connected well before the member is registered.
#[test]
fn a_spawned_member_is_not_ready_before_it_is_registered() {
    run_timed(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(100)));
        let member = builder(cluster, "a", &[]).subscription(topic().pull()).spawn().await.unwrap();
        while group(cluster).members().is_empty() {
            assert_eq!(member.health().await, Health::Suspended);
            sleep(millis(10)).await;
        }
        member.joined().await.unwrap();
        assert!(member.health().await.is_ready());
    });
}

/// A failing start is reported after the product of these: 2 s.
const HASTY: &[Property] = &[("rebalance.backoff.ms", "500"), ("rebalance.max.retries", "4")];

async fn failing(handle: &ConsumerHandle) -> String {
    handle.status().await.unwrap().snapshot.failing
}

/// Waits until the member starts or stops failing, and returns how long that took.
async fn wait_for_failing(handle: &ConsumerHandle, fails: bool) -> Duration {
    let began = Instant::now();
    until_async_promptly("the status changes", async || failing(handle).await.is_empty() != fails).await;
    began.elapsed()
}

#[test]
fn a_partition_that_cannot_start_is_reported_once_per_outage() {
    run_timed(async |cluster| {
        let (log, _logged) = Log::begin();
        let reports = || {
            let lines =
                log.lines().filter(|line| line.contains("ERROR") && line.contains("failing to start"));
            lines.inspect(|line| assert!(line.contains(OFFSET), "{line}")).count()
        };
        cluster.zookeeper().put(OFFSET, b"odd");
        produce(cluster, &["0"]);
        cluster.create_topic("more", 1);
        cluster.produce("more", "1");
        let both = builder(cluster, "a", HASTY)
            .subscription(topic().pull())
            .subscription(Subscription::topic("more").pull());
        let handle = both.start().await.unwrap();
        assert_eq!(next(&mut handle.streams("more").remove(0)).await, "1", "other partitions continue");
        let took = wait_for_failing(&handle, true).await;
        assert!((1_900..4_000).contains(&took.as_millis()), "{took:?}");
        for _ in 0..200 {
            sleep(millis(100)).await;
            let failing = failing(&handle).await;
            assert!(failing.contains(OFFSET), "{failing}");
        }
        assert_eq!(reports(), 1);
        // this member sorts first, so it gets the partition
        let other = builder(cluster, "0", HASTY).subscription(topic().pull()).start().await.unwrap();
        wait_for_failing(&handle, false).await;
        other.shutdown().await;
        let took = wait_for_failing(&handle, true).await;
        assert!((1_900..4_000).contains(&took.as_millis()), "{took:?}");
        assert_eq!(reports(), 2, "one report per outage");
        cluster.zookeeper().put(OFFSET, b"0");
        assert_eq!(next(&mut handle.streams("orders").remove(0)).await, "0");
        assert_eq!(failing(&handle).await, "");
        handle.shutdown().await;
    });
}

/// Peers do not watch a registration's content, so a new subscription needs a new registration.
#[test]
fn an_added_subscription_is_a_second_member_that_can_be_shut_down_alone() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let (first, _stream) = pull(cluster, &[]).await;
        let add = || {
            first
                .subscribe()
                .subscription(Subscription::matching(TopicFilter::white_list("ord.*").unwrap()).pull())
                .start()
        };
        let registration = |id| cluster.zookeeper().node(&format!("/consumers/g/ids/{id}")).unwrap().data;
        for id in ["g_a.1", "g_a.2"] {
            let added = add().await.unwrap();
            until("a share", || owner(cluster, 1) == Some(format!("{id}-0"))).await;
            assert_eq!(group(cluster).members(), ["g_a", id]);
            let text = String::from_utf8([registration("g_a"), registration(id)].concat()).unwrap();
            assert_mentions(
                &text,
                &[r#"{"orders":1},"pattern":"static""#, r#"{"ord.*":1},"pattern":"white_list""#],
            );
            sleep(secs(1)).await;
            let now = status(&first).await;
            assert_eq!(
                (now.partitions.len(), &*now.added[0].consumer_id, now.added[0].partitions.len()),
                (1, id, 1)
            );
            added.shutdown().await;
            until("the first has both", || owner(cluster, 1).as_deref() == Some("g_a-0")).await;
            assert_eq!((group(cluster).members().len(), status(&first).await.added.len()), (1, 0));
        }
        let added = add().await.unwrap();
        first.shutdown().await;
        assert!(added.status().await.is_err() && group(cluster).members().is_empty());
        let late = add().await.err().unwrap();
        assert!(late.to_string().starts_with("could not join the group: "), "{late}");
    });
}

#[test]
fn a_handler_reaches_its_member_and_an_output_that_nobody_asked_for_before_the_start() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("invoices", 1);
        produce(cluster, &["0", "1"]);
        let builder = builder(cluster, "a", &[]);
        let pending = builder.pending_handle();
        assert_mentions(&pending.get().unwrap_err().to_string(), &["start or spawn"]);
        let subscribed = topic().handle_async(async move |record| {
            let member = pending.get()?;
            member.output().await?.emit(&record, kafka_troupe::producer::Outgoing::to("invoices"))?;
            member.pause([orders(0)]).await?;
            anyhow::Ok(())
        });
        let member = builder.subscription(subscribed).start().await.unwrap();
        sleep(secs(10)).await;
        assert_eq!((shut_down(cluster, &member).await, cluster.records("invoices").len()), (Some(1), 1));
        assert_mentions(&member.output().await.unwrap_err().to_string(), &["shut down"]);
    });
}

#[test]
fn the_output_of_a_running_member_checks_its_properties() {
    run(async |cluster| {
        let (member, _stream) = pull(cluster, &[("partitioner", "fnv1a")]).await;
        assert_mentions(&member.output().await.unwrap_err().to_string(), &["partitioner"]);
    });
}
