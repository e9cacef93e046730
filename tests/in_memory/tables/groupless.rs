//! Members with `troupe.coordination=none`.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

async fn caught_up(member: &ConsumerHandle, seen: &Recorder) -> Vec<String> {
    timeout(PATIENCE, member.caught_up()).await.expect("the member has not caught up").unwrap();
    let mut values = seen.unread();
    values.sort();
    values
}

async fn record_all(builder: Builder) -> (ConsumerHandle, Recorder) {
    let (seen, make) = recording();
    (builder.subscription(topic().streams(2).handle(make)).start().await.unwrap(), seen)
}

#[test]
fn every_member_gets_every_record_and_sends_no_request_of_a_group() {
    for generation in [Generation::Kafka0_8_2, Generation::Latest, Generation::Kafka4] {
        run_in(Group::None, async |cluster| {
            cluster.brokers().set_generation(0, generation);
            let (apis, sink) = Recorder::pair();
            cluster.brokers().set_watch(Arc::new(move |request| sink.push(request.api)));
            cluster.create_topic("orders", 2);
            produce(cluster, &["a", "b"]);
            produce_to(cluster, 1, &["c"]);
            group(cluster).commit("orders", 0, 1);
            let members =
                [record_all(builder(cluster, "a", &[])).await, record_all(builder(cluster, "b", &[])).await];
            for (member, seen) in members {
                cluster.group_of(&member).until_handled("orders").await;
                assert_eq!(caught_up(&member, &seen).await, ["a", "b", "c"]);
                sleep(secs(120)).await;
                assert_eq!(member.health().await, Health::Healthy);
                let view = member.group().await.unwrap();
                assert_eq!((view.members.len(), view.partitions.len()), (1, 2));
                assert!(member.shutdown().await.is_complete());
            }
            let allowed =
                [ApiKey::ApiVersions, ApiKey::Metadata, ApiKey::ListOffsets, ApiKey::Fetch].map(ApiKey::code);
            assert_eq!(apis.all().into_iter().find(|api| !allowed.contains(api)), None, "{generation:?}");
        });
    }
}

#[test]
fn the_configuration_needs_only_brokers_and_reports_what_it_ignores() {
    let parse = |more: &str| ConsumerConfig::from_properties(&format!("troupe.coordination=none\n{more}"));
    let plain = parse("bootstrap.servers=b:9092\nfetch.max.wait.ms=7").unwrap();
    assert_eq!(
        (&*plain.config.client_id, plain.config.fetch_wait_max, plain.report),
        ("troupe", millis(7), vec![])
    );
    for line in [
        "group.id=g",
        "enable.auto.commit=false",
        "group.instance.id=a",
        "zookeeper.connect=z",
        "partition.assignment.strategy=sticky",
    ] {
        let parsed = parse(&format!("bootstrap.servers=b:9092\nfetch.max.wait.ms=7\n{line}")).unwrap();
        let [notice] = &parsed.report[..] else { panic!("{line}: {:?}", parsed.report) };
        assert_mentions(&notice.to_string(), &[line.split('=').next().unwrap(), "troupe.coordination=none"]);
        assert_eq!((&*parsed.config.group_id, parsed.config.zookeeper()), ("", None));
    }
    assert_mentions(&parse("").unwrap_err().to_string(), &["bootstrap.servers", "required"]);
    let once = parse("bootstrap.servers=b:9092\ntroupe.exactly.once=true").unwrap_err();
    assert_mentions(&once.to_string(), &["troupe.exactly.once", "has no group"]);
}

#[test]
fn a_member_starts_at_the_beginning_the_end_or_a_time() {
    for (reset, expected) in [("earliest", &["a", "b"][..]), ("latest", &[]), ("to_time:150", &["b"])] {
        run_in(Group::None, async |cluster| {
            cluster.produce("orders", TestRecord::value("a").timestamp(100));
            cluster.produce("orders", TestRecord::value("b").timestamp(200));
            let (member, seen) = record_all(builder(cluster, "a", &[("auto.offset.reset", reset)])).await;
            assert_eq!(caught_up(&member, &seen).await, expected, "{reset}");
            produce(cluster, &["c"]);
            assert_eq!(caught_up(&member, &seen).await, ["c"], "{reset}");
        });
    }
}

#[test]
fn start_offsets_apply_once_and_a_skip_in_another_partition_is_reported() {
    run_in(Group::None, async |cluster| {
        cluster.create_topic("orders", 2);
        produce(cluster, &["a", "b", "c"]);
        produce_to(cluster, 1, &["x"]);
        let (member, seen) =
            record_all(builder(cluster, "a", &[LARGEST]).start_offsets([(orders(0), 1)])).await;
        assert_eq!(caught_up(&member, &seen).await, ["b", "c"]);
        assert_eq!(member.status().await.unwrap().records_skipped_by_reset, 1);
        crash(&member, "rebalance-coordinator");
        assert!(seen.settled().await.is_empty());
    });
}

