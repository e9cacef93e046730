//! Members that catch up, and jobs that then end.

mod crashes;
mod obstacles;
mod rebalances;

use kafka_troupe::error::CatchUpError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Flush, ShutdownOutcome};

use crate::harness::*;

/// The kinds of group in which a job can run.
fn job_groups() -> impl Iterator<Item = Group> {
    groups().filter(|kind| *kind != Group::Share)
}

async fn spawn(cluster: &TestCluster, id: &str, script: &Script) -> ConsumerHandle {
    let subscribed = topic().on_failure(retry(0)).handle(script.factory());
    builder(cluster, id, &[DAILY_COMMIT]).subscription(subscribed).spawn().await.unwrap()
}

async fn run_job(member: &ConsumerHandle) -> Result<ShutdownOutcome, CatchUpError> {
    // an application may run its job in a task
    let member = member.clone();
    let job = tokio::spawn(async move { member.run_to_end().await });
    timeout(secs(600), job).await.expect("the job has not ended").unwrap()
}

/// The manual's job for manual commits.
fn committing(member: &ConsumerHandle) -> kafka_troupe::Job {
    let committer = member.clone();

    member.job().within(secs(600)).commit_with(move || {
        let committer = committer.clone();
        async move { committer.commit().await?.all().map(drop) }
    })
}

/// Gives `orders` two partitions with this many records each, and an empty one.
fn backlog(cluster: &TestCluster, records: usize) {
    cluster.create_topic("orders", 3);
    (0..2).for_each(|partition| produce_to(cluster, partition, &vec!["old"; records]));
}

#[test]
fn a_job_ends_although_records_arrive_faster_than_it_handles_them() {
    in_each(job_groups(), async |cluster| {
        backlog(cluster, 10);
        let script = Script::always(Action::Sleep(secs(1)));
        let (member, writer) = (spawn(cluster, "a", &script).await, cluster.clone());
        actix::spawn(async move {
            loop {
                sleep(millis(300)).await;
                produce(&writer, &["new"]);
            }
        });
        assert!(run_job(&member).await.unwrap().is_complete());
        assert_eq!(script.done.all().iter().filter(|it| *it == "old").count(), 20);
        assert_eq!(member.health().await, Health::Ended);
        assert_eq!(committed(cluster, 1), member.config().has_group().then_some(10));
    });
}

#[test]
fn a_job_waits_for_the_partitions_of_a_dead_member() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("orders", 3);
        let script = Script::default();
        let (dead, member) = (spawn(cluster, "a", &script).await, spawn(cluster, "b", &script).await);
        settled(cluster, 2).await;
        cluster.kill(&dead).await;
        (0..3).for_each(|partition| produce_to(cluster, partition, &["a"]));
        run_job(&member).await.unwrap();
        assert_eq!([0, 1, 2].map(|it| committed(cluster, it)), [Some(1); 3]);
    });
}

#[test]
fn two_jobs_share_the_work_and_neither_ends_before_all_is_committed() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("orders", 2);
        (0..2).for_each(|partition| produce_to(cluster, partition, &["a"; 60]));
        let job = async |id, call| {
            let script = Script::always(Action::Sleep(call));
            run_job(&spawn(cluster, id, &script).await).await.unwrap();
            assert_eq!([0, 1].map(|it| committed(cluster, it)), [Some(60); 2]);
            script.done.count()
        };
        let (fast, slow) = tokio::join!(job("a", millis(300)), job("b", secs(1)));
        assert!(fast > 0 && slow > 0 && fast + slow == 120, "{fast} and {slow}");
    });
}

#[test]
fn a_job_beside_a_service_ends_once_the_service_has_committed() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("orders", 2);
        let (_service, _) = scripted(cluster, retry(0), &Script::default()).await;
        let member = spawn(cluster, "b", &Script::default()).await;
        settled(cluster, 2).await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["a"]));
        let outcomes =
            [member.partition_caught_up("orders", 0).await, member.partition_caught_up("orders", 1).await];
        assert!(matches!(
            outcomes,
            [Ok(()), Err(CatchUpError::NotOwned(_))] | [Err(CatchUpError::NotOwned(_)), Ok(())]
        ));
        run_job(&member).await.unwrap();
        assert_eq!([0, 1].map(|it| committed(cluster, it)), [Some(1); 2]);
    });
}

