//! Single faults of brokers before Kafka 0.11.

use kafka_troupe::LetterFormat;
use kafka_troupe_actors::consumer_system::actions::Action as Operation;

use super::{KAFKA_0_8_2, cluster_of};
use crate::harness::*;

const SMALL_FETCHES: [Property; 2] =
    [("fetch.message.max.bytes", "1024"), ("troupe.decompressed.batch.max.bytes", "2048")];

const NO_HEADERS: &str = "the broker has no record headers";

fn on_0_8_2(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| cluster_of(KAFKA_0_8_2), test);
}

fn with_retry_topic() -> Subscribed {
    let policy = retry(0).retry_topics([("later", secs(1))]).then(Then::DeadLetter("dead".into()));
    topic().on_failure(policy).handle(Script::on("bad", Action::Fail).factory())
}

#[test]
fn a_member_that_may_need_headers_starts_and_warns() {
    on_0_8_2(async |cluster| {
        let (log, _guard) = Log::begin();
        cluster.create_topic("later", 1);
        let member = start(cluster, &[], with_retry_topic()).await;

        assert_eq!(log.count(NO_HEADERS), 1);
        assert_mentions(
            &log.warnings().join("\n"),
            &["topic orders", "remove the retry topics", "0.11", "broker=0"],
        );

        produce(cluster, &["good", "good"]);
        group(cluster).until_handled("orders").await;

        produce(cluster, &["bad", "good"]);
        assert_mentions(&fault_with(&member, "headers").await, &["orders-0", "offset 2"]);
        assert_eq!(shut_down(cluster, &member).await, Some(2));
    });
}

#[test]
fn dead_letters_in_springs_format_are_warned_of_at_the_start() {
    for kind in [Group::ZooKeeper, Group::Eager, Group::None] {
        let one_broker = || cluster_in(kind, 1);
        run_on(one_broker, async |cluster| {
            let (log, _guard) = Log::begin();
            cluster.brokers().set_generation(0, Generation::Kafka0_10);
            cluster.create_topic(DEAD, 1);

            let policy = retry(0).then(Then::DeadLetter(DEAD.into())).letters(LetterFormat::Spring);
            let _member = start(cluster, &[], topic().on_failure(policy).handle(recording().1)).await;
            assert_mentions(&log.warnings().join("\n"), &[NO_HEADERS, "use LetterFormat::Envelope"]);
        });
    }
}

#[test]
fn one_old_broker_causes_no_warning_during_an_upgrade() {
    run_on(
        || TestCluster::with_brokers(2),
        async |cluster| {
            let (log, _guard) = Log::begin();
            for (old, new) in [(0, 1), (1, 0)] {
                cluster.brokers().set_generation(old, Generation::Kafka0_10);
                cluster.brokers().set_generation(new, Generation::Latest);
                start(cluster, &[], with_retry_topic()).await.shutdown().await;
            }
            assert_eq!(log.count(NO_HEADERS), 0);
        },
    );
}

#[test]
fn an_operator_can_dead_letter_a_record_whose_retry_an_old_broker_cannot_store() {
    on_0_8_2(async |cluster| {
        cluster.create_topic("later", 1);
        cluster.create_topic("dead", 1);
        let member = start(cluster, &[], with_retry_topic()).await;
        produce(cluster, &["bad", "good"]);
        sleep(secs(30)).await;

        member.act(orders(0), Operation::DeadLetter(0)).await.unwrap();
        group(cluster).until_handled("orders").await;
        assert_eq!(cluster.records("dead")[0].dead_letter().unwrap().offset, 0);
    });
}

#[test]
fn an_oversized_message_ends_a_job() {
    on_0_8_2(async |cluster| {
        produce(cluster, &["first", &"x".repeat(5_000)]);
        let member = start(cluster, &SMALL_FETCHES, topic().handle(Script::default().factory())).await;

        let error = member.job().within(secs(120)).run().await.unwrap_err();
        assert_mentions(
            &error.to_string(),
            &["orders-0 cannot be finished", "exceeds troupe.decompressed.batch.max.bytes"],
        );
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn an_oversized_message_can_be_skipped_as_its_fault_advises() {
    // with `is_behind`, an earlier record is still being handled at the skip
    for (is_behind, by_operator) in [(false, false), (false, true), (true, false)] {
        on_0_8_2(async |cluster| {
            produce(cluster, &["first", &"x".repeat(5_000), "last"]);
            let script = Script::on("first", if is_behind { Action::Block } else { Action::Succeed });
            let member = start(cluster, &SMALL_FETCHES, topic().handle(script.factory())).await;
            sleep(secs(30)).await;

            let why = status(&member).await.partitions.remove(0).unfetched;
            assert_mentions(
                &why,
                &["exceeds troupe.decompressed.batch.max.bytes", "call skip(\"orders\", 0, 1)"],
            );
            assert_kinds(&member, &[FaultKind::BatchTooLarge]).await;
            if by_operator {
                member.act(orders(0), Operation::Skip(1, 2)).await.unwrap();
            } else {
                member.skip("orders", 0, 1).await.unwrap();
            }

            script.unblock();
            group(cluster).until_handled("orders").await;
            let mut done = script.done.all();
            done.dedup();
            assert_eq!(done, ["first", "last"]);
            assert_eq!(status(&member).await.streams[0].skipped, 1);
            assert_eq!(shut_down(cluster, &member).await, Some(3));
        });
    }
}
