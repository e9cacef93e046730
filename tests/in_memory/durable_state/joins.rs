//! `Subscription::fed_by`. The commands of the topics `left` and `right` are forwarded to partition 0 of `orders`.

use kafka_troupe::error::CatchUpError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::TimerWait;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::testkit::TopicAccess;

use super::*;

fn source(name: &str) -> TopicPartition {
    TopicPartition::new(name, 0)
}

fn with_sources(cluster: &TestCluster, partitions: usize) {
    create_topics(cluster, partitions);
    cluster.clone().topic("left", partitions).topic("right", partitions);
}

fn run_with_sources(test: impl AsyncFn(&TestCluster)) {
    run_in(Group::Cooperative, async |cluster| {
        with_sources(cluster, 1);
        test(cluster).await;
    });
}

/// Forwards each record. It first sleeps if that begins with `sleep MILLIS`, and fails if it is `bad`.
fn forwarding(builder: &Builder, from: Subscription, to: &'static str) -> Subscribed {
    let output = builder.output();

    from.on_failure(retry(0)).handle_async(async move |record| {
        let text = record.text();
        anyhow::ensure!(text != "bad", "a bad record");

        let first_command = text.split("; ").next().unwrap();
        sleep(millis(first_command.strip_prefix("sleep ").map_or(0, |time| time.parse().unwrap()))).await;
        Ok(output.emit(&record, Outgoing::to(to).partition(0).value(record.value()))?)
    })
}

fn joining(builder: Builder, changelog: Changelog) -> Builder {
    let left = forwarding(&builder, Subscription::topic("left"), "orders");
    let right = forwarding(&builder, Subscription::topic("right"), "orders");
    let fed = Style::Sync.subscribe(topic().fed_by(["left", "right"]), changelog, &Switch::default());

    builder.subscription(left).subscription(right).subscription(fed)
}

async fn member(cluster: &TestCluster, id: &str) -> ConsumerHandle {
    joining(builder(cluster, id, &[ON]), Changelog::topic(CHANGELOG)).start().await.unwrap()
}

fn send(cluster: &TestCluster, topic: &str, partition: i32, command: &str) {
    cluster.produce(topic, TestRecord::value(command).partition(partition));
}

async fn until_output(cluster: &TestCluster, expected: &[&str]) {
    until_promptly("the output", || output(cluster).len() >= expected.len()).await;
    assert_eq!(output(cluster), expected);
}

/// Leaves the overdue timers `paid` and `unpaid`.
async fn prepare_timers(cluster: &TestCluster) {
    send(cluster, "left", 0, "wake paid 30; wake unpaid 31");
    member(cluster, "earlier").await.run_to_end().await.unwrap();
    sleep(secs(60)).await;
}

#[test]
fn after_downtime_a_timer_waits_for_the_backlog_of_each_source_whoever_reads_it() {
    in_each(protocols(), async |cluster| {
        with_sources(cluster, 3);
        prepare_timers(cluster).await;
        for partition in 0..3 {
            send(
                cluster,
                "right",
                partition,
                &format!("sleep {}; emit {partition}", 5_000 * (partition + 1)),
            );
        }
        send(cluster, "right", 2, "cancel paid");

        let _members = tokio::join!(member(cluster, "a"), member(cluster, "b"), member(cluster, "c"));
        until("four results", || output(cluster).len() >= 4).await;
        sleep(secs(5)).await;

        let output = output(cluster);
        assert_eq!((output.len(), output[3].as_str()), (4, "unpaid"), "{output:?}");
    });
}

#[test]
fn under_steady_input_a_timer_fires_within_two_seconds() {
    run_with_sources(async |cluster| {
        let _member = member(cluster, "a").await;
        send(cluster, "left", 0, "wake first 5; wake second 6");
        let began = Instant::now();

        for (count, due) in [(1, secs(5)), (2, secs(6))] {
            while output(cluster).len() < count && began.elapsed() < secs(10) {
                send(cluster, "right", 0, "add a");
                sleep(millis(20)).await;
            }
            assert!((due..due + secs(2)).contains(&began.elapsed()), "{:?}", began.elapsed());
        }
    });
}

