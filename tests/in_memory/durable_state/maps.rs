//! What a call reads and writes, and when that counts.

use kafka_troupe::DeadLetter;
use kafka_troupe::decoder::{Json, Protobuf};
use kafka_troupe::error::{AskError, SeekError};
use kafka_troupe::state::{State, StateError, Timer};
use kafka_troupe::testkit::TestRecord;

use super::keeper::{AsyncKeeper, Try};
use super::*;

async fn start_as(
    style: Style,
    cluster: &TestCluster,
    properties: &[Property<'_>],
    subscription: Subscription,
) -> ConsumerHandle {
    let subscribed = style.subscribe(subscription, on_wall_clock(), &Switch::default());
    start(cluster, properties, subscribed).await
}

#[test]
fn writes_output_and_offset_commit_together_or_not_at_all() {
    in_each(protocols(), async |cluster| {
        create_topics(cluster, 1);
        produce(cluster, &["add a; emit x", "add a; add b", "delete b"]);

        let killed = start(cluster, &HOURLY, keeping()).await;
        assert_eq!(counts(&killed, 0).await, "a=2");
        sleep(secs(2)).await;
        cluster.kill(&killed).await;

        assert_eq!(
            (stored(cluster, 0), output(cluster), committed(cluster, 0).unwrap_or(0)),
            (String::new(), vec![], 0)
        );
        cluster.brokers().abort_transactions();

        let successor = builder(cluster, "b", &HOURLY).subscription(keeping()).start().await.unwrap();
        assert_eq!(counts(&successor, 0).await, "a=2");

        assert_eq!(shut_down(cluster, &successor).await, Some(3));
        assert_eq!((stored(cluster, 0), output(cluster)), ("a=2".to_owned(), vec!["x".to_owned()]));
    });
}

#[test]
fn a_call_that_fails_panics_or_times_out_leaves_nothing_and_its_neighbours_count_once() {
    for style in Style::ALL {
        let endings =
            if style == Style::Async { &["flaky", "panic", "sleep 5000"][..] } else { &["flaky", "panic"] };

        for ending in endings {
            run_with_state(async |cluster| {
                cluster.create_topic("letters", 1);
                let bad = format!("add a; add bad; delete b; wake bad 1; emit bad; {ending}");
                produce_batch(cluster, &["add a; add b; emit before", &bad, "add a; emit after"]);

                let mut subscription = topic().on_failure(retry(2).then(Then::DeadLetter("letters".into())));
                if style == Style::Async {
                    subscription = subscription.timeout(secs(1));
                }
                let _member = start_as(style, cluster, &[ON], subscription).await;
                commit(cluster, &[]).await;
                sleep(secs(5)).await;

                assert_eq!(stored(cluster, 0), "a=2 b=1", "{style:?}, {ending}");
                assert_eq!(output(cluster), ["before", "after"], "{style:?}, {ending}");
                assert_eq!(cluster.records("letters").len(), 1, "{style:?}, {ending}");
            });
        }
    }
}

/// Runs a function in the call of each record.
struct Calling(State, fn(&State) -> Result<(), StateError>);

impl Actor for Calling {
    type Context = Context<Self>;
}

impl Handler<Record> for Calling {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.1(&self.0)?)
    }
}

impl Handler<Timer> for Calling {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        panic!("nothing has set {timer}")
    }
}

#[test]
fn typed_maps_are_scanned_in_the_order_of_their_keys_after_a_restore() {
    fn write(state: &State) -> Result<(), StateError> {
        let numbers = state.map::<i64, Vec<u32>>("n", Json::new())?;
        for key in [256, -1, 3, i64::MIN, 0] {
            numbers.put(&key, &vec![1, 2])?;
        }

        let letters = state.map::<String, DeadLetter>("nn", Protobuf::new())?;
        for key in ["b/2", "a/1", "b/1", "c"] {
            letters.put(key, &DeadLetter { reason: key.to_owned(), ..DeadLetter::default() })?;
        }
        Ok(())
    }

    fn read(state: &State) -> Result<(), StateError> {
        let numbers = state.map::<i64, Vec<u32>>("n", Json::new())?;
        numbers.delete(&0)?;
        numbers.put(&2, &vec![])?;

        assert_eq!(Vec::from_iter(numbers.scan("").map(|entry| entry.unwrap().0)), [i64::MIN, -1, 2, 3, 256]);
        assert_eq!(Vec::from_iter(numbers.range(-1..3).map(Result::unwrap)), [(-1, vec![1, 2]), (2, vec![])]);

        let letters = state.map::<String, DeadLetter>("nn", Protobuf::new())?;
        assert_eq!(Vec::from_iter(letters.scan("b/").map(|entry| entry.unwrap().1.reason)), ["b/1", "b/2"]);

        let views = state.map::<(String, u64), u32>("views", Json::new())?;
        for page in ["page", "page1", "page10"] {
            views.put(&(page.to_owned(), 7), &1)?;
        }
        assert_eq!(Vec::from_iter(views.scan("page1").map(|entry| entry.unwrap().0.0)), ["page1"]);
        assert_eq!(views.scan("").count(), 3);

        assert!(matches!(state.map::<u32, u32>("", Json::new()), Err(StateError::InvalidName(0))));
        Ok(())
    }

    run_with_state(async |cluster| {
        for call in [write as fn(&State) -> _, read] {
            let load = async move |state| anyhow::Ok(Calling(state, call));
            let member = start(cluster, &[ON], topic().handle_state(Changelog::topic(CHANGELOG), load)).await;

            commit(cluster, &["any"]).await;
            member.shutdown().await;
        }
    });
}

