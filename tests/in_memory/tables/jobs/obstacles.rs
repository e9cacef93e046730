//! For each fault that health knows, a job either waits because the fault can pass, or ends with it.

use kafka_troupe_actors::testkit::TopicAccess;

use super::*;

/// Three records that are fine in partition 1, and one in partition 0 that needs the topic `needed`.
fn produce_needy(cluster: &TestCluster) {
    cluster.create_topic("orders", 2);
    produce(cluster, &["needy"]);
    produce_to(cluster, 1, &["fine"; 3]);
}

/// Starts a member that writes the dead letter, or else the output, of the record `needy` to the topic `needed`.
async fn writing(cluster: &TestCluster, is_letter: bool, properties: &[Property<'_>]) -> ConsumerHandle {
    let builder = builder(cluster, "a", properties);
    let output = builder.output();

    let policy = retry(0).then(Then::DeadLetter("needed".into()));
    let subscribed = topic().on_failure(policy).handle_async(async move |record| {
        sleep(secs(10)).await;
        if record.text() == "needy" {
            anyhow::ensure!(!is_letter, "on purpose");
            output.emit(&record, Outgoing::to("needed").value("result"))?;
        }
        Ok(())
    });
    builder.subscription(subscribed).spawn().await.unwrap()
}

#[track_caller]
fn assert_blocked(outcome: Result<ShutdownOutcome, CatchUpError>, causes: &[&str]) {
    assert!(matches!(outcome, Err(CatchUpError::Blocked { .. })), "{outcome:?}");
    assert_mentions(&outcome.unwrap_err().to_string(), causes);
}

#[test]
fn a_missing_topic_for_letters_or_output_ends_the_job_once_its_other_partitions_are_committed() {
    let test = async |cluster: &TestCluster, is_letter, once| {
        produce_needy(cluster);
        let member = writing(cluster, is_letter, &[("troupe.exactly.once", once)]).await;

        assert_blocked(run_job(&member).await, &["orders-0 cannot be finished: at offset 0", "needed"]);
        assert_eq!(member.health().await, Health::Ended);
        if member.config().has_group() {
            assert_eq!((committed(cluster, 0).unwrap_or(0), committed(cluster, 1)), (0, Some(3)));
        }
    };

    for is_letter in [true, false] {
        in_each(one_of(job_groups(), Group::ZooKeeper), async |cluster| {
            test(cluster, is_letter, "false").await;
        });
        in_each(one_of(protocols(), Group::Cooperative), async |cluster| {
            test(cluster, is_letter, "true").await;
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_missing_topic_for_letters_or_output_ends_the_job_once_its_other_partitions_are_committed_in_more_groups()
{
    in_more_groups(
        a_missing_topic_for_letters_or_output_ends_the_job_once_its_other_partitions_are_committed,
    );
}

#[test]
fn a_job_succeeds_if_the_missing_topic_is_not_needed_or_appears_in_time() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["fine"]);
        run_job(&writing(cluster, true, &[]).await).await.unwrap();
    });

    in_each(job_groups(), async |cluster| {
        produce(cluster, &["needy"]);
        let member = writing(cluster, true, &[]).await;

        let operator = async {
            until_async_promptly("the fault", async || {
                matches!(member.health().await, Health::Failing { .. })
            })
            .await;
            sleep(secs(8)).await;
            cluster.create_topic("needed", 1);
        };
        tokio::join!(run_job(&member), operator).0.unwrap();
        assert_eq!(cluster.records("needed").len(), 1);
    });
}

#[test]
fn a_job_can_wait_longer_for_its_operator() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["needy"]);
        let member = writing(cluster, false, &[]).await;

        let operator = async {
            sleep(secs(90)).await;
            cluster.create_topic("needed", 1);
        };
        tokio::join!(member.job().wait_for_operator(secs(120)).run(), operator).0.unwrap();
        assert_eq!(cluster.records("needed").len(), 1);
    });
}

#[test]
fn a_write_ends_the_job_only_if_it_needs_an_operator() {
    for error in [ErrorCode::TopicAuthorizationFailed, ErrorCode::MessageTooLarge] {
        in_each(one_of(job_groups(), Group::Cooperative), async |cluster| {
            produce_needy(cluster);
            cluster.create_topic("needed", 1);
            cluster.brokers().refuse_produce("needed", Some(error));

            assert_blocked(run_job(&writing(cluster, false, &[]).await).await, &["orders-0", "needed"]);
        });
    }

    in_each(one_of(job_groups(), Group::None), async |cluster| {
        produce_needy(cluster);
        cluster.create_topic("needed", 1);
        cluster.brokers().refuse_produce("needed", Some(ErrorCode::NotEnoughReplicas));

        let member = writing(cluster, false, &[]).await;
        let recovery = async {
            sleep(secs(120)).await;
            cluster.brokers().refuse_produce("needed", None);
        };
        tokio::join!(run_job(&member), recovery).0.unwrap();
    });
}

#[test]
#[ignore = "long run: more groups"]
fn a_write_ends_the_job_only_if_it_needs_an_operator_in_more_groups() {
    in_more_groups(a_write_ends_the_job_only_if_it_needs_an_operator);
}

