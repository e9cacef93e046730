//! Moves a running group from Scala members to the brokers and back, as the migration page describes.

use std::process::Command;

use troupe_cluster::JavaMember;

use super::accounts::{Side, check, side};
use super::rollout::{BOTH, Running, ZOOKEEPER, scala_member};
use crate::support::*;

#[test]
fn a_running_group_moves_to_the_brokers_and_back() {
    // in KRaft mode the builder creates the chroot, which a broker would do otherwise
    let home = Cluster::like_shared(V4_1_1).brokers(0).start().unwrap();
    let group = with_own_zookeeper(Group::shared(V3_9_1, "journey", 4), &home);
    group.start_light_load();
    let mut journey = Journey { group: &group, storage: ZOOKEEPER, members: Vec::new() };
    journey.roll(&["scala", "scala8", "troupe-1", "troupe-2", "bridge-1", "bridge-2"]);
    journey.switch("kafka");
    journey.roll(&["kafka-1", "cooperative-java"]);

    home.zookeeper().stop().unwrap();
    journey.roll(&["kafka-2"]);
    group.wait_for_growth(Group::in_kafka);
    home.zookeeper().restart().unwrap();

    journey.roll(&["bridge-3", "bridge-4"]);
    journey.switch("zookeeper");
    journey.storage = BOTH;
    journey.roll(&["troupe-3", "troupe-4", "scala"]);
    journey.members.remove(0).1();
    group.stop_load();
    group.wait_for_ends(Group::in_zookeeper);
    group.wait_for_ends(Group::in_kafka);
    journey.members.remove(0).1();
    assert_eq!(check(&group), 0, "tombstones");
}

/// The broker converts the bridges' classic group when the first KIP-848 member joins, and back when the last one leaves.
#[test]
fn bridges_share_a_group_with_kip_848_members() {
    let group = Group::shared(V4_1_1, "journey", 4);
    group.start_load_every(Duration::from_millis(750), 15);
    let mut journey = Journey { group: &group, storage: BOTH, members: Vec::new() };
    journey.roll(&["bridge-1", "bridge-2"]);
    journey.switch("kafka");
    for name in ["kafka-848", "bridge-3", "java-848", "bridge-4"] {
        journey.roll(&[name]);
        assert_contains(&journey.run_move(&["--to", "kafka"]), &["switched"]);
    }
    journey.roll(&["bridge-5"]);
    journey.switch("zookeeper");
    group.stop_load();
    group.wait_for_ends(Group::in_zookeeper);
    group.wait_for_ends(Group::in_kafka);
    journey.members.into_iter().for_each(|(_, leave)| leave());
    assert_eq!(check(&group), 0, "tombstones");
}

/// Gives the group a ZooKeeper that the broker does not need. Scala members find the broker and the topic only there.
fn with_own_zookeeper<'a>(group: Group<'a>, home: &'a Cluster) -> Group<'a> {
    let kafka = Znodes::of(group.home);
    let group = group.at_home_in(home);
    let own = Znodes::of(group.home);
    for path in ["/brokers/ids/0", &format!("/brokers/topics/{}", group.topic)] {
        own.put(path, &kafka.data(path).unwrap());
    }
    group
}

struct Journey<'a> {
    group: &'a Group<'a>,
    /// The offset storage of members that ZooKeeper coordinates.
    storage: [&'static str; 2],
    /// Oldest first.
    members: Vec<(&'static str, Running)>,
}

impl Journey<'_> {
    /// Starts these members one by one. Each replaces the older of two.
    fn roll(&mut self, names: &[&'static str]) {
        for name in names {
            let begun = Instant::now();
            if self.members.len() == 2 {
                self.members.remove(0).1();
            }
            self.members.push((name, self.start(name)));
            self.settle();
            println!("{name} reads after {:.1?}", begun.elapsed());
        }
    }

    fn start(&self, name: &str) -> Running {
        let (group, servers) = (self.group, format!("bootstrap.servers={}", self.group.cluster.bootstrap()));
        let protocol = if name.ends_with("-848") { KIP_848 } else { STICKY };
        let on_brokers = group.on(&group.topic).on_brokers(&[protocol]);
        let ours = |member: Local| -> Running { Box::new(|| drop(member.leave())) };
        let foreign = |member: JavaMember| -> Running { Box::new(|| member.leave().unwrap()) };
        match side(name) {
            Side::Scala(version) => {
                let mut member = scala_member(group, version, name, self.storage);
                member.join().unwrap();
                foreign(member)
            }
            Side::Java | Side::CooperativeJava => foreign(on_brokers.join_java(name, &[FROM_BEGINNING])),
            Side::OursOnBrokers => ours(on_brokers.start_blocking(name, &[])),
            Side::Ours if name.starts_with("bridge-") => ours(group.start_blocking(
                name,
                &[&servers, "troupe.coordination=bridge", "heartbeat.interval.ms=500"],
            )),
            Side::Ours => ours(group.start_blocking(name, &[&servers, self.storage[0], self.storage[1]])),
        }
    }

    fn settle(&self) -> BTreeMap<i32, String> {
        self.group.wait_for_readers(&self.members.iter().map(|(name, _)| *name).collect::<Vec<_>>())
    }

    /// Runs `troupe groups move`, and returns its output.
    fn run_move(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
        command.args(["groups", "move", "--group", &self.group.name]).args(arguments);
        command.args(["--zookeeper", &self.group.home.zookeeper_connect()]);
        let output = command.args(["--bootstrap-server", &self.group.cluster.bootstrap()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The brokers keep the assignment, whereas ZooKeeper's depends only on the members' ids.
    fn switch(&self, to: &str) {
        let (group, claims) = (self.group, self.group.zookeeper().tenures.len());
        self.run_move(&["--to", to, "--execute"]);
        self.settle();
        assert_eq!(group.zookeeper().node("ids/moved-to-kafka").is_some(), to == "kafka");
        if to == "kafka" {
            assert_eq!(group.zookeeper().tenures.len(), claims, "the switch moved partitions");
        }
    }
}