#[test]
fn an_offset_beyond_the_log_is_no_success_of_a_job() {
    run_in(Group::Cooperative, async |cluster| {
        produce(cluster, &["a", "b"]);
        group(cluster).commit("orders", 0, 100);
        cluster.fail_fetches("orders", 0, ErrorCode::NotLeaderOrFollower, 10);
        let script = Script::default();
        let error = run_job(&spawn(cluster, "a", &script).await).await.unwrap_err();
        assert_mentions(&error.to_string(), &["offset 100 is beyond the log's end 2"]);

        cluster.fail_fetches("orders", 0, ErrorCode::NotLeaderOrFollower, 10);
        let resetting = with_properties(cluster.clone(), &[EARLIEST]);
        run_job(&spawn(&resetting, "b", &script).await).await.unwrap();
        assert_eq!(script.done.all(), ["a", "b"]);
    });
}

#[test]
fn a_job_waits_for_an_open_transaction_and_names_it() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["old"]);
        transact(cluster, "k", "aborted");
        produce(cluster, &["new"]);
        let (seen, make) = recording();
        let member = start(cluster, &[("isolation.level", "read_committed")], topic().handle(make)).await;
        let producer = async {
            sleep(secs(30)).await;
            assert_mentions(&faults(&member).await, &["orders-0 has an open transaction at offset 1"]);
            assert_kinds(&member, &[FaultKind::OpenTransaction]).await;
            cluster.brokers().append_marker(&orders(0), false);
        };
        tokio::join!(run_job(&member), producer).0.unwrap();
        assert_eq!(seen.all(), ["old", "new"]);
    });
}

#[test]
fn a_job_ends_in_a_log_that_ends_in_a_marker_or_a_gap() {
    let test = async |cluster: &TestCluster| {
        backlog(cluster, 3);
        transact(cluster, "k", "last");
        cluster.brokers().append_marker(&orders(0), true);
        cluster.brokers().set_cleanup_policy("orders", "compact");
        cluster.brokers().clean(&orders(1), [1, 2]);
        let script = Script::default();
        assert!(run_job(&spawn(cluster, "a", &script).await).await.unwrap().is_complete());
        assert_eq!(script.done.count(), 5);
    };
    run_in(Group::Consumer, test);
    run_in(Group::None, test);
}

#[test]
fn a_job_ends_in_a_log_that_is_truncated_below_its_goal() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["a", "b", "c"]);
        let script = Script::default();
        let member = spawn(cluster, "a", &script).await;
        member.pause_topic("orders").await.unwrap();
        let election = async {
            sleep(secs(20)).await;
            cluster.brokers().truncate(&orders(0), 1);
            member.resume_topic("orders").await.unwrap();
        };
        tokio::join!(run_job(&member), election).0.unwrap();
        assert_eq!(script.done.all(), ["a"]);
    });
}

#[test]
fn a_stopped_partition_fails_the_job_once_the_others_are_finished() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["bad"]);
        backlog(cluster, 5);
        let script = Script::always(Action::Sleep(secs(1)));
        script.set("bad", Action::Fail);
        let member = spawn(cluster, "a", &script).await;
        let error = run_job(&member).await.unwrap_err();
        assert_mentions(&error.to_string(), &["orders-0 is stopped at offset 0", "bad is bad"]);
        assert_eq!((script.done.count(), member.health().await), (5, Health::Ended));
    });
}

#[test]
fn a_missing_topic_or_a_shutdown_is_no_success() {
    in_each(job_groups(), async |cluster| {
        let member = start(cluster, &[], Subscription::topic("order").handle(recording().1)).await;
        assert_eq!(run_job(&member).await, Err(CatchUpError::Missing("topic order".to_owned())));
        let member =
            start(cluster, &[], Subscription::topics(["orders", "order"]).handle(recording().1)).await;
        assert_eq!(run_job(&member).await, Err(CatchUpError::Missing("topic order".to_owned())));
        backlog(cluster, 30);
        let member = spawn(cluster, "b", &Script::always(Action::Sleep(secs(1)))).await;
        let stop = async {
            sleep(secs(10)).await;
            member.shutdown().await
        };
        assert!(matches!(tokio::join!(run_job(&member), stop).0, Err(CatchUpError::Ended(_))));
    });
}

#[test]
fn with_manual_commits_the_advice_of_the_refusal_works() {
    in_each(owning_groups(), async |cluster| {
        produce(cluster, &["a", "b"]);
        let member = start(cluster, &[NO_AUTO_COMMIT], topic().handle(recording().1)).await;
        assert_mentions(&run_job(&member).await.unwrap_err().to_string(), &["member.job().commit_with"]);

        committing(&member).run().await.unwrap();
        assert_eq!((committed(cluster, 0), member.health().await), (Some(2), Health::Ended));
    });
}