#[test]
fn a_steady_lag_of_a_source_delays_timers_by_about_twice_that_lag_at_most() {
    run_with_sources(async |cluster| {
        let _member = member(cluster, "a").await;
        let timers = Vec::from_iter((10..50).map(|second| format!("wake {second} {second}"))).join("; ");
        commit(cluster, &[&timers]).await;
        let began = Instant::now();

        // Each record waits for 4 s behind the others.
        (0..20).for_each(|_| send(cluster, "left", 0, "sleep 200"));
        while output(cluster).len() < 40 {
            send(cluster, "left", 0, "sleep 200");
            sleep(millis(201)).await;

            let next_due = secs(10 + output(cluster).len() as u64);
            assert!(began.elapsed() < next_due + secs(12), "the timer of {next_due:?} has not fired");
        }
    });
}

#[test]
fn a_source_that_is_idle_or_ends_without_a_record_does_not_hold_up_timers() {
    let in_transaction = |cluster: &TestCluster, commits| {
        let record = NewRecord { value: Some(b"add a"), ..NewRecord::default() };
        cluster.brokers().append_in_transaction(&source("right"), &record);
        cluster.brokers().append_marker(&source("right"), commits);
    };

    for (ending, longest_wait) in [("nothing", 2), ("commit", 2), ("abort", 2), ("deleted", 2), ("gap", 30)] {
        run_with_sources(async |cluster| {
            prepare_timers(cluster).await;

            match ending {
                "commit" | "abort" => in_transaction(cluster, ending == "commit"),
                "deleted" | "gap" => (0..3).for_each(|_| send(cluster, "right", 0, "add a")),
                _ => {}
            }
            if ending == "deleted" {
                cluster.brokers().delete_before(&source("right"), 3);
            }
            if ending == "gap" {
                cluster.brokers().set_cleanup_policy("right", "compact");
                cluster.brokers().clean(&source("right"), 1..3);
            }

            let _member = member(cluster, "a").await;
            timeout(secs(longest_wait), until_output(cluster, &["paid", "unpaid"])).await.expect(ending);

            // A gap is looked for only once.
            send(cluster, "left", 0, "wake later 1");
            timeout(secs(3), until_output(cluster, &["paid", "unpaid", "later"])).await.expect(ending);
        });
    }
}

#[test]
fn the_fed_topic_starts_at_its_beginning_and_its_sources_as_the_policy_says() {
    run_with_sources(async |cluster| {
        send(cluster, "left", 0, "emit skipped");
        produce(cluster, &["wake forwarded-earlier 1"]);
        group(cluster).commit("right", 0, 0);

        let builder = builder(cluster, "a", &[ON, LARGEST]);
        let _member = joining(builder, Changelog::topic(CHANGELOG)).start().await.unwrap();
        timeout(secs(4), until_output(cluster, &["forwarded-earlier"])).await.unwrap();
    });
}

