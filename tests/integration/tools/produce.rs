//! `troupe produce`.

use std::io::Write;
use std::process::{ChildStdin, Stdio};

use crate::tools::support::*;

test_on!(text_of_any_system_and_binary_values_are_stored: on_4_1_1; long on_0_8_2_2 on_4_4_0);

/// `flags` begins with the topic.
fn start(cluster: &Cluster, flags: &str) -> (Troupe, ChildStdin) {
    let line = format!("produce --bootstrap-server {} --topic {flags}", cluster.bootstrap());
    let mut running = Troupe::spawn(troupe_command(&words(&line)).stdin(Stdio::piped()));
    let stdin = running.process.stdin.take().unwrap();
    (running, stdin)
}

pub fn produce(cluster: &Cluster, flags: &str, input: &[u8]) -> Ended {
    let (running, mut stdin) = start(cluster, flags);
    // the program may refuse the rest
    let _ = stdin.write_all(input);
    drop(stdin);
    running.end()
}

fn consume(cluster: &Cluster, flags: &str) -> Vec<String> {
    let command = format!("consume --bootstrap-server {} --no-wait-at-logend", cluster.bootstrap());
    troupe_line(&format!("{command} --from-beginning --topic {flags}")).printed()
}

fn text_of_any_system_and_binary_values_are_stored(cluster: &Cluster) {
    topic(cluster, "typed-lines", 2, 0);
    let flags =
        "typed-lines --partition 1 --property parse.key=true --compression-codec --request-required-acks 1";
    produce(cluster, flags, b"a\t1\r\nb\t\xff\0\r\x01\nc\t3")
        .assert(0, "records stored: 3\n")
        .assert(0, "acks")
        .and_no_output();
    let printed = consume(cluster, "typed-lines --partition 1 --property print.key=true --value-decoder hex");
    assert_eq!(printed, ["a\t31", "b\tff000d01", "c\t33"]);
    produce(cluster, "typed-lines --partition 2", b"").assert(1, "a --partition below 2");
}

