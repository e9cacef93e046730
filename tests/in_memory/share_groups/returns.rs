//! The limit that a quick member earns, and the jobs that it returns when it cannot begin them.

use super::*;

/// Starts a member with one place that finishes 16,000 instant jobs, and so earns a limit of 500. The 400 jobs behind
/// them have the value `next`. Returns when the first of those has begun.
async fn after_quick_run(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    subscribed: Subscribed,
) -> ConsumerHandle {
    produce_instant(cluster, 0, 16_000);
    let handle = start(cluster, properties, subscribed).await;

    until_promptly("the instant jobs", || {
        cluster.brokers().share_progress("g", &orders(0)).is_some_and(|(start, _)| start == 16_000)
    })
    .await;
    produce_batch(cluster, &["next"; 400]);
    sleep(millis(150)).await;
    handle
}

/// The states of the jobs behind the instant ones.
fn next_jobs(cluster: &TestCluster) -> Vec<(ShareState, i16)> {
    records(cluster).split_off(16_000)
}

#[test]
fn instant_jobs_need_few_fetches_from_a_distant_broker() {
    run(async |cluster| {
        cluster.brokers().set_script(|_| Fate::RespondLate(millis(10)));
        produce_instant(cluster, 0, 40_000);

        let script = Script::default();
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        script.done.reaches(1).await;

        // with 8 jobs in each fetch, this would take 50 s
        let began = Instant::now();
        script.done.reaches(40_000).await;
        assert!(began.elapsed() < secs(4), "{:?}", began.elapsed());
        assert_eq!(figures(&handle).await.redelivered, 0);
    });
}

#[test]
fn slow_jobs_spread_over_the_members_after_a_long_run_of_instant_ones() {
    run(async |cluster| {
        let scripts = three_workers(cluster).await;

        let began = Instant::now();
        produce_instant(cluster, 0, 20_000);
        produce_batch(cluster, &["slow"; 45]);

        let all = settled(cluster).await;
        assert!(began.elapsed() < secs(18), "{:?} after {:?}", slow_jobs_of(&scripts), began.elapsed());
        assert!(all.contains(&(Accepted, 2)), "no job was returned");
        assert!(all.iter().all(|job| matches!(job, (Accepted, 1 | 2))));
    });
}

#[test]
fn slow_jobs_spread_over_members_that_steady_traffic_keeps_quick() {
    run(async |cluster| {
        let scripts = three_workers(cluster).await;
        produce_instant(cluster, 0, 20_000);
        settled(cluster).await;

        let traffic = async {
            loop {
                produce_instant(cluster, 0, 10);
                sleep(millis(10)).await;
            }
        };
        let slow_jobs = async {
            sleep(secs(10)).await;
            produce_batch(cluster, &["slow"; 45]);
            sleep(secs(19)).await;
        };
        tokio::select! {
            () = slow_jobs => {}
            never = traffic => never,
        }

        let done = slow_jobs_of(&scripts);
        assert_eq!(done.iter().sum::<usize>(), 45, "{done:?}");
    });
}

#[test]
fn a_member_returns_the_lowest_offsets_once_and_keeps_its_first_limit() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        let script = Script::on("next", Action::Block);
        let skip = retry(0).then(Then::Skip);
        let handle = after_quick_run(cluster, &[], topic().on_failure(skip).handle(script.factory())).await;
        assert_eq!(locked(cluster), 400);

        sleep(secs(20)).await;
        let is_returned = Vec::from_iter(next_jobs(cluster).iter().map(|job| *job == (Available, 1)));
        assert_eq!(is_returned, [&[false][..], &[true; 392], &[false; 7]].concat());

        // the member takes them again, and is slow again
        script.set("next", Action::Sleep(millis(700)));
        script.unblock();
        settled(cluster).await;
        assert_eq!(
            next_jobs(cluster),
            [vec![(Accepted, 1)], vec![(Accepted, 2); 392], vec![(Accepted, 1); 7]].concat()
        );

        let figures = figures(&handle).await;
        assert_eq!((figures.returned, figures.released, figures.rejected), (392, 0, 0));
        assert_eq!(script.seen.count(), 16_400);
        assert!(!warnings(&log).contains("released"), "{}", warnings(&log));
    });
}

#[test]
fn a_large_batch_of_slow_jobs_that_a_fetch_has_taken_whole_is_returned() {
    run(async |cluster| {
        produce_instant(cluster, 0, 70_000);
        produce_batch(cluster, &["next"; 9_000]);

        let script = Script::on("next", Action::Block);
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        script.seen.reaches(70_001).await;

        sleep(secs(2)).await;
        assert_eq!((locked(cluster), figures(&handle).await.returned), (8, 8_992));
    });
}

