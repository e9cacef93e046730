//! Consuming without a group, compared with Kafka's `SimpleConsumerShell`.

use super::*;

const SHELL: &str = "kafka.tools.SimpleConsumerShell";

/// A topic of two partitions, `0-0` to `0-19` in the first.
fn topic(cluster: &Cluster, name: &str) {
    cluster.create_topic(name, 2, 1).unwrap();
    let records = (0..20).flat_map(|n| {
        (0..2).map(move |partition| ProduceRecord {
            partition: Some(partition),
            key: (n % 2 == 0).then(|| format!("k{n}").into_bytes()),
            value: format!("{partition}-{n}").into_bytes(),
        })
    });
    cluster.produce(name, records).unwrap();
}

fn output_matches_the_simple_consumer_shell(cluster: &Cluster) {
    let (name, servers) = ("shelled", cluster.bootstrap());
    topic(cluster, name);
    let base = ["--broker-list", &servers, "--topic", name, "--no-wait-at-logend"];
    // 0.8.2.2 requires --partition, although its help shows a default
    let partition = if version_of(cluster) == V1_1_1 { &[][..] } else { &["--partition", "0"] };
    for more in [
        partition,
        &["--partition", "1", "--print-offsets"],
        &["--partition", "0", "--offset", "-2", "--max-messages", "3", "--print-offsets"],
        &["--partition", "0", "--offset", "-1"],
        &["--partition", "1", "--offset", "17"],
        &["--partition", "0", "--offset", "5", "--property", "print.key=true"],
        &words("--partition 1 --offset 18 --fetchsize 1000 --clientId me --max-wait-ms 500 --replica -1"),
    ] {
        let line = [&base[..], more].concat();
        let said = old_tool(cluster, SHELL, &line).printed();
        assert!(!said.is_empty(), "{more:?}");
        let ours = troupe(&[&["kafka-simple-consumer-shell.sh"], &line[..]].concat()).printed();
        assert_eq!(ours, said, "{more:?}");
    }
}
test_on!(output_matches_the_simple_consumer_shell: on_1_1_1; long on_0_8_2_2);

#[test]
fn a_partition_is_read_from_named_offsets_with_brokers_from_zookeeper() {
    let (cluster, name) = (on_1_1_1(), "by-zookeeper");
    topic(cluster, name);
    let zookeeper = cluster.zookeeper_connect();
    let base =
        ["consume", "--zookeeper", &zookeeper, "--topic", name, "--partition", "1", "--no-wait-at-logend"];
    let end = format!("Terminating. Reached the end of partition ({name}, 1) at offset 20");
    for (offset, first) in [("latest-2", 18), ("earliest", 0), ("19", 19), ("latest", 20)] {
        let ended = troupe(&[&base[..], &["--offset", offset]].concat());
        assert_eq!(
            ended.assert(0, &end).lines,
            Vec::from_iter((first..20).map(|n| format!("1-{n}"))),
            "{offset}"
        );
    }
}

#[test]
fn the_last_records_are_counted_without_markers_and_aborted_records() {
    let (cluster, name) = (on_4_1_1(), "last-records");
    cluster.create_topic(name, 1, 1).unwrap();

    let mut java = cluster.java_producer(V4_1_1, &[("transactional.id", name)]).unwrap();
    for value in ["a", "b", "aborted", "c", "aborted"] {
        java.begin().unwrap();
        java.send(name, &JavaRecord { value: Some(value.into()), ..JavaRecord::default() }).unwrap();
        java.flush().unwrap();
        if value == "aborted" { java.abort() } else { java.commit().map(drop) }.unwrap();
    }
    until("the last marker", || cluster.log_end_offsets(name).unwrap() == [10]);

    let base = format!("consume --bootstrap-server {} --topic {name} --partition 0", cluster.bootstrap());
    for (count, expected) in [(0, ""), (1, "c"), (2, "b c"), (3, "a b c"), (9, "a b c")] {
        let printed = troupe_line(&format!("{base} --no-wait-at-logend --offset latest-{count}")).printed();
        assert_eq!(printed.join(" "), expected);
    }
}

