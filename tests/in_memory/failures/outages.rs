//! Permanent and transient errors, timeouts, and the recovery of a subscription without a policy.

use anyhow::{Context as _, anyhow, bail};
use kafka_troupe::MarkError as _;
use kafka_troupe::error::MarkedError;

use crate::handlers::{AtOnce, Atomically};
use crate::harness::*;

fn both_drivers(test: impl AsyncFn(&TestCluster, Subscription)) {
    for in_flight in [InFlight::one(), InFlight::by_key(4)] {
        run(async |cluster| test(cluster, topic().in_flight(in_flight)).await);
    }
}

#[derive(Debug, thiserror::Error)]
enum Own {
    #[error(transparent)]
    Hidden(MarkedError),
    #[error("storing")]
    Caused(#[source] MarkedError),
}

#[test]
fn a_mark_survives_wrapping_and_keeps_the_named_record() {
    type Wrap = fn(&Record) -> HandlerError;
    let wraps: [(Wrap, &str); 6] = [
        (|it| HandlerError::at(it, HandlerError::permanent("bad")), "bad"),
        (|it| HandlerError::permanent(HandlerError::at(it, "bad")), "bad"),
        (|it| HandlerError::at(it, anyhow::Error::from(MarkedError::permanent("bad"))), "bad"),
        (|it| HandlerError::at(it, Err::<(), _>("bad").permanent().context("a").unwrap_err()), "a: bad"),
        (|it| HandlerError::at(it, Own::Hidden(MarkedError::permanent("bad"))), "bad"),
        (|it| HandlerError::at(it, Own::Caused(MarkedError::permanent("bad"))), "storing: bad"),
    ];
    for (wrap, why) in wraps {
        run(async |cluster| {
            produce_batch(cluster, &["0", "bad", "2"]);
            let topic = topic().on_failure(retry(5).then(Then::Skip));
            let subscribed = topic.handle_batches_async(10, async move |batch| {
                batch.records().find(|it| it.text() == "bad").map_or(Ok(()), |it| Err(wrap(&it)))
            });
            let handle = start(cluster, &[], subscribed).await;
            sleep(secs(5)).await;
            assert_eq!(skipped(&handle).await, (1, 1, 1));
            let last = status(&handle).await.streams.remove(0).last_skipped.unwrap();
            assert_eq!(last.why, format!("orders-0 at offset 1: {why}"));
            assert_eq!(shut_down(cluster, &handle).await, Some(3));
        });
    }
}

/// Holds a marked error without naming it as its source.
#[derive(Debug, thiserror::Error)]
#[error("storing: {0}")]
struct Quoting(HandlerError);

#[test]
fn each_natural_way_to_write_a_marked_error_keeps_its_mark() {
    type Fail = fn() -> anyhow::Result<()>;
    let transient: [Fail; 11] = [
        || bail!(HandlerError::transient("full")),
        || Err(anyhow!(HandlerError::transient("full"))),
        || Err(anyhow!(HandlerError::transient("full"))).context("storing"),
        || Err(anyhow!(HandlerError::from(anyhow!(MarkedError::transient("full")).context("storing")))),
        || Err(anyhow::Error::msg(MarkedError::transient("full"))),
        || None.context(HandlerError::transient("full")),
        || Err(std::fmt::Error).context(MarkedError::transient("full")),
        || Err(Quoting(HandlerError::transient("full")))?,
        || Err(anyhow!("full").transient())?,
        || bail!("full".transient()),
        || bail!(HandlerError::transient(HandlerError::permanent("full"))),
    ];
    let permanent: [Fail; 3] = [
        || bail!(HandlerError::permanent("bad")),
        || Err(anyhow!("bad").permanent().into()),
        || bail!(HandlerError::permanent(anyhow!(HandlerError::transient("bad")))),
    ];
    let unmarked: [Fail; 1] = [|| bail!("{}", HandlerError::permanent("bad"))];

    for (fails, skipped_after) in [(&transient[..], None), (&permanent, Some(1)), (&unmarked, Some(3))] {
        for (index, &fail) in fails.iter().enumerate() {
            run(async |cluster| {
                produce(cluster, &["a"]);
                let subscribed =
                    topic().on_failure(retry(2).then(Then::Skip)).handle_async(async move |_| fail());
                let member = start(cluster, &[], subscribed).await;
                sleep(secs(5)).await;

                let skipped = status(&member).await.streams.remove(0).last_skipped;
                assert_eq!(skipped.map(|record| record.attempts), skipped_after, "error {index}");
            });
        }
    }
}

#[test]
fn transient_errors_show_in_health_and_use_up_no_retries() {
    both_drivers(async |cluster, topic| {
        cluster.create_topic("orders", 2);
        let script = Script::on("a", Action::FailTransiently);
        script.set("panic", Action::Panic);
        produce(cluster, &["a"]);
        let subscribed = topic.on_failure(retry(2).then(Then::Skip)).handle(script.factory());
        let handle = start(cluster, &[], subscribed).await;
        sleep(secs(20)).await;
        // the handler restarts of another partition change nothing
        produce_to(cluster, 1, &["panic"]);
        sleep(secs(20)).await;
        let health = format!("{:?}", handle.health().await);
        assert_mentions(&health, &["orders-0 is still retrying offset 0", "a must wait"]);
        assert_eq!(skipped(&handle).await, (1, 0, 3));
        script.set("a", Action::Fail);
        script.seen.unread();
        assert_eq!(script.seen.settled().await, ["a"; 3]);
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    });
}

#[test]
fn the_backoff_of_a_transient_error_grows_to_its_limit() {
    both_drivers(async |cluster, topic| {
        produce(cluster, &["a"]);
        let (calls, sink) = Recorder::pair();
        let topic = topic.on_failure(FailurePolicy::retry(0).backoff(secs(1), secs(4)));
        let subscribed = topic.handle_async(async move |_| {
            sink.push(Instant::now());
            Err(HandlerError::transient("an outage"))
        });
        let _handle = start(cluster, &[], subscribed).await;
        let delays: Vec<_> = calls.take(5).await.windows(2).map(|it| (it[1] - it[0]).as_secs()).collect();
        assert_eq!(delays, [1, 2, 4, 4]);
    });
}

#[test]
fn a_permanent_error_is_not_retried_although_its_actor_stops() {
    both_drivers(async |cluster, topic| {
        cluster.create_topic("dead", 1);
        produce(cluster, &["bad"]);
        let (calls, sink) = Recorder::pair();
        let stops = sync(move |record: Record, ctx| {
            sink.push(record.offset());
            ctx.stop();
            Err(HandlerError::permanent("bad"))
        });
        let policy = FailurePolicy::retry_forever().then(Then::DeadLetter("dead".into()));
        let handle = start(cluster, &[], topic.on_failure(policy).handle(stops)).await;
        sleep(secs(5)).await;
        assert_eq!((calls.all(), shut_down(cluster, &handle).await), (vec![0], Some(1)));
        assert!(!cluster.records("dead").is_empty());
    });
}

#[test]
fn a_timeout_drops_the_call_and_counts_as_an_attempt() {
    let check = async |cluster: &TestCluster, topic: Subscription, batches: bool| {
        produce(cluster, &["hangs"]);
        let (lock, (seen, sink)) = (tokio::sync::Mutex::new(()), Recorder::pair());
        let hang = async move || {
            let _alone = lock.try_lock().expect("the previous call was dropped");
            sink.push(Instant::now());
            std::future::pending::<HandlerResult>().await
        };
        let topic = topic.timeout(secs(2)).on_failure(retry(1).then(Then::Skip));
        let subscribed = match batches {
            true => topic.handle_batches_async(10, async move |_| hang().await),
            false => topic.handle_async(async move |_| hang().await),
        };
        let handle = start(cluster, &[], subscribed).await;
        let [first, second] = seen.settled().await.try_into().unwrap();
        assert!((millis(2100)..millis(2110)).contains(&(second - first)), "{:?}", second - first);
        let last = status(&handle).await.streams.remove(0).last_skipped.unwrap();
        assert_eq!((last.attempts, &*last.why), (2, "the handler timed out after 2s"));
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    };
    both_drivers(async |cluster, topic| check(cluster, topic, false).await);
    run(async |cluster| check(cluster, topic(), true).await);
}

#[test]
fn a_timeout_ends_a_call_that_always_yields_without_budget() {
    both_drivers(async |cluster, topic| {
        produce(cluster, &["busy"]);
        let topic = topic.timeout(secs(2)).on_failure(retry(0).then(Then::Skip));
        let busy = topic.handle_async(async |_| {
            for _ in 0..50 {
                // a busy runtime does not advance the paused clock by itself
                actix::spawn(tokio::time::advance(millis(100)));
                for _ in 0..256 {
                    tokio::task::coop::consume_budget().await;
                }
            }
            HandlerResult::Ok(())
        });
        let handle = start(cluster, &[], busy).await;
        group(cluster).until_handled("orders").await;
        assert_eq!(skipped(&handle).await, (1, 0, 1));
    });
}

#[test]
fn a_timeout_that_cannot_work_is_refused() {
    run(async |cluster| {
        let (timed, script) = (|| topic().timeout(secs(1)), Script::default());
        for (subscribed, fix) in [
            (topic().timeout(Duration::ZERO).handle(script.factory()), "set a positive timeout"),
            (timed().send_to(script.clone().start().recipient()), "attach_to"),
            (timed().handle(|| Atomically(Recorder::default(), false)), "ResponseActFuture"),
            (timed().handle_batches(2, || AtOnce(Recorder::default(), false)), "ResponseActFuture"),
        ] {
            let error = builder(cluster, "a", &[]).subscription(subscribed).start().await.unwrap_err();
            assert_mentions(&error.to_string(), &["topic orders", fix]);
        }
    });
}

#[test]
fn without_a_policy_a_stopped_partition_is_retried_until_it_recovers() {
    for action in [Action::Fail, Action::Panic, Action::Block] {
        both_drivers(async |cluster, topic| {
            let ((log, _guard), script) = (Log::begin(), Script::on("bad", action));
            produce(cluster, &["0", "bad"]);
            let handle = start(cluster, &[], topic.timeout(millis(50)).handle(script.factory())).await;
            script.seen.take(12).await;
            sleep(millis(500)).await;
            let first = halted(&handle).await;
            assert_eq!((&*first.reason, first.offset, first.attempts), ("failed", 1, 11));
            for _ in 0..100 {
                sleep(millis(250)).await;
                let now = status(&handle).await;
                assert_eq!((now.halted[0].since_ms, now.retried.len()), (first.since_ms, 0));
            }
            assert_eq!(script.seen.unread(), ["bad"; 2]);
            assert_mentions(&format!("{:?}", handle.health().await), &["orders-0 is stopped at offset 1"]);
            assert_eq!(log.lines().filter(|it| it.contains("the partition is stopped")).count(), 1);
            script.set("bad", Action::Succeed);
            produce(cluster, &["2"]);
            assert_eq!(script.done.settled().await.len(), 3);
            assert_eq!(handle.health().await, Health::Healthy);
            assert_eq!(shut_down(cluster, &handle).await, Some(3));
        });
    }
}

#[test]
fn without_a_policy_resume_and_seek_act_at_once() {
    both_drivers(async |cluster, topic| {
        let script = Script::on("bad", Action::Fail);
        produce(cluster, &["bad"]);
        let handle = start(cluster, &[], topic.handle(script.factory())).await;
        script.seen.take(11).await;
        sleep(secs(1)).await;
        handle.resume([orders(0)]).await.unwrap();
        timeout(secs(3), script.seen.next()).await.expect("the backoff has ended");
        script.seen.take(9).await;
        assert_eq!(status(&handle).await.halted, [], "the record has all its retries again");
        script.seen.next().await;
        sleep(secs(1)).await;
        assert_eq!(halted(&handle).await.offset, 0);
        handle.seek("orders", 0, 1).await.unwrap();
        assert_eq!(status(&handle).await.halted, []);
        produce(cluster, &["1"]);
        assert_eq!(script.seen.settled().await, ["1"]);
        handle.shutdown().await;
    });
}

#[test]
fn an_explicit_stop_a_permanent_error_and_a_decode_error_leave_the_partition_stopped() {
    run(async |cluster| {
        produce(cluster, &["bad"]);
        let (calls, sink) = Recorder::pair();
        let fail = move |error: fn(&'static str) -> HandlerError| {
            let sink = sink.clone();
            async move |_: Record| {
                sink.push(());
                Err::<(), _>(error("bad"))
            }
        };
        let stopping = FailurePolicy::default().then(Then::StopPartition);
        let json = kafka_troupe::decoder::Json::<u32>::new();
        for (subscribed, attempts, called) in [
            (topic().on_failure(stopping).handle_async(fail(HandlerError::from)), 11, 11),
            (topic().handle_async(fail(HandlerError::permanent)), 1, 1),
            (topic().decoder(json).handle_async(async |_| anyhow::Ok(())), 1, 0),
        ] {
            let handle = start(cluster, &[], subscribed).await;
            sleep(secs(70)).await;
            assert_eq!((halted(&handle).await.attempts, calls.unread().len()), (attempts, called));
            handle.shutdown().await;
        }
    });
}

#[test]
fn a_policy_recovers_from_an_outage_that_outlasts_its_retries_unless_it_says_to_stop() {
    let stopping = FailurePolicy::default().then(Then::StopPartition);
    for (policy, handled) in [
        (FailurePolicy::default(), &["orders"][..]),
        (FailurePolicy::retry(1).undecodable(Then::Skip), &["orders"]),
        (FailurePolicy::default().retry_topics([("retries", secs(1))]), &["retries"]),
        (stopping.clone().keep_retrying(), &["orders"]),
        (stopping, &[]),
    ] {
        run(async |cluster| {
            cluster.create_topic("retries", 1);
            produce(cluster, &["x"]);
            let ((seen, sink), began) = (Recorder::pair(), Instant::now());
            let subscribed = topic().on_failure(policy).handle_async(async move |record| {
                anyhow::ensure!(began.elapsed() > secs(120), "the database is down");
                sink.push(record.topic().to_owned());
                Ok(())
            });
            let member = start(cluster, &[], subscribed).await;
            sleep(secs(119)).await;
            assert!(!member.health().await.is_ready());
            assert_eq!(seen.settled().await, handled);
        });
    }
}
