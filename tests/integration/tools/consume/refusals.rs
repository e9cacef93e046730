//! Invalid input gets a prompt one-line error, and leaves nothing in ZooKeeper.

use super::*;

/// Asserts that the run exits with 2, and prints only one line on stderr, which starts with `why`.
#[track_caller]
fn assert_refused(flags: &str, why: &str) {
    let ended = start(&words(flags)).end();
    ended.assert(2, why).and_no_output();
    assert!(
        ended.errors.starts_with(&format!("troupe: {why}")) && ended.errors.lines().count() == 1,
        "{ended:#?}"
    );
}

#[test]
fn missing_conflicting_and_unknown_settings_are_named() {
    assert_refused(
        "--group refused --topic t",
        "--zookeeper HOSTS/CHROOT or --bootstrap-server HOSTS is required\n",
    );
    for (flags, why) in [
        ("--group refused --consumer-config no/such.properties", "no/such.properties: "),
        ("--formatter com.example.Ours", "unknown formatter `com.example.Ours`; use one of default, "),
        (
            "--value-deserializer com.example.Ours",
            "value.deserializer: unknown decoder `com.example.Ours`; use one of utf8, ",
        ),
        (
            "--group a --consumer-property group.id=b",
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via \
             '--consumer.config') do not match. Detected group ids: 'b', 'a'\n",
        ),
        (
            "--from-beginning --consumer-property auto.offset.reset=largest",
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset=largest', please remove one option\n",
        ),
    ] {
        assert_refused(&format!("--zookeeper zk --topic t {flags}"), why);
    }
}

#[test]
fn zero_streams_are_refused() {
    let connect = on_1_1_1().zookeeper_connect();
    let arguments = ["--zookeeper", &connect, "--group", "streamless", "--topic", "t", "--threads", "0"];
    start(&arguments).end().assert(2, "0 is not in 1..=1000").and_no_output();
    assert!(!Znodes::of(on_1_1_1()).exists("/consumers/streamless"));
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

    for (filter, why) in [
        ("feed-(", "topic filter \"feed-(\" is not a regular expression: "),
        (r"feed-(?!tmp\b)\w+", "topic filter \"feed-(?!tmp\\\\b)\\\\w+\" uses "),
    ] {
        assert_refused(&format!("--zookeeper {connect} --group unfiltered --whitelist {filter}"), why);
    }
    assert!(!Znodes::of(on_1_1_1()).exists("/consumers/unfiltered"));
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
