//! Three ZooKeeper servers that lose their leader, their quorum or a follower.

use kafka_troupe_proto::schemas::status::v1::SessionState;
use troupe_cluster::Ensemble;

use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]:
    sessions_outlive_their_leader_and_a_short_loss_of_quorum,
    a_member_behind_a_paused_leader_stops_before_another_claims,
    nobody_delivers_while_the_quorum_is_lost_for_longer_than_a_session,
);
on_versions!([V1_1_1], long [V3_9_1]: a_member_behind_a_cut_off_follower_stops_before_another_claims);

/// [`SHORT_SESSION`] in milliseconds.
const SESSION: i64 = 3000;
const OUTLASTING: &str = "zookeeper.session.timeout.ms=40000";

fn start(version: KafkaVersion) -> Cluster {
    Cluster::like_shared(version)
        .zookeepers(3)
        .broker_property("zookeeper.session.timeout.ms", "40000")
        .start()
        .unwrap()
}

/// The property that connects a member to these servers only.
fn connect_to(servers: &Ensemble, indexes: &[usize]) -> String {
    let addresses: Vec<_> = indexes.iter().map(|index| servers.servers()[index % 3].connect()).collect();
    format!("zookeeper.connect={}{}", addresses.join(","), Cluster::CHROOT)
}

/// Kills the leader and a follower, waits until the third server stops serving, and returns the time of the loss.
fn lose_quorum(servers: &Ensemble) -> i64 {
    let leader = servers.leader().unwrap();
    (0..2).for_each(|step| servers.servers()[(leader + step) % 3].kill().unwrap());
    let lost = now_ms();
    until("the third server to stop serving", || servers.servers()[(leader + 2) % 3].mode().is_none());
    lost
}

fn sessions_outlive_their_leader_and_a_short_loss_of_quorum(version: KafkaVersion) {
    let cluster = start(version);
    let (servers, group) = (cluster.ensemble(), Group::new(&cluster, "outlived", 4).with_load());
    let [one, two] = ["m1", "m2"].map(|member| group.spawn(member, 1, &[OUTLASTING]));
    group.wait_for_owners(&HALVES);
    group.wait_for_growth(Group::in_zookeeper);
    let ephemeral =
        || Vec::from_iter(group.zookeeper().nodes.values().filter(|it| it.session.is_some()).cloned());
    let (before, tenures) = (ephemeral(), group.zookeeper().tenures.len());
    assert_eq!(before.len(), 2 + 4, "{before:?}");

    for _ in 0..rounds().unwrap_or(1) {
        let leader = servers.leader().unwrap();
        servers.servers()[leader].kill().unwrap();
        assert_ne!(servers.leader().unwrap(), leader);
        group.wait_for_growth(Group::in_zookeeper);
        servers.start_missing().unwrap();
    }
    let recover = || {
        group.wait_for_more(10);
        servers.start_missing().unwrap();
        group.wait_for_growth(Group::in_zookeeper);
    };
    lose_quorum(servers);
    recover();
    servers.kill_all().unwrap();
    recover();
    assert_eq!(ephemeral(), before);

    // the members' watches still work
    let three = group.spawn("m3", 1, &[OUTLASTING]);
    group.wait_for_owners(&["m1-0", "m1-0", "m2-0", "m3-0"]);
    assert_eq!(group.zookeeper().tenures.len(), tenures + 1, "only one partition moved");
    group.finish([one, two, three]);
}

/// Starts `m1`, which knows only this server, and `m2`, which knows only the others.
fn start_apart(group: &Group<'_>, server: usize) -> [Local; 2] {
    let servers = group.cluster.ensemble();
    let one = group.start("m1", 1, &[&connect_to(servers, &[server]), SHORT_SESSION]);
    let two = group.start("m2", 1, &[&connect_to(servers, &[server + 1, server + 2]), OUTLASTING]);
    group.wait_for_owners(&HALVES);
    group.wait_for_flow(0..4);
    [one, two]
}

