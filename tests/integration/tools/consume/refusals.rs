//! Invalid input gets a prompt one-line error, and leaves nothing in ZooKeeper.

use super::*;

/// The error line of a run that exits with 2.
fn refusal(arguments: &[&str]) -> String {
    refusal_with(2, arguments)
}

/// The line on stderr of a run that failed.
fn refusal_with(code: i32, arguments: &[&str]) -> String {
    let ended = start(arguments).end();
    assert_eq!(ended.code, code, "{ended:?}");
    assert_eq!(ended.lines, [""; 0]);
    let line = ended.errors.strip_suffix('\n').unwrap_or_default();
    assert!(!line.is_empty() && !line.contains('\n'), "one line: {}", ended.errors);
    line.strip_prefix("troupe: ").unwrap_or_else(|| panic!("{line}")).to_owned()
}

/// The line for a ZooKeeper at `connect`.
fn refusal_at(connect: &str) -> String {
    refusal_with(3, &["--zookeeper", connect, "--group", "refused", "--topic", "t"])
}

#[test]
fn an_unresolvable_host_is_reported() {
    let line = refusal_at("no-such-host.invalid:2181");
    let expected =
        "zookeeper.connect=no-such-host.invalid:2181: no server name can be resolved: no-such-host.invalid";
    assert!(line.starts_with(expected), "{line}");
}

#[test]
fn a_refused_connection_is_reported() {
    let connect = format!("127.0.0.1:{}/kafka", troupe_cluster::free_port().unwrap());
    let line = refusal_at(&connect);
    assert!(line.starts_with(&format!("zookeeper.connect={connect}: no session within 6s")), "{line}");
    assert!(line.contains("refused"), "{line}");
}

#[test]
fn a_missing_chroot_is_reported_and_not_created() {
    let connect = on_3_9_1().zookeeper_connect() + "/kafkaa";
    let line = refusal_at(&connect);
    let why = "the chroot /kafkaa does not exist; create it or correct the path";
    assert_eq!(line, format!("zookeeper.connect={connect}: {why}"));
    let znodes = Znodes::of(on_3_9_1());
    assert!(!znodes.exists("/kafkaa") && !znodes.exists("/consumers/refused"));
}

#[test]
fn an_invalid_group_id_is_refused() {
    let line = refusal(&["--zookeeper", &on_1_1_1().zookeeper_connect(), "--group", "a/b", "--topic", "t"]);
    assert!(line.starts_with("property `group.id`: \"a/b\" contains '/'"), "{line}");
    assert!(!Znodes::of(on_1_1_1()).exists("/consumers/a"));
}

#[test]
fn zero_streams_are_refused() {
    let connect = on_1_1_1().zookeeper_connect();
    let arguments = ["--zookeeper", &connect, "--group", "streamless", "--topic", "t", "--threads", "0"];
    start(&arguments).end().assert(2, "0 is not in 1..=1000").and_no_output();
    assert!(!Znodes::of(on_1_1_1()).exists("/consumers/streamless"));
}

#[test]
fn a_missing_server_flag_or_file_is_named() {
    let zookeeper = ["--zookeeper", "zk", "--topic", "t"];
    assert_eq!(
        refusal(&["--group", "refused", "--topic", "t"]),
        "--zookeeper HOSTS/CHROOT or --bootstrap-server HOSTS is required"
    );
    let file = ["--group", "refused", "--consumer-config", "no/such.properties"];
    let line = refusal(&[&zookeeper[..], &file].concat());
    assert!(line.starts_with("no/such.properties: "), "{line}");
}

#[test]
fn exactly_one_topic_flag_is_required() {
    let connect = ["--zookeeper", "zk", "--group", "refused"];
    for topics in [&[][..], &["--topic", "t", "--whitelist", "t"], &["--whitelist", "t", "--blacklist", "t"]]
    {
        start(&[&connect[..], topics].concat()).end().assert(2, "--whitelist <REGEX>");
    }
}

#[test]
fn an_invalid_or_unsupported_filter_is_refused() {
    let connect = on_1_1_1().zookeeper_connect();
    let arguments = ["--zookeeper", &connect, "--group", "unfiltered"];
    for (filter, why) in [
        ("feed-(", "topic filter \"feed-(\" is not a regular expression: "),
        (r"feed-(?!tmp\b)\w+", "topic filter \"feed-(?!tmp\\\\b)\\\\w+\" uses "),
    ] {
        let line = refusal(&[&arguments[..], &["--whitelist", filter]].concat());
        assert!(line.starts_with(why), "{line}");
    }
    assert!(!Znodes::of(on_1_1_1()).exists("/consumers/unfiltered"));
}

#[test]
fn conflicting_group_ids_are_refused() {
    let arguments =
        ["--zookeeper", "zk", "--topic", "t", "--group", "a", "--consumer-property", "group.id=b"];
    assert_eq!(
        refusal(&arguments),
        "The group ids provided in different places (directly using '--group', via '--consumer-property', or via \
         '--consumer.config') do not match. Detected group ids: 'b', 'a'"
    );
}

#[test]
fn from_beginning_conflicts_with_reset_to_largest() {
    let arguments = ["--zookeeper", "zk", "--topic", "t", "--from-beginning"];
    let property = ["--consumer-property", "auto.offset.reset=largest"];
    assert_eq!(
        refusal(&[&arguments[..], &property].concat()),
        "Can't simultaneously specify --from-beginning and 'auto.offset.reset=largest', please remove one option"
    );
}

#[test]
fn an_unknown_formatter_or_decoder_is_refused() {
    let arguments = ["--zookeeper", "zk", "--topic", "t"];
    let line = refusal(&[&arguments[..], &["--formatter", "com.example.Ours"]].concat());
    assert!(line.starts_with("unknown formatter `com.example.Ours`; use one of default, "), "{line}");
    let line = refusal(&[&arguments[..], &["--value-deserializer", "com.example.Ours"]].concat());
    assert!(
        line.starts_with("value.deserializer: unknown decoder `com.example.Ours`; use one of utf8, "),
        "{line}"
    );
}

#[test]
fn a_zookeeper_without_brokers_suggests_a_missing_chroot() {
    let connect = format!("{}/nothing/here", on_3_9_1().zookeeper_connect());
    Znodes::of(on_3_9_1()).put("/nothing/here", "");
    let ended = start(&["--zookeeper", &connect, "--topic", "t"]).end();
    assert_eq!(ended.code, 1, "{ended:?}");
    assert!(
        ended.errors.starts_with("No brokers found in ZK.\n") && ended.errors.contains("chroot"),
        "{ended:?}"
    );
    assert_eq!(Znodes::of(on_3_9_1()).children("/nothing/here"), [""; 0]);
}
