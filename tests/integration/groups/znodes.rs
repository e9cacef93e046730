//! The exact bytes that a member writes to ZooKeeper.

use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]:
    znodes_match_those_of_the_scala_consumer,
);

fn znodes_match_those_of_the_scala_consumer(version: KafkaVersion) {
    let name = "znodes";
    let group = Group::shared(version, name, 3).with_records(375);
    let member = group.spawn("m", 2, &["consumer.id=", SHORT_SESSION]);
    group.wait_for_ends(Group::in_zookeeper);
    let zookeeper = group.zookeeper();

    // the registration
    let [id] = &zookeeper.children("ids")[..] else { panic!("one member") };
    let (rest, random) = id.rsplit_once('-').unwrap();
    let (rest, millis) = rest.rsplit_once('-').unwrap();
    assert!(rest.starts_with("znodes_") && rest.len() > "znodes_".len(), "{id}");
    assert!(millis.len() == 13 && millis.bytes().all(|byte| byte.is_ascii_digit()), "{id}");
    assert!(random.len() == 8 && random.bytes().all(|byte| b"0123456789abcdef".contains(&byte)), "{id}");
    let record = zookeeper.node(&format!("ids/{id}")).unwrap();
    let text = record.text.clone();
    let timestamp = text.strip_suffix("\"}").unwrap().rsplit_once('"').unwrap().1;
    assert!(timestamp.len() == 13 && timestamp.bytes().all(|byte| byte.is_ascii_digit()), "{text}");
    let expected = format!(
        "{{\"version\":1,\"subscription\":{{\"znodes\":2}},\"pattern\":\"static\",\"timestamp\":\"{timestamp}\"}}"
    );
    assert_eq!(text, expected);
    assert_eq!(
        (record.version, record.session.is_some()),
        (0, true),
        "ephemeral, and unchanged by heartbeats"
    );

    let node = |path: &str| zookeeper.node(path).map(|node| (&*node.text, node.session));
    for (partition, thread) in [(0, 0), (1, 0), (2, 1)] {
        let owner = format!("{id}-{thread}");
        assert_eq!(node(&format!("owners/{name}/{partition}")), Some((&*owner, record.session)));
        assert_eq!(node(&format!("offsets/{name}/{partition}")), Some(("125", None)));
    }
    for parent in ["ids", "owners", "owners/znodes", "offsets", "offsets/znodes"] {
        assert_eq!(node(parent), Some(("", None)), "{parent}");
    }
    for (path, node) in &zookeeper.nodes {
        assert_eq!(node.acl, [(31, "world".to_owned(), "anyone".to_owned())], "{path}");
    }
    let below: Vec<_> = zookeeper.nodes.keys().filter(|path| !path.ends_with("/consumers")).collect();
    assert_eq!(below.len(), 1 + 5 + 1 + 3 + 3, "and nothing else: {below:?}");
    member.leave();
}