#[test]
fn a_returned_job_has_all_its_retries() {
    run(async |cluster| {
        let script = Script::on("next", Action::Block);
        let policy = to_dead(2).give_up_at_once();
        after_quick_run(cluster, &[], topic().on_failure(policy).handle(script.factory())).await;
        sleep(secs(5)).await;

        script.set("next", Action::Fail);
        script.unblock();
        assert_eq!(settled(cluster).await[16_001], (Accepted, 2));
        assert_eq!(script.seen.count(), 16_001 + 3 * 399);
    });
}

#[test]
fn a_paused_or_stopped_partition_returns_nothing() {
    for is_stopped in [false, true] {
        run(async |cluster| {
            let script = Script::on("next", if is_stopped { Action::Fail } else { Action::Block });
            let jobs = topic().on_failure(retry(0).then(Then::StopPartition)).handle(script.factory());
            let handle = after_quick_run(cluster, &[], jobs).await;
            if !is_stopped {
                handle.pause([orders(0)]).await.unwrap();
            }

            sleep(secs(60)).await;
            assert_eq!(locked(cluster), 400);

            // the time of the stop is no wait, so a quick handler still finishes all
            script.set("next", Action::Sleep(millis(1)));
            script.unblock();
            handle.resume([orders(0)]).await.unwrap();
            sleep(millis(200)).await;
            assert!(next_jobs(cluster).iter().all(|(state, _)| *state != Available), "{is_stopped}");
        });
    }
}

#[test]
fn transient_errors_keep_the_jobs_that_run_after_a_pause_from_being_given_up() {
    run(async |cluster| {
        let script = Script::on("next", Action::FailTransiently);
        let jobs = topic().on_failure(retry(0).then(Then::Skip)).handle(script.factory());
        let handle = after_quick_run(cluster, &[], jobs).await;
        handle.pause([orders(0)]).await.unwrap();

        sleep(secs(60)).await;
        assert_eq!(locked(cluster), 400);

        script.set("next", Action::Sleep(Duration::ZERO));
        handle.resume([orders(0)]).await.unwrap();
        assert!(settled(cluster).await.iter().all(|(state, _)| *state == Accepted));
    });
}

#[test]
fn an_explicit_limit_returns_nothing() {
    run(async |cluster| {
        let script = Script::on("next", Action::Block);
        let limit = ("troupe.share.max.records", "1000");
        after_quick_run(cluster, &[limit], topic().handle(script.factory())).await;

        sleep(secs(20)).await;
        assert_eq!(locked(cluster), 400);
    });
}

#[test]
fn the_limit_stays_and_the_log_says_why_if_a_job_has_fewer_than_five_deliveries() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        cluster.brokers().set_group_config("g", &[(LIMIT, "4")]);

        let script = Script::on("next", Action::Block);
        after_quick_run(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(20)).await;

        let untouched = next_jobs(cluster).iter().filter(|job| **job == (Available, 0)).count();
        assert_eq!((locked(cluster), untouched), (8, 392));

        let advice = Vec::from_iter(log.lines().filter(|line| line.contains("troupe.share.max.records")));
        assert_eq!(advice.len(), 1);
        assert_mentions(&advice[0], &["delivery limit", "5 or more"]);
    });
}

#[test]
fn a_redelivered_job_ends_the_earned_limit() {
    run(async |cluster| {
        cluster.brokers().set_group_config("g", &[("share.partition.max.record.locks", "10000")]);
        produce(cluster, &["first"]);

        let holder = Script::always(Action::Block);
        let other = builder(cluster, "other", &[]).subscription(topic().handle(holder.factory()));
        let other = other.start().await.unwrap();
        holder.seen.reaches(1).await;

        let script = Script::on("next", Action::Block);
        produce_instant(cluster, 0, 8_000);
        start(cluster, &[], topic().handle(script.factory())).await;
        script.done.reaches(8_000).await;

        cluster.kill(&other).await;
        script.done.reaches(8_001).await;

        produce_instant(cluster, 0, 200);
        produce_batch(cluster, &["next"; 200]);
        script.seen.reaches(8_202).await;
        sleep(millis(200)).await;
        assert!(locked(cluster) <= 8, "{}", locked(cluster));
    });
}

#[test]
fn a_shutdown_does_not_report_the_jobs_that_it_returns_as_cut_off() {
    for is_paused in [false, true] {
        run(async |cluster| {
            let script = Script::on("next", Action::Sleep(secs(1)));
            let handle = after_quick_run(cluster, &[], topic().handle(script.factory())).await;
            if is_paused {
                handle.pause([orders(0)]).await.unwrap();
            }

            assert_eq!(handle.shutdown().await.cut_off, [""; 0]);
            let returned = next_jobs(cluster).iter().filter(|job| **job == (Available, 1)).count();
            assert!((390..=392).contains(&returned), "{returned}");
        });
    }
}