#[test]
fn a_denied_topic_or_a_forbidden_reset_ends_the_job() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["a"]);
        cluster.brokers().set_topic_access("orders", TopicAccess::Describe);

        assert_blocked(
            run_job(&spawn(cluster, "a", &Script::default()).await).await,
            &["grant Read on topic orders"],
        );
    });

    in_each(job_groups(), async |cluster| {
        produce(cluster, &["a"]);
        let member = start(cluster, &[("auto.offset.reset", "none")], topic().handle(recording().1)).await;

        assert_blocked(run_job(&member).await, &["auto.offset.reset"]);
    });
}

#[test]
fn a_topic_that_an_acl_hides_meanwhile_ends_the_job() {
    in_each(job_groups(), async |cluster| {
        let member = spawn(cluster, "a", &Script::default()).await;
        member.caught_up().await.unwrap();
        cluster.brokers().set_topic_access("orders", TopicAccess::Nothing);

        assert_mentions(&run_job(&member).await.unwrap_err().to_string(), &["orders", "grant"]);
    });
}

#[test]
fn refused_offsets_end_the_job() {
    for is_started in [false, true] {
        run(async |cluster| {
            let refuse =
                || cluster.brokers().refuse_offsets(ErrorCode::GroupAuthorizationFailed.code(), secs(10_000));
            produce(cluster, &["a"]);
            if !is_started {
                refuse();
            }

            let in_kafka =
                builder(cluster, "a", &[("offsets.storage", "kafka"), ("dual.commit.enabled", "false")]);
            let member = in_kafka.subscription(topic().handle(recording().1)).spawn().await.unwrap();
            if is_started {
                member.caught_up().await.unwrap();
                refuse();
            }
            assert_blocked(run_job(&member).await, &["orders-0", "on group g"]);
        });
    }
}

#[test]
fn a_dead_listener_ends_the_job_and_a_late_one_does_not() {
    for is_dead in [true, false] {
        in_each(one_of(owning_groups(), Group::ZooKeeper), async |cluster| {
            produce(cluster, &["a"]);
            let slow = listener(move |notice| {
                assert!(!is_dead, "the database is gone");
                async move {
                    let Notice::Start(start) = notice else { return };
                    sleep(secs(100)).await;
                    start.seek(&orders(0), 0).unwrap();
                }
            });

            let builder = builder(cluster, "a", &[LARGEST]).rebalance_listener(slow);
            let member = builder.subscription(topic().handle(recording().1)).spawn().await.unwrap();
            let outcome = run_job(&member).await;

            if is_dead {
                assert_mentions(
                    &outcome.unwrap_err().to_string(),
                    &["has panicked or stopped", "restart the process"],
                );
            } else {
                assert!(outcome.is_ok() && committed(cluster, 0) == Some(1), "{outcome:?}");
            }
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_dead_listener_ends_the_job_and_a_late_one_does_not_in_more_groups() {
    in_more_groups(a_dead_listener_ends_the_job_and_a_late_one_does_not);
}

#[test]
fn a_job_outlasts_an_outage_a_stuck_call_and_transient_failures() {
    for action in [Action::Succeed, Action::Sleep(secs(100)), Action::FailTransiently] {
        in_each(one_of(job_groups(), Group::Consumer), async |cluster| {
            let script = Script::on("a", action);
            let member = spawn(cluster, "a", &script).await;
            member.caught_up().await.unwrap();

            if matches!(action, Action::Succeed) {
                cluster.stop_broker(0);
            }
            produce(cluster, &["a"]);
            let recovery = async {
                sleep(secs(90)).await;
                cluster.start_broker(0);
                script.set("a", Action::Succeed);
            };

            tokio::join!(run_job(&member), recovery).0.unwrap();
            assert_eq!(script.done.all(), ["a"]);
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_job_outlasts_an_outage_a_stuck_call_and_transient_failures_in_more_groups() {
    in_more_groups(a_job_outlasts_an_outage_a_stuck_call_and_transient_failures);
}

#[test]
fn a_deadline_ends_a_job_that_waits_and_names_the_cause() {
    in_each(job_groups(), async |cluster| {
        produce(cluster, &["fine", "waits"]);
        let member = spawn(cluster, "a", &Script::on("waits", Action::FailTransiently)).await;

        let began = Instant::now();
        let error = member.job().within(secs(60)).run().await.unwrap_err();
        assert!(matches!(error, CatchUpError::Deadline(_)), "{error}");
        assert_mentions(&error.to_string(), &["orders-0 is at offset 1 of 2", "still retrying offset 1"]);

        assert_eq!((began.elapsed().as_secs(), member.health().await), (60, Health::Ended));
        assert_eq!(committed(cluster, 0), member.config().has_group().then_some(1));
    });
}

#[test]
fn a_failed_manual_commit_fails_the_job_and_a_stopped_partition_does_not_prevent_one() {
    in_each(owning_groups(), async |cluster| {
        produce(cluster, &["a"]);
        let member = start(cluster, &[NO_AUTO_COMMIT], topic().handle(recording().1)).await;

        let outcome = member.job().commit_with(async || Err("the disk is full")).run().await;
        assert_eq!(outcome, Err(CatchUpError::NotCommitted("the disk is full".to_owned())));
    });

    in_each(owning_groups(), async |cluster| {
        produce_needy(cluster);
        let subscribed = topic().on_failure(retry(0)).handle(Script::on("needy", Action::Fail).factory());
        let member = start(cluster, &[NO_AUTO_COMMIT], subscribed).await;

        assert!(matches!(committing(&member).run().await, Err(CatchUpError::Stopped { .. })));
        assert_eq!(committed(cluster, 1), Some(3));
    });
}
