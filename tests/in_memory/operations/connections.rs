//! How a member finds its brokers, and what that costs them.

use std::collections::BTreeSet;

use kafka_troupe::admin::{KafkaAdmin, StartAt};
use kafka_troupe_actors::{ConnectOptions, Transport};
use kafka_troupe_proto::LATEST;
use kafka_troupe_proto::config::ServerAddress;

use crate::harness::*;

fn kinds() -> Vec<Group> {
    owning_groups().filter(has_default_assignor).collect()
}

/// Runs a test on three brokers, in each of these kinds of group, with offsets in Kafka.
fn on_three_brokers(kinds: Vec<Group>, test: impl AsyncFn(&TestCluster)) {
    for kind in kinds {
        let storage: &[Property] = if kind.is_broker_group() { &[] } else { &[("offsets.storage", "kafka")] };
        run_on(|| with_properties(bootstrapped(kind, 3), storage), &test);
    }
}

/// Records the topics that later Metadata requests name. A request for all topics is recorded as `*`.
pub fn requested_topics(cluster: &TestCluster) -> impl Fn() -> Vec<String> + use<> {
    let (names, sink) = Recorder::pair();
    cluster.brokers().set_script(move |request| {
        if request.api == ApiKey::Metadata.code() {
            // in version 12, the count is a varint plus one, and each topic is an id, a name and no tags
            let count = request.body[0];
            if count == 0 {
                sink.push("*".to_owned());
            }
            let mut rest = &request.body[1..];
            for _ in 1..count {
                let (name, next) = rest[17..].split_at(usize::from(rest[16]) - 1);
                sink.push(String::from_utf8_lossy(name).into_owned());
                rest = &next[1..];
            }
        }
        Fate::Respond
    });
    move || Vec::from_iter(BTreeSet::from_iter(names.all()))
}

