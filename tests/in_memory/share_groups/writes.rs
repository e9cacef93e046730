//! A record is accepted only once its output or its letter is stored.

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;

use super::*;

async fn copying(cluster: &TestCluster, policy: FailurePolicy) -> (ConsumerHandle, Output, Recorder<Record>) {
    let (builder, (seen, sink)) = (builder(cluster, "a", &[]), Recorder::pair());
    let (out, own) = (builder.output(), builder.output());
    let subscribed = window(2).on_failure(policy).handle_async(async move |record| {
        sink.push(record.clone());
        own.emit(&record, Outgoing::to(OUT).value(record.value()))?;
        anyhow::ensure!(!record.text().starts_with("bad"), "bad");
        Ok(())
    });
    (builder.subscription(subscribed).start().await.unwrap(), out, seen)
}

fn output(cluster: &TestCluster) -> Vec<String> {
    cluster.records(OUT).iter().map(kafka_troupe::testkit::StoredRecord::text).collect()
}

#[test]
fn the_lock_outlasts_any_outage_of_the_output_or_the_letters() {
    for (topic, value) in [(OUT, "a"), (DEAD, "bad")] {
        for error in [ErrorCode::NotEnoughReplicas, ErrorCode::TopicAuthorizationFailed] {
            run(async |cluster| {
                cluster.brokers().refuse_produce(topic, Some(error));
                produce_batch(cluster, &[value; 10]);
                let (handle, _, seen) = copying(cluster, to_dead(0).give_up_at_once()).await;
                sleep(secs(150)).await;
                assert_mentions(&faults(&handle).await, &["has waited at offset", topic]);
                let kind = if topic == DEAD { FaultKind::LetterUnstored } else { FaultKind::OutputUnstored };
                assert_kinds(&handle, &[kind]).await;
                assert!(
                    records(cluster).iter().all(|it| it.0 != Accepted) && locked(cluster) < 4,
                    "{topic}, {error}"
                );
                cluster.brokers().refuse_produce(topic, None);
                assert_eq!(settled(cluster).await, vec![(Accepted, 1); 10], "{topic}, {error}");
                assert_eq!((seen.count(), cluster.records(topic).len()), (10, 10), "{topic}, {error}");
                recovers(&handle).await;
            });
        }
    }
}

#[test]
fn only_a_running_call_that_succeeds_has_output() {
    run(async |cluster| {
        produce_batch(cluster, &["bad", "a"]);
        let (_, out, seen) = copying(cluster, to_dead(2)).await;
        settled(cluster).await;
        for record in seen.all() {
            let error = out.emit(&record, Outgoing::to(OUT).value("late")).unwrap_err();
            assert_mentions(&error.to_string(), &["the call that received the input has ended"]);
        }
        assert_eq!((seen.count(), output(cluster)), (4, vec!["a".to_owned()]));
    });
}

#[test]
fn rejected_output_follows_the_policy() {
    for (then, state) in
        [(Then::Skip, Rejected), (Then::DeadLetter(DEAD.into()), Accepted), (Then::StopPartition, Rejected)]
    {
        run(async |cluster| {
            cluster.brokers().set_max_message_bytes(OUT, 500);
            produce_batch(cluster, &[&"x".repeat(1_000), "b"]);
            let (handle, ..) = copying(cluster, retry(0).rejected_output(then.clone())).await;
            if then == Then::StopPartition {
                assert_mentions(&faults(&handle).await, &["max.message.bytes", "skip(\"orders\", 0, 0)"]);
                assert_kinds(&handle, &[FaultKind::OutputRejected]).await;
                handle.skip("orders", 0, 0).await.unwrap();
            }
            assert_eq!(settled(cluster).await, [(state.clone(), 1), (Accepted, 1)], "{then:?}");
            assert_eq!(
                (letters(cluster).len(), output(cluster).concat()),
                ((state == Accepted).into(), "b".to_owned())
            );
        });
    }
}

#[test]
fn a_rejected_letter_follows_the_policy() {
    run(async |cluster| {
        cluster.brokers().set_max_message_bytes(DEAD, 10);
        produce(cluster, &["bad"]);
        copying(cluster, to_dead(0).rejected_output(Then::Skip)).await;
        assert_eq!(settled(cluster).await, [(Rejected, 1)]);
    });
}

#[test]
fn a_shutdown_waits_for_output_and_releases_a_record_whose_output_is_not_stored() {
    for (outage, state) in [(secs(5), Accepted), (secs(60), Available)] {
        run(async |cluster| {
            cluster.brokers().refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas));
            produce(cluster, &["a"]);
            let (handle, _, seen) = copying(cluster, retry(0)).await;
            seen.next().await;
            let (outcome, ()) = tokio::join!(handle.shutdown(), async {
                sleep(outage).await;
                cluster.brokers().refuse_produce(OUT, None);
            });
            assert_eq!(outcome.is_complete(), state == Accepted, "{outcome:?}");
            assert_eq!(records(cluster), [(state, 1)]);
        });
    }
}
