//! The files that users bring to the tools: saved on Windows, edited in a spreadsheet, or named by mistake.

use tempfile::NamedTempFile;

use crate::tools::support::*;

/// Runs a command line in which `FILE` is a file with this content, and `ZK` and `BROKERS` are the shared cluster.
fn run(line: &str, content: impl AsRef<[u8]>) -> Ended {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    run_on(line, &file)
}

fn run_on(line: &str, file: &NamedTempFile) -> Ended {
    let line = line
        .replace(" ZK", &format!(" {}", on_1_1_1().zookeeper_connect()))
        .replace("BROKERS", &on_1_1_1().bootstrap());
    let words: Vec<_> =
        line.split(' ').map(|word| word.replace("FILE", file.path().to_str().unwrap())).collect();
    troupe(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Creates a topic with one partition, which holds the values `0` to `9`.
fn topic(name: &str) {
    on_1_1_1().create_topic(name, 1, 1).unwrap();
    on_1_1_1().produce(name, (0..10).map(|n| ProduceRecord::value(n.to_string()))).unwrap();
}

fn committed(group: &str, topic: &str) -> Option<String> {
    Znodes::of(on_1_1_1()).data(&format!("/consumers/{group}/offsets/{topic}/0"))
}

#[track_caller]
fn assert_ends(ended: &Ended, code: i32, message: &str) {
    assert!(ended.errors.len() + ended.stdout.len() < 20_000, "too much output: {:?}", ended.command);
    ended.assert(code, message);
}

#[test]
fn every_tool_refuses_security_settings_that_it_cannot_honour() {
    topic("files-tls");
    let consume = "consume --zookeeper ZK --topic files-tls --from-beginning --max-messages 1";
    for setting in ["security.protocol=TLS", "SECURITY_PROTOCOL=sasl_plaintext", "zookeeper.set.acl=true"] {
        for line in [
            &format!("{consume} --consumer.config FILE"),
            &format!("{consume} --formatter-config FILE"),
            &format!("{consume} --consumer-property {setting}"),
            &format!("{consume} --partition 0 --property {setting}"),
            "groups list --bootstrap-server BROKERS --command-config FILE",
            "offsets export --zookeeper ZK --command-config FILE",
            "verify --zookeeper ZK --group files-tls --command-config FILE",
        ] {
            assert_ends(&run(line, setting), 2, setting.split('=').next().unwrap());
        }
        let file = format!("zookeeper.connect=zk\ngroup.id=g\n{setting}");
        assert_ends(&run("config check FILE", file), 1, "1 refused");
    }
    let plain = run(&format!("{consume} --consumer.config FILE"), "security.protocol=PLAINTEXT");
    assert_eq!(plain.said(), "Processed a total of 1 messages\n");
}

#[test]
fn the_java_name_of_auto_commit_turns_commits_off() {
    topic("files-java");
    let line =
        "consume --zookeeper ZK --topic files-java --from-beginning --max-messages 2 --consumer.config FILE";
    let ended = run(&format!("{line} --group files-java"), "enable.auto.commit=false");
    assert_eq!(committed("files-java", "files-java"), None);
    assert_ends(&ended, 0, "enable.auto.commit is applied as auto.commit.enable");
}

/// Each kind of file has its effect when it is saved by `encode`.
fn every_file_is_read(name: &str, encode: fn(String) -> Vec<u8>) {
    topic(name);
    let import = encode(format!("/consumers/{name}/offsets/{name}/0:3\r\n"));
    run("offsets import --zookeeper ZK --input-file FILE", import).printed();
    assert_eq!(committed(name, name).unwrap(), "3");
    let reset = format!("groups reset --zookeeper ZK --group {name} --execute --from-file FILE");
    run(&reset, encode(format!("{name},0,5\r\n"))).printed();
    assert_eq!(committed(name, name).unwrap(), "5");
    let consume = format!("consume --zookeeper ZK --topic {name} --max-messages 1 --consumer.config FILE");
    assert_eq!(run(&consume, encode("auto.offset.reset=smallest\r\n".into())).printed(), ["0"]);
}

#[test]
fn files_with_a_byte_order_mark_are_read_in_utf_8_and_utf_16() {
    let wide = |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    every_file_is_read("files-mark", |text| format!("\u{feff}{text}").into_bytes());
    every_file_is_read("files-wide", wide);
}

#[test]
fn a_spreadsheet_is_read_and_its_skipped_title_is_reported() {
    topic("files-sheet");
    let sheet = "Rollback plan;;\n;;\nOffset;Topic;Partition\n7;files-sheet;0\n;;\n";
    let ended = run("groups reset --zookeeper ZK --group files-sheet --execute --from-file FILE", sheet);
    assert_ends(&ended, 0, "line 1: \"Rollback plan;;\" is skipped");
    assert_eq!(committed("files-sheet", "files-sheet").unwrap(), "7");
}

/// Every option that names a file, with the file's size limit in MiB.
const OPTIONS: [(&str, u64); 7] = [
    ("config check FILE", 1),
    ("consume --zookeeper ZK --topic t --timeout-ms 1 --consumer.config FILE", 1),
    ("consume --zookeeper ZK --topic t --timeout-ms 1 --formatter-config FILE", 1),
    ("groups list --zookeeper ZK --command-config FILE", 1),
    ("groups reset --zookeeper ZK --group g --from-file FILE", 8),
    ("offsets import --zookeeper ZK --input-file FILE", 32),
    ("consume --zookeeper ZK --topic t --value-decoder protobuf:FILE#a.B", 64),
];

#[test]
fn a_file_over_its_size_limit_is_refused() {
    let file = NamedTempFile::new().unwrap();
    for (line, limit) in OPTIONS {
        file.as_file().set_len((limit << 20) + 1).unwrap();
        let message = format!("limit of {limit} MiB");
        assert_ends(&run_on(line, &file), 2, &message);
        // like a pipe, it has no size in advance
        assert_ends(&run_on(&line.replace("FILE", "/dev/zero"), &file), 2, &message);
    }
}

#[test]
fn a_log_named_by_mistake_is_refused_at_its_first_line() {
    let log: String =
        (0..2000).map(|n| format!("[2026-01-01 10:00:00,{n}] INFO Rolled a segment\n")).collect();
    for (line, _) in &OPTIONS[..6] {
        assert_ends(&run(line, &log), 2, "line 1");
    }
}

#[test]
fn unknown_keys_get_a_suggestion_and_a_bounded_report() {
    topic("files-keys");
    let others: String = (0..2000).map(|n| format!("app.setting.{n}=x\n")).collect();
    let file = format!("auto.ofset.reset=smallest\nprint.ofset=true\n{others}");
    let line =
        "consume --zookeeper ZK --topic files-keys --from-beginning --max-messages 1 --formatter-config FILE";
    let ended = run(line, &file);
    for message in ["did you mean auto.offset.reset?", "print.offset", "1982 more"] {
        assert_ends(&ended, 0, message);
    }
    assert_ends(&run("config check FILE", &file), 1, "2001 unknown");
}

#[test]
fn import_refuses_an_empty_file() {
    assert_ends(&run("offsets import --zookeeper ZK --input-file FILE", "\r\n"), 2, "has no offsets");
}

#[test]
fn tools_warn_of_a_forgotten_chroot() {
    let (root, file) = (on_1_1_1().zookeeper().connect(), "/consumers/files-root/offsets/t/0:3");
    for (line, code) in [
        ("offsets import --dry-run --input-file FILE", 0),
        ("groups list", 0),
        ("groups describe --group files-root", 1),
        ("offsets export --group files-root", 1),
        ("offsets get --topic files-root", 3),
    ] {
        run(&format!("{line} --zookeeper {root}"), file).assert(code, "chroot");
        assert!(!run(&format!("{line} --zookeeper ZK"), file).errors.contains("chroot"), "{line}");
    }
}

#[test]
fn a_dry_run_of_an_import_warns_of_offsets_that_do_not_fit_the_logs() {
    topic("dry");
    let line = "offsets import --dry-run --zookeeper ZK --input-file FILE";
    let import = |offset| run(line, format!("/consumers/g/offsets/{offset}"));
    import("dry/0:11").assert(0, "dry-0: offset 11 is outside the log (0 to 10)");
    import("dry/1:0").assert(0, "dry-1: the partition does not exist");
    import("dyr/0:0").assert(0, "dyr-0: the topic does not exist");
    assert!(!import("dry/0:10").errors.contains("warning"));
}

#[test]
fn commands_that_join_no_group_accept_the_file_of_a_java_consumer() {
    topic("sticky");
    let file = "partition.assignment.strategy=org.apache.kafka.clients.consumer.StickyAssignor\n";
    for line in [
        "groups list --bootstrap-server BROKERS --command-config FILE",
        "consume --bootstrap-server BROKERS --topic sticky --no-wait-at-logend --consumer.config FILE",
    ] {
        run(line, file).printed();
        run(line, format!("{file}socket.timeout.ms=soon")).assert(2, "socket.timeout.ms");
        run(line, format!("{file}security.protocol=TLS")).assert(2, "`security.protocol`");
    }
}

#[test]
fn the_last_group_id_of_a_file_counts() {
    topic("files-twice");
    let line =
        "consume --zookeeper ZK --topic files-twice --from-beginning --max-messages 1 --consumer.config FILE";
    let file = "group.id=files-old\ngroup.id=files-new";
    assert_eq!(run(&format!("{line} --group files-new"), file).printed(), ["0"]);
    assert_eq!(committed("files-new", "files-twice").unwrap(), "1");
    assert_ends(&run(&format!("{line} --group files-old"), file), 2, "do not match");
}

#[test]
fn a_bootstrap_server_may_name_its_plaintext_listener() {
    topic("files-listener");
    let line = "consume --bootstrap-server PLAINTEXT://BROKERS --topic files-listener --max-messages 1 --consumer.config FILE";
    assert_eq!(run(line, "auto.offset.reset=Earliest").printed(), ["0"]);
    assert_ends(&run(&line.replace("PLAINTEXT", "SSL"), ""), 2, "PLAINTEXT");
}

#[test]
fn the_old_reset_tool_checks_only_the_security_settings_of_its_file() {
    topic("files-update");
    let file = format!("zookeeper.connect={}\ngroup.id=files-update\n", on_1_1_1().zookeeper_connect());
    let line = "kafka-run-class.sh kafka.tools.UpdateOffsetsInZK latest FILE files-update";
    assert_ends(&run(line, format!("{file}security.protocol=TLS")), 2, "`security.protocol`");
    assert_eq!(committed("files-update", "files-update"), None);
    run(line, format!("{file}partition.assignment.strategy=org.example.Unused")).printed();
    assert_eq!(committed("files-update", "files-update").unwrap(), "10");
}

#[test]
fn config_check_lists_only_the_first_of_many_bad_lines() {
    assert_ends(
        &run("config check FILE", "log.dir=C:\\users\nlog.level=1\n".repeat(2000)),
        1,
        "2000 refused",
    );
}

#[test]
fn decoder_names_are_case_insensitive() {
    topic("files-hex");
    let line =
        "consume --zookeeper ZK --topic files-hex --from-beginning --max-messages 1 --formatter-config FILE";
    assert_eq!(run(line, "value.deserializer=HEX").printed(), ["30"]);
}

#[test]
fn a_reset_with_export_names_the_row_that_it_cannot_apply() {
    topic("files-total");
    let line = "groups reset --zookeeper ZK --group files-total --export --from-file FILE";
    assert_ends(&run(line, "files-total,0,5\nTotal,0,5"), 1, "Total-0");
}

#[test]
fn a_command_that_reads_records_obeys_the_limit_that_its_error_names() {
    let (cluster, name) = (on_4_1_1(), "limited-letters");
    cluster.create_topic(name, 1, 1).unwrap();
    actix::System::new().block_on(async {
        let config =
            kafka_troupe::config::ProducerConfigBuilder::new().bootstrap_servers(&*cluster.bootstrap());
        let producer = kafka_troupe::producer::Producer::start(config.property("compression.type", "gzip"))
            .await
            .unwrap();
        producer.send(kafka_troupe::producer::Outgoing::to(name).value("x".repeat(100_000))).await.unwrap();
    });
    for (limit, is_refused) in [(1_000, true), (200_000, false)] {
        let file = write_file(cluster, name, &format!("troupe.decompressed.batch.max.bytes={limit}"));
        let flags = format!("--bootstrap-server {} --command-config {file}", cluster.bootstrap());
        let ended = troupe_line(&format!("dead-letters list {flags} --topic {name}"));
        assert_eq!(ended.errors.contains("raise troupe.decompressed"), is_refused, "{ended:?}");
    }
}