#[test]
fn the_first_record_arrives_within_five_seconds_behind_any_number_of_silent_seeds() {
    for silent in [1, 4, 200] {
        on_three_brokers(kinds(), async |cluster| {
            produce(cluster, &["first"]);
            // the in-memory network drops all packets to these hosts
            let seeds = (0..silent).map(|number| format!("silent-{number}:9092,")).collect::<String>()
                + "broker-1:9092";
            let began = Instant::now();
            let (handle, mut stream) = pull(cluster, &[("bootstrap.servers", &seeds)]).await;
            assert_eq!(next(&mut stream).await, "first");
            assert!(began.elapsed() < secs(5), "{silent} silent seeds: {:?}", began.elapsed());
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_tool_waits_for_silent_seeds_only_once() {
    run_timed(async |cluster| {
        produce(cluster, &["first"]);
        let hosts = (0..200).map(|number| format!("silent-{number}")).chain(["broker-0".to_owned()]);
        let mut options = ConnectOptions::new("tool", secs(30));
        options.transport =
            Transport::Memory { brokers: cluster.brokers().clone(), client: "tool".to_owned() };
        let began = Instant::now();
        let admin = KafkaAdmin::connect(hosts.map(|host| ServerAddress::new(host, 9092)).collect(), options);
        let admin = admin.await.unwrap();
        assert_eq!(admin.log_offsets(&[orders(0)], LATEST).await[&orders(0)], Ok(Some(1)));
        let mut reader = admin.read_partitions([(orders(0), StartAt::Earliest)], Default::default()).await;
        assert_eq!(reader.next().await.unwrap().unwrap().text(), "first");
        assert_eq!((began.elapsed(), cluster.brokers().dials()), (secs(2), 1));
    });
}

#[test]
fn an_idle_member_opens_no_connections_and_names_only_its_topic() {
    // with distant brokers, requests sometimes overlap for the first time late, and then need one more connection
    for (latency, allowed) in [(1, 0), (150, 2)] {
        on_three_brokers(one_of(kinds(), Group::Cooperative), async |cluster| {
            cluster.create_topic("orders", 3);
            cluster.create_topic("unrelated", 100);
            cluster.brokers().set_pace(Arc::new(move || millis(latency)));
            let topics = requested_topics(cluster);
            produce(cluster, &["first"]);
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(next(&mut stream).await, "first");
            sleep(secs(60)).await;
            let dials = cluster.brokers().dials();
            sleep(secs(300)).await;
            let dials = cluster.brokers().dials() - dials;
            assert!(dials <= allowed, "{dials} dials with a latency of {latency} ms");
            assert_eq!(topics(), ["orders"]);
            handle.shutdown().await;
            until("all connections are closed", || cluster.brokers().open_connections() == 0).await;
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn an_idle_member_opens_no_connections_and_names_only_its_topic_in_more_groups() {
    in_more_groups(an_idle_member_opens_no_connections_and_names_only_its_topic);
}

#[test]
fn a_zookeeper_member_follows_the_topics_on_which_its_assignment_depends() {
    let cluster = || TestCluster::kraft(1).property("partition.assignment.strategy", "roundrobin");
    run_on(cluster, async |cluster| {
        cluster.create_topic("other", 2);
        let (handle, _stream) = pull(cluster, &[]).await;
        let followed = async || {
            sleep(secs(10)).await;
            let topics = requested_topics(cluster);
            sleep(secs(10)).await;
            topics()
        };
        let (peer, _stream) = pull_from(builder(cluster, "b", &[]), "other").await;
        group(cluster).until_settled("other", 2).await;
        assert_eq!(followed().await, ["orders", "other"]);
        peer.shutdown().await;
        assert_eq!(followed().await, ["orders"]);

        let filter = Subscription::matching(TopicFilter::white_list("o.*").unwrap());
        let peer = builder(cluster, "c", &[]).subscription(filter.handle(Script::default().factory()));
        let peer = peer.start().await.unwrap();
        cluster.create_topic("one-more", 1);
        group(cluster).until_settled("one-more", 2).await;
        peer.shutdown().await;
        assert_eq!(followed().await, ["orders"]);
        assert!(owner(cluster, 0).is_some());
        handle.shutdown().await;
    });
}

#[test]
fn a_range_member_ignores_the_other_topics_that_match_the_filter_of_a_peer() {
    run_on(
        || TestCluster::kraft(1),
        async |cluster| {
            cluster.create_topic("orders", 2);
            cluster.create_topic("other", 2);
            let (handle, _stream) = pull(cluster, &[]).await;
            let filter = Subscription::matching(TopicFilter::white_list("o.*").unwrap());
            let peer = builder(cluster, "z", &[]);
            let peer = peer.subscription(filter.handle(Script::default().factory())).start().await.unwrap();
            sleep(secs(10)).await;
            let asks_for_all = Arc::new(AtomicBool::new(false));
            let seen = Arc::clone(&asks_for_all);
            cluster.brokers().set_script(move |it| {
                let is_for_all = it.api == ApiKey::Metadata.code() && it.body[0] == 0;
                seen.fetch_or(is_for_all && !it.process.ends_with("_z"), SeqCst);
                Fate::Respond
            });
            sleep(secs(20)).await;
            assert!(owner(cluster, 0).zip(owner(cluster, 1)).is_some_and(|(first, second)| first != second));
            assert!(!asks_for_all.load(SeqCst));
            peer.shutdown().await;
            handle.shutdown().await;
        },
    );
}

#[test]
fn a_member_rebalances_without_brokers_once_it_needs_no_further_topics() {
    let cluster = || TestCluster::kraft(1).property("partition.assignment.strategy", "roundrobin");
    run_on(cluster, async |cluster| {
        cluster.create_topic("other", 2);
        let (handle, _stream) = pull(cluster, &[]).await;
        sleep(secs(5)).await;
        cluster.brokers().set_script(|it| {
            match it.api == ApiKey::Metadata.code() && !it.process.ends_with("_b") {
                true => Fate::Close,
                false => Fate::Respond,
            }
        });
        let (peer, _stream) = pull_from(builder(cluster, "b", &[]), "other").await;
        sleep(secs(5)).await;
        peer.shutdown().await;
        sleep(secs(20)).await;
        assert_eq!(status(&handle).await.phase, "stable");
        handle.shutdown().await;
    });
}

#[test]
fn delivery_continues_when_the_coordinator_advertises_another_address() {
    for protocol in protocols().filter(has_default_assignor) {
        run_in(protocol, async |cluster| {
            produce(cluster, &["before"]);
            let (handle, mut stream) = pull(cluster, &[]).await;
            assert_eq!(next(&mut stream).await, "before");
            cluster.brokers().advertise(0, "renamed");
            // either request alone makes its sender look up the coordinator
            for api in [[ApiKey::Heartbeat, ApiKey::ConsumerGroupHeartbeat], [ApiKey::OffsetCommit; 2]] {
                let (once, api) = (AtomicBool::new(true), api.map(ApiKey::code));
                cluster.brokers().set_script(move |request| {
                    match api.contains(&request.api) && once.swap(false, SeqCst) {
                        true => Fate::Refuse(ErrorCode::NotCoordinator.code()),
                        false => Fate::Respond,
                    }
                });
                sleep(secs(120)).await;
                produce(cluster, &["after"]);
                assert_eq!(timeout(secs(2), next(&mut stream)).await.as_deref(), Ok("after"), "{protocol:?}");
            }
            assert_eq!(status(&handle).await.commits.unwrap().coordinator, "renamed:9092");
            handle.shutdown().await;
        });
    }
}

#[test]
fn an_outage_logs_as_many_warnings_for_many_partitions_as_for_few() {
    on_three_brokers(kinds(), async |cluster| {
        let mut warnings = Vec::new();
        for partitions in [3, 60] {
            cluster.create_topic("orders", partitions);
            (0..partitions).for_each(|it| produce_to(cluster, it as i32, &["value"]));
            let handle = start(cluster, &[], topic().handle(Script::default().factory())).await;
            sleep(secs(20)).await;
            let (log, _guard) = Log::begin();
            // one broker restarts, and then all of them are down for a while
            cluster.stop_broker(1);
            sleep(secs(10)).await;
            [0, 2].into_iter().for_each(|id| cluster.brokers().stop(id));
            sleep(secs(20)).await;
            (0..3).for_each(|id| cluster.start_broker(id));
            sleep(secs(20)).await;
            warnings
                .push(Vec::from_iter(log.lines().filter(|it| it.contains("WARN") || it.contains("ERROR"))));
            handle.shutdown().await;
        }
        assert!(warnings[1].iter().any(|it| it.contains("broker-1:9092")), "{warnings:#?}");
        assert!(warnings[1].len() <= (warnings[0].len() + 2).min(15), "{warnings:#?}");
    });
}

#[test]
fn spare_bytes_at_the_end_of_every_response_are_ignored() {
    in_each(owning_groups(), async |cluster| {
        cluster.brokers().set_script(|_| Fate::Pad(1));
        let ((member, mut stream), producer) = (pull(cluster, &[]).await, cluster.producer().await);
        for value in ["first", "second"] {
            producer.send(kafka_troupe::producer::Outgoing::to("orders").value(value)).await.unwrap();
            assert_eq!(next(&mut stream).await, value);
        }
        stream.ack();
        assert_eq!(shut_down(cluster, &member).await, Some(2));
    });
}
