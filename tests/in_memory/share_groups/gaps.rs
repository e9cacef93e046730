//! Offsets without a record: those that compaction has emptied, and those of aborted transactions.

use kafka_troupe_proto::kafka::records::NewRecord;

use super::*;

/// Appends 40 jobs in 20,000 offsets.
fn produce_compacted(cluster: &TestCluster, partition: i32) {
    for _ in 0..20 {
        cluster.brokers().append_compacted(&orders(partition), 1_000, &[300, 700], "kept");
    }
}

#[test]
fn a_fetch_crosses_a_whole_gap_and_takes_no_more_jobs_of_another_partition() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        (0..2).for_each(|partition| cluster.brokers().set_leader(&orders(partition), Some(0)));
        produce_compacted(cluster, 1);
        produce_batch(cluster, &["slow"; 300]);

        let fetches = requests(cluster, ApiKey::ShareFetch);
        let script = Script::always(Action::Sleep(secs(1)));
        start(cluster, &[], topic().handle(script.factory())).await;

        while script.done.all().iter().filter(|job| *job == "kept").count() < 40 {
            assert!(locked(cluster) <= 2, "{} jobs are locked", locked(cluster));
            assert!(fetches.count() < 300, "only {} jobs are done", script.done.count());
            sleep(millis(500)).await;
        }
    });
}

#[test]
fn three_members_cross_gaps_and_still_divide_the_slow_jobs_behind_them() {
    run(async |cluster| {
        let network = std::sync::Mutex::new(fastrand::Rng::with_seed(1));
        cluster.brokers().set_pace(Arc::new(move || millis(network.lock().unwrap().u64(1..5))));
        let scripts = three_workers(cluster).await;

        let began = Instant::now();
        produce_compacted(cluster, 0);
        cluster.brokers().append_compacted(&orders(0), 1_500, &[0], "kept");
        produce_batch(cluster, &["slow"; 45]);

        until_promptly("all jobs", || slow_jobs_of(&scripts).iter().sum::<usize>() == 45).await;
        assert!(began.elapsed() < secs(25), "{:?} after {:?}", slow_jobs_of(&scripts), began.elapsed());
    });
}

/// Starts a member of a group with 100 locks that reads only committed records, and appends an aborted transaction.
async fn after_abort(cluster: &TestCluster, aborted: usize, script: &Script) -> ConsumerHandle {
    cluster.brokers().set_group_config("g", &[("share.partition.max.record.locks", "100")]);
    let handle =
        start(cluster, &[("isolation.level", "read_committed")], topic().handle(script.factory())).await;

    sleep(secs(15)).await;

    (0..aborted).for_each(|_| cluster.brokers().append_in_transaction(&orders(0), &NewRecord::default()));
    cluster.brokers().append_marker(&orders(0), false);
    produce(cluster, &["job"]);
    handle
}

#[test]
fn an_aborted_transaction_that_fills_the_locks_is_reported_and_the_advice_works() {
    // the brokers report a lag only once the group has acknowledged a record
    for (start, earlier_jobs) in [("earliest", 1), ("earliest", 0), ("latest", 0)] {
        run(async |cluster| {
            cluster.brokers().set_group_config("g", &[("share.auto.offset.reset", start)]);
            produce(cluster, &vec!["earlier"; earlier_jobs]);

            let script = Script::default();
            let handle =
                after_abort(&cluster.clone().property("auto.offset.reset", start), 125, &script).await;

            let fault = faults(&handle).await;
            assert_mentions(
                &fault,
                &["orders-0 has lag, but delivers nothing", "aborted transaction", "100 locks"],
            );
            assert_eq!((script.done.count(), figures(&handle).await.lag), (earlier_jobs, Some(127)));

            let (_, setting) = fault.split_once("--add-config ").unwrap();
            cluster.brokers().set_group_config("g", &[setting.split_once('=').unwrap()]);
            script.done.reaches(earlier_jobs + 1).await;
            recovers(&handle).await;
        });
    }
}

#[test]
fn a_smaller_abort_and_the_long_job_of_another_member_are_no_fault() {
    run(async |cluster| {
        let script = Script::always(Action::Block);
        after_abort(cluster, 90, &script).await;
        script.seen.reaches(1).await;

        let idle = builder(cluster, "b", &[]).subscription(topic().handle(Script::default().factory()));
        let idle = idle.start().await.unwrap();
        sleep(secs(120)).await;
        assert_eq!((idle.health().await, figures(&idle).await.lag), (Health::Healthy, Some(1)));
    });
}
