//! Which tree a connect string reaches, and the exact bytes that a member writes there.

use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]:
    znodes_match_those_of_the_scala_consumer,
    an_invalid_connect_string_or_chroot_is_reported,
    each_form_of_connect_string_reaches_its_tree,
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

fn an_invalid_connect_string_or_chroot_is_reported(version: KafkaVersion) {
    let server = Cluster::shared(version).zookeeper().connect();
    let nobody = format!("127.0.0.1:{}", troupe_cluster::free_port().unwrap());
    // exit code 2 is invalid, 3 is unreachable
    let cases = [
        ("127.0.0.1:zwei".to_owned(), "zwei", 2),
        (format!("{server}/a,{server}/b"), "/a", 2),
        (format!("{server}/nowhere"), "/nowhere", 3),
        // a label of 64 bytes fails to resolve without a DNS query
        (format!("{}.invalid:2181", "x".repeat(64)), "x.invalid", 3),
        (nobody.clone(), nobody.as_str(), 3),
    ];
    for (connect, named, code) in &cases {
        let mut command = consume(connect, "bad", "t");
        command.args(["--property", "zookeeper.session.timeout.ms=1500"]);
        let outcome = command.output().unwrap();
        let errors = String::from_utf8_lossy(&outcome.stderr);
        assert_eq!(outcome.status.code(), Some(*code), "{connect}: {errors}");
        let last = errors.lines().last().unwrap_or_default();
        assert!(last.starts_with("troupe: ") && last.contains(named), "{connect}: {errors}");
        assert!(!errors.contains("panicked"), "{errors}");
    }
    assert!(!was_created(Cluster::shared(version), "/nowhere"), "a chroot is never created");
}

fn each_form_of_connect_string_reaches_its_tree(version: KafkaVersion) {
    let group = Group::shared(version, "forms", 2);
    let server = group.cluster.zookeeper().connect();
    let connect = |form: &str| format!("zookeeper.connect={}", form.replace('@', &server));
    for form in ["@/kafka", "@,@/kafka", "@/kafka,@/kafka", "@/kafka/", "@, @/kafka", " @ , @/kafka/ "] {
        group.produce(20);
        group.finish([group.spawn("m", 1, &[&connect(form)])]);
        assert_eq!(group.in_zookeeper(), group.ends(), "{form}");
    }
    // no broker is registered at the root
    let root = Group::without_topic(group.cluster, "forms-root");
    let member =
        root.spawn("m", 1, &[&connect("@/"), &format!("bootstrap.servers={}", root.cluster.bootstrap())]);
    until("a registration at the root", || {
        was_created(root.cluster, "/consumers/forms-root/ids/forms-root_m")
    });
    member.leave();
    assert!(!was_created(root.cluster, "/kafka/consumers/forms-root"));
}