#[test]
fn a_message_cannot_write_and_does_not_see_the_writes_of_a_running_call() {
    run_with_state(async |cluster| {
        let member = start_as(Style::Async, cluster, &[ON], topic()).await;
        commit(cluster, &["add a"]).await;
        produce(cluster, &["add a; sleep 5000"]);
        sleep(secs(2)).await;

        let ask = || member.ask_partition::<AsyncKeeper>("orders", 0);
        assert_eq!(ask().send(Counts).await.unwrap(), "a=1");

        for command in ["add b", "delete a", "wake a 1", "cancel a", "emit x"] {
            let error = ask().send(Try(command)).await.unwrap().unwrap_err();
            assert!(matches!(error.downcast_ref(), Some(StateError::OutsideCall)), "{command}: {error}");
        }

        commit(cluster, &[]).await;
        assert_eq!((stored(cluster, 0), output(cluster)), ("a=2".to_owned(), vec![]));
    });
}

#[test]
fn a_committed_question_is_answered_only_after_the_commit_and_not_after_an_abort() {
    run_with_state(async |cluster| {
        let member = start(cluster, &[ON, ("troupe.transaction.interval.ms", "3000")], keeping()).await;
        let ask =
            || member.ask_partition::<Keeper>("orders", 0).caught_up_with_leader().committed().send(Counts);

        commit(cluster, &["add a"]).await;
        produce(cluster, &["add a"]);
        assert_eq!((counts(&member, 0).await, stored(cluster, 0)), ("a=2".to_owned(), "a=1".to_owned()));
        assert_eq!((ask().await.unwrap(), stored(cluster, 0)), ("a=2".to_owned(), "a=2".to_owned()));

        produce(cluster, &["add a"]);
        let abort = until_promptly("a transaction is open", || cluster.brokers().abort_transactions() > 0);
        let (answer, ()) = tokio::join!(ask(), abort);
        assert!(matches!(answer, Err(AskError::ActorEnded(_))), "{answer:?}");
    });
}

#[test]
fn a_value_beyond_the_changelogs_limit_fails_in_put_and_blocks_no_transaction() {
    run_with_state(async |cluster| {
        cluster.create_topic("letters", 1);
        cluster.brokers().set_max_message_bytes(CHANGELOG, 2_000);

        let policy = retry(0).then(Then::DeadLetter("letters".into()));
        let _member = start_as(Style::Sync, cluster, &[ON], topic().on_failure(policy)).await;
        commit(cluster, &["fill big 2000", "fill x 1860; fill y 1860", "delete x; delete y; add a"]).await;

        let [letter] = cluster.records("letters").try_into().unwrap();
        assert_mentions(
            &letter.dead_letter().unwrap().reason,
            &["key \"big\" of map counts", "max.message.bytes"],
        );
        assert_eq!(stored(cluster, 0), "a=1");
    });
}

#[test]
fn a_write_beyond_the_memory_limit_is_retried_whatever_the_policy_says_until_the_limit_is_raised() {
    run_once(async |cluster| {
        let limited = |bytes| {
            let changelog = on_wall_clock().max_bytes(bytes);
            Style::Sync.subscribe(
                topic().on_failure(retry(0).then(Then::Skip)),
                changelog,
                &Switch::default(),
            )
        };

        let member = start(cluster, &[ON], limited(10_000)).await;
        produce(cluster, &["fill a 6000", "fill a 7000", "fill b 6000", "delete a; delete b; add c"]);
        assert_mentions(
            &failure(&member, FaultKind::RecordRetried).await,
            &["10000 bytes", "Changelog::max_bytes"],
        );
        assert_eq!(shut_down(cluster, &member).await, Some(2));

        let too_small = start(cluster, &[ON], limited(5_000)).await;
        assert_mentions(
            &failure(&too_small, FaultKind::StateUnusable).await,
            &["5000 bytes", "Changelog::max_bytes"],
        );
        too_small.shutdown().await;

        let unchanged = start(cluster, &[ON], limited(10_000)).await;
        failure(&unchanged, FaultKind::RecordRetried).await;
        unchanged.shutdown().await;

        let _raised = start(cluster, &[ON], limited(20_000)).await;
        commit(cluster, &[]).await;
        assert_eq!(stored(cluster, 0), "c=1");
    });
}

