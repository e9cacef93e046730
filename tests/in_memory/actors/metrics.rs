//! The figures of each actor, and the events of the rebalance coordinator.

use std::collections::BTreeMap;

use kafka_troupe::status::RebalanceEvents;
use kafka_troupe::{Gather, metrics};

use super::*;

/// The values of all series whose names begin with one of `prefixes`, by name and labels.
async fn series(member: &ConsumerHandle, prefixes: &[&str]) -> BTreeMap<String, f64> {
    let text = metrics::scrape([member]).await;
    let lines = text.lines().filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));

    lines
        .filter_map(|line| line.rsplit_once(' '))
        .map(|(key, value)| (key.to_owned(), value.parse().unwrap()))
        .collect()
}

async fn events(member: &ConsumerHandle) -> RebalanceEvents {
    member.status().await.unwrap().rebalance_events.unwrap()
}

#[test]
fn probes_are_not_counted() {
    in_each(real_groups(), async |cluster| {
        let member = start(cluster, &[], topic().handle(recording().1)).await;
        sleep(millis(20_300)).await;
        let counts = ["troupe_actor_messages_total", "troupe_actor_received_total"];
        let before = series(&member, &counts).await;

        for _ in 0..50 {
            member.health().await;
        }

        assert!(before.values().sum::<f64>() > 5.0, "{before:?}");
        assert_eq!(series(&member, &counts).await, before);
    });
}

#[test]
fn a_hung_handler_is_busy_and_its_records_wait() {
    let hung = async |_| std::future::pending::<HandlerResult>().await;
    let subscriptions: [(&dyn Fn() -> Subscribed, u64); 4] = [
        (&|| topic().handle(Script::always(Action::Block).factory()), 99),
        (&|| topic().attach_to(Script::always(Action::Block).start()), 99),
        (&|| topic().send_to(Script::always(Action::Block).start().recipient()), 99),
        (&|| topic().handle_gathered_async(Gather::records(1), hung), 98),
    ];

    for (subscribed, least_waiting) in subscriptions {
        run(async |cluster| {
            produce_batch(cluster, &["order"; 100]);
            let member = start(cluster, &[], subscribed()).await;
            sleep(secs(1)).await;
            let before = figures(&member, HANDLER);
            sleep(secs(10)).await;

            let after = figures(&member, HANDLER);
            assert!((least_waiting..100).contains(&after.waiting), "{after:?}");
            assert_eq!(after.messages, 0);
            assert_eq!(after.busy_time - before.busy_time, secs(10));
            assert_eq!(after.mailbox_time - before.mailbox_time, secs(10 * after.waiting));
        });
    }
}

#[test]
fn a_handler_is_busy_for_the_time_of_its_calls() {
    for (limit, busy) in [(InFlight::one(), secs(4)), (InFlight::window(4), secs(1))] {
        in_each(real_groups(), async |cluster| {
            produce_batch(cluster, &["order"; 4]);
            let slow = Script::always(Action::Sleep(secs(1)));
            let member = start(cluster, &[], topic().in_flight(limit).handle(slow.factory())).await;
            slow.done.reaches(4).await;
            sleep(secs(20)).await;

            let handler = figures(&member, HANDLER);
            assert_eq!((handler.messages, handler.waiting), (4, 0));
            assert!((busy..busy + millis(100)).contains(&handler.busy_time), "{handler:?}");
        });
    }
}

#[test]
fn the_records_that_a_share_group_has_acquired_wait_for_its_handlers() {
    run_on(
        || Group::Share.cluster(1),
        async |cluster| {
            let script = Script::on("hung", Action::Block);
            let member = start(cluster, &[], topic().handle(script.factory())).await;
            // a member acquires ahead only once it knows its handlers' pace
            produce_batch(cluster, &[&["fast"; 2_000][..], &["hung"], &["fast"; 2_000]].concat());
            sleep(secs(5)).await;

            let locked = member.status().await.unwrap().share.unwrap().partitions[&orders(0)].locked;
            assert!(locked > 1);
            assert_eq!(figures(&member, HANDLER).waiting, locked - 1);
        },
    );
}