#[test]
fn blank_lines_at_the_end_of_a_text_are_counted_and_not_stored() {
    let (cluster, name) = (on_3_9_1(), "blank-end");
    topic(cluster, name, 1, 0);

    produce(cluster, name, b"a\r\n\r\nb\r\n\r\n\n").assert(0, "stored: 3; blank lines skipped at the end: 2");
    assert_eq!(consume(cluster, name), ["a", "", "b"]);

    produce(cluster, "blank-end --value-encoding hex", b"61\n\n").assert(0, "records stored: 2\n");
    produce(cluster, "blank-end --property line.separator=;", b"a;;").assert(0, "records stored: 2\n");

    let script =
        format!("kafka-console-producer.sh --bootstrap-server {} --topic {name}", cluster.bootstrap());
    let line = format!(r#"printf 'a\n\n' | "$TROUPE" {script}"#);
    Troupe::shell(cluster, &line).end().assert(0, "records stored: 2\n");
}

#[test]
fn a_bad_line_is_named_and_all_before_it_are_stored() {
    let cluster = on_3_9_1();
    produce(cluster, "bad-lines", b"").assert(1, "does not exist").follow_advice(cluster);
    let flags = "bad-lines --partition 0 --property parse.key=true";
    let ended = produce(cluster, flags, b"k\ta\nk\tb\nc\nk\td\n");
    ended
        .assert(2, "line 3: the key.separator")
        .assert(2, "records stored: 2; nothing was sent from line 3 on");
    produce(cluster, &format!("{flags} {}", ended.advice()[0]), b"c\nk\td\n").assert(0, "records stored: 2");
    assert_eq!(consume(cluster, "bad-lines"), ["a", "b", "c", "d"]);

    let long = format!("a\n{}\n", "x".repeat(200_000));
    let limited = |bytes| {
        produce(cluster, &format!("bad-lines --producer-property max.request.size={bytes}"), long.as_bytes())
    };
    limited(1_000).assert(2, "line 2: the line is longer").assert(2, "records stored: 1;");
    limited(199_999).assert(2, "line 2: ").assert(2, "records stored: 1;");
    limited(200_000).assert(0, "records stored: 2");
}

#[test]
fn a_rejected_line_ends_the_run_with_an_exact_count_although_the_input_is_open() {
    let cluster = on_3_9_1();
    let create = "topics create --topic keys-only --partitions 1 --config cleanup.policy=compact";
    troupe_line(&format!("{create} --bootstrap-server {}", cluster.bootstrap())).printed();
    let flags = "keys-only --property parse.key=true --property ignore.error=true --output json";
    let input = b"a\t1\nno key\nb\t2\n";
    let (running, mut stdin) = start(cluster, flags);
    stdin.write_all(input).unwrap();
    let tally = &running.end().assert(3, "line 2: ").assert(3, "not stored: 1 (line 2)").rows()[0];
    let stored = cluster.log_end_offsets("keys-only").unwrap()[0];
    assert_eq!(
        *tally,
        json!({ "lines_sent": stored + 1, "stored": stored, "blank_lines_skipped": 0, "lines_not_stored": [2], "lines_in_doubt": [] })
    );
    produce(cluster, &format!("{flags} --sync"), input)
        .assert(3, "stored: 1; not stored: 1 (line 2); nothing was sent from line 3 on");
    assert_eq!(cluster.log_end_offsets("keys-only").unwrap(), [stored + 1]);
    produce(cluster, flags, &b"no key\n".repeat(10_000)).assert(3, "stored: 0; not stored: 1 (line 1);");
}

#[test]
fn an_interrupted_run_stores_exactly_the_lines_that_it_counts() {
    let cluster = on_3_9_1();
    topic(cluster, "endless", 1, 0);
    let (running, mut stdin) = start(cluster, "endless");
    let writer = std::thread::spawn(move || while stdin.write_all(b"line\n").is_ok() {});
    let stored = || cluster.log_end_offsets("endless").unwrap()[0];
    until("a record", || stored() > 0);
    let ended = running.stop(Signal::INT);
    ended.assert(3, &format!("records stored: {}; nothing was sent from line {} on", stored(), stored() + 1));
    writer.join().unwrap();
}

#[test]
fn a_second_interrupt_names_the_lines_that_a_silent_broker_may_have_stored() {
    let (cluster, _lock) = exclusive();
    topic(cluster, "unanswered", 1, 0);
    let (running, mut stdin) = start(cluster, "unanswered");
    stdin.write_all(&b"opens the window\n".repeat(2_000)).unwrap();
    until_eq(vec![2_000], || cluster.log_end_offsets("unanswered").unwrap());
    // only responses open the window, and at most five batches are unanswered
    for end in 2_001..=2_005 {
        stdin.write_all(b"a batch\n").unwrap();
        until_eq(vec![end], || cluster.log_end_offsets("unanswered").unwrap());
    }
    let broker = cluster.broker(0).proxy().unwrap();
    broker.freeze();
    // more than the pipe and the reader hold, so some lines are sent when this returns
    stdin.write_all(format!("{}\n", "x".repeat(1_999)).repeat(1_000).as_bytes()).unwrap();
    until("the exit", || running.process.signal(Signal::INT).is_err() || stdin.write_all(b"x").is_err());
    broker.heal();
    running.end().assert(3, "possibly stored: ");
}

#[test]
fn records_and_partitions_equal_those_of_the_console_producer() {
    let cluster = on_3_9_1();
    let input = "a:1,b:2:3,\tk1\tv\tw\r\nNIL\tk2\tNIL\na:NIL,bare,,c:\tgröße\t\na:1\t\tv\na:1\tk3\tlast";
    let properties = ["parse.key=true", "parse.headers=true", "null.marker=NIL", "ignore.error=true"];
    let flags = format!("--property {}", properties.join(" --property "));
    topic(cluster, "by-troupe", 5, 0);
    topic(cluster, "by-console", 5, 0);
    produce(cluster, &format!("by-troupe {flags}"), input.as_bytes()).assert(0, "records stored: 5");
    let line = format!(
        "kafka.tools.ConsoleProducer --bootstrap-server {} --request-timeout-ms 30000 --topic by-console {flags}",
        cluster.bootstrap()
    );
    let mut java = Scala::start(cluster, V3_9_1, &words(&line));
    java.child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    java.end().printed();
    let all = "--property print.key=true --property print.headers=true --property print.partition=true";
    let [ours, theirs] =
        ["by-troupe", "by-console"].map(|it| sorted(consume(cluster, &format!("{it} {all}"))));
    assert_eq!((ours.len(), ours), (5, theirs));
}

#[test]
fn the_brokers_can_come_from_zookeeper() {
    let (cluster, topic) = (Cluster::shared(V0_8_2_2), "produce-zookeeper");
    cluster.create_topic(topic, 1, 1).unwrap();

    let line = format!("produce --zookeeper {} --topic {topic}", cluster.zookeeper_connect());
    let mut running = Troupe::spawn(troupe_command(&words(&line)).stdin(Stdio::piped()));
    running.process.stdin.take().unwrap().write_all(b"a\nb\n").unwrap();
    running.end().printed();

    assert_eq!(consume(cluster, topic), ["a", "b"]);
}

#[test]
fn a_pasted_line_that_the_terminal_cuts_is_refused_and_the_advice_works() {
    let cluster = on_3_9_1();
    topic(cluster, "pasted", 1, 0);
    let line = format!("produce --bootstrap-server {} --topic pasted", cluster.bootstrap());
    let (longest, cut) = ("a".repeat(4_094), "b".repeat(4_939));

    let terminal = nix::pty::openpty(None, None).unwrap();
    let running = Troupe::spawn(troupe_command(&words(&line)).stdin(terminal.slave));
    let mut keyboard = std::fs::File::from(terminal.master);
    let mut echo = keyboard.try_clone().unwrap();
    std::thread::spawn(move || std::io::copy(&mut echo, &mut std::io::sink()));

    keyboard.write_all(format!("{longest}\n{cut}\n\x04").as_bytes()).unwrap();
    running.end().assert(2, "line 2: ").assert(2, "add `< FILE`").assert(2, "records stored: 1;");

    let file = write_file(cluster, "pasted", &cut);
    Troupe::shell(cluster, &format!("exec \"$TROUPE\" {line} < {file}")).end().assert(0, "records stored: 1");
    assert_eq!(consume(cluster, "pasted"), [longest, cut]);
}

#[test]
fn russian_lines_in_utf_16_are_refused_and_the_advice_works() {
    let cluster = on_3_9_1();
    topic(cluster, "russian", 1, 0);
    let input = Vec::from_iter("\u{feff}Привет\r\nПока\r\n".encode_utf16().flat_map(u16::to_le_bytes));

    let refused = produce(cluster, "russian", &input);
    refused.assert(2, "UTF-16").assert(2, "records stored: 0;");

    std::fs::write(cluster.folder().join("russian"), input).unwrap();
    let line = format!("produce --bootstrap-server {} --topic russian", cluster.bootstrap());
    let converted = format!("{} < russian | exec \"$TROUPE\" {line}", refused.advice()[0]);
    Troupe::shell(cluster, &converted).end().assert(0, "records stored: 2");
    assert_eq!(consume(cluster, "russian"), ["Привет", "Пока"]);
}