#[test]
fn a_paused_or_stopped_source_is_named_with_its_owner_and_makes_no_other_member_unready() {
    for is_paused in [true, false] {
        run_in(Group::Cooperative, async |cluster| {
            with_sources(cluster, 2);
            let (log, _guard) = Log::begin();
            let members = [member(cluster, "a").await, member(cluster, "b").await];
            settled(cluster, 2).await;

            let has_state = state_status(&members[0], 0).await.is_some();
            let (keeper, other) =
                if has_state { (&members[0], &members[1]) } else { (&members[1], &members[0]) };
            let owned = status(other).await.partitions;
            let held = owned.iter().find(|partition| partition.topic != "orders").unwrap();
            let key = TopicPartition::new(&*held.topic, held.partition);

            send(cluster, "left", 0, "wake alarm 10");
            until_async("the timer", async || state_status(keeper, 0).await.unwrap().entries == 1).await;
            if is_paused {
                other.pause([key.clone()]).await.unwrap();
            }
            let offset = cluster.brokers().range(&key).unwrap().1;
            send(cluster, &key.topic, key.partition, if is_paused { "add a" } else { "bad" });

            sleep(secs(15)).await;
            let timer = state_status(keeper, 0).await.unwrap().due_timer.unwrap();
            let position = format!("{key}, which is forwarded up to offset {offset} of {}", offset + 1);
            assert_eq!((timer.waits_for, timer.source), (TimerWait::Source, Some(position.clone())));
            assert_eq!(keeper.status().await.unwrap().minor_faults, []);

            sleep(secs(15)).await;
            let owner = format!("client {}", status(other).await.client_id);
            let faults = keeper.status().await.unwrap().minor_faults;
            assert_eq!(Vec::from_iter(faults.iter().map(|fault| fault.kind)), [FaultKind::SourceStalled]);
            assert_mentions(&faults[0].to_string(), &["the timers of orders", &position, &owner]);
            assert_mentions(&log.warnings().join("\n"), &[&position, &owner]);
            assert!(Health::of(&status(keeper).await).is_ready(), "a peer reads only the snapshot");
            assert!(keeper.health().await.is_ready() && output(cluster).is_empty());

            if is_paused {
                other.resume([key.clone()]).await.unwrap();
            } else {
                other.skip(&key.topic, key.partition, offset).await.unwrap();
            }
            until_output(cluster, &["alarm"]).await;
            assert_eq!(keeper.status().await.unwrap().minor_faults, []);
        });
    }
}

#[test]
fn an_open_transaction_in_a_source_is_named_and_waited_for() {
    run_with_sources(async |cluster| {
        prepare_timers(cluster).await;
        let record = NewRecord { value: Some(b"cancel paid"), ..NewRecord::default() };
        cluster.brokers().append_in_transaction(&source("right"), &record);

        let member = member(cluster, "a").await;
        sleep(secs(40)).await;
        assert_mentions(
            &member.status().await.unwrap().minor_faults[0].cause,
            &["right-0", "a transaction is open"],
        );

        cluster.brokers().append_marker(&source("right"), true);
        until_output(cluster, &["unpaid"]).await;
    });
}

#[test]
fn the_start_refuses_to_forward_the_sources_a_second_time() {
    run_with_sources(async |cluster| {
        let old_config = || cluster.config("old").exactly_once(true).build().unwrap();
        let old = joining(cluster.builder(old_config()), Changelog::topic(CHANGELOG)).start().await.unwrap();
        send(cluster, "left", 0, "emit once");
        until_output(cluster, &["once"]).await;

        let renamed = async || {
            let builder = builder(cluster, "a", &[ON, ("troupe.former.group.ids", "old")]);
            joining(builder, Changelog::topic(CHANGELOG)).start().await
        };
        assert_mentions(
            &renamed().await.unwrap_err().to_string(),
            &["former group \"old\" is still running"],
        );

        // The new group lacks the offset of `left`, and then has one that was copied too early.
        old.shutdown().await;
        group(cluster).commit("right", 0, 0);
        let advice = ["former group \"old\" has forwarded left-0 up to offset 1", "troupe groups reset"];
        assert_mentions(&renamed().await.unwrap_err().to_string(), &advice);

        group(cluster).commit("left", 0, 0);
        assert_mentions(&renamed().await.unwrap_err().to_string(), &advice);

        // A former group that reads only other topics is no obstacle.
        cluster.create_topic("unrelated", 1);
        let unrelated = Subscription::topic("unrelated").handle(recording().1);
        let _unrelated = cluster.builder(old_config()).subscription(unrelated).start().await.unwrap();

        group(cluster).commit("left", 0, 1);
        let member = renamed().await.unwrap();
        send(cluster, "left", 0, "emit next");
        until_output(cluster, &["once", "next"]).await;
        member.shutdown().await;

        // After a rollback, the first group's offsets are outdated.
        let rollback = joining(cluster.builder(old_config()), Changelog::topic(CHANGELOG)).start().await;
        assert_mentions(
            &rollback.unwrap_err().to_string(),
            &["belongs to group \"g\"", "troupe.former.group.ids"],
        );
    });
}

