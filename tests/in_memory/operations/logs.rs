//! The log is quiet while all is well, and short during an outage.

use kafka_troupe::Gather;

use crate::harness::*;
use crate::state::counter::Store;

/// Creates the topic `wide` with a backlog in each partition.
fn wide(cluster: &TestCluster, partitions: i32) -> Subscription {
    cluster.create_topic("wide", partitions as usize);
    for partition in 0..partitions {
        cluster.brokers().append(&TopicPartition::new("wide", partition), &["slow"; 30]);
    }
    Subscription::topic("wide").streams(4)
}

#[test]
fn a_first_start_a_hand_over_and_a_shutdown_log_no_warning() {
    // the time of the load decides which step of the first offset reset it interrupts
    for load in [0, 15, 25, 45] {
        in_each(owning_groups(), async |cluster| {
            let ((log, _logging), store) = (Log::begin(), Store::default());
            cluster.brokers().set_pace(Arc::new(|| millis(5)));
            store.set("load", Action::Sleep(millis(load)));
            (0..2).for_each(|partition| store.save(partition, (0, 0)));
            let first = start(cluster, &[], store.subscribe(wide(cluster, 4).streams(1))).await;
            store.handled.reaches(5).await;
            let second =
                builder(cluster, "b", &[]).subscription(store.subscribe(Subscription::topic("wide")));
            let second = second.start().await.unwrap();
            sleep(secs(8)).await;
            assert_eq!(status(&second).await.partitions.len(), 2);
            first.shutdown().await;
            store.handled.reaches(120).await;
            second.shutdown().await;
            assert_eq!(log.warnings(), [""; 0], "a load of {load} ms");
        });
    }
}

#[test]
fn an_outage_of_a_minute_logs_its_cause_and_a_count_in_fewer_than_20_lines() {
    for mode in ["closure", "concurrent", "gathered", "letters", "load", "flush"] {
        run(async |cluster| {
            let ((log, _logging), store, topic) = (Log::begin(), Store::default(), wide(cluster, 24));
            cluster.create_topic("dead", 1);
            store.set(mode, Action::Fail);
            let fail = async |record: Record| Err(format!("row {}: the database is bad", record.offset()));
            let subscribed = match mode {
                "closure" => topic.handle_async(fail),
                "concurrent" => topic.in_flight(InFlight::window(8)).handle_async(fail),
                "gathered" => {
                    topic.handle_gathered_async(Gather::records(50), async |_| Err("the database is bad"))
                }
                "letters" => {
                    topic.on_failure(retry(5).then(Then::DeadLetter("dead".into()))).handle_async(fail)
                }
                _ => store.subscribe(topic.flush_after(secs(1))),
            };
            let _member = start(cluster, &[], subscribed).await;
            sleep(secs(60)).await;
            let lines = log.warnings();
            assert!(lines.len() < 20, "{mode}: {lines:#?}");
            let counts = |it: &&String| it.contains("is bad") && it.contains("more in the last");
            let counted: Vec<_> = lines.iter().filter(counts).collect();
            assert!(!counted.is_empty(), "{mode}: {lines:#?}");
            assert_eq!(counted.iter().any(|it| it.contains("dead letter written")), mode == "letters");
        });
    }
}

#[test]
fn an_outage_of_the_brokers_or_of_writes_logs_fewer_than_20_lines_a_minute() {
    for (outage, once) in
        ["brokers", "replicas", "acl", "commits"].into_iter().flat_map(|it| [(it, "false"), (it, "true")])
    {
        run_on(
            || TestCluster::without_zookeeper(1).topic("invoices", 4),
            async |cluster| {
                let (log, _logging) = Log::begin();
                let builder = builder(cluster, "a", &[("troupe.exactly.once", once)]);
                let out = builder.output();
                let copy = async move |it: Record| {
                    sleep(millis(500)).await;
                    out.emit(&it, kafka_troupe::producer::Outgoing::to("invoices").value("copy"))
                };
                let _member =
                    builder.subscription(wide(cluster, 24).handle_async(copy)).start().await.unwrap();
                sleep(secs(2)).await;
                let commits = [ApiKey::OffsetCommit.code(), ApiKey::TxnOffsetCommit.code()];
                match outage {
                    "brokers" => cluster.brokers().stop(0),
                    "replicas" => {
                        cluster.brokers().refuse_produce("invoices", Some(ErrorCode::NotEnoughReplicas));
                    }
                    "acl" => cluster
                        .brokers()
                        .refuse_produce("invoices", Some(ErrorCode::TopicAuthorizationFailed)),
                    _ => cluster.brokers().set_script(move |it| {
                        if commits.contains(&it.api) { Fate::Refuse(30) } else { Fate::Respond }
                    }),
                }
                sleep(secs(60)).await;
                let lines = log.warnings();
                assert!((1..20).contains(&lines.len()), "{outage}, exactly once {once}: {lines:#?}");
            },
        );
    }
}

#[test]
fn brokers_without_topic_ids_or_leader_epochs_are_named_once() {
    for (generation, lines) in [(Generation::Kafka1_1, 1), (Generation::Kafka4, 0)] {
        run_on(
            || TestCluster::without_zookeeper(1),
            async |cluster| {
                let (log, _logging) = Log::begin();
                cluster.brokers().set_generation(0, generation);
                let _member = pull(cluster, &[]).await;
                sleep(secs(70)).await;
                assert_eq!(
                    log.lines().filter(|it| it.contains("topic ids and leader epochs")).count(),
                    lines
                );
            },
        );
    }
}