#[test]
fn a_job_waits_for_its_retries_and_its_slow_output() {
    for once in ["false", "true"] {
        in_each(one_of(protocols(), Group::Consumer), async |cluster| {
            ["out", "soon", "later"].into_iter().for_each(|topic| cluster.create_topic(topic, 1));
            produce(cluster, &["a", "b"]);
            cluster.brokers().set_script(|it| {
                if it.api == ApiKey::Produce.code() { Fate::ApplyLate(secs(2)) } else { Fate::Respond }
            });
            let builder = builder(cluster, "a", &[("troupe.exactly.once", once)]);
            let (output, policy) =
                (builder.output(), retry(0).retry_topics([("soon", secs(20)), ("later", secs(60))]));
            let subscribed = topic().on_failure(policy).handle_async(async move |record| {
                anyhow::ensure!(record.topic() == "later" || record.text() == "b");
                Ok(output.emit(&record, Outgoing::to("out").value("done"))?)
            });
            run_job(&builder.subscription(subscribed).spawn().await.unwrap()).await.unwrap();
            assert_eq!(cluster.records("out").len(), 2, "{once}");
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_job_waits_for_its_retries_and_its_slow_output_in_more_groups() {
    in_more_groups(a_job_waits_for_its_retries_and_its_slow_output);
}

#[test]
fn a_job_outlasts_failing_commits() {
    run_in(Group::Consumer, async |cluster| {
        let member = spawn(cluster, "a", &Script::default()).await;
        settled(cluster, 1).await;
        cluster.brokers().refuse_offsets(ErrorCode::CoordinatorLoadInProgress.code(), secs(100));
        produce(cluster, &["a"]);
        run_job(&member).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn a_job_ends_its_pulled_stream_and_includes_added_members() {
    in_each(job_groups(), async |cluster| {
        cluster.create_topic("other", 1);
        (0..9).for_each(|_| _ = cluster.produce("other", "x"));
        produce(cluster, &["a", "b"]);
        let (member, stream) = pull(cluster, &[]).await;
        let script = Script::always(Action::Sleep(secs(2)));
        member
            .subscribe()
            .subscription(Subscription::topic("other").handle(script.factory()))
            .start()
            .await
            .unwrap();
        let (outcome, pulled) = tokio::join!(run_job(&member), stream.count());
        assert_eq!((outcome.unwrap().is_complete(), pulled, script.done.count()), (true, 2, 9));
    });
}

/// Defers each record, and flushes only at the release of its partition.
struct Deferring {
    claim: kafka_troupe::PartitionClaim,
    can_flush: bool,
}

impl Actor for Deferring {
    type Context = Context<Self>;
}

impl Handler<Record> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let _ = self.claim.defer(&record);
        Ok(())
    }
}

impl Handler<Flush> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        if self.can_flush { Ok(()) } else { Err("the disk is full".into()) }
    }
}

async fn deferring(cluster: &TestCluster, id: &str, can_flush: bool) -> ConsumerHandle {
    let actors = topic()
        .flush_after(secs(86_400))
        .handle_partitions(async move |claim| anyhow::Ok(Deferring { claim, can_flush }));
    builder(cluster, id, &[]).subscription(actors).spawn().await.unwrap()
}

#[test]
fn jobs_with_deferred_records_flush_them_and_do_not_wait_for_each_other_for_ever() {
    in_each(one_of(owning_groups(), Group::Cooperative), async |cluster| {
        cluster.create_topic("orders", 2);
        let members = [deferring(cluster, "a", true).await, deferring(cluster, "b", true).await];
        settled(cluster, 2).await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["a"]));
        tokio::try_join!(run_job(&members[0]), run_job(&members[1])).unwrap();
        assert_eq!([0, 1].map(|it| committed(cluster, it)), [Some(1); 2]);
    });
}

#[test]
#[ignore = "long run: more groups"]
fn jobs_with_deferred_records_flush_them_and_do_not_wait_for_each_other_for_ever_in_more_groups() {
    in_more_groups(jobs_with_deferred_records_flush_them_and_do_not_wait_for_each_other_for_ever);
}

#[test]
fn a_failed_last_flush_fails_the_job() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["a"]);
        let outcome = run_job(&deferring(cluster, "a", false).await).await;
        assert!(matches!(outcome, Err(CatchUpError::NotCommitted(_))), "{outcome:?}");
    });
}

#[test]
fn one_partition_catches_up_before_another() {
    in_each(job_groups(), async |cluster| {
        backlog(cluster, 2);
        produce(cluster, &["waits"]);
        let script = Script::on("waits", Action::FailTransiently);
        let member = spawn(cluster, "a", &script).await;
        timeout(PATIENCE, member.partition_caught_up("orders", 1)).await.unwrap().unwrap();
        assert!(timeout(secs(40), member.partition_caught_up("orders", 0)).await.is_err());
        assert_eq!(member.partition_caught_up("orders", 9).await, Err(CatchUpError::NotOwned(orders(9))));
        script.set("waits", Action::Succeed);
        member.caught_up().await.unwrap();
        assert_eq!(script.done.count(), 5);
    });
}
