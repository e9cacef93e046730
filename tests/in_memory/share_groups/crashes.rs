//! Jobs that end their process, and the records near their delivery limit.

use tokio::sync::Notify;

use super::*;

/// How long the jobs take, other than those with the value `instant`.
#[derive(Clone, Copy, Debug)]
struct Times {
    good: Duration,
    until_crash: Duration,
}

impl Times {
    fn crash_after(until_crash: Duration) -> Self {
        Self { good: secs(2), until_crash }
    }
}

/// Restarts a worker whenever the job `fatal` has ended it. Each of the `topics` has a subscription.
async fn supervise(cluster: &TestCluster, name: &str, topics: &[&str], times: Times) {
    supervise_with(cluster, name, topics, times, None).await;
}

async fn supervise_with(
    cluster: &TestCluster,
    name: &str,
    topics: &[&str],
    times: Times,
    policy: Option<FailurePolicy>,
) {
    let Times { good, until_crash } = times;

    for life in 0..u32::MAX {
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
            } else if job.text() != "instant" {
                sleep(good).await;
            }

            if is_dead.load(SeqCst) {
                std::future::pending::<()>().await;
            }
            anyhow::Ok(())
        };

        let mut builder = builder(cluster, &format!("{name}{life}"), &[]);
        for topic in topics {
            let mut jobs = Subscription::topic(*topic).in_flight(InFlight::window(32));
            if let Some(policy) = &policy {
                jobs = jobs.on_failure(policy.clone());
            }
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
        assert!(began.elapsed() < secs(9_000), "the jobs are not finished");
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
                    () = supervise(cluster, "a", &["orders"], Times::crash_after(until_crash)) => unreachable!("the supervisor runs for ever"),
                    dropped = dropped(cluster, partitions) => dropped,
                };
                assert_eq!(dropped, [(0, 5)], "{partitions} partitions, limit {limit}, {until_crash:?}");
            });
        }
    }
}

/// Runs a crash loop under a policy, and returns the jobs that the brokers have dropped.
async fn dropped_under(cluster: &TestCluster, partitions: i32, policy: FailurePolicy) -> Vec<(i32, i64)> {
    produce_jobs(cluster, partitions);

    let worker = supervise_with(cluster, "a", &["orders"], Times::crash_after(secs(1)), Some(policy));
    tokio::select! {
        () = worker => unreachable!("the supervisor runs for ever"),
        dropped = dropped(cluster, partitions) => dropped,
    }
}

#[test]
fn only_the_job_that_ends_its_process_gets_a_dead_letter_on_its_last_delivery() {
    for (partitions, limit) in [(1, 5), (6, 5), (1, 4), (6, 4)] {
        run(async |cluster| {
            cluster.brokers().set_group_config("g", &[(LIMIT, &limit.to_string())]);
            let case = format!("{partitions} partitions, limit {limit}");

            assert_eq!(dropped_under(cluster, partitions, to_dead(3)).await, [], "{case}");
            assert_eq!(records(cluster)[5], (Accepted, limit), "{case}");

            let letters = cluster.records(DEAD);
            let [letter] = &letters[..] else { panic!("{case}: {letters:?}") };
            let letter = letter.dead_letter().unwrap();
            assert_eq!((letter.partition, letter.offset), (0, 5), "{case}");
            assert_mentions(&letter.reason, &[&format!("{} deliveries have ended", limit - 1)]);
        });
    }
}

#[test]
fn a_last_delivery_runs_if_the_brokers_keep_it_or_the_limit_is_low_or_the_policy_has_no_topic() {
    for (setting, policy) in [
        (("errors.deadletterqueue.topic.name", OUT), to_dead(3)),
        ((LIMIT, "3"), to_dead(3)),
        ((LIMIT, "5"), retry(3).then(Then::Skip)),
    ] {
        run(async |cluster| {
            cluster.brokers().set_group_config("g", &[setting]);

            assert_eq!(dropped_under(cluster, 1, policy).await, [(0, 5)], "{setting:?}");
            assert!(cluster.records(DEAD).is_empty(), "{setting:?}");
        });
    }
}

#[test]
fn a_job_that_ends_one_worker_after_another_takes_no_other_with_it() {
    for partitions in [1, 6] {
        run(async |cluster| {
            produce_jobs(cluster, partitions);
            let workers = ["a", "b", "c"]
                .map(|name| supervise(cluster, name, &["orders"], Times::crash_after(secs(1))));

            let dropped = tokio::select! {
                _ = futures_util::future::join_all(workers) => unreachable!("the supervisors run for ever"),
                dropped = dropped(cluster, partitions) => dropped,
            };
            assert_eq!(dropped, [(0, 5)], "{partitions} partitions");
        });
    }
}

#[test]
fn a_crash_loop_whose_jobs_outlast_the_time_for_a_stuck_call_drops_only_the_fatal_job() {
    for (good, until_crash) in [(40, 1), (100, 1), (2, 45), (60, 45)] {
        for partitions in [1, 6] {
            run(async |cluster| {
                let times = Times { good: secs(good), until_crash: secs(until_crash) };
                produce_jobs(cluster, partitions);

                let dropped = tokio::select! {
                    () = supervise(cluster, "a", &["orders"], times) => unreachable!("the supervisor runs for ever"),
                    dropped = dropped(cluster, partitions) => dropped,
                };
                assert_eq!(dropped, [(0, 5)], "{partitions} partitions, {times:?}");
            });
        }
    }
}

#[test]
fn a_crash_loop_after_a_long_run_of_instant_jobs_drops_only_the_fatal_job() {
    for (members, partitions, until_crash) in [(1, 1, 0), (3, 1, 0), (3, 4, 0), (6, 4, 0), (6, 4, 700)] {
        run(async |cluster| {
            cluster.create_topic("orders", partitions as usize);
            let before = 8_000 * members / partitions as usize;
            for partition in 0..partitions {
                cluster.brokers().set_leader(&orders(partition), Some(partition % 2));
            }

            let names = Vec::from_iter((0..members).map(|number| format!("m{number}-")));
            let times = Times::crash_after(millis(until_crash));
            let workers = names.iter().map(|name| supervise(cluster, name, &["orders"], times));

            let work = async {
                sleep(secs(11)).await;
                (0..partitions).for_each(|partition| produce_instant(cluster, partition, before));
                produce(cluster, &["fatal"]);
                (0..partitions).for_each(|partition| produce_instant(cluster, partition, 500));

                dropped(cluster, partitions).await
            };
            let dropped = tokio::select! {
                _ = futures_util::future::join_all(workers) => unreachable!("the supervisors run for ever"),
                dropped = work => dropped,
            };

            let case = format!("{members} members, {partitions} partitions, {until_crash} ms");
            assert_eq!(dropped, [(0, before as i64)], "{case}");

            // a job that takes its time lets the others finish first
            let repeated = records(cluster).iter().filter(|(_, deliveries)| *deliveries > 1).count();
            assert!(repeated > 64 || until_crash > 0, "{case}: the member held only {repeated} jobs");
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
                () = supervise(cluster, "a", &topics, Times::crash_after(secs(1))) => unreachable!("the supervisor runs for ever"),
                _ = async { tokio::join!(settled(cluster), group.until_handled(OUT)) } => {}
            }

            let others = group.share_records(OUT, 0);
            assert_eq!(records(cluster), [(Dropped, 5)]);
            assert!(others.iter().all(|job| job.state == Accepted), "{topics:?}: {others:?}");
        });
    }
}
