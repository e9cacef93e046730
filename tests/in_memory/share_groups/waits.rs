//! What ends each wait of a member. A job on its last delivery runs alone, and a call is stuck after 30 s.

use std::sync::atomic::AtomicUsize;

use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::testkit::ScriptedRequest;

use super::*;

/// Appends these jobs, and uses up all but the last of their two deliveries.
async fn produce_last_deliveries(cluster: &TestCluster, jobs: &[&str]) {
    cluster.brokers().set_group_config("g", &[(LIMIT, "2")]);
    produce_redelivered(cluster, jobs, 1).await;
}

/// Appends these jobs, and uses up so many of their deliveries.
async fn produce_redelivered(cluster: &TestCluster, jobs: &[&str], deliveries: usize) {
    produce_batch(cluster, jobs);

    for delivery in 0..deliveries {
        let script = Script::always(Action::Block);
        let member = builder(cluster, &format!("earlier{delivery}"), &[]);
        let member = member.subscription(window(8).handle(script.factory())).start().await.unwrap();

        script.seen.reaches(jobs.len()).await;
        cluster.kill(&member).await;
    }
}

/// Starts a member with eight places whose `subscription` finds the last deliveries `jobs`, and ten ordinary jobs behind
/// them. Returns when the first job has begun.
async fn behind_last_deliveries(
    cluster: &TestCluster,
    jobs: &[&str],
    subscription: Subscription,
    script: &Script,
) -> ConsumerHandle {
    produce_last_deliveries(cluster, jobs).await;
    produce_batch(cluster, &["new"; 10]);

    let subscription = subscription.in_flight(InFlight::window(8));
    let handle = start(cluster, &[], subscription.handle(script.factory())).await;
    script.seen.reaches(1).await;
    handle
}

fn calls_with(script: &Script, value: &str) -> usize {
    script.seen.all().iter().filter(|job| *job == value).count()
}

#[test]
fn ordinary_jobs_wait_for_a_last_delivery_until_its_timeout_or_until_it_is_stuck() {
    for (timeout, limit) in [(None, 30), (Some(5), 5), (Some(100), 100)] {
        run(async |cluster| {
            let mut jobs = topic().on_failure(to_dead(3).backoff(secs(50), secs(50)));
            if let Some(timeout) = timeout {
                jobs = jobs.timeout(secs(timeout));
            }
            let script = Script::on("last", Action::Block);
            behind_last_deliveries(cluster, &["last"], jobs, &script).await;

            sleep(secs(limit - 1)).await;
            assert_eq!((locked(cluster), script.done.count()), (1, 0), "{timeout:?}");

            sleep(secs(2)).await;
            assert_eq!((locked(cluster), script.done.count()), (1, 10), "{timeout:?}");
        });
    }
}

#[test]
fn ordinary_jobs_wait_for_the_limited_retries_of_a_last_delivery_that_fails_in_time() {
    run(async |cluster| {
        let jobs = topic().timeout(secs(5)).on_failure(to_dead(2).backoff(secs(50), secs(50)));
        let script = Script::on("last", Action::Fail);
        behind_last_deliveries(cluster, &["last"], jobs, &script).await;

        sleep(secs(90)).await;
        assert_eq!((locked(cluster), script.done.count()), (1, 0));
        script.done.reaches(10).await;
    });
}

#[test]
fn a_call_is_taken_for_hung_only_after_ten_minutes_if_that_report_is_turned_off() {
    run(async |cluster| {
        produce_last_deliveries(cluster, &["slow", "second"]).await;

        let script = Script::on("slow", Action::Block);
        start(cluster, &[("troupe.handler.stuck.ms", "0")], window(8).handle(script.factory())).await;
        sleep(secs(590)).await;
        assert_eq!(locked(cluster), 1);
        sleep(secs(30)).await;
        assert_eq!(locked(cluster), 2);
    });
}

