//! What a member refuses, and the remedies that it names.

use kafka_troupe::error::{CatchUpError, SeekError};
use kafka_troupe::{ConsumerConfig, Flush, Gather};
use kafka_troupe_actors::testkit::{ShareSupport, TopicAccess};

use super::*;

const AT_THE_END: (&str, &str) = ("share.auto.offset.reset", "latest");

fn plain(builder: Builder) -> Builder {
    builder.subscription(Subscription::topic("orders").handle(Script::default().factory()))
}

async fn refusal(builder: Builder) -> String {
    builder.start().await.unwrap_err().to_string()
}

/// Applies the settings of the `kafka-configs.sh` command in a message.
fn follow(cluster: &TestCluster, message: &str) {
    let settings = message.split_once("--add-config ").expect(message).1.split_whitespace().next().unwrap();
    cluster
        .brokers()
        .set_group_config("g", &Vec::from_iter(settings.split(',').map(|it| it.split_once('=').unwrap())));
}

/// A member that sets only what it must.
fn on_defaults(cluster: &TestCluster) -> Builder {
    let properties = "bootstrap.servers=k:1\ngroup.id=g\ntroupe.coordination=share";
    plain(cluster.builder(ConsumerConfig::builder().properties(properties).build().unwrap()))
}

/// Gives the group Kafka's default start, and starts a member that accepts it.
async fn first_at_the_end(cluster: &TestCluster) -> ConsumerHandle {
    cluster.brokers().set_group_config("g", &[AT_THE_END]);

    let first = plain(builder(cluster, "first", &[("auto.offset.reset", "latest")])).start().await.unwrap();
    sleep(secs(10)).await;
    first
}

struct Stateful;

impl Actor for Stateful {
    type Context = Context<Self>;
}

