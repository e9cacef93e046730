//! `troupe dead-letters`.

mod progress;
mod routes;
mod spring;

use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use prost::Message;

use crate::tools::support::*;

test_on!(only_the_groups_letters_are_redriven_and_only_once: on_3_9_1; long on_0_8_2_2 on_4_4_0);

fn start(cluster: &Cluster, line: &str) -> Troupe {
    Troupe::start(&words(&format!("dead-letters {line} --bootstrap-server {}", cluster.bootstrap())))
}

fn run(cluster: &Cluster, line: &str) -> Ended {
    start(cluster, line).end()
}

fn consume(cluster: &Cluster, topic: &str, partition: i32) -> Vec<Value> {
    let flags = format!("--topic {topic} --partition {partition} --bootstrap-server {}", cluster.bootstrap());
    let ended = troupe_line(&format!("consume {flags} --offset earliest --no-wait-at-logend --output json"));
    ended.printed().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn values(cluster: &Cluster, topic: &str, partition: i32) -> Vec<Value> {
    consume(cluster, topic, partition).iter().map(|it| it["value"].clone()).collect()
}

/// Creates `source` and its dead-letter topic, and returns the command that redrives group `g` to the source.
fn prepare(cluster: &Cluster, source: &str, letters: impl IntoIterator<Item = ProduceRecord>) -> String {
    cluster.create_topic_with(source, 2, 1, &[("max.message.bytes", "50000")]).unwrap();
    topic(cluster, &format!("{source}-dlt"), 1, 0);
    cluster.produce(&format!("{source}-dlt"), letters).unwrap();
    format!("redrive --topic {source}-dlt --group g --to {source} --execute")
}

/// An envelope of a record from partition 1.
fn letter(source: &str, group: &str, value: impl AsRef<[u8]>) -> ProduceRecord {
    let (topic, group, reason) = (source.to_owned(), group.to_owned(), "bad\n\u{1b}[2J".to_owned());
    let value = Some(value.as_ref().iter().copied().collect());
    let letter = DeadLetter { topic, partition: 1, offset: 7, value, ..Default::default() };
    ProduceRecord::value(
        DeadLetter { group, reason, attempts: 3, given_up_ms: 1_000, ..letter }.encode_to_vec(),
    )
}

fn only_the_groups_letters_are_redriven_and_only_once(cluster: &Cluster) {
    let letters = [
        letter("mixed", "h", b"\xff\0"),
        letter("mixed", "g", "a"),
        "junk".into(),
        letter("mixed", "g", "b"),
    ];
    let redrive = prepare(cluster, "mixed", letters);
    let lines = run(cluster, "list --topic mixed-dlt").printed();
    let expected = r"mixed-dlt-0 offset 0 (envelope) Time: 1970-01-01T00:00:01Z Origin: mixed-1 offset 7
        Group: h Attempts: 3 Reason: bad\n\u{1b}[2J Key: (null) Value: \xff\x00";
    assert_eq!(words(&lines[..8].join(" ")), words(expected));
    assert!(lines.contains(&"mixed-dlt-0 offset 2 (not a dead letter)".to_owned()), "{lines:#?}");
    let listed = run(cluster, "list --topic mixed-dlt --group h --output json");
    listed.assert(0, "letters: 1, other records: 1, letters of other groups: 2");
    assert_eq!(listed.rows()[0]["value"], json!({ "base64": "/wA=" }));
    for (right, wrong, code, message) in [
        ("--to mixed", "", 2, "(this one to mixed), where every group receives it again"),
        ("--to mixed", "--to mixed-dlt", 2, "the dead-letter topic itself"),
        ("--to mixed", "--to mixd", 1, "\"mixd\" does not exist"),
        ("mixed-dlt", "mixd", 1, "\"mixd\" does not exist"),
        ("--group g", "--group typo", 1, "The letters name g, h"),
        ("--execute", "", 0, "letters to redrive: 2"),
    ] {
        run(cluster, &redrive.replace(right, wrong)).assert(code, message);
    }
    let ended = run(cluster, &redrive);
    ended.assert(0, "2 of 2, from the start").assert(0, "the first is mixed-dlt-0 offset 2");
    assert!(ended.words().contains(&words("h mixed 1 leave: another group")), "{ended:#?}");
    run(cluster, &redrive).assert(0, "0 of 0");
    assert_eq!(values(cluster, "mixed", 1), ["a", "b"]);
    assert!(cluster.client().committed_offsets("g", "mixed-dlt").unwrap().is_empty());
}

#[test]
fn the_advised_reset_runs_for_a_group_whose_name_needs_quotes() {
    let (cluster, group, mut random) = (on_3_9_1(), "it's my $billing", fastrand::Rng::with_seed(1));
    let too_large = Vec::from_iter((0..60_000).map(|_| random.u8(..)));
    prepare(cluster, "quoted-group", [letter("quoted-group", group, too_large)]);

    let line = format!(
        "dead-letters redrive --topic quoted-group-dlt --to quoted-group --bootstrap-server {}",
        cluster.bootstrap()
    );
    let redrive = || troupe(&[&words(&line)[..], &["--execute", "--group", group]].concat());
    redrive().assert(3, "cannot redrive the letter").follow_advice(cluster);
    redrive().assert(0, "0 of 0");
}

#[test]
fn a_rejected_letter_or_a_replaced_log_stops_the_redrive_until_it_is_reset() {
    let (cluster, mut random) = (on_3_9_1(), fastrand::Rng::with_seed(1));
    let values = [vec![1], (0..60_000).map(|_| random.u8(..)).collect()];
    let redrive = prepare(cluster, "stops", values.map(|it| letter("stops", "g", it)));
    let fail_and_reset = |code, message| {
        let ended = run(cluster, &redrive);
        ended.assert(code, message).follow_advice(cluster);
    };
    run(cluster, &redrive).assert(3, "redriven: 1 of 2");
    fail_and_reset(3, "cannot redrive the letter at stops-dlt-0 offset 1");
    run(cluster, &redrive).assert(0, "0 of 0");
    assert_eq!(cluster.log_end_offsets("stops").unwrap(), [0, 1]);
    cluster.client().commit_offset("troupe-redrive.g", "stops-dlt", 0, 9).unwrap();
    fail_and_reset(1, "truncated or recreated");
    run(cluster, &redrive).assert(3, "redriven: 1 of 2");
}

/// Old brokers keep the offsets of a deleted topic.
#[test]
fn a_recreated_topic_is_noticed_even_if_it_has_grown_past_the_progress() {
    let cluster = Cluster::shared(V0_9_0_1);
    let redrive = prepare(cluster, "anew", [letter("anew", "g", "old")]);
    run(cluster, &redrive).assert(0, "1 of 1");
    cluster.delete_topic("anew-dlt").unwrap();
    topic(cluster, "anew-dlt", 1, 2);
    run(cluster, &redrive).assert(1, "truncated or recreated");
}

#[test]
fn an_interrupted_run_repeats_nothing_and_a_killed_one_at_most_a_window() {
    let (cluster, total) = (on_3_9_1(), 12_000);
    let redrive = prepare(cluster, "resumed", (0..total).map(|n| letter("resumed", "g", format!("v{n}"))));
    let offsets = || cluster.client().committed_offsets("troupe-redrive.g", "resumed-dlt").unwrap();
    let committed = || offsets().values().sum::<i64>();
    let paused_midway = || {
        let (before, running) = (committed(), start(cluster, &redrive));
        // it runs in slices, so that it cannot finish while the test asks the broker
        until("a commit", || {
            running.process.resume().unwrap();
            std::thread::sleep(std::time::Duration::from_millis(30));
            running.process.pause().unwrap();
            committed() > before
        });
        running
    };
    let running = paused_midway();
    running.process.signal(Signal::INT).unwrap();
    running.stop(Signal::CONT).assert(3, "run the command again");
    assert_eq!(cluster.log_end_offsets("resumed").unwrap(), [0, committed()]);
    paused_midway().process.kill().unwrap();
    let last = paused_midway();
    cluster.produce("resumed-dlt", [letter("resumed", "g", "after the start")]).unwrap();
    last.stop(Signal::CONT).printed();
    let (records, mut seen) = (consume(cluster, "resumed", 1), BTreeSet::new());
    let firsts = records.iter().map(|it| it["value"].as_str().unwrap()).filter(|it| seen.insert(*it));
    assert!(firsts.eq((0..total).map(|n| format!("v{n}"))), "a letter is missing, extra or out of order");
    assert!(records.len() <= total + 1_000, "{} records", records.len());
}