#[test]
fn a_hung_ordinary_job_delays_only_the_first_of_many_last_deliveries() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        cluster.brokers().set_group_config("g", &[(LIMIT, "2")]);
        produce_batch(cluster, &["last"; 8]);

        let holder = Script::always(Action::Block);
        let first = builder(cluster, "first", &[]).subscription(window(8).handle(holder.factory()));
        let first = first.start().await.unwrap();
        holder.seen.reaches(8).await;

        produce_to(cluster, 1, &["hung"]);
        let script = Script::on("hung", Action::Block);
        start(cluster, &[], window(8).handle(script.factory())).await;
        first.pause([orders(0), orders(1)]).await.unwrap();
        script.seen.reaches(1).await;

        // the ordinary jobs come between the last deliveries
        cluster.kill(&first).await;
        sleep(secs(50)).await;
        produce_to(cluster, 1, &["new"; 100]);
        sleep(secs(40)).await;
        assert_eq!((calls_with(&script, "last"), calls_with(&script, "new")), (8, 100));
    });
}

#[test]
fn a_skip_that_leaves_no_free_place_leaves_the_waiting_jobs_to_other_members() {
    run(async |cluster| {
        produce_instant(cluster, 0, 100);
        produce_batch(cluster, &["failing", "hung", "hung", "behind", "behind"]);

        let script = Script::on("hung", Action::Block);
        script.set("failing", Action::FailTransiently);
        let handle = start(cluster, &[], window(2).send_to(script.clone().start().recipient())).await;
        sleep(secs(40)).await;
        assert_eq!(locked(cluster), 5);

        let other = Script::default();
        builder(cluster, "b", &[]).subscription(topic().handle(other.factory())).start().await.unwrap();
        handle.skip("orders", 0, 101).await.unwrap();
        other.done.reaches(3).await;

        // the member fetches again when the call has ended
        script.unblock();
        let done = script.done.count();
        sleep(secs(1)).await;
        produce_instant(cluster, 0, 1_000);
        script.done.reaches(done + 2).await;
    });
}

#[test]
fn giving_up_a_hung_last_delivery_ends_its_isolation_at_once() {
    for jobs in [&["hung"][..], &["hung", "second"]] {
        run(async |cluster| {
            let script = Script::on("hung", Action::Block);
            let handle = behind_last_deliveries(cluster, jobs, topic().timeout(secs(9_000)), &script).await;

            sleep(secs(60)).await;
            assert_eq!(script.done.count(), 0);
            handle.skip("orders", 0, 0).await.unwrap();

            sleep(secs(2)).await;
            assert_eq!(script.done.count(), 9 + jobs.len());
            assert_eq!(settled(cluster).await[0], (Rejected, 2));
        });
    }
}

#[test]
fn a_second_last_delivery_waits_until_the_first_is_given_up_and_ordinary_jobs_pass_both() {
    run(async |cluster| {
        let script = Script::on("hung", Action::Block);
        produce_last_deliveries(cluster, &["hung", "second"]).await;
        produce_batch(cluster, &["new"; 10]);
        let handle = start(cluster, &[], window(2).handle(script.factory())).await;
        script.seen.reaches(1).await;

        // the fetch at 30 s has brought another last delivery, so the next waits twice as long
        sleep(secs(89)).await;
        assert_eq!((locked(cluster), script.done.count()), (2, 0));
        sleep(secs(2)).await;
        assert_eq!(script.done.count(), 10);

        sleep(secs(600)).await;
        assert_eq!(calls_with(&script, "second"), 0);

        handle.skip("orders", 0, 0).await.unwrap();
        sleep(secs(2)).await;
        assert_eq!(records(cluster)[..2], [(Rejected, 2), (Accepted, 2)]);
    });
}

