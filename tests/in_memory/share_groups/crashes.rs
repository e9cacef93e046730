//! Jobs that end their process, and the records near their delivery limit.

use tokio::sync::Notify;

use super::*;

const LIMIT: &str = "share.delivery.count.limit";

/// Restarts a worker whenever the job `fatal` has run for `until_crash`. All other jobs take 2 s. Each of the `topics`
/// has a subscription.
async fn supervise(cluster: &TestCluster, name: &str, topics: &[&str], until_crash: Duration) {
    for life in 0.. {
        let crashed = Arc::new(Notify::new());
        let is_dead = Arc::new(AtomicBool::new(false));

        let crash = Arc::clone(&crashed);
        let work = async move |job: Record| {
            if job.text() == "fatal" {
                if !until_crash.is_zero() {
                    sleep(until_crash).await;
                }
                is_dead.store(true, SeqCst);
                crash.notify_one();
            } else {
                sleep(secs(2)).await;
            }

            if is_dead.load(SeqCst) {
                std::future::pending::<()>().await;
            }
            anyhow::Ok(())
        };

        let mut builder = builder(cluster, &format!("{name}{life}"), &[]);
        for topic in topics {
            let jobs = Subscription::topic(*topic).in_flight(InFlight::window(32));
            builder = builder.subscription(jobs.handle_async(work.clone()));
        }

        let member = builder.start().await.unwrap();
        crashed.notified().await;
        cluster.kill(&member).await;
        sleep(secs(1)).await;
    }
}

/// Waits until the group has no lag, and returns the partitions and offsets that it has dropped.
async fn dropped(cluster: &TestCluster, partitions: i32) -> Vec<(i32, i64)> {
    let records = |partition| group(cluster).share_records("orders", partition);
    let is_settled = |partition| {
        records(partition).last().is_some() && records(partition).iter().all(|job| job.state.is_settled())
    };

    let began = Instant::now();
    while !(0..partitions).all(is_settled) {
        assert!(began.elapsed() < secs(900), "the jobs are not finished");
        sleep(secs(1)).await;
    }

    let dropped_of = |partition| {
        let dropped = records(partition).into_iter().filter(|job| job.state == Dropped);
        dropped.map(move |job| (partition, job.offset))
    };
    (0..partitions).flat_map(dropped_of).collect()
}

/// Divides 66 jobs among the partitions. The sixth of the first partition is fatal.
fn produce_jobs(cluster: &TestCluster, partitions: i32) {
    cluster.create_topic("orders", partitions as usize);

    for partition in 0..partitions {
        let mut jobs = vec!["good"; 66 / partitions as usize];
        if partition == 0 {
            jobs[5] = "fatal";
        }

        cluster.brokers().set_leader(&orders(partition), Some(partition % 2));
        cluster.brokers().append(&orders(partition), &jobs);
    }
}

#[test]
fn a_job_that_ends_its_process_takes_no_other_with_it() {
    for (partitions, limit) in [(1, "5"), (6, "5"), (1, "3"), (6, "2")] {
        for until_crash in [Duration::ZERO, secs(1)] {
            run(async |cluster| {
                cluster.brokers().set_group_config("g", &[(LIMIT, limit)]);
                produce_jobs(cluster, partitions);

                let dropped = tokio::select! {
                    () = supervise(cluster, "a", &["orders"], until_crash) => unreachable!("the supervisor runs for ever"),
                    dropped = dropped(cluster, partitions) => dropped,
                };
                assert_eq!(dropped, [(0, 5)], "{partitions} partitions, limit {limit}, {until_crash:?}");
            });
        }
    }
}

#[test]
fn a_job_that_ends_one_worker_after_another_takes_no_other_with_it() {
    for partitions in [1, 6] {
        run(async |cluster| {
            produce_jobs(cluster, partitions);
            let workers = ["a", "b", "c"].map(|name| supervise(cluster, name, &["orders"], secs(1)));

            let dropped = tokio::select! {
                _ = futures_util::future::join_all(workers) => unreachable!("the supervisors run for ever"),
                dropped = dropped(cluster, partitions) => dropped,
            };
            assert_eq!(dropped, [(0, 5)], "{partitions} partitions");
        });
    }
}

