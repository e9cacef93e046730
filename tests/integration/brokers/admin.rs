//! The admin client against each generation of brokers, with groups of the Java consumer.

use kafka_troupe::TopicPartition;
use kafka_troupe_actors::admin::{AdminError, KafkaAdmin, NewTopic};
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use troupe_cluster::free_port;

use crate::support::*;

on_versions!([V4_1_1], long [V0_8_2_2, V0_9_0_1, V1_1_1, V3_9_1]: logs_offsets_and_groups_are_administered);

on_versions!([V0_8_2_2, V4_1_1], long [V1_1_1, V3_9_1]: topics_are_created_grown_described_and_deleted);

fn connect(ports: [u16; 2]) -> Result<KafkaAdmin, AdminError> {
    let servers = ports.map(|port| ServerAddress::new("127.0.0.1", port)).to_vec();
    KafkaAdmin::connect(servers, ConnectOptions::new("admin", Duration::from_secs(30))).wait()
}

/// The first bootstrap server refuses connections.
fn admin(cluster: &Cluster) -> KafkaAdmin {
    connect([free_port().unwrap(), cluster.broker(0).port()]).unwrap()
}

fn keys(topic: &str, partitions: i32) -> Vec<TopicPartition> {
    (0..partitions).map(|number| TopicPartition::new(topic, number)).collect()
}

fn offsets(all: impl Future<Output = BTreeMap<TopicPartition, Result<Option<i64>, String>>>) -> Vec<i64> {
    all.wait().into_values().map(|offset| offset.unwrap().unwrap()).collect()
}

fn committed(admin: &KafkaAdmin, group: &str, keys: Option<&[TopicPartition]>) -> Vec<i64> {
    admin.committed(group, keys).wait().unwrap().values().map(|it| it.offset).collect()
}

fn logs_offsets_and_groups_are_administered(version: KafkaVersion) {
    let group = Group::shared(version, "admin", 3);
    (0..2).for_each(|partition| group.produce_to(partition, 5));
    let admin = admin(group.cluster);
    check_logs_and_offsets(&admin);
    if version == V0_8_2_2 {
        for error in [admin.groups().wait().map(drop), admin.describe("admin-nobody").wait().map(drop)] {
            assert!(matches!(error, Err(AdminError::Unsupported { .. })), "{error:?}");
        }
        assert_eq!(admin.describe("admin").wait().unwrap().members, []);
    } else {
        check_live_group(&admin, version, "classic");
    }
    if version.is_kraft() {
        check_live_group(&admin, version, "consumer");
    }
    if version < V1_1_1 {
        let refused = admin.delete_group("admin").wait().unwrap_err().to_string();
        return assert_contains(&refused, &["too old", "DeleteGroupsRequest"]);
    }
    let stored = admin.describe("admin").wait().unwrap();
    assert_eq!((&*stored.group_type, &*stored.state, stored.members.len()), ("classic", "Empty", 0));
    admin.delete_group("admin").wait().unwrap();
    for gone in [admin.delete_group("admin").wait(), admin.describe("admin").wait().map(drop)] {
        assert_eq!(gone, Err(AdminError::NoSuchGroup { group: "admin".to_owned() }));
    }
    assert_eq!(committed(&admin, "admin", None), [0; 0]);
}

fn check_logs_and_offsets(admin: &KafkaAdmin) {
    let all = keys("admin", 3);
    assert_eq!(admin.topics().wait().unwrap()["admin"].partitions, [0, 1, 2]);
    assert_eq!(offsets(admin.log_offsets(&all, EARLIEST)), [0, 0, 0]);
    assert_eq!(offsets(admin.log_offsets(&all, LATEST)), [5, 5, 0]);
    assert_eq!(offsets(admin.log_positions(&all, 1)), [0, 0, 0]);
    let after = offsets(admin.log_positions(&all, i64::MAX / 2));
    assert!(after == [5, 5, 0] || after == [0, 0, 0], "{after:?}: the segment's beginning before 0.10.1");

    // a missing partition affects no other, is not awaited and is not created
    let asked =
        [("admin", 1), ("admin", 9), ("admin-no", 0)].map(|(topic, at)| TopicPartition::new(topic, at));
    let ends = admin.log_offsets(&asked, LATEST).wait();
    assert_eq!(ends[&asked[0]], Ok(Some(5)));
    asked[1..].iter().for_each(|key| assert_contains(ends[key].as_ref().unwrap_err(), &["there is no such"]));
    assert!(!admin.topics().wait().unwrap().contains_key("admin-no"));

    let outcomes = admin.commit("admin", &Vec::from_iter(all.iter().cloned().zip([3, 4]))).wait().unwrap();
    assert!(outcomes.len() == 2 && outcomes.values().all(Result::is_ok), "{outcomes:?}");
    assert_eq!(committed(admin, "admin", None), [3, 4]);
    assert_eq!(committed(admin, "admin", Some(&all)), [3, 4]);
    assert_eq!(committed(admin, "admin", Some(&all[1..2])), [4]);
    assert_eq!(committed(admin, "admin-unknown", None), [0; 0]);
}