#[test]
fn ordinary_jobs_are_reached_behind_many_isolated_ones_that_can_afford_a_crash() {
    let (log, _guard) = Log::begin();

    for (timeout, limit) in [(None, 210), (Some(15), 15)] {
        run(async |cluster| {
            let mut jobs = window(8).on_failure(to_dead(3).backoff(secs(500), secs(500)));
            if let Some(timeout) = timeout {
                jobs = jobs.timeout(secs(timeout));
            }

            produce_redelivered(cluster, &[&["hung"][..], &["neighbour"; 7]].concat(), 3).await;
            produce_batch(cluster, &["new"; 10]);

            let script = Script::on("hung", Action::Block);
            start(cluster, &[], jobs.handle(script.factory())).await;
            script.seen.reaches(1).await;

            sleep(secs(limit + 3)).await;
            assert_eq!(
                (calls_with(&script, "new"), calls_with(&script, "neighbour")),
                (10, 0),
                "{timeout:?}"
            );
        });
    }
    assert_mentions(&log.warnings().concat(), &["wait for this one, which may hang", "waiting_partition"]);
}

#[test]
fn each_last_delivery_that_waits_for_a_hung_one_doubles_the_time_until_the_next_fetch() {
    run(async |cluster| {
        let jobs = topic().timeout(secs(10)).on_failure(to_dead(3).backoff(secs(500), secs(500)));
        let last_deliveries = [&["hung"][..], &["neighbour"; 7]].concat();
        behind_last_deliveries(cluster, &last_deliveries, jobs, &Script::on("hung", Action::Block)).await;

        // the fetches are at 10, 30, 70 and 150 s
        sleep(secs(140)).await;
        assert_eq!(locked(cluster), 4);
    });
}

#[test]
fn a_transient_failure_in_time_gives_the_retry_of_a_last_delivery_its_own_time() {
    run(async |cluster| {
        produce_last_deliveries(cluster, &["failing", "neighbour"]).await;

        let jobs = window(8).timeout(secs(3)).handle_async(async |job| {
            sleep(secs(2)).await;
            if job.text() == "failing" { Err(HandlerError::transient("an outage")) } else { Ok(()) }
        });
        start(cluster, &[], jobs).await;
        until_promptly("the first job", || locked(cluster) == 1).await;

        sleep(secs(25)).await;
        assert_eq!(locked(cluster), 1);
        until("the neighbour", || records(cluster)[1] == (Accepted, 2)).await;
    });
}

#[test]
fn a_last_delivery_that_times_out_without_end_takes_turns_with_the_next() {
    run(async |cluster| {
        produce_last_deliveries(cluster, &["hung", "second"]).await;

        // each running call has a reference
        let counter = Arc::new(());
        let running = Arc::downgrade(&counter);
        let most = Arc::new(AtomicUsize::new(0));

        let most_seen = Arc::clone(&most);
        let jobs = window(8).timeout(secs(15)).on_failure(to_dead(0).transient_timeouts());
        let jobs = jobs.handle_async(async move |job| {
            let _call = running.upgrade();
            most_seen.fetch_max(running.strong_count() - 1, SeqCst);

            sleep(secs(if job.text() == "hung" { 1_000 } else { 14 })).await;
            anyhow::Ok(())
        });
        start(cluster, &[], jobs).await;

        sleep(secs(120)).await;
        assert_eq!(records(cluster)[1], (Accepted, 2));
        assert_eq!((locked(cluster), most.load(SeqCst)), (1, 1));
    });
}

#[test]
fn a_hung_call_whose_lock_is_lost_does_not_keep_the_next_last_delivery_waiting() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        for partition in 0..2 {
            cluster.brokers().set_leader(&orders(partition), Some(partition));
        }

        let script = Script::on("hung", Action::Block);
        let handle = behind_last_deliveries(cluster, &["hung"], topic(), &script).await;
        script.done.reaches(10).await;

        // the new leader delivers the job again, and an operator cannot skip a call without a lock
        script.set("hung", Action::Succeed);
        cluster.brokers().set_leader(&orders(0), Some(1));

        assert_eq!(settled(cluster).await[0], (Accepted, 2));
        assert!(figures(&handle).await.lost > 0);
    });
}