#[test]
fn a_fatal_job_takes_no_job_of_another_subscription_with_it() {
    for topics in [["orders", OUT], [OUT, "orders"]] {
        run(async |cluster| {
            produce(cluster, &["fatal"]);
            cluster.brokers().append(&TopicPartition::new(OUT, 0), &["good"; 10]);

            let group = group(cluster);
            tokio::select! {
                () = supervise(cluster, "a", &topics, secs(1)) => unreachable!("the supervisor runs for ever"),
                _ = async { tokio::join!(settled(cluster), group.until_handled(OUT)) } => {}
            }

            let others = group.share_records(OUT, 0);
            assert_eq!(records(cluster), [(Dropped, 5)]);
            assert!(others.iter().all(|job| job.state == Accepted), "{topics:?}: {others:?}");
        });
    }
}

/// Appends these jobs, and uses up all but the last of their two deliveries.
async fn produce_last_deliveries(cluster: &TestCluster, jobs: &[&str]) {
    cluster.brokers().set_group_config("g", &[(LIMIT, "2")]);
    produce_batch(cluster, jobs);

    let script = Script::always(Action::Block);
    let member = builder(cluster, "first", &[]).subscription(window(8).handle(script.factory()));
    let member = member.start().await.unwrap();
    script.seen.reaches(jobs.len()).await;
    cluster.kill(&member).await;
}

#[test]
fn a_member_fetches_nothing_while_it_handles_or_retries_a_last_delivery() {
    for action in [Action::Sleep(secs(100)), Action::Fail] {
        run(async |cluster| {
            produce_last_deliveries(cluster, &["last"]).await;
            produce_batch(cluster, &["new"; 10]);

            let script = Script::on("last", action);
            let policy =
                FailurePolicy::retry(2).backoff(secs(50), secs(50)).then(Then::DeadLetter(DEAD.into()));
            start(cluster, &[], window(8).on_failure(policy).handle(script.factory())).await;

            sleep(secs(90)).await;
            assert_eq!((locked(cluster), script.done.count()), (1, 0));
            assert!(settled(cluster).await.iter().all(|(state, _)| *state == Accepted));
        });
    }
}

#[test]
fn a_last_delivery_that_is_stopped_or_retried_without_end_blocks_no_other_partition() {
    let stop = || retry(0).then(Then::StopPartition);

    for (action, policy) in [
        (Action::Fail, stop()),
        (Action::FailTransiently, stop()),
        (Action::Fail, FailurePolicy::retry_forever()),
        (Action::Fail, FailurePolicy::retry_forever().backoff(secs(3_600), secs(3_600))),
    ] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_last_deliveries(cluster, &["last"]).await;

            let script = Script::on("last", action);
            start(cluster, &[], window(8).on_failure(policy).handle(script.factory())).await;
            script.seen.reaches(1).await;

            produce_to(cluster, 1, &["new"; 10]);
            script.done.reaches(10).await;
            assert_eq!(locked(cluster), 1, "the last delivery is never released");
        });
    }
}

#[test]
fn a_last_delivery_waits_for_running_calls_but_not_for_ever() {
    for (running, waited) in [(secs(20), 15..=20), (secs(10_000), 30..=40)] {
        run(async |cluster| {
            cluster.brokers().set_group_config("g", &[(LIMIT, "2")]);
            produce(cluster, &["last"]);

            let holder = Script::always(Action::Block);
            let first = builder(cluster, "first", &[]).subscription(topic().handle(holder.factory()));
            let first = first.start().await.unwrap();
            holder.seen.reaches(1).await;

            produce(cluster, &["running"]);
            let script = Script::on("running", Action::Sleep(running));
            start(cluster, &[], window(8).handle(script.factory())).await;
            script.seen.reaches(1).await;

            cluster.kill(&first).await;
            let began = Instant::now();
            script.seen.reaches(2).await;
            assert!(waited.contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        });
    }
}