#[test]
fn only_the_listed_partitions_are_read_and_a_missing_one_is_reported() {
    run_in(Group::None, async |cluster| {
        cluster.create_topic("orders", 2);
        let (member, seen) = record_all(builder(cluster, "a", &[LARGEST]).partitions("orders", [1, 2])).await;
        assert_mentions(
            &member.caught_up().await.unwrap_err().to_string(),
            &["partition 2 of orders does not exist"],
        );
        assert_mentions(&faults(&member).await, &["orders-2 does not exist", "add the partition"]);
        assert_kinds(&member, &[FaultKind::Assignment]).await;
        cluster.create_topic("orders", 4);
        (0..4).for_each(|partition| produce_to(cluster, partition, &[&partition.to_string()]));
        assert_eq!(caught_up(&member, &seen).await, ["1", "2"]);
        assert!(seen.settled().await.is_empty());
        assert_eq!(member.health().await, Health::Healthy);
    });
}

#[test]
fn the_start_refuses_what_cannot_work() {
    run_in(Group::None, async |cluster| {
        let member = || builder(cluster, "a", &[]);
        let in_group = || builder(cluster, "a", &[("troupe.coordination", "kafka")]);
        let retrying = Subscription::topic("other").on_failure(retry(0).retry_topics([("later", secs(1))]));
        for (builder, reason) in [
            (in_group().partitions("orders", [0]), "set troupe.coordination=none"),
            (in_group().start_offsets([(orders(0), 1)]), "set troupe.coordination=none"),
            (member().partitions("order", [0]), "has no subscription"),
            (member().partitions("orders", []), "is empty"),
            (member().partitions("orders", [-1]), "numbered from 0"),
            (member().start_offsets([(orders(0), -2)]), "is negative"),
            (member().partitions("orders", [0]).start_offsets([(orders(1), 0)]), "omits it"),
            (member().subscription(retrying.handle(recording().1)), "remove the retry topics"),
        ] {
            assert_mentions(
                &builder
                    .subscription(Subscription::topic("orders").pull())
                    .start()
                    .await
                    .unwrap_err()
                    .to_string(),
                &[reason],
            );
        }
    });
}

#[test]
fn a_restarted_actor_skips_and_repeats_nothing_while_the_topic_grows() {
    for child in [
        "rebalance-coordinator",
        "offset-committer",
        "fetcher-manager",
        "topic-metadata",
        "stream-queue/orders-0",
    ] {
        run_in(Group::None, async |cluster| {
            let (member, seen) = record_all(builder(cluster, "a", &[LARGEST, NO_AUTO_COMMIT])).await;
            caught_up(&member, &seen).await;
            produce(cluster, &["a"]);
            assert_eq!(caught_up(&member, &seen).await, ["a"]);
            member.pause_topic("orders").await.unwrap();
            produce(cluster, &["b"]);
            cluster.create_topic("orders", 2);
            produce_to(cluster, 1, &["c"]);
            for _ in 0..100 {
                crash(&member, child);
                sleep(millis(100)).await;
            }
            assert!(seen.settled().await.is_empty(), "{child}");
            member.resume_topic("orders").await.unwrap();
            assert_eq!(caught_up(&member, &seen).await, ["b", "c"], "{child}");
        });
    }
}

#[test]
fn a_recreated_topic_is_read_from_its_beginning() {
    for (generation, absence) in
        [(Generation::Kafka4, 0), (Generation::Kafka4, 40), (Generation::Kafka0_8_2, 100)]
    {
        run_in(Group::None, async |cluster| {
            cluster.brokers().set_generation(0, generation);
            cluster.create_topic("other", 1);
            produce(cluster, &["old"]);
            let (member, seen) = record_all(builder(cluster, "a", &[LARGEST])).await;
            caught_up(&member, &seen).await;
            cluster.delete_topic("orders");
            sleep(secs(absence)).await;
            cluster.create_topic("orders", 1);
            produce(cluster, &["new"]);
            assert_eq!(caught_up(&member, &seen).await, ["new"], "{generation:?}, {absence}");
        });
    }
}