#[test]
fn a_result_that_the_broker_cannot_store_holds_up_other_jobs_only_for_a_while() {
    run(async |cluster| {
        let script = Script::on("first", Action::Sleep(secs(1)));
        cluster.create_topic("orders", 2);
        produce_last_deliveries(cluster, &["first", "second"]).await;

        start(cluster, &[], window(8).handle(script.factory())).await;
        script.seen.reaches(1).await;
        cluster.brokers().fail_share_writes(Some(ErrorCode::CoordinatorNotAvailable));

        sleep(secs(25)).await;
        assert_eq!(script.done.all(), ["first"]);
        sleep(secs(10)).await;
        assert_eq!(script.done.all(), ["first", "second"]);

        cluster.brokers().fail_share_writes(None);
        assert_eq!(settled(cluster).await, vec![(Accepted, 2); 2]);
    });
}

#[test]
fn a_hung_last_delivery_holds_up_another_subscription_only_until_it_is_stuck() {
    run(async |cluster| {
        produce_last_deliveries(cluster, &["hung"]).await;
        let (hung, other) = (Script::always(Action::Block), Script::default());

        // a partition that has no leader yet is probed only later
        let out = TopicPartition::new(OUT, 0);
        cluster.brokers().set_leader(&out, None);
        cluster.brokers().append(&out, &["other"; 10]);

        let member = builder(cluster, "a", &[]).subscription(window(8).handle(hung.factory()));
        member.subscription(Subscription::topic(OUT).handle(other.factory())).start().await.unwrap();
        hung.seen.reaches(1).await;
        cluster.brokers().set_leader(&out, Some(0));

        sleep(secs(25)).await;
        assert_eq!(other.done.count(), 0);
        sleep(secs(10)).await;
        assert_eq!(other.done.count(), 10);
    });
}

#[test]
fn a_silent_broker_keeps_the_only_place_from_the_others_for_a_second() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        for partition in 0..2 {
            cluster.brokers().set_leader(&orders(partition), Some(partition));
        }

        let script = Script::default();
        start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(11)).await;

        let is_lost =
            |request: &ScriptedRequest| request.api == ApiKey::ShareFetch.code() && request.broker == 1;
        cluster
            .brokers()
            .set_script(move |request| if is_lost(request) { Fate::Ignore } else { Fate::Respond });
        sleep(millis(300)).await;

        produce(cluster, &["a"; 10]);
        sleep(secs(2)).await;
        assert_eq!(script.done.count(), 10);
    });
}

#[test]
fn calls_wait_while_unstored_output_fills_its_limit_and_continue_when_it_is_stored() {
    run(async |cluster| {
        produce_batch(cluster, &["a"; 2]);
        cluster.brokers().refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas));

        let member = builder(cluster, "a", &[("troupe.output.max.bytes", "1048576")]);
        let (output, (calls, sink)) = (member.output(), Recorder::pair());
        let copy = topic().streams(1).in_flight(InFlight::window(8)).handle_async(async move |job| {
            sink.push(job.offset());
            output.emit(&job, Outgoing::to(OUT).value(vec![0; 600_000]))
        });
        member.subscription(copy).start().await.unwrap();
        calls.reaches(2).await;

        sleep(secs(1)).await;
        produce_batch(cluster, &["a"; 6]);
        sleep(secs(60)).await;
        assert_eq!((calls.count(), locked(cluster)), (2, 8));

        cluster.brokers().refuse_produce(OUT, None);
        assert_eq!(settled(cluster).await, vec![(Accepted, 1); 8]);
    });
}

#[test]
fn a_skipped_call_that_cannot_be_cancelled_keeps_its_place_and_stays_reported_until_it_ends() {
    run(async |cluster| {
        let script = Script::on("hung", Action::Block);
        produce(cluster, &["hung", "next"]);
        let handle = start(cluster, &[], topic().send_to(script.clone().start().recipient())).await;

        faults(&handle).await;
        assert!(handle.skip("orders", 0, 0).await.unwrap().call_may_finish);
        sleep(secs(60)).await;
        assert_mentions(&faults(&handle).await, &["is stuck", "offset 0"]);
        assert_eq!(script.done.count(), 0);

        script.unblock();
        assert_eq!(settled(cluster).await, [(Rejected, 1), (Accepted, 1)]);
    });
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