#[test]
fn the_start_refuses_a_used_fed_topic_without_offsets_and_warns_if_only_some_are_missing() {
    run_in(Group::Cooperative, async |cluster| {
        with_sources(cluster, 2);
        produce(cluster, &["emit forwarded"]);
        (0..2).for_each(|partition| send(cluster, "left", partition, "add a"));

        // The changelog is empty, as in a rebuild.
        let refused = joining(builder(cluster, "a", &[ON]), Changelog::topic(CHANGELOG)).start().await;
        let advice = ["no offset of its sources left, right", "troupe groups reset"];
        assert_mentions(&refused.unwrap_err().to_string(), &advice);

        // `left-1` may be new. `right` has no record that could repeat.
        let (log, _guard) = Log::begin();
        group(cluster).commit("left", 0, 1);
        let _member = member(cluster, "a").await;

        let warning = log.warnings().into_iter().find(|line| line.contains("forwarded twice or skipped"));
        assert!(warning.as_ref().is_some_and(|line| line.ends_with("partitions=left-1")), "{warning:?}");
    });
}

#[test]
fn a_renamed_group_needs_the_offsets_of_its_former_group_and_warns_if_it_is_ahead() {
    run_with_sources(async |cluster| {
        let old = cluster.builder(cluster.config("old").exactly_once(true).build().unwrap());
        let old = joining(old, Changelog::topic(CHANGELOG)).start().await.unwrap();
        send(cluster, "left", 0, "emit once");
        old.run_to_end().await.unwrap();

        send(cluster, "left", 0, "emit skipped");
        group(cluster).commit("left", 0, 2);
        group(cluster).commit("right", 0, 0);
        let renamed = async || {
            let builder = builder(cluster, "a", &[ON, ("troupe.former.group.ids", "old")]);
            joining(builder, Changelog::topic(CHANGELOG)).start().await
        };

        cluster.brokers().refuse_offsets(ErrorCode::GroupAuthorizationFailed.code(), secs(5));
        assert_mentions(&renamed().await.unwrap_err().to_string(), &["grant Describe on group \"old\""]);
        sleep(secs(6)).await;

        let (log, _guard) = Log::begin();
        let _member = renamed().await.unwrap();
        assert_mentions(&log.warnings().join("\n"), &["ahead of its former group", "left-0"]);
    });
}

#[test]
fn a_partition_without_a_leader_does_not_hold_up_a_restart() {
    for topic in ["left", "orders", CHANGELOG] {
        run_in(Group::Cooperative, async |cluster| {
            with_sources(cluster, 2);
            (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));
            group(cluster).commit("left", 0, 0);
            member(cluster, "earlier").await.run_to_end().await.unwrap();

            cluster.brokers().set_leader(&source(topic), None);
            produce_to(cluster, 1, &["emit handled"]);

            let restart = joining(builder(cluster, "a", &[ON]), Changelog::topic(CHANGELOG)).spawn();
            let _member = timeout(secs(5), restart).await.expect(topic).unwrap();
            until_output(cluster, &["handled"]).await;
        });
    }
}

#[test]
fn a_source_with_durable_state_needs_no_offset_unless_its_changelog_is_new() {
    run_with_sources(async |cluster| {
        let relaying = async |group, changelog| {
            cluster.clone().compacted_topic(changelog, 1);
            let config = cluster.config(group).exactly_once(true).property("auto.offset.reset", "earliest");
            let config = config.property("troupe.former.group.ids", "old").build().unwrap();

            let relay = async |state| anyhow::Ok(Relay(state));
            let relay = Subscription::topic("right").handle_state(Changelog::topic(changelog), relay);
            let fed = topic().fed_by(["right"]);
            let fed = Style::Sync.subscribe(fed, Changelog::topic(CHANGELOG), &Switch::default());

            cluster.builder(config).subscription(relay).subscription(fed).start().await
        };

        send(cluster, "right", 0, "emit once");
        relaying("old", "right-state").await.unwrap().run_to_end().await.unwrap();
        send(cluster, "right", 0, "emit next");

        let why = relaying("new", "new-state").await.unwrap_err().to_string();
        assert_mentions(&why, &["right-0", "troupe groups reset"]);

        relaying("new", "right-state").await.unwrap().run_to_end().await.unwrap();
        assert_eq!(output(cluster), ["once", "next"]);
    });
}