#[test]
fn slow_servers_show_at_the_actors_that_wait_for_them() {
    run(async |cluster| {
        let member = start(cluster, &[], topic().handle(recording().1)).await;
        let waits = async || {
            let actors = ["zk-session", "broker-fetcher/0"];
            let before = actors.map(|actor| figures(&member, actor).server_time);
            sleep(secs(10)).await;
            [0, 1].map(|index| figures(&member, actors[index]).server_time - before[index] > secs(2))
        };
        sleep(secs(1)).await;
        assert_eq!(waits().await, [false, false], "an empty fetch is no slow response");

        cluster.zookeeper().set_pace(Arc::new(|| millis(300)));
        assert_eq!(waits().await, [true, false]);

        cluster.zookeeper().set_pace(Arc::new(|| Duration::ZERO));
        cluster.brokers().set_pace(Arc::new(|| millis(300)));
        assert_eq!(waits().await, [false, true]);
    });
}

#[test]
fn no_counter_falls_when_an_actor_panics_and_the_panic_is_reported() {
    in_each(one_of(real_groups(), Group::Bridge), async |cluster| {
        cluster.create_topic("dead", 1);
        let script = Script::on("bad", Action::Fail);
        let topic = topic().on_failure(retry(0).then(Then::DeadLetter("dead".into())));
        let properties = [("auto.commit.interval.ms", "1000")];
        let member = start(cluster, &properties, topic.handle(script.factory())).await;
        let totals = async || {
            let mut all = series(&member, &["troupe_"]).await;
            all.retain(|name, _| name.contains("_total{") || name.contains("_spent_seconds{"));
            all
        };

        produce(cluster, &["good", "bad"]);
        sleep(secs(10)).await;
        let names = member.actor_metrics().into_iter().map(|actor| actor.name);
        for name in names.filter(|name| ![HANDLER, "consumer-system"].contains(&name.as_str())) {
            let (before, panics) = (totals().await, figures(&member, &name).panics);
            crash(&member, if name.starts_with("broker-fetcher") { "broker-fetchers" } else { &name });
            sleep(millis(1)).await;
            let while_down = totals().await;
            sleep(secs(60)).await;

            for series in before.keys().filter(|series| series.starts_with("troupe_actor_received_total")) {
                assert!(while_down.contains_key(series), "{name}: {series} has vanished");
            }
            for (series, now) in while_down.iter().chain(&totals().await) {
                assert!(
                    before.get(series).is_none_or(|before| before <= now),
                    "{name}: {series} fell to {now}"
                );
            }
            let actor = figures(&member, &name);
            assert_eq!((actor.panics, actor.restarts), (panics + 1, 1), "{name}");
            assert_mentions(&actor.last_panic.unwrap().message, &["was told to panic"]);
        }
    });
}

#[test]
#[ignore = "long run: more groups"]
fn no_counter_falls_when_an_actor_panics_and_the_panic_is_reported_in_more_groups() {
    in_more_groups(no_counter_falls_when_an_actor_panics_and_the_panic_is_reported);
}

#[test]
fn the_number_of_series_does_not_grow_with_the_partitions() {
    let count_with = |partitions| {
        kafka_troupe::testkit::run(async {
            let cluster = TestCluster::new().topic("orders", partitions);
            let actors = topic().handle_partitions(async |_| anyhow::Ok(reports::picky()));
            let member = start(&cluster, &[], actors).await;
            sleep(secs(5)).await;
            assert_eq!(status(&member).await.partitions.len(), partitions);

            series(&member, &["troupe_actor_", "troupe_rebalance_events_total"]).await.len()
        })
    };

    assert!(count_with(1) > 40);
    assert_eq!(count_with(50), count_with(1));
}

#[test]
fn the_coordinator_counts_its_events_by_cause() {
    in_each(owning_groups(), async |cluster| {
        let subscribed = || topic().handle(recording().1);
        cluster.create_topic("orders", 2);
        let member = start(cluster, &[], subscribed()).await;
        sleep(secs(20)).await;
        let idle = events(&member).await;
        assert_eq!((idle.session_expired, idle.partitions_changed), (0, 0));

        let _second = builder(cluster, "b", &[]).subscription(subscribed()).start().await.unwrap();
        sleep(secs(20)).await;
        let joined = events(&member).await;
        assert!(joined.members_changed > idle.members_changed, "{joined:?}");
        assert_eq!((joined.session_expired, joined.partitions_changed), (0, 0));

        cluster.create_topic("orders", 4);
        sleep(secs(20)).await;
        let grown = events(&member).await;
        assert_eq!((grown.session_expired, grown.partitions_changed), (0, 1));

        cluster.expire_session(&member).await;
        sleep(secs(20)).await;
        assert_eq!(events(&member).await.session_expired, 1);
        let expiries = series(&member, &["troupe_rebalance_events_total"]).await;
        assert!(
            expiries.iter().any(|(name, count)| name.contains("cause=\"session_expired\"") && *count == 1.0)
        );
    });
}
