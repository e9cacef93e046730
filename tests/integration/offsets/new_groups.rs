//! Where a new group starts if each client keeps its own default of `auto.offset.reset`.

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};

use crate::support::*;

on_versions!([V0_8_2_2, V4_1_1], long [V0_10_2_2, V0_11_0_3, V0_9_0_1, V1_1_1, V2_8_2, V3_9_1, V4_2_0, V4_4_0]:
    a_member_with_only_an_address_and_a_group_reads_the_existing_records);

/// Old brokers know no isolation level, and serve the default `read_committed` all the same.
fn a_member_with_only_an_address_and_a_group_reads_the_existing_records(version: KafkaVersion) {
    let group = Group::shared(version, "on-defaults", 2).with_records(100);
    let config = match version {
        V0_8_2_2 => ConsumerConfig::builder().zookeeper_connect(group.cluster.zookeeper_connect()),
        _ => ConsumerConfig::builder().bootstrap_servers(group.cluster.bootstrap()),
    };
    let config = config.group_id(&group.name).build().unwrap();
    let subscription = Subscription::topic(&*group.topic).handle(group.recorder("m"));

    let member = ConsumerSystem::builder(config).subscription(subscription).started();
    group.wait_for_all();
    member.leave();

    assert_eq!(group.delivered(), 100);
}

/// Another client, whose default is the log's end.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Peer {
    Java,
    Librdkafka,
    Scala,
}

const PEERS: [Peer; 3] = [Peer::Java, Peer::Librdkafka, Peer::Scala];

impl Peer {
    /// A new group of the peer's kind, whose only partition has ten records.
    fn new_group(self, name: &str) -> Group<'static> {
        let name = format!("{name}-{self:?}");
        let group = match self {
            Self::Scala => Group::shared(V1_1_1, &name, 1),
            Self::Java | Self::Librdkafka => Group::shared(V4_1_1, &name, 1).on_brokers(&[RANGE]),
        };
        if self == Self::Librdkafka {
            troupe_cluster::debian_program("kcat", "kcat").unwrap();
        }
        group.produce_placed();
        group
    }

    fn committed(self, group: &Group<'_>) -> Option<i64> {
        let offsets = if self == Self::Scala { group.in_zookeeper() } else { group.in_kafka() };
        offsets.get(&0).copied()
    }

    /// Runs a member until it is at the log's end, and returns the offsets that it has read.
    fn read_to_end(self, group: &Group<'_>) -> Vec<i64> {
        let wait_for_commit = || until_value("a commit", || self.committed(group), |now| *now == Some(10));
        match self {
            Self::Java => {
                let java = group.join_java("java", &[]);
                wait_for_commit();
                java.leave().unwrap();
                group.history().offsets(0)
            }
            Self::Librdkafka => {
                let kcat = group.join_kcat(&[]);
                kcat.0.wait_for_log(&["Reached end of topic", "at offset 10"]);
                kcat.leave();
                group.history().offsets(0)
            }
            Self::Scala => {
                let scala = group.scala(V1_1_1, "scala", &[]);
                wait_for_commit();
                scala.leave().into_iter().map(|(_, offset)| offset).collect()
            }
        }
    }
}

#[test]
fn other_clients_read_from_the_beginning_if_troupe_was_the_first_owner() {
    for peer in PEERS {
        let group = peer.new_group("troupe-first");
        let (member, _unread) = group.pull("m", &[]);
        until_value("the start's commit", || peer.committed(&group), |now| *now == Some(0));
        member.leave();

        assert_eq!(peer.read_to_end(&group), Vec::from_iter(0..10), "{peer:?}");
    }
}

#[test]
fn troupe_continues_at_the_end_if_the_first_owner_has_committed_it() {
    for peer in PEERS {
        let group = peer.new_group("peer-first");
        assert_eq!(peer.read_to_end(&group), Vec::<i64>::new(), "{peer:?}");

        group.produce_placed();
        let member = group.start("m", 1, &[]);
        until_value("a commit", || peer.committed(&group), |now| *now == Some(20));
        member.leave();

        // librdkafka commits only after a record
        let start = if peer == Peer::Librdkafka { 0 } else { 10 };
        assert_eq!(group.history().offsets(0), Vec::from_iter(start..20), "{peer:?}");
    }
}
