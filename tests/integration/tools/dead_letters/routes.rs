//! The topics and partitions to which letters return.

use kafka_troupe_proto::letters::RETRY_TOPIC;
use prost::Message;

use super::{DeadLetter, consume, letter, prepare, run, values};
use crate::tools::produce::produce;
use crate::tools::support::*;

#[test]
fn letters_of_several_sources_return_to_their_own_and_are_mixed_only_by_force() {
    let cluster = on_3_9_1();
    let letters =
        [letter("sales", "g", "sale"), letter("returns", "g", "return"), letter("sales", "h", "other")];
    let redrive = prepare(cluster, "sales", letters);
    topic(cluster, "returns", 2, 0);
    let with = |flags: &str| run(cluster, &redrive.replace("--to sales", flags));
    let advice = with("--to sales").assert(2, "several topics: returns, sales").advice();
    assert_eq!(with("").assert(2, "names no retry topic").advice(), advice[..1]);
    with(&advice[0]).assert(0, "2 of 2");
    assert_eq!([values(cluster, "sales", 1), values(cluster, "returns", 1)], [["sale"], ["return"]]);

    cluster.produce("sales-dlt", [letter("returns", "g", "late")]).unwrap();
    with("--to sales").assert(2, "would mix");
    with(&format!("--to sales {}", advice[1])).assert(0, "1 of 1");
}

#[test]
fn a_retry_topic_takes_only_the_letters_of_its_source_and_group() {
    let cluster = on_3_9_1();
    topic(cluster, "ways-dlt", 1, 0);
    let lines = [("a", "g"), ("b", "g"), ("a", "h")].map(|(source, group)| {
        topic(cluster, &format!("ways-{source}-{group}"), 1, 0);
        let header = format!("{RETRY_TOPIC}:ways-{source}-{group}\t");
        [header.as_bytes(), &letter(source, group, source).value, b"END"].concat()
    });
    produce(cluster, "ways-dlt --property parse.headers=true --property line.separator=END", &lines.concat())
        .printed();
    let with = |flags| run(cluster, &format!("redrive --topic ways-dlt --execute {flags}"));
    with("--group g --to ways-a-g").assert(2, "several topics: a, b");
    with("--group h --to ways-a-g").assert(2, "the retry topic of group g");
    with("--group g").assert(0, "2 of 2");
    assert_eq!([values(cluster, "ways-a-g", 0), values(cluster, "ways-b-g", 0)], [["a"], ["b"]]);
}

#[test]
fn a_grown_source_causes_a_warning_whose_advice_follows_the_keys() {
    let cluster = on_3_9_1();
    let redrive = prepare(cluster, "widened", []);
    let keys = |partition| {
        Vec::from_iter(
            consume(cluster, "widened", partition).iter().map(|it| it["key"].as_str().unwrap().to_owned()),
        )
    };
    let keyed = |key: &String| ProduceRecord { key: Some(key.clone().into()), ..ProduceRecord::value("v") };
    cluster.produce("widened", (0..30).map(|n| keyed(&format!("k{n}")))).unwrap();
    let failed = keys(1);
    let envelope = DeadLetter::decode(&letter("widened", "g", "v").value[..]).unwrap();
    let letters = failed.iter().map(|key| DeadLetter { key: Some(key.clone().into()), ..envelope.clone() });
    cluster.produce("widened-dlt", letters.map(|it| ProduceRecord::value(it.encode_to_vec()))).unwrap();
    let plan = || run(cluster, &redrive.replace("--execute", ""));
    assert!(plan().assert(0, "letters to redrive").advice().is_empty());

    cluster.add_partitions("widened", 3).unwrap();
    cluster.produce("widened", failed.iter().map(keyed)).unwrap();
    let moved = keys(2);
    let advice = plan().assert(0, "widened may have grown").advice();
    run(cluster, &format!("{redrive} {}", advice[0])).printed();
    assert!(!moved.is_empty());
    assert_eq!(keys(2), [moved.clone(), moved].concat());
}

#[test]
fn a_compacted_target_needs_force() {
    let cluster = on_3_9_1();
    let redrive = prepare(cluster, "prices", [letter("prices", "g", "old")]).replace("--execute", "");
    assert!(!run(cluster, &redrive).assert(0, "letters to redrive").said().contains("compacted"));

    cluster.create_topic_with("latest-prices", 2, 1, &[("cleanup.policy", "compact")]).unwrap();
    let keyless = DeadLetter::decode(&letter("latest-prices", "g", "old").value[..]).unwrap();
    let keyed = DeadLetter { key: Some("tea".into()), ..keyless };
    cluster.produce("prices-dlt", [ProduceRecord::value(keyed.encode_to_vec())]).unwrap();

    let to_source = redrive.replace("--to prices", "--to-source --execute");
    let refusal = run(cluster, &to_source);
    refusal.assert(2, "latest-prices is compacted, so each redriven record replaces any newer value");
    assert_eq!(cluster.log_end_offsets("latest-prices").unwrap(), [0, 0]);

    run(cluster, &format!("{to_source} {}", refusal.advice()[0])).assert(0, "2 of 2");
}