impl Handler<Record> for Stateful {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Flush> for Stateful {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

#[test]
fn what_needs_order_or_offsets_fails_at_the_start_with_the_reason() {
    run(async |cluster| {
        let (new, make) = (|| builder(cluster, "a", &[]), || Script::default().factory());
        let with = |subscribed| new().subscription(subscribed);
        for (builder, reason) in [
            (with(topic().in_flight(InFlight::by_partition(2)).handle(make())), "by_partition needs order"),
            (with(topic().in_flight(InFlight::by_key(2)).handle(make())), "by_key needs order"),
            (with(topic().handle_partitions(async |_| anyhow::Ok(Stateful))), "needs all its records"),
            (with(topic().handle_batches_async(2, async |_| anyhow::Ok(()))), "batches keep the order"),
            (
                with(topic().handle_gathered_async(Gather::records(2), async |_| anyhow::Ok(()))),
                "batches keep the order",
            ),
            (
                with(topic().on_failure(retry(0).retry_topics([("r", secs(1))])).handle(make())),
                "remove retry_topics",
            ),
            (with(topic().pull()), "use pull_with_replies"),
            (
                new().subscription(
                    Subscription::matching(TopicFilter::white_list("o.*").unwrap()).handle(make()),
                ),
                "only by name",
            ),
            (plain(new()).co_partitioned(["orders", OUT]), "remove co_partitioned"),
            (plain(new()).rebalance_listener(listener(async |_| {})), "owns no partitions"),
            (plain(new()).commit_after(5), "no offsets to commit"),
            (plain(builder(cluster, "a", &[("enable.auto.commit", "false")])), "no offsets to commit"),
        ] {
            assert_mentions(&refusal(builder).await, &[reason, "share group", "troupe.coordination=kafka"]);
        }
        let errors = cluster.config("g").exactly_once(true).build().unwrap_err();
        assert_mentions(&errors.to_string(), &["troupe.exactly.once", "a share group has none"]);
    });
}

#[test]
fn calls_that_need_a_position_say_so() {
    run(async |cluster| {
        let (seen, sink) = Recorder::pair();
        produce(cluster, &["a"]);
        let keep = sync(move |record: Record, _| {
            sink.push(record);
            Ok(())
        });
        let handle = start(cluster, &[], topic().handle(keep)).await;
        assert!(matches!(
            handle.offsets().commit_record(&seen.next().await).await,
            Err(CommitError::ShareGroup)
        ));
        assert!(matches!(handle.commit().await, Err(CommitError::ShareGroup)));
        assert!(matches!(handle.seek("orders", 0, 0).await, Err(SeekError::ShareGroup(_))));
        assert_eq!(handle.caught_up().await, Err(CatchUpError::ShareGroup));
        assert_eq!(handle.run_to_end().await, Err(CatchUpError::ShareGroup));
        recovers(&handle).await;
    });
}

#[test]
fn brokers_that_cannot_serve_the_group_are_named_with_the_fix() {
    for remedy in [
        "Kafka 4.2 or later",
        "share.version=1",
        "replication.factor=2",
        "grant Read on topic orders",
        "broker-0",
    ] {
        run(async |cluster| {
            let brokers = cluster.brokers();
            match remedy {
                "Kafka 4.2 or later" => {
                    (0..2).for_each(|id| brokers.set_generation(id, Generation::Kafka4_1));
                }
                "share.version=1" => brokers.set_share_support(ShareSupport::Off),
                "replication.factor=2" => brokers.set_share_support(ShareSupport::NoStateTopic),
                "broker-0" => (0..2).for_each(|id| brokers.stop(id)),
                _ => brokers.set_topic_access("orders", TopicAccess::Nothing),
            }
            assert_mentions(&refusal(plain(builder(cluster, "a", &[]))).await, &[remedy]);
        });
    }
}

#[test]
fn a_spawned_member_reports_a_missing_state_topic_without_the_acl_to_read_settings_and_recovers() {
    run(async |cluster| {
        cluster.brokers().set_share_support(ShareSupport::NoStateTopic);
        // the resource type follows the length of the array
        let is_of_broker = |body: &[u8]| body.get(4) == Some(&4);
        cluster.brokers().set_script(move |it| {
            if it.api == ApiKey::DescribeConfigs.code() && is_of_broker(&it.body) {
                Fate::Close
            } else {
                Fate::Respond
            }
        });
        produce(cluster, &["a"]);
        let handle = plain(builder(cluster, "a", &[])).spawn().await.unwrap();
        assert_mentions(
            &faults(&handle).await,
            &["has no partitions", "share.coordinator.state.topic.replication.factor=2"],
        );
        cluster.brokers().set_share_support(ShareSupport::On);
        assert_eq!(settled(cluster).await, [(Accepted, 1)]);
        recovers(&handle).await;
    });
}

#[test]
fn a_setting_of_the_group_that_contradicts_the_member_fails_the_start_or_the_health() {
    for setting in [
        ("share.auto.offset.reset", "latest"),
        ("share.isolation.level", "read_uncommitted"),
        ("share.renew.acknowledge.enable", "false"),
    ] {
        run(async |cluster| {
            let expected = [("auto.offset.reset", "earliest"), ("isolation.level", "read_committed")];
            let member = || plain(builder(cluster, "a", &expected));
            produce(cluster, &["a"]);
            cluster.brokers().set_group_config("g", &[setting]);
            follow(cluster, &refusal(member()).await);
            let handle = member().start().await.unwrap();
            assert_eq!(settled(cluster).await, [(Accepted, 1)], "{setting:?}");
            cluster.brokers().set_group_config("g", &[setting]);
            follow(cluster, &faults(&handle).await);
            recovers(&handle).await;
        });
    }
}

#[test]
fn a_new_group_that_would_skip_its_records_is_refused_until_the_command_is_run() {
    run(async |cluster| {
        cluster.brokers().set_group_config("g", &[AT_THE_END]);
        produce(cluster, &["a", "b"]);

        // The first refusal must not make the group an existing one.
        refusal(on_defaults(cluster)).await;
        let why = refusal(on_defaults(cluster)).await;
        assert_mentions(&why, &["would skip all existing records", "auto.offset.reset=latest"]);

        follow(cluster, &why);
        let _member = on_defaults(cluster).start().await.unwrap();
        assert_eq!(settled(cluster).await, [(Accepted, 1), (Accepted, 1)]);
    });
}

#[test]
fn a_group_that_starts_at_the_end_admits_a_member_while_it_has_members_or_start_offsets() {
    run(async |cluster| {
        // Without a leader, the partition gets no start offset.
        cluster.brokers().set_leader(&orders(0), None);
        let first = first_at_the_end(cluster).await;
        on_defaults(cluster).start().await.unwrap().shutdown().await;

        first.shutdown().await;
        assert_mentions(&refusal(on_defaults(cluster)).await, &["the share group is new"]);

        cluster.brokers().set_leader(&orders(0), Some(0));
        let first = first_at_the_end(cluster).await;
        produce(cluster, &["a"]);
        settled(cluster).await;
        first.shutdown().await;

        produce(cluster, &["b"]);
        let _member = on_defaults(cluster).start().await.unwrap();
        assert_eq!(settled(cluster).await, [(Accepted, 1), (Accepted, 1)]);
    });
}

#[test]
fn a_share_group_of_the_testkit_reads_existing_records() {
    run(async |cluster| {
        produce(cluster, &["a"]);

        let _member = on_defaults(cluster).start().await.unwrap();
        assert_eq!(settled(cluster).await, [(Accepted, 1)]);
    });
}

#[test]
fn the_start_warns_of_each_default_that_loses_records_until_its_advice_is_followed() {
    run(async |cluster| {
        cluster.create_topic("dlq.share", 1);
        let first = first_at_the_end(cluster).await;
        produce(cluster, &["a"]);
        settled(cluster).await;
        first.shutdown().await;

        for expected in [2, 0] {
            let (log, _guard) = Log::begin();
            let handle = on_defaults(cluster).start().await.unwrap();
            sleep(secs(70)).await;
            handle.shutdown().await;
            assert_eq!(log.warnings().len(), expected, "{}", warnings(&log));
            log.warnings().iter().for_each(|warning| follow(cluster, warning));
        }
    });
}

#[test]
fn a_share_group_takes_no_commit_after_its_members_have_left() {
    run(async |cluster| {
        let member = plain(builder(cluster, "a", &[])).start().await.unwrap();
        member.shutdown().await;

        let results = cluster.admin().await.commit("g", &[(orders(0), 1)]).await.unwrap();
        let refusal = results[&orders(0)].clone().unwrap_err();
        assert!(refusal.contains("GroupIdNotFound"), "{refusal}");
    });
}

#[test]
fn a_consumer_that_joins_a_share_group_is_told_its_coordination() {
    for protocol in ["classic", "consumer"] {
        run(async |cluster| {
            let first = plain(builder(cluster, "a", &[])).start().await.unwrap();
            first.shutdown().await;

            let as_consumer = [("troupe.coordination", "kafka"), ("group.protocol", protocol)];
            let refused = refusal(plain(builder(cluster, "b", &as_consumer))).await;
            assert_mentions(&refused, &["share group", "troupe.coordination=share"]);

            plain(builder(cluster, "b", &[("troupe.coordination", "share")])).start().await.unwrap();
        });
    }
}