#[test]
fn requests_are_made_only_while_a_timer_is_due_and_do_not_grow_with_the_partitions() {
    let count_requests = |partitions: i32| {
        let count = std::cell::Cell::new(0);

        run_in(Group::Cooperative, async |cluster| {
            with_sources(cluster, partitions as usize);
            let _member = member(cluster, "a").await;
            let timers = Vec::from_iter((20..30).map(|second| format!("wake t{second} {second}"))).join("; ");
            (0..partitions).for_each(|partition| produce_to(cluster, partition, &[&timers]));

            sleep(secs(2)).await;
            let fetches = requests(cluster, ApiKey::OffsetFetch);
            sleep(secs(15)).await;
            assert_eq!(fetches.count(), 0);

            let dials = cluster.brokers().dials();
            until("all timers", || output(cluster).len() == 10 * partitions as usize).await;
            assert!(cluster.brokers().dials() <= dials + 4, "{dials} to {}", cluster.brokers().dials());
            count.set(fetches.count());
        });
        count.get()
    };

    let [of_one, of_many] = [1, 24].map(count_requests);
    assert!(of_one >= 10 && of_many <= 40, "{of_one}, {of_many}");
}

#[test]
fn a_job_and_caught_up_include_what_was_forwarded() {
    in_each(protocols(), async |cluster| {
        with_sources(cluster, 2);
        prepare_timers(cluster).await;
        send(cluster, "right", 1, "sleep 3000; cancel paid; emit forwarded");

        let job = async |id| member(cluster, id).await.run_to_end().await.unwrap();
        timeout(secs(40), async { tokio::join!(job("a"), job("b")) }).await.unwrap();
        assert_eq!(output(cluster), ["forwarded", "unpaid"]);

        send(cluster, "right", 0, "sleep 3000; emit last");
        let member = member(cluster, "c").await;
        member.caught_up().await.unwrap();
        assert_eq!(output(cluster).len(), 3);
    });
}

#[test]
fn a_job_waits_for_an_actor_that_is_slower_than_the_forwarding() {
    run_with_sources(async |cluster| {
        send(cluster, "left", 0, "sleep 2000");
        (0..5).for_each(|_| send(cluster, "left", 0, "emit slow; sleep 3000"));

        let builder = builder(cluster, "a", &[ON]);
        let left = forwarding(&builder, Subscription::topic("left"), "orders");
        let fed =
            Style::Async.subscribe(topic().fed_by(["left"]), Changelog::topic(CHANGELOG), &Switch::default());

        let job = builder.subscription(left).subscription(fed).start().await.unwrap();
        job.run_to_end().await.unwrap();
        assert_eq!(output(cluster), ["slow"; 5]);
    });
}

#[test]
fn a_job_with_a_stopped_source_finishes_what_was_forwarded_before_it_fails() {
    run_with_sources(async |cluster| {
        send(cluster, "left", 0, "bad");
        send(cluster, "right", 0, "emit forwarded; wake alarm 0");

        // This delays the restore.
        open_transaction(cluster, 0);
        let end_restore = async {
            sleep(secs(5)).await;
            cluster.brokers().append_marker(&changelog(0), false);
        };

        let member = member(cluster, "a").await;
        let (result, ()) = tokio::join!(timeout(secs(10), member.run_to_end()), end_restore);

        let Ok(Err(CatchUpError::Stopped { partition, .. })) = result else { panic!("{result:?}") };
        assert_eq!((partition, output(cluster)), (source("left"), vec!["forwarded".to_owned()]));
    });
}