#[test]
fn a_flag_that_its_mode_cannot_follow_is_refused() {
    let (cluster, name) = (on_1_1_1(), "flags-of-modes");
    topic(cluster, name);
    let (brokers, zookeeper) = (cluster.bootstrap(), cluster.zookeeper_connect());
    let consume = |flags: &str| troupe_line(&format!("consume --topic {name} --from-beginning {flags}"));

    for flag in ["--threads 2", "--consumer-property client.rack=a"] {
        let flags = format!("--bootstrap-server {brokers} --max-messages 1 {flag}");
        consume(&flags).assert(2, "needs a member").and_no_output();
        assert_eq!(
            consume(&format!("{flags} --consumer-property troupe.coordination=none")).printed().len(),
            1
        );
    }

    let to_end = format!("--zookeeper {zookeeper} --no-wait-at-logend");
    assert_eq!(consume(&to_end).printed().len(), 40);
    consume(&format!("{to_end} --group g")).assert(2, "reads without a group").and_no_output();
}

#[test]
fn a_terminal_gets_no_control_of_a_record_and_a_pipe_gets_its_bytes() {
    let (cluster, name, value) = (on_1_1_1(), "controls", "a\u{1b}[2J\u{9b}\u{202e}b");
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.produce(name, [value.into()]).unwrap();

    let flags =
        format!("--bootstrap-server {} --topic {name} --partition 0 --max-messages 1", cluster.bootstrap());
    assert_eq!(troupe_line(&format!("consume {flags}")).printed(), [value]);

    for format in ["", "--output json"] {
        let line = format!(r#"exec script -qec '"$TROUPE" consume {flags} {format}' /dev/null </dev/null"#);
        let screen = Troupe::shell(cluster, &line).end().printed().concat();
        assert!(screen.contains(r"a\u001b[2J\u009b\u202eb"), "{screen:?}");
    }
}

#[test]
fn consumer_properties_apply_without_a_group() {
    let (cluster, name) = (on_1_1_1(), "without-group");
    topic(cluster, name);
    let servers = cluster.bootstrap();
    let base = ["consume", "--bootstrap-server", &servers, "--topic", name, "--partition", "1"];
    let quiet = ["--offset", "latest", "--consumer-property", "consumer.timeout.ms=300"];
    troupe(&[&base[..], &quiet].concat()).assert(0, "No record for 300ms.").and_no_output();
    let secret = write_file(cluster, "without-group.command", "security.protocol=TLS\n");
    let quiet = write_file(cluster, "without-group.consumer", "consumer.timeout.ms=300\nno.such.key=1\n");
    for (more, code, says) in [
        (&["--consumer-property", "security.protocol=TLS"][..], 2, "`security.protocol`"),
        (&["--consumer-config", &secret], 2, "`security.protocol`"),
        (&["--command-config", &secret, "--consumer-config", &quiet], 2, "`security.protocol`"),
        (&["--consumer-property", "socket.timeout.ms=soon"], 2, "socket.timeout.ms"),
        (&["--consumer-property", "isolation.level=some"], 2, "isolation.level"),
        (&["--consumer-config", &quiet, "--max-messages", "1"], 0, "Property no.such.key is not valid"),
    ] {
        troupe(&[&base[..], more].concat()).assert(code, says);
    }
}

#[test]
fn a_librdkafka_file_names_the_brokers_and_its_group_is_not_joined() {
    let (cluster, name) = (on_1_1_1(), "librdkafka-file");
    topic(cluster, name);
    let text = format!("metadata.broker.list={}\ngroup.id=app\nsasl.username=CORP\\app", cluster.bootstrap());
    let text = text + "\nsecurity.protocol=plaintext";
    let file = write_file(cluster, "librdkafka.conf", &text);
    let ended = troupe(&[
        "consume",
        "--consumer-config",
        &file,
        "--topic",
        name,
        "--from-beginning",
        "--max-messages",
        "1",
    ]);
    ended.assert(0, "group.id=app is not used").assert(0, "sasl.username lost a backslash");
    assert_eq!(ended.lines.len(), 1);
}

#[test]
fn json_output_keeps_notes_off_stdout() {
    let (cluster, name) = (on_1_1_1(), "json-alone");
    topic(cluster, name);
    let servers = cluster.bootstrap();
    let base = ["consume", "--bootstrap-server", &servers, "--topic", name, "--partition", "1"];
    for more in [["--output", "json"], ["--formatter", "json"]] {
        let end = ["--offset", "18", "--print-offsets", "--no-wait-at-logend"];
        let ended = troupe(&[&base[..], &end, &more].concat());
        let json = ended.lines.iter().filter(|line| serde_json::from_str::<Value>(line).is_ok());
        assert_eq!((ended.code, json.count(), ended.lines.len()), (0, 2, 2), "{more:?} {ended:#?}");
        let end = format!("Terminating. Reached the end of partition ({name}, 1) at offset 20\n");
        for says in ["next offset = 19\n", "next offset = 20\n", &end] {
            assert!(ended.errors.contains(says), "{more:?} {ended:#?}");
        }
    }
}

fn the_start_offset_matches_the_console_consumer(cluster: &Cluster) {
    let class = if version_of(cluster) == V1_1_1 { SCALA_CONSOLE } else { JAVA_CONSOLE };
    let (name, servers) = ("console-begins", cluster.bootstrap());
    topic(cluster, name);
    let base = ["--bootstrap-server", &servers, "--topic", name, "--partition", "1"];
    for (more, expected) in [
        (&["--from-beginning", "--max-messages", "20"][..], 20),
        (&["--offset", "earliest", "--max-messages", "20"], 20),
        (&["--offset", "15", "--max-messages", "5"], 5),
        (&["--timeout-ms", "1500"], 0),
    ] {
        let line = [&base[..], more].concat();
        let said = old_tool(cluster, class, &line).lines;
        assert_eq!(said.len(), expected, "{more:?}");
        assert_eq!(troupe(&[&["kafka-console-consumer.sh"], &line[..]].concat()).printed(), said, "{more:?}");
        assert_eq!(troupe(&[&[class], &line[..]].concat()).printed(), said, "{more:?}");
    }
    // under its own name, `troupe consume` starts at the earliest offset
    let line = [&["consume"], &base[..], &["--max-messages", "20"]].concat();
    assert_eq!(troupe(&line).printed().len(), 20);
}
test_on!(the_start_offset_matches_the_console_consumer: on_1_1_1; long on_4_1_1);

#[test]
fn invalid_partitions_offsets_and_flags_are_reported() {
    let (cluster, name) = (on_1_1_1(), "cannot-be");
    topic(cluster, name);
    let servers = cluster.bootstrap();
    let base = ["consume", "--bootstrap-server", &servers, "--topic", name];
    for (more, code, says) in [
        (
            &["--partition", "7"][..],
            3,
            "cannot-be-7: there is no such partition: the topic has partitions 0 to 1",
        ),
        (&["--partition", "0", "--offset", "21"], 3, "has no offset 21: its log goes from 0 to 20"),
        (
            &["--partition", "0", "--offset", "x"],
            2,
            "must be earliest, latest, latest-N, or a non-negative offset",
        ),
        (&["--offset", "3"], 2, "--partition"),
        (&["--partition", "0", "--group", "g"], 2, "cannot be used with"),
    ] {
        troupe(&[&base[..], more].concat()).assert(code, says);
    }
    let absent =
        troupe(&["consume", "--bootstrap-server", &servers, "--topic", "absent", "--from-beginning"]);
    absent.assert(3, "the topic absent does not exist");
}

fn a_whole_topic_is_read_without_a_group(cluster: &Cluster) {
    let (name, servers) = ("whole", cluster.bootstrap());
    topic(cluster, name);
    let base = ["consume", "--bootstrap-server", &servers, "--topic", name];
    let more = ["--from-beginning", "--max-messages", "40"];
    let mut read = troupe(&[&base[..], &more].concat()).printed();
    read.sort();
    let mut expected: Vec<_> = (0..20).flat_map(|n| [format!("0-{n}"), format!("1-{n}")]).collect();
    expected.sort();
    assert_eq!(read, expected);
    // the default start is the log end
    let nothing = troupe(&[&base[..], &["--timeout-ms", "1500"]].concat());
    assert_eq!((nothing.code, nothing.lines.len()), (0, 0), "{nothing:#?}");
    let both = troupe(&[&base[..], &["--from-beginning", "--no-wait-at-logend"]].concat());
    let ends = both.errors.matches("Terminating. Reached the end of partition (whole, ");
    assert_eq!((ends.count(), both.printed().len()), (2, 40));
}
test_on!(a_whole_topic_is_read_without_a_group: on_4_1_1; long on_3_9_1);

#[test]
fn a_lost_broker_stops_only_its_own_partition_which_is_named() {
    let cluster = Cluster::builder().kafka(V0_8_2_2).brokers(2).proxied_brokers().start().unwrap();
    topic(&cluster, "half");
    let (good, zookeeper) = (cluster.broker(1).address(), cluster.zookeeper_connect());
    let consume =
        |more: &[&str]| troupe(&[&["consume", "--topic", "half", "--from-beginning"], more].concat());
    let network = cluster.broker(0).proxy().unwrap();
    until("a warning about a broker that falls silent after its last record", || {
        network.heal();
        let member = temporary(&cluster, "half", &["--timeout-ms=3500"]);
        member.skip_lines(40);
        network.freeze();
        let errors = member.end().errors;
        if errors.matches("its leader has stopped responding").count() == 1 { Ok(()) } else { Err(errors) }
    });

    let ended = consume(&["--bootstrap-server", &good, "--max-messages", "20"]);
    assert_eq!((ended.code, ended.lines.len()), (0, 20), "{ended:#?}");
    let (read, lost) = if ended.lines[0] == "0-0" { ("half-0", "half-1") } else { ("half-1", "half-0") };
    assert!(ended.errors.contains(&format!("{lost} is unavailable and will be retried")), "{ended:#?}");

    // on a loaded machine the timeout may strike before the other partition is read
    let until_timeout = |servers: [&str; 2], millis| {
        until("the records of one partition", || {
            let ended = consume(&[&servers[..], &["--timeout-ms", millis]].concat());
            let is_read =
                ended.lines.len() == 20 && !ended.errors.contains(&format!("could not read {read}"));
            if is_read { Ok(ended) } else { Err(format!("{ended:#?}")) }
        })
    };
    let in_group = until_timeout(["--zookeeper", &zookeeper], "5000");
    network.cut();
    let alone = until_timeout(["--bootstrap-server", &good], "1000");
    for (ended, code) in [(in_group, 0), (alone, 3)] {
        ended.assert(code, &format!("could not read {lost}"));
    }
}

#[test]
fn without_coordination_added_topics_are_read_and_a_group_is_ignored() {
    let (cluster, name) = (on_4_1_1(), "uncoordinated");
    let line = format!(
        "--bootstrap-server {} --include {name}.* --consumer-property group.id={name}",
        cluster.bootstrap()
    );
    let none = "--consumer-property troupe.coordination=none";
    start(&words(&line)).end().assert(3, none);
    start(&words(&format!("{line} {none} --group {name}"))).end().assert(2, "has no group");
    let consumer = start(&words(&format!("{line} {none} --from-beginning")));
    for (number, topic) in [name, "uncoordinated-later"].into_iter().enumerate() {
        topic_with(cluster, topic, 1, &numbered(number, number + 1));
        assert_eq!(consumer.next_lines(1), numbered(number, number + 1));
    }
    consumer.leave();
    assert_eq!(committed_in_kafka(cluster, name), 0);
    let by_time = format!(
        "{line} --consumer-property auto.offset.reset=to_time:0 --max-messages 2 --no-wait-at-logend"
    );
    assert_eq!(set(start(&words(&by_time)).end().printed()), set(numbered(0, 2)));
}

#[test]
fn an_applications_file_moves_its_offsets_only_with_a_flag_or_under_the_name_of_a_script() {
    let cluster = on_3_9_1();
    let in_zookeeper = format!("zookeeper.connect={}", cluster.zookeeper_connect());
    let on_brokers = format!(
        "bootstrap.servers={}\ntroupe.coordination=kafka\ntroupe.exactly.once=true",
        cluster.bootstrap()
    );

    for (name, servers) in [("of-scala-file", in_zookeeper), ("of-broker-file", on_brokers)] {
        topic_with(cluster, name, 1, &numbered(0, 3));
        let text = format!("{servers}\ngroup.id={name}\nauto.offset.reset=earliest\n");
        let file = write_file(cluster, &format!("{name}.properties"), &text);
        let run = |command: &str, more: &str| {
            troupe_line(&format!("{command} --consumer.config {file} --topic {name} --max-messages 1 {more}"))
        };
        let consume = |more: &str| run("consume", more);

        let reading = consume("");
        reading.assert(0, &format!("group.id={name} is not used")).assert(0, "add --group");
        assert_eq!(reading.printed(), numbered(0, 1));

        let advice = "--consumer-property troupe.coordination=none";
        let reading = run("kafka-console-consumer.sh", advice);
        assert!(!reading.said().contains("joining"), "{reading:#?}");
        assert_eq!(reading.printed(), numbered(0, 1));

        let joining = run("kafka-console-consumer.sh", "");
        joining.assert(0, &format!("joining group {name}")).assert(0, advice);
        assert_eq!(joining.printed(), numbered(0, 1));

        let named = consume(&format!("--group {name}"));
        assert!(!named.said().contains("joining"), "{named:#?}");
        assert_eq!(named.printed(), numbered(1, 2));
    }
}