/// A group with a Java member is listed and described, and refuses commits and deletion.
fn check_live_group(admin: &KafkaAdmin, version: KafkaVersion, protocol: &str) {
    let (topic, chosen) = (format!("admin-{protocol}"), format!("group.protocol={protocol}"));
    let group = Group::shared(version, &topic, 2).with_records(10);
    // older consumers ignore the last two
    let mut java =
        group.java(&["client.id=java", "auto.offset.reset=earliest", "group.instance.id=one", &chosen]);
    java.join().unwrap();
    until("the member's commits", || committed(admin, &topic, None) == [5, 5]);
    let described =
        until_value("a stable group", || admin.describe(&topic).wait().unwrap(), |it| it.state == "Stable");
    let member = &described.members[0];
    assert_eq!((&*described.group_type, described.members.len()), (protocol, 1), "{described:?}");
    assert_eq!((&member.partitions, &*member.client_id), (&keys(&topic, 2), "java"), "{described:?}");
    assert!(member.host == "127.0.0.1" && !member.id.is_empty(), "{described:?}");
    let has_instance = version >= V3_9_1;
    assert_eq!(member.instance.as_deref(), has_instance.then_some("one"));
    assert!(!described.assignor.is_empty(), "{described:?}");

    let (listed, errors) = admin.groups().wait().unwrap();
    let listed = listed.iter().find(|listed| listed.name == topic).unwrap();
    assert_eq!((listed.group_type.as_deref(), &*listed.protocol_type), (Some(protocol), "consumer"));
    assert_eq!(listed.state.as_deref(), has_instance.then_some("Stable"));
    assert!(errors.is_empty(), "{errors:?}");

    let key = TopicPartition::new(&*topic, 0);
    let refused = admin.commit(&topic, &[(key.clone(), 0)]).wait().unwrap();
    assert!(refused[&key].as_ref().unwrap_err().contains("are active"), "{refused:?}");
    if version >= V1_1_1 {
        let members = vec![member.id.clone()];
        let active = AdminError::Active { group: topic.clone(), members };
        assert_eq!(admin.delete_group(&topic).wait(), Err(active));
    }
    java.leave().unwrap();
}

#[test]
fn without_any_broker_the_error_names_each_server() {
    let ports = [free_port().unwrap(), free_port().unwrap()];
    let error = connect(ports).unwrap_err().to_string();
    ports.iter().for_each(|port| assert_contains(&error, &[&format!("127.0.0.1:{port}")]));
}

#[test]
fn a_silent_broker_fails_only_its_partitions_and_a_restart_is_awaited() {
    let cluster = Cluster::like_shared(V3_9_1).brokers(2).start().unwrap();
    Group::new(&cluster, "silent", 2).produce(10);
    let (admin, all) = (admin(&cluster), keys("silent", 2));
    cluster.client().coordinator("silent").unwrap();
    cluster.broker(1).pause().unwrap();
    let ends = admin.clone().with_timeout(Duration::from_secs(4)).log_offsets(&all, LATEST).wait();
    let silent: Vec<_> = ends.values().filter_map(|end| end.as_ref().err()).collect();
    assert!(silent.len() == 1 && silent[0].contains("broker 1 is not responding"), "{ends:?}");
    cluster.broker(1).resume().unwrap();
    assert_eq!(offsets(admin.log_offsets(&all, LATEST)), [5, 5]);

    let commits: Vec<_> = all.iter().cloned().zip([1, 2]).collect();
    admin.commit("silent", &commits).wait().unwrap();
    cluster.brokers().iter().for_each(|broker| broker.kill().unwrap());
    let patient = admin.with_timeout(Duration::from_secs(120));
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.brokers().iter().for_each(|broker| broker.restart().unwrap()));
        assert_eq!(committed(&patient, "silent", None), [1, 2]);
    });
    assert_eq!(offsets(patient.log_offsets(&all, LATEST)), [5, 5]);
}

fn topics_are_created_grown_described_and_deleted(version: KafkaVersion) {
    const NAME: &str = "admin-topic";
    let cluster = Cluster::shared(version);
    let admin = admin(cluster);
    let topic = NewTopic::new(NAME).partitions(2).config("retention.ms", "3600000");

    if version == V0_8_2_2 {
        let created = admin.create_topic(&topic).wait().map(drop);
        for result in
            [created, admin.create_partitions(NAME, 3).wait(), admin.delete_topic(NAME).wait().map(drop)]
        {
            assert!(matches!(result, Err(AdminError::Unsupported { .. })), "{result:?}");
        }
        return;
    }

    assert_eq!(admin.create_topic(&topic).wait(), Ok(true));
    assert_eq!(admin.create_topic(&topic).wait(), Ok(false));
    for _ in 0..2 {
        admin.create_partitions(NAME, 3).wait().unwrap();
    }
    assert_contains(&admin.create_partitions(NAME, 2).wait().unwrap_err().to_string(), &[NAME, "3"]);

    let partitions = admin.describe_topic(NAME).wait().unwrap();
    assert_eq!(Vec::from_iter(partitions.iter().map(|description| description.partition)), [0, 1, 2]);
    for description in partitions {
        let leader = description.leader.unwrap();
        assert_eq!([description.replicas, description.in_sync_replicas], [[leader], [leader]]);
    }

    assert_eq!(admin.delete_topic(NAME).wait(), Ok(true));
    assert!(!admin.topics().wait().unwrap().contains_key(NAME));
    assert!(matches!(admin.describe_topic(NAME).wait(), Err(AdminError::Refused { .. })));
    assert_eq!(admin.delete_topic("admin-never-created").wait(), Ok(false));
}
