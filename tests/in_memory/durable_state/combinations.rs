//! Durable state together with the member's other features.

use kafka_troupe::error::SeekError;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::consumer_system::actions::Action;

use super::*;

fn with_policy(policy: FailurePolicy) -> Subscribed {
    Style::Sync.subscribe(topic().on_failure(policy), on_wall_clock(), &Switch::default())
}

#[test]
fn an_input_whose_output_is_rejected_is_given_up_with_its_writes() {
    for then in [Then::Skip, Then::DeadLetter("letters".into())] {
        run_with_state(async |cluster| {
            cluster.create_topic("letters", 1);
            cluster.brokers().set_max_message_bytes(OUT, 1_000);
            produce_batch(
                cluster,
                &["add a; emit before", "add a; add bad; shout 5000", "add a; emit after"],
            );

            let member = start(cluster, &[ON], with_policy(retry(0).rejected_output(then.clone()))).await;
            commit(cluster, &[]).await;

            assert_eq!(stored(cluster, 0), "a=2", "{then:?}");
            assert_eq!(counts(&member, 0).await, "a=2");
            assert_eq!(output(cluster), ["before", "after"]);
            assert_eq!(cluster.records("letters").len(), usize::from(then != Then::Skip));
        });
    }
}

#[test]
fn a_seek_to_just_past_an_input_whose_output_is_rejected_skips_it_and_counts_nothing_twice() {
    run_with_state(async |cluster| {
        cluster.brokers().set_max_message_bytes(OUT, 1_000);
        produce_batch(cluster, &["add a; emit before", "add a; add bad; shout 5000", "add a; emit after"]);
        let member = start(cluster, &[ON], with_policy(retry(0))).await;
        fault_with(&member, r#"skip("orders", 0, 1)"#).await;

        member.seek("orders", 0, 2).await.unwrap();
        commit(cluster, &[]).await;

        assert_eq!(stored(cluster, 0), "a=2");
        assert_eq!(counts(&member, 0).await, "a=2");
        assert_eq!(output(cluster), ["before", "after"]);

        // The record holds up nothing any more, so the same seek would now move backwards.
        let refused = member.seek("orders", 0, 2).await.unwrap_err();
        assert!(matches!(refused, SeekError::BehindState { .. }), "{refused}");
    });
}

#[test]
fn the_rejected_output_of_a_timer_blames_no_input_and_can_be_discarded() {
    run_with_state(async |cluster| {
        cluster.brokers().set_max_message_bytes(OUT, 1_000);
        let member = start(cluster, &[ON], with_policy(retry(0).rejected_output(Then::Skip))).await;
        commit(cluster, &["wake loud 1"]).await;

        let rejected_at = async || {
            let faults = member.status().await.unwrap().faults;
            faults.iter().find(|fault| fault.kind == FaultKind::TotalRejected)?.offset
        };
        let discard = async || {
            let Some(offset) = rejected_at().await else { return false };
            member.discard_output("orders", 0, offset).await.is_ok()
        };

        // After each abort, the timer fires at another offset.
        let steady = cluster.clone();
        let input = actix::spawn(async move {
            loop {
                produce(&steady, &["add a"]);
                sleep(millis(200)).await;
            }
        });
        until_async("the discard", discard).await;

        until("the timer commits", || stored(cluster, 0).contains("rang-loud=1")).await;
        input.abort();
        assert_eq!(output(cluster), ["loud"]);

        // The decision does not apply to later timers.
        commit(cluster, &["wake loud-again 1"]).await;
        failure(&member, FaultKind::TotalRejected).await;
    });
}

#[test]
fn a_changelog_that_rejects_writes_holds_up_its_partition_and_nothing_is_given_up() {
    run_with_state(async |cluster| {
        let policy = retry(0).rejected_output(Then::Skip).discard_rejected_totals();
        let member = start(cluster, &[ON], with_policy(policy)).await;
        commit(cluster, &["add a"]).await;

        cluster.brokers().refuse_produce(CHANGELOG, Some(ErrorCode::MessageTooLarge));
        produce(cluster, &["add a; emit x"]);
        sleep(secs(40)).await;
        let Health::Failing { why } = member.health().await else { panic!("the member is healthy") };
        assert_mentions(&why.concat(), &[CHANGELOG]);
        assert_eq!(committed(cluster, 0), Some(1));

        cluster.brokers().refuse_produce(CHANGELOG, None);
        commit(cluster, &[]).await;
        assert_eq!((stored(cluster, 0), output(cluster)), ("a=2".to_owned(), vec!["x".to_owned()]));
    });
}

#[test]
fn an_operator_retries_or_dead_letters_a_record_and_its_neighbours_count_once() {
    run_with_state(async |cluster| {
        cluster.create_topic("letters", 1);
        let member =
            start(cluster, &[ON, ("troupe.actions.dead.letter.topic", "letters")], with_policy(retry(0)))
                .await;
        produce_batch(cluster, &["add a", "add b; flaky", "add a"]);

        for action in [Action::Retry(1), Action::DeadLetter(1)] {
            failure(&member, FaultKind::RecordFailed).await;
            member.act(orders(0), action).await.unwrap();
            sleep(secs(1)).await;
        }

        commit(cluster, &[]).await;
        assert_eq!((stored(cluster, 0), cluster.records("letters").len()), ("a=2".to_owned(), 1));
    });
}

#[test]
fn a_job_with_several_streams_and_little_memory_for_output_commits_everything() {
    run_with_state(async |cluster| {
        create_topics(cluster, 4);
        for number in 0..400 {
            let input =
                format!("fill big{} 3000; delete big{}; add a; shout 2000", number % 40, (number + 20) % 40);
            cluster.produce("orders", TestRecord::value(input).partition(number % 4));
        }

        let little = [ON, ("troupe.output.max.bytes", "20000"), ("troupe.output.record.max.bytes", "10000")];
        let subscribed = Style::Sync.subscribe(topic().streams(2), on_wall_clock(), &Switch::default());
        let member = start(cluster, &little, subscribed).await;
        assert!(timeout(secs(600), member.run_to_end()).await.unwrap().unwrap().is_complete());

        assert!((0..4).all(|partition| stored(cluster, partition).starts_with("a=100 ")));
        assert_eq!(output(cluster).len(), 400);
    });
}

#[test]
fn a_commit_with_an_offset_is_refused_and_a_plain_one_takes_the_state_along() {
    run_with_state(async |cluster| {
        produce(cluster, &["add a", "add a"]);
        let member = start(cluster, &HOURLY, keeping()).await;
        assert_eq!(counts(&member, 0).await, "a=2");

        let outcome = member.commit_offsets([(orders(0), 1)]).await;
        assert_mentions(&format!("{outcome:?}"), &["commits only with that state"]);

        sleep(millis(100)).await;
        let _ = member.commit().await.unwrap();
        assert_eq!((stored(cluster, 0), committed(cluster, 0)), ("a=2".to_owned(), Some(2)));
    });
}

#[test]
fn state_survives_a_panic_of_each_of_the_members_own_actors() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a"]).await;
        let actors = status(&member).await.actors;

        for actor in &actors {
            produce(cluster, &["add a"]);
            sleep(millis(30)).await;
            crash(&member, &actor.name);
            commit(cluster, &["add a"]).await;
        }
        assert_eq!(counts(&member, 0).await, format!("a={}", 1 + 2 * actors.len()));
    });
}