#[test]
fn a_job_whose_join_is_full_ends() {
    for has_stopped_source in [false, true] {
        run_once(async |cluster| {
            with_sources(cluster, 1);
            send(cluster, "left", 0, "fill a 10000");
            if has_stopped_source {
                send(cluster, "right", 0, "bad");
            }

            let small = Changelog::topic(CHANGELOG).max_bytes(5_000);
            let member = joining(builder(cluster, "a", &[ON]), small).start().await.unwrap();
            let why = timeout(secs(60), member.run_to_end()).await.unwrap().unwrap_err().to_string();
            assert_mentions(&why, &[if has_stopped_source { "a bad record" } else { "a join needs room" }]);
        });
    }
}

#[test]
fn timers_wait_for_a_hidden_source_even_if_topics_may_be_missing() {
    run_with_sources(async |cluster| {
        prepare_timers(cluster).await;
        send(cluster, "right", 0, "cancel paid");
        cluster.brokers().set_topic_access("right", TopicAccess::Nothing);

        let builder = builder(cluster, "a", &[ON, ("troupe.allow.missing.topics", "true")]);
        let member = joining(builder, Changelog::topic(CHANGELOG)).start().await.unwrap();
        let result = timeout(secs(60), member.run_to_end()).await.unwrap().map(drop);

        assert_eq!(
            (result, output(cluster).len()),
            (Err(CatchUpError::Missing("topic right".to_owned())), 0)
        );
    });
}

/// Runs a job with overdue timers. `trouble` begins after the job has finished the sources, and before the restore has ended.
async fn job_with_late_trouble(
    cluster: &TestCluster,
    patience: Duration,
    trouble: impl AsyncFnOnce(),
) -> Result<(), CatchUpError> {
    prepare_timers(cluster).await;
    open_transaction(cluster, 0);
    let job = member(cluster, "a").await.job().wait_for_operator(patience).run();

    let end_restore = async {
        sleep(secs(6)).await;
        cluster.brokers().append_marker(&changelog(0), false);
    };
    let late_trouble = async {
        sleep(secs(5)).await;
        trouble().await;
    };

    let (result, (), ()) = tokio::join!(timeout(secs(180), job), end_restore, late_trouble);
    result.expect("the job has not ended").map(drop)
}

#[test]
fn a_job_whose_timers_wait_for_a_stopped_source_ends() {
    run_with_sources(async |cluster| {
        let result = job_with_late_trouble(cluster, secs(15), async || send(cluster, "left", 0, "bad")).await;

        let Err(CatchUpError::Stopped { partition, .. }) = result else { panic!("{result:?}") };
        assert_eq!(partition, source("left"));
    });
}

#[test]
fn a_job_whose_timers_wait_for_a_deleted_source_ends() {
    run_with_sources(async |cluster| {
        let result = job_with_late_trouble(cluster, secs(15), async || cluster.delete_topic("left")).await;
        assert_eq!(result, Err(CatchUpError::Missing("topic left".to_owned())));
    });
}

#[test]
fn a_job_whose_timers_wait_for_a_refused_source_ends_unless_an_operator_acts_in_time() {
    for patience in [secs(15), secs(90)] {
        run_with_sources(async |cluster| {
            let refuse_for_a_minute = async || {
                cluster.brokers().set_topic_access("left", TopicAccess::Describe);
                sleep(millis(900)).await;
                send(cluster, "left", 0, "cancel paid");

                sleep(secs(60)).await;
                cluster.brokers().set_topic_access("left", TopicAccess::Read);
            };
            let result = job_with_late_trouble(cluster, patience, refuse_for_a_minute).await;

            if patience > secs(60) {
                assert_eq!((result, output(cluster)), (Ok(()), vec!["unpaid".to_owned()]));
            } else {
                let Err(CatchUpError::Blocked { partition, .. }) = result else { panic!("{result:?}") };
                assert_eq!((partition, output(cluster).len()), (source("left"), 0));
            }
        });
    }
}