/// Checks that `m1` stopped before `m2` claimed, and that it is back in a new session.
fn check_fenced(group: &Group<'_>, old: i64, cut: i64, healed: i64) {
    group.wait_for_owners(&HALVES);
    assert_ne!(group.session("m1"), old);
    for partition in 0..2 {
        let last = group.history().times(partition, "m1").into_iter().rfind(|at| *at < healed).unwrap();
        let claim = group.tenures(partition).iter().map(|it| it.from.0).find(|at| *at > cut).unwrap();
        assert!(last < claim, "cut off at {cut}, delivered at {last}, claimed at {claim}");
    }
    group.wait_for_flow(0..4);
}

/// In even rounds the follower rejoins while it still serves, in odd rounds after it has given up on its leader.
fn a_member_behind_a_cut_off_follower_stops_before_another_claims(version: KafkaVersion) {
    let cluster = start(version);
    let (servers, group) = (cluster.ensemble(), Group::new(&cluster, "behind", 4).with_load());
    let index = (servers.leader().unwrap() + 1) % 3;
    let (follower, members) = (&servers.servers()[index], start_apart(&group, index));
    for round in 0..rounds().unwrap_or(2) {
        let (old, cut) = (group.session("m1"), now_ms());
        servers.cut_off(index);
        until("the session's expiry", || group.zookeeper().ended.contains_key(&old));
        let dump = follower.command("dump").unwrap();
        let nodes = dump.lines().skip_while(|line| *line != format!("0x{old:x}:")).skip(1);
        let is_stale = nodes.take_while(|it| it.starts_with('\t')).any(|it| it.ends_with("owners/behind/0"));
        assert!(is_stale, "the follower should still show the expired owner: {dump}");
        group.wait_for_owners(&["m2-0"; 4]);
        group.wait_for_more(400);
        if round % 2 == 1 {
            until("the follower to stop serving", || follower.mode().is_none());
        }
        let healed = now_ms();
        servers.join_again(index);
        check_fenced(&group, old, cut, healed);
    }
    group.finish_at_least_once(members);
}

/// The peers elect another leader. The old one still believes that it leads when it resumes.
fn a_member_behind_a_paused_leader_stops_before_another_claims(version: KafkaVersion) {
    let cluster = start(version);
    let (servers, group) = (cluster.ensemble(), Group::new(&cluster, "deposed", 4).with_load());
    let leader = servers.leader().unwrap();
    let members = start_apart(&group, leader);
    let old = group.session("m1");
    // the leader stops between proposing the next commit of `m1` and confirming it
    let followers = [1, 2].map(|step| &servers.servers()[(leader + step) % 3]);
    followers.iter().for_each(|it| it.pause().unwrap());
    std::thread::sleep(Duration::from_millis(400));
    servers.servers()[leader].pause().unwrap();
    followers.iter().for_each(|it| it.resume().unwrap());
    let cut = now_ms();
    group.wait_for_owners(&["m2-0"; 4]);
    group.wait_for_more(400);
    let resumed = now_ms();
    servers.servers()[leader].resume().unwrap();
    check_fenced(&group, old, cut, resumed);
    group.finish_at_least_once(members);
}

fn nobody_delivers_while_the_quorum_is_lost_for_longer_than_a_session(version: KafkaVersion) {
    let cluster = start(version);
    let group = Group::new(&cluster, "lost", 4).with_load();
    let members = ["m1", "m2"].map(|member| group.start(member, 1, &[SHORT_SESSION]));
    group.wait_for_owners(&HALVES);
    group.wait_for_more(100);
    let old = ["m1", "m2"].map(|member| group.session(member));
    let lost = lose_quorum(cluster.ensemble());
    for member in &members {
        let status = member.wait_for("an abandoned session", |it| {
            it.session.unwrap_or_default().state() == SessionState::Connecting
        });
        assert_contains(&status.health.unwrap().why.join("; "), &["no session with ZooKeeper", "quorum"]);
    }
    let abandoned = now_ms();
    until("the loss to outlast a session", || now_ms() - lost > SESSION && now_ms() - abandoned > 500);
    let restored = now_ms();
    cluster.ensemble().start_missing().unwrap();
    until("the end of both sessions", || old.iter().all(|it| group.zookeeper().ended.contains_key(it)));
    group.wait_for_owners(&HALVES);
    group.wait_for_more(100);
    group.finish_at_least_once(members);
    let mut times = group.history().deliveries.into_iter().filter_map(|it| it.at);
    assert_eq!(times.find(|at| (abandoned..restored).contains(at)), None, "lost at {lost}");
}