#[test]
fn a_record_whose_handler_panics_for_lack_of_room_is_not_given_up() {
    run_once(async |cluster| {
        let skipping = topic().on_failure(retry(0).then(Then::Skip));
        let subscribed =
            Style::Sync.subscribe(skipping, on_wall_clock().max_bytes(1_000), &Switch::default());
        let member = start(cluster, &[ON], subscribed).await;

        produce(cluster, &["add a", "insist b 2000"]);
        sleep(secs(90)).await;
        assert!(matches!(member.health().await, Health::Failing { .. }));
        assert_eq!(shut_down(cluster, &member).await, Some(1));
    });
}

#[test]
fn an_undecodable_value_stops_the_partition_and_its_input_is_not_given_up() {
    fn return_error(state: &State) -> Result<(), StateError> {
        state.map::<String, Vec<u32>>("counts", Json::new())?.get("a").map(drop)
    }

    for call in [return_error, |state: &State| return_error(state).map_err(|error| panic!("{error}"))] {
        run_with_state(async |cluster| {
            prepare(cluster, &["add a"]).await;
            produce(cluster, &["add a"]);

            let load = async move |state| anyhow::Ok(Calling(state, call));
            let skipping = topic().on_failure(retry(0).then(Then::Skip));
            let member =
                start(cluster, &[ON], skipping.handle_state(Changelog::topic(CHANGELOG), load)).await;

            assert_mentions(
                &failure(&member, FaultKind::StateUnusable).await,
                &["key \"a\" of map counts cannot be decoded"],
            );
            sleep(secs(20)).await;
            assert_eq!(shut_down(cluster, &member).await, Some(1));

            prepare(cluster, &[]).await;
            assert_eq!(stored(cluster, 0), "a=2");
        });
    }
}

#[test]
fn a_seek_forwards_keeps_the_state_and_one_backwards_is_refused() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a", "add a"]).await;

        let refusal = member.seek("orders", 0, 1).await.unwrap_err();
        assert!(matches!(refusal, SeekError::BehindState { position: 2, .. }), "{refusal}");

        member.pause([orders(0)]).await.unwrap();
        produce(cluster, &["add passed", "add a"]);
        member.seek("orders", 0, 3).await.unwrap();
        member.resume([orders(0)]).await.unwrap();
        commit(cluster, &[]).await;
        member.shutdown().await;

        assert_eq!(counts(&keeper(cluster, "b").await, 0).await, "a=3");
    });
}

#[test]
fn a_skipped_record_leaves_no_write() {
    run_with_state(async |cluster| {
        let member = start_as(Style::Sync, cluster, &[ON], topic().on_failure(retry(0))).await;
        produce_batch(cluster, &["add a", "add b; flaky", "add a"]);
        failure(&member, FaultKind::RecordFailed).await;

        member.skip("orders", 0, 1).await.unwrap();
        commit(cluster, &[]).await;
        assert_eq!(stored(cluster, 0), "a=2");
    });
}

#[test]
fn after_retention_has_deleted_input_the_state_stays_and_a_successor_accepts_it() {
    run_with_state(async |cluster| {
        prepare(cluster, &["add a"]).await;
        produce(cluster, &["add deleted", "add deleted"]);
        cluster.brokers().delete_before(&orders(0), 3);

        prepare(cluster, &[]).await;
        prepare(cluster, &["add a"]).await;
        assert_eq!(stored(cluster, 0), "a=2");
    });
}

#[test]
fn a_backlog_counts_once_under_slow_writes_a_join_and_a_kill() {
    for style in Style::ALL {
        for protocol in one_of(protocols(), Group::Cooperative) {
            run_in(protocol, async |cluster| {
                create_topics(cluster, 4);
                for number in 0..2_000 {
                    let input = format!("add k{}; emit {number}", number / 4 % 2);
                    cluster.produce("orders", TestRecord::value(input).partition(number % 4));
                }
                let is_slow = |api| [ApiKey::Produce.code(), ApiKey::Fetch.code()].contains(&api);
                cluster.brokers().set_script(move |request| {
                    if is_slow(request.api) { Fate::RespondLate(millis(400)) } else { Fate::Respond }
                });

                let properties = [ON, ("fetch.message.max.bytes", "1000")];
                let subscribed = || style.subscribe(topic(), on_wall_clock(), &Switch::default());
                let first = start(cluster, &properties, subscribed()).await;
                until_promptly("a first commit", || committed(cluster, 0) > Some(0)).await;

                let _second =
                    builder(cluster, "b", &properties).subscription(subscribed()).start().await.unwrap();
                settled(cluster, 2).await;
                cluster.kill(&first).await;
                assert!(
                    output(cluster).len() < 2_000,
                    "{style:?}, {protocol:?}: the backlog has ended too early"
                );

                sleep(secs(60)).await;
                commit(cluster, &[]).await;
                assert_eq!(
                    Vec::from_iter((0..4).map(|partition| stored(cluster, partition))),
                    ["k0=250 k1=250"; 4]
                );
                assert_eq!(output(cluster).len(), 2_000);
            });
        }
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_backlog_counts_once_under_slow_writes_a_join_and_a_kill_in_more_groups() {
    in_more_groups(a_backlog_counts_once_under_slow_writes_a_join_and_a_kill);
}