#[test]
fn a_timer_also_waits_for_the_sources_of_a_source() {
    run_with_sources(async |cluster| {
        cluster.clone().compacted_topic("right-state", 1);
        prepare_timers(cluster).await;
        send(cluster, "left", 0, "sleep 5000; cancel paid");

        let builder = builder(cluster, "a", &[ON]);
        let left = forwarding(&builder, Subscription::topic("left"), "right");
        let relay = Subscription::topic("right").fed_by(["left"]);
        let relay =
            relay.handle_state(Changelog::topic("right-state"), async |state| anyhow::Ok(Relay(state)));
        let fed =
            Style::Sync.subscribe(topic().fed_by(["right"]), Changelog::topic(CHANGELOG), &Switch::default());

        let job = builder.subscription(fed).subscription(relay).subscription(left).start().await.unwrap();
        job.run_to_end().await.unwrap();
        assert_eq!(output(cluster), ["unpaid"]);
    });
}

/// Forwards each record to `orders`.
struct Relay(kafka_troupe::state::State);

impl Actor for Relay {
    type Context = Context<Self>;
}

impl Handler<Record> for Relay {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.emit(Outgoing::to("orders").value(record.value()))?)
    }
}

impl Handler<kafka_troupe::state::Timer> for Relay {
    type Result = HandlerResult;

    fn handle(&mut self, timer: kafka_troupe::state::Timer, _: &mut Context<Self>) -> HandlerResult {
        unreachable!("the relay has not set {timer}")
    }
}

#[test]
fn a_compacted_fed_topic_stops_until_that_is_corrected() {
    for is_compacted_at_start in [true, false] {
        run_with_sources(async |cluster| {
            if is_compacted_at_start {
                cluster.brokers().set_cleanup_policy("orders", "compact");
            }
            let member = member(cluster, "a").await;
            sleep(secs(2)).await;
            cluster.brokers().set_cleanup_policy("orders", "compact,delete");

            let why = failure(&member, FaultKind::StateUnusable).await;
            assert_mentions(
                &why,
                &["orders is compacted", "--topic orders --alter --add-config cleanup.policy=delete"],
            );

            send(cluster, "left", 0, "emit a");
            cluster.brokers().set_cleanup_policy("orders", "delete");
            until_output(cluster, &["a"]).await;
            until_healthy(&member).await;
        });
    }
}

#[test]
fn each_member_gets_a_share_of_the_state_so_that_further_members_relieve_a_full_join() {
    crate::harness::in_each(protocols(), async |cluster| {
        with_sources(cluster, 6);
        let small = async |id| {
            let changelog = Changelog::topic(CHANGELOG).max_bytes(35_000);
            joining(builder(cluster, id, &[ON]), changelog).start().await.unwrap()
        };
        (0..6).for_each(|partition| produce_to(cluster, partition, &["fill a 10000; wake alarm 1"]));
        group(cluster).commit("left", 0, 0);

        let first = small("a").await;
        let why = fault_with(&first, "a join needs room").await;
        assert_mentions(&why, &["max_bytes", "members"]);

        let second = small("b").await;
        until("all timers", || output(cluster).len() == 6).await;
        for member in [first, second] {
            until_healthy(&member).await;
            assert_eq!(member.status().await.unwrap().states.len(), 3);
        }
    });
}

#[test]
fn each_further_member_gets_its_part_of_a_fed_topic_that_is_smaller_than_its_sources() {
    in_each(protocols(), async |cluster| {
        with_sources(cluster, 4);
        cluster.clone().topic("left", 12).topic("right", 12);

        let mut members = Vec::new();
        for id in ["a", "b", "c", "d"] {
            members.push(member(cluster, id).await);
            sleep(secs(20)).await;
        }
        for member in members {
            assert_eq!(member.status().await.unwrap().states.len(), 1);
        }
    });
}