#[test]
fn a_truncation_is_found_across_a_restart_of_the_coordinator() {
    run_in(Group::None, async |cluster| {
        cluster.brokers().set_leader_epoch(&orders(0), 1);
        produce(cluster, &["a", "b"]);
        let (member, seen) = record_all(builder(cluster, "a", &[])).await;
        caught_up(&member, &seen).await;
        cluster.stop_broker(0);
        crash(&member, "rebalance-coordinator");
        sleep(secs(50)).await;
        cluster.brokers().truncate(&orders(0), 1);
        produce(cluster, &["x", "y"]);
        cluster.start_broker(0);
        assert_eq!(caught_up(&member, &seen).await, ["x", "y"]);
    });
}

#[test]
fn a_late_response_of_the_former_leader_does_not_end_a_wait_for_the_new_log() {
    for millis_before_election in (0..900).step_by(100) {
        run_in(Group::None, async |cluster| {
            cluster.brokers().set_leader_epoch(&orders(0), 1);
            produce(cluster, &["kept"]);
            let (member, seen) = record_all(builder(cluster, "a", &[])).await;

            cluster.brokers().set_script(|request| {
                if request.api == ApiKey::Fetch.code() {
                    Fate::RespondLate(millis(300))
                } else {
                    Fate::Respond
                }
            });
            sleep(secs(2)).await;

            produce(cluster, &["lost"]);
            sleep(millis(millis_before_election)).await;
            cluster.brokers().truncate(&orders(0), 1);
            produce(cluster, &["new"]);

            let values = caught_up(&member, &seen).await;
            assert!(values.contains(&"new".to_owned()), "{values:?} after {millis_before_election} ms");
        });
    }
}

#[test]
fn a_paused_partition_has_not_caught_up_with_records_that_an_election_has_replaced() {
    run_in(Group::None, async |cluster| {
        cluster.brokers().set_leader_epoch(&orders(0), 1);
        produce(cluster, &["kept", "lost"]);
        let (member, seen) = record_all(builder(cluster, "a", &[])).await;
        caught_up(&member, &seen).await;

        member.pause([orders(0)]).await.unwrap();
        sleep(secs(2)).await;

        // a clean election changes nothing
        cluster.brokers().set_leader_epoch(&orders(0), 2);
        assert!(caught_up(&member, &seen).await.is_empty());

        cluster.brokers().truncate(&orders(0), 1);
        produce(cluster, &["new"]);
        assert!(timeout(secs(5), member.caught_up()).await.is_err(), "offset 1 is not handled yet");

        member.resume([orders(0)]).await.unwrap();
        assert_eq!(caught_up(&member, &seen).await, ["new"]);
    });
}

#[test]
fn a_backlog_from_the_former_leader_does_not_end_a_wait_for_the_new_log() {
    run_in(Group::None, async |cluster| {
        cluster.brokers().set_leader_epoch(&orders(0), 1);
        produce(cluster, &["kept", "lost 1", "lost 2"]);

        let (seen, sink) = Recorder::pair();
        let slow = topic().handle_async(async move |record| {
            sleep(secs(10)).await;
            sink.push(String::from_utf8_lossy(record.value().unwrap()).into_owned());
            anyhow::Ok(())
        });
        let member = builder(cluster, "a", &[]).subscription(slow).start().await.unwrap();
        until("two records are handled", || seen.all().len() == 2).await;

        cluster.brokers().truncate(&orders(0), 1);
        produce(cluster, &["new"]);

        let values = caught_up(&member, &seen).await;
        assert!(values.contains(&"new".to_owned()), "{values:?}");
    });
}

#[test]
fn a_filter_a_decoder_output_and_dead_letters_work_as_in_a_group() {
    run_in(Group::None, async |cluster| {
        ["out", "dead"].into_iter().for_each(|topic| cluster.create_topic(topic, 1));
        let builder = builder(cluster, "a", &[LARGEST]);
        let output = builder.output();
        let numbers = Subscription::matching(TopicFilter::white_list("in-.*").unwrap()).decoder(Utf8);
        let numbers = numbers.on_failure(retry(1).then(Then::DeadLetter("dead".into()))).handle_async(
            async move |record| {
                let double = record.decoded().parse::<u32>()? * 2;
                anyhow::Ok(output.emit(&record, Outgoing::to("out").value(double.to_string()))?)
            },
        );
        let member = builder.subscription(numbers).start().await.unwrap();
        cluster.create_topic("in-1", 1);
        ["1", "bad", "2"].into_iter().for_each(|value| _ = cluster.produce("in-1", value));
        cluster.group_of(&member).until_handled("in-1").await;
        assert_eq!(
            Vec::from_iter(
                cluster.records("out").iter().map(kafka_troupe_actors::testkit::StoredRecord::text)
            ),
            ["2", "4"]
        );
        assert_eq!(cluster.records("dead")[0].dead_letter().unwrap().offset, 1);
    });
}
