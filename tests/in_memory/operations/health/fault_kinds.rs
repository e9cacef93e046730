//! Faults have a kind, which no wording changes. The tests of each feature check the kinds of its own faults.

use kafka_troupe_proto::health::ACTOR_ENDED;

use crate::harness::*;
use crate::state::counter::Store;

/// The value of `troupe_faults` for one kind.
async fn gauge(member: &ConsumerHandle, kind: &str) -> String {
    let metrics = kafka_troupe::metrics::scrape([member]).await;
    let label = format!("kind=\"{kind}\"");
    let line = metrics.lines().find(|line| line.starts_with("troupe_faults{") && line.contains(&label));

    line.and_then(|line| line.rsplit(' ').next()).expect(kind).to_owned()
}

#[test]
fn a_stopped_record_is_a_fault_whose_fields_lead_to_the_skip_that_it_advises() {
    in_each(owning_groups(), async |cluster| {
        produce(cluster, &["good", "bad", "good"]);
        let (member, _) = scripted(cluster, retry(1), &Script::on("bad", Action::Fail)).await;
        sleep(secs(10)).await;

        let [fault] = member.status().await.unwrap().faults.try_into().unwrap();
        assert_eq!((fault.kind, fault.offset, fault.attempts), (FaultKind::RecordFailed, Some(1), 2));
        assert_eq!(fault.cause, "bad is bad");
        assert!(fault.since.is_some());
        assert_mentions(&fault.advice().unwrap(), &[r#"skip("orders", 0, 1)"#]);
        assert_eq!(member.health().await, Health::Failing { why: vec![fault.to_string()] });
        assert_eq!([gauge(&member, "record_failed").await, gauge(&member, "no_progress").await], ["1", "0"]);

        let partition = fault.partition.unwrap();
        member.skip(&partition.topic, partition.partition, fault.offset.unwrap()).await.unwrap();
        sleep(secs(1)).await;
        assert_eq!(member.status().await.unwrap().faults, []);
        assert_eq!(gauge(&member, "record_failed").await, "0");
    });
}

#[test]
fn an_error_that_repeats_the_sentence_of_another_fault_keeps_its_own_kind() {
    let policies =
        [(retry(0), FaultKind::RecordFailed), (FailurePolicy::retry_forever(), FaultKind::RecordRetried)];

    for (policy, kind) in policies {
        for error in [ACTOR_ENDED, "its output is not stored: no response yet"] {
            run(async |cluster| {
                produce(cluster, &["bad"]);
                let failing =
                    topic().on_failure(policy.clone()).handle_async(async move |_: Record| Err(error));
                let member = start(cluster, &[], failing).await;
                sleep(secs(60)).await;

                let [fault] = member.status().await.unwrap().faults.try_into().unwrap();
                assert_eq!((fault.kind, fault.cause.as_str()), (kind, error));
                assert_mentions(&fault.advice().unwrap(), &[r#"skip("orders", 0, 0)"#]);

                member.skip("orders", 0, 0).await.unwrap();
                assert_eq!(member.health().await, Health::Healthy);
            });
        }
    }
}

#[test]
fn an_error_that_names_another_partition_does_not_hide_that_one() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        cluster.create_topic("payments", 1);
        cluster.produce("payments", "bad");
        produce_to(cluster, 0, &["hung"]);

        let hanging = topic().handle(Script::always(Action::Block).factory());
        let failing = Subscription::topic("payments").on_failure(retry(0));
        let failing = failing.handle_async(async |_: Record| Err("no row of orders-1"));
        let member =
            builder(cluster, "a", &[]).subscription(hanging).subscription(failing).start().await.unwrap();

        sleep(secs(5)).await;
        produce_to(cluster, 1, &["waiting"]);
        sleep(secs(200)).await;

        assert_kinds(&member, &[FaultKind::RecordFailed, FaultKind::HandlerStuck, FaultKind::NoProgress])
            .await;
        assert_eq!(member.status().await.unwrap().faults[2].partition, Some(orders(1)));
    });
}

#[test]
fn the_other_partitions_of_a_stopped_stream_have_their_own_kind_and_advice() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let policy = retry(0).then(Then::StopStream);
        let (member, seen) = scripted(cluster, policy, &Script::on("bad", Action::Fail)).await;
        produce_to(cluster, 0, &["bad"]);
        assert_eq!(seen.next().await, "bad");
        sleep(secs(1)).await;

        assert_kinds(&member, &[FaultKind::RecordFailed, FaultKind::StreamStopped]).await;
        let advice = member.status().await.unwrap().faults[1].advice();
        assert_eq!(advice.as_deref(), Some("to continue, resume the partition"));
    });
}

#[test]
fn a_factory_or_a_flush_that_hangs_is_not_said_to_handle_a_record() {
    for (step, kind, words) in
        [("load 0", FaultKind::FactoryStuck, "factory"), ("flush", FaultKind::FlushStuck, "flush")]
    {
        run(async |cluster| {
            let store = Store::default();
            store.set(step, Action::Block);
            produce(cluster, &["x"]);
            let member = start(cluster, &[], store.subscribe(topic().flush_after(secs(2)))).await;
            sleep(secs(40)).await;

            assert_kinds(&member, &[kind]).await;
            let status = member.status().await.unwrap();
            let sentence = status.faults[0].to_string();
            assert!(sentence.contains(words) && !sentence.contains("handling offset"), "{sentence}");
            assert_eq!(status.stuck.len(), 1, "the metric of stuck handlers still covers it");

            store.set(step, Action::Succeed);
            store.unblocked.send_replace(true);
            sleep(secs(5)).await;
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn a_record_cannot_add_a_line_or_reverse_the_advice_in_health_or_in_the_log() {
    for kind in [Group::Cooperative, Group::Share] {
        run_in(kind, async |cluster| {
            let (log, _logging) = Log::begin();
            let (member, _) = scripted(cluster, retry(0), &Script::always(Action::Fail)).await;
            sleep(secs(10)).await;
            produce(cluster, &["a\u{202e}\n\u{1b}b"]);
            sleep(secs(10)).await;

            let health = faults(&member).await;
            for text in [health, log.warnings().concat()] {
                assert!(
                    text.contains(r"a\u{202e}\n\u{1b}b is bad") && !text.contains(['\u{202e}', '\u{1b}']),
                    "{text:?}"
                );
            }
            assert_eq!(member.status().await.unwrap().faults[0].cause, "a\u{202e}\n\u{1b}b is bad");
        });
    }
}
