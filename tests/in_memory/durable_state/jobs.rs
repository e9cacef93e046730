//! A job with durable state ends when the timers that could fire at its start are committed.

use kafka_troupe::error::CatchUpError;

use super::record_time::{in_record_time, produce_dated};
use super::*;

fn slow() -> Subscribed {
    Style::Async.subscribe(topic(), on_wall_clock(), &Switch::default())
}

/// Leaves each partition with this many overdue timers, and one that is not due.
async fn prepare_overdue(cluster: &TestCluster, partitions: i32, timers: usize) {
    create_topics(cluster, partitions as usize);
    let overdue = Vec::from_iter((0..timers).map(|number| format!("wake {number} 30"))).join("; ");
    (0..partitions).for_each(|partition| produce_to(cluster, partition, &[&overdue, "wake later 9000"]));

    prepare(cluster, &[]).await;
    sleep(secs(60)).await;
}

#[test]
fn a_job_commits_all_overdue_timers_and_leaves_the_later_ones() {
    for properties in [&[ON][..], &HOURLY] {
        run_with_state(async |cluster| {
            prepare_overdue(cluster, 2, 1_500).await;

            let job = start(cluster, properties, slow()).await;
            timeout(secs(60), job.run_to_end()).await.unwrap().unwrap();
            assert_eq!(output(cluster).len(), 3_000);
        });
    }
}

#[test]
fn two_members_of_a_job_each_commit_their_timers_and_do_not_wait_for_a_session() {
    in_each(protocols(), async |cluster| {
        prepare_overdue(cluster, 4, 500).await;

        let job = async |id| {
            builder(cluster, id, &[ON]).subscription(slow()).start().await.unwrap().run_to_end().await
        };
        let (one, other) = timeout(secs(30), async { tokio::join!(job("a"), job("b")) }).await.unwrap();

        assert!(one.is_ok() && other.is_ok(), "{one:?}, {other:?}");
        assert_eq!(output(cluster).len(), 2_000);
    });
}

#[test]
fn a_rerun_straight_after_a_kill_commits_the_timers_of_all_partitions() {
    in_each(protocols(), async |cluster| {
        prepare_overdue(cluster, 2, 1_500).await;

        let killed = builder(cluster, "killed", &[ON]).subscription(slow()).start().await.unwrap();
        until_promptly("a first commit", || !output(cluster).is_empty()).await;
        cluster.kill(&killed).await;
        assert!(output(cluster).len() < 1_500);

        start(cluster, &[ON], slow()).await.run_to_end().await.unwrap();
        assert_eq!(output(cluster).len(), 3_000);
    });
}

#[test]
fn a_job_in_record_time_commits_the_timers_that_its_last_records_set() {
    run_with_state(async |cluster| {
        sleep(secs(100)).await;
        produce_dated(cluster, &[(10, "wake slow-due 80; wake within-twice-the-grace 89")]);

        let subscribed = Style::Async.subscribe(topic(), in_record_time(), &Switch::default());
        let job =
            cluster.builder(cluster.config("g").exactly_once(true).build().unwrap()).subscription(subscribed);
        job.start().await.unwrap().run_to_end().await.unwrap();

        assert_eq!(output(cluster), ["slow-due"]);
    });
}

#[test]
fn a_timer_that_keeps_failing_blocks_a_job_even_while_records_arrive() {
    for changelog in [on_wall_clock(), in_record_time()] {
        run_with_state(async |cluster| {
            prepare(cluster, &["wake flaky 30"]).await;
            sleep(secs(60)).await;
            produce_dated(cluster, &[(60, "add a")]);

            let job =
                start(cluster, &[ON], Style::Sync.subscribe(topic(), changelog.clone(), &Switch::default()))
                    .await;
            let steady_input = async {
                loop {
                    produce_dated(cluster, &[(60, "add a")]);
                    sleep(secs(1)).await;
                }
            };

            let error = tokio::select! {
                result = timeout(secs(60), job.run_to_end()) => result.unwrap().unwrap_err(),
                never = steady_input => never,
            };
            let CatchUpError::Blocked { why, .. } = error else { panic!("{error}") };
            assert_mentions(&why, &["the switch is off", "skip_timer("]);
        });
    }
}

#[test]
fn a_failing_timer_that_became_due_after_the_start_does_not_block_a_job() {
    run_with_state(async |cluster| {
        produce(cluster, &["wake flaky 1", "sleep 25000"]);

        start(cluster, &[ON], slow()).await.run_to_end().await.unwrap();
        assert_eq!(committed(cluster, 0), Some(2));
    });
}

#[test]
fn the_rerun_of_one_static_member_commits_the_timers_of_a_dead_one() {
    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let member = async |id| {
            let properties = [ON, ("group.instance.id", id), ("session.timeout.ms", "30000")];
            builder(cluster, id, &properties).subscription(keeping()).start().await.unwrap()
        };

        let members = [member("a").await, member("b").await];
        settled(cluster, 2).await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["wake overdue 3"]));
        commit(cluster, &[]).await;

        for member in &members {
            cluster.kill(member).await;
        }
        sleep(secs(5)).await;

        // The return of a static member causes no rebalance.
        member("a").await.run_to_end().await.unwrap();
        assert_eq!(output(cluster).len(), 2);
    });
}

#[test]
fn a_job_commits_the_timers_of_a_dead_member_that_a_deposed_coordinator_still_lists() {
    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let dead = keeper(cluster, "dead").await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["wake overdue 3"]));
        commit(cluster, &[]).await;

        cluster.kill(&dead).await;
        cluster.brokers().depose(0, 1);
        sleep(secs(5)).await;

        let job = builder(cluster, "a", &[ON]).subscription(keeping()).spawn().await.unwrap();
        timeout(secs(600), job.run_to_end()).await.unwrap().unwrap();
        assert_eq!(output(cluster).len(), 2);
    });
}

#[test]
fn a_job_that_waits_for_an_operator_outlasts_a_missing_changelog() {
    for (patience, is_finished) in [(None, false), (Some(secs(10)), false), (Some(secs(60)), true)] {
        run_in(Group::Cooperative, async |cluster| {
            produce(cluster, &["add a"]);
            let job = keeper(cluster, "a").await.job();
            let job = if let Some(limit) = patience { job.wait_for_operator(limit) } else { job };

            let create_late = async {
                sleep(secs(12)).await;
                create_topics(cluster, 1);
            };
            let (result, ()) = tokio::join!(job.run(), create_late);

            assert_eq!(result.is_ok(), is_finished, "{patience:?}: {result:?}");
            assert!(matches!(result, Ok(_) | Err(CatchUpError::Stopped { .. })), "{result:?}");
        });
    }
}