#[test]
fn the_start_refuses_a_join_whose_timers_could_not_rely_on_the_offsets_of_its_sources() {
    run_with_sources(async |cluster| {
        let with_state = |subscription, changelog: &str| {
            Style::Sync.subscribe(subscription, Changelog::topic(changelog), &Switch::default())
        };
        let fed = |sources: &[&str]| with_state(topic().fed_by(sources.iter().copied()), CHANGELOG);
        let left = || Subscription::topic("left");
        let plain = || left().handle(recording().1);
        let in_record_time = Changelog::topic(CHANGELOG).record_time(secs(1));
        let with_retries = retry(0).retry_topics([("retries", secs(1))]);
        let deferring = SyncWay::new(Way::PartitionActor).subscribe(left(), Arc::new(|_| Ok(())));

        let cases = [
            (plain(), topic().fed_by(["left"]).handle(recording().1), "use handle_state"),
            (plain(), topic().fed_by(["left"]).pull(), "use handle_state"),
            (plain(), fed(&[]), "at least one source"),
            (plain(), fed(&["left", "right"]), "source \"right\": the member does not subscribe"),
            (plain(), fed(&["orders"]), "wait for itself"),
            (with_state(left().fed_by(["orders"]), "left-state"), fed(&["left"]), "wait for itself"),
            (left().on_failure(with_retries).handle(recording().1), fed(&["left"]), "retry in place"),
            (left().delay(secs(1)).handle(recording().1), fed(&["left"]), "remove delay"),
            (deferring, fed(&["left"]), "forward them with handle or handle_async"),
            (
                plain(),
                with_state(topic().delay(secs(1)), CHANGELOG),
                "remove delay, and use State::wake_after",
            ),
            (
                plain(),
                Style::Sync.subscribe(topic().fed_by(["left"]), in_record_time, &Switch::default()),
                "remove record_time",
            ),
        ];

        for (source, fed, advice) in cases {
            let builder = builder(cluster, "a", &[ON]).subscription(source).subscription(fed);
            assert_mentions(&builder.start().await.expect_err(advice).to_string(), &[advice]);
        }

        let uncommitted =
            cluster.config("g").exactly_once(true).property("isolation.level", "read_uncommitted");
        assert_mentions(&uncommitted.build().unwrap_err().to_string(), &["set read_committed"]);
    });
}

/// Three brokers with leader epochs. Broker 0 leads only the source `right`, and broker 1 all other topics.
fn run_on_three_brokers(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(
        || cluster_in(Group::Cooperative, 3),
        async |cluster| {
            with_sources(cluster, 1);
            for topic in cluster.brokers().topics().into_keys() {
                cluster.brokers().set_leader(&source(&topic), Some(i32::from(&*topic != "right")));
                cluster.brokers().set_leader_epoch(&source(&topic), 0);
            }
            cluster.brokers().set_coordinator(Some(1), Duration::ZERO);
            test(cluster).await;
        },
    );
}

#[test]
fn a_timer_waits_for_a_record_that_the_deposed_leader_of_its_source_lacks() {
    run_on_three_brokers(async |cluster| {
        let _member = member(cluster, "a").await;
        send(cluster, "left", 0, "wake paid 5; wake unpaid 6");
        sleep(secs(4)).await;

        // The payment is stored in time, and the member cannot read it yet.
        cluster.brokers().depose(0, 1);
        cluster.brokers().set_read_time(&source("right"), secs(3600));
        send(cluster, "right", 0, "cancel paid");
        sleep(secs(10)).await;

        cluster.brokers().set_read_time(&source("right"), Duration::ZERO);
        until_output(cluster, &["unpaid"]).await;
    });
}

#[test]
fn timers_fire_beside_a_silent_broker() {
    run_on_three_brokers(async |cluster| {
        let _member = member(cluster, "a").await;
        cluster.brokers().set_script(|it| if it.broker == 2 { Fate::Ignore } else { Fate::Respond });

        send(cluster, "left", 0, "wake first 1; wake second 8");
        timeout(secs(20), until_output(cluster, &["first", "second"])).await.unwrap();
    });
}

#[test]
fn timers_fire_once_the_member_has_left_a_deposed_coordinator() {
    run_on_three_brokers(async |cluster| {
        let _member = member(cluster, "a").await;
        send(cluster, "left", 0, "wake before 1");
        until_output(cluster, &["before"]).await;

        cluster.brokers().isolate_coordinator(2);
        send(cluster, "left", 0, "emit moved; wake after 1");
        until_output(cluster, &["before", "moved", "after"]).await;
    });
}
