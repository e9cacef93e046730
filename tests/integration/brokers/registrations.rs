//! Broker registrations in ZooKeeper with named listeners.

use crate::support::*;

#[test]
fn brokers_with_named_listeners_are_used() {
    let cluster = Cluster::like_shared(V3_9_1).brokers(2).listeners(["INSIDE", "OUTSIDE"]).start().unwrap();
    for name in ["INSIDE", "OUTSIDE"] {
        let address = cluster.broker(1).listener(name).unwrap();
        assert!(troupe_cluster::Client::new(address.clone()).brokers().unwrap().contains(&(1, address)));
    }
    let group = Group::new(&cluster, "listeners", 4).with_records(400);
    let member = group.spawn("m", 1, &[]);
    group.wait_for_ends(Group::in_zookeeper);
    assert!(!member.log().contains("ERROR"));
    group.finish([member]);
}
