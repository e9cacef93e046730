//! The formatters print the same bytes as Kafka's console consumer of each release.

use super::*;

/// Records with null, empty and binary fields, and with headers and timestamps if the release has them.
fn awkward(version: KafkaVersion) -> Vec<JavaRecord> {
    let bytes = |text: &str| Some(text.as_bytes().to_vec());
    // retention would delete records with old timestamps
    let timed = version > V0_9_0_1;
    let record = |key, value| JavaRecord {
        key,
        value,
        timestamp: timed.then_some(4_000_000_000_123),
        ..JavaRecord::default()
    };
    let mut records = vec![
        record(None, bytes("value without key")),
        record(bytes("key without value"), None),
        record(bytes(""), bytes("")),
        record(None, None),
        record(bytes("k"), bytes("tab\tand é€ and \u{1f3ad}")),
        record(Some(vec![0xff, 0xfe, b'k']), Some(vec![b'v', 0xc3, 0x28, 0x00, 0x80])),
    ];
    if version > V0_10_2_2 {
        let headers = [
            ("h", bytes("1")),
            ("h", None),
            ("empty", bytes("")),
            ("bytes", Some(vec![0xff, b','])),
            ("h", bytes("2")),
        ];
        let headers = headers.map(|(name, value)| (name.to_owned(), value)).to_vec();
        records.push(JavaRecord { headers, ..record(bytes("with headers"), bytes("v")) });
    }
    records
}

/// A topic of one partition that Kafka's console consumer and `troupe consume` both print.
struct Comparison<'a> {
    cluster: &'a Cluster,
    topic: &'a str,
    count: usize,
}

impl<'a> Comparison<'a> {
    /// Writes the [`awkward`] records, once uncompressed and once compressed.
    fn of(cluster: &'a Cluster, topic: &'a str, configs: &[(&str, &str)]) -> Self {
        cluster.create_topic_with(topic, 1, 1, configs).unwrap();
        let records = awkward(version_of(cluster));
        let mut producer = cluster.java_producer(version_of(cluster), &[]).unwrap();
        for compression in ["none", "gzip"] {
            producer.configure(&[("compression.type", compression), ("linger.ms", "100")]).unwrap();
            records.iter().for_each(|record| producer.send(topic, record).unwrap());
            producer.flush().unwrap();
        }
        Self { cluster, topic, count: records.len() * 2 }
    }

    fn ours(&self, options: &[&str]) -> Ended {
        temporary(self.cluster, self.topic, &[&["--max-messages", &self.count.to_string()], options].concat())
            .end()
    }

    fn check(&self, flags: &str, properties: &[&str]) {
        let Self { cluster, topic, count } = self;
        let mut options = words(flags);
        options.extend(properties.iter().flat_map(|property| ["--property", property]));
        let (class, servers) = match version_of(cluster) {
            V3_9_1 => (JAVA_CONSOLE, format!("--bootstrap-server {} --partition 0", cluster.bootstrap())),
            _ => (SCALA_CONSOLE, format!("--zookeeper {}", cluster.zookeeper_connect())),
        };
        let line = format!("{servers} --topic {topic} --from-beginning --max-messages {count}");
        let (ours, theirs) =
            (self.ours(&options), old_tool(cluster, class, &[words(&line), options].concat()));
        assert_eq!((ours.code, theirs.code, &ours.stdout), (0, 0, &theirs.stdout), "{ours:?} {theirs:?}");
    }
}

const SERIALIZATION: &str = "org.apache.kafka.common.serialization";

#[test]
#[ignore = "long run: more versions"]
fn output_matches_0_8_2_2() {
    let comparison = Comparison::of(on_0_8_2_2(), "formats", &[]);
    comparison.check("", &[]);
    comparison.check("", &["print.key=true", "key.separator= | ", "line.separator=;\n"]);
    comparison.check("--formatter kafka.tools.ChecksumMessageFormatter", &[]);
    comparison.check("--formatter kafka.tools.NoOpMessageFormatter", &[]);
}

#[test]
#[ignore = "long run: more versions"]
fn output_matches_1_1_1() {
    let comparison = Comparison::of(on_1_1_1(), "formats", &[]);
    comparison.check("", &[]);
    comparison.check("", &["print.key=TRUE", "key.separator=é", "print.timestamp=true"]);
    comparison.check("", &["print.value=false", "print.timestamp=true"]);
    comparison.check("", &["print.value=false"]);
    let key = format!("--key-deserializer {SERIALIZATION}.StringDeserializer");
    let value = format!("value.deserializer={SERIALIZATION}.BytesDeserializer");
    comparison.check(&key, &[&value, "print.key=true"]);
    comparison.check("--formatter kafka.tools.LoggingMessageFormatter", &["print.key=true"]);
    comparison.check("--formatter kafka.tools.NoOpMessageFormatter", &[]);
    comparison.check("--formatter kafka.tools.ChecksumMessageFormatter", &["topic=of this"]);
}

#[test]
fn log_append_times_match_1_1_1() {
    let comparison = Comparison::of(on_1_1_1(), "appended", &[("message.timestamp.type", "LogAppendTime")]);
    comparison.check("", &["print.timestamp=true"]);
    comparison.check("--formatter kafka.tools.ChecksumMessageFormatter", &[]);
}

#[test]
fn output_matches_3_9_1() {
    let comparison = Comparison::of(on_3_9_1(), "formats", &[]);
    let all = "print.timestamp=true print.partition=true print.offset=true print.headers=true print.key=true";
    comparison.check("", &words(all));
    comparison.check("", &words(&format!("{all} headers.separator=; null.literal=NULL key.separator=|")));
    let headers = format!("headers.deserializer={SERIALIZATION}.StringDeserializer");
    comparison.check("", &[&headers, "print.headers=true", "print.value=false"]);
    comparison.check("--formatter kafka.tools.LoggingMessageFormatter", &["print.partition=true"]);
    comparison.check("--formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter", &[]);
}

#[test]
fn deserializers_match_3_9_1() {
    let cluster = on_3_9_1();
    let doubles =
        [0.0, -1.5, 1e7, 9_999_999.0, 1e-3, 9.9e-4, 1e300, f64::MIN_POSITIVE, f64::NAN, f64::NEG_INFINITY];
    let cases: [(&str, Vec<Vec<u8>>); 7] = [
        ("Long", [0, -1, i64::MAX, i64::MIN].map(|number| number.to_be_bytes().to_vec()).to_vec()),
        ("Integer", [0, -1, i32::MAX, i32::MIN].map(|number| number.to_be_bytes().to_vec()).to_vec()),
        ("Short", [0, -1, i16::MAX, i16::MIN].map(|number| number.to_be_bytes().to_vec()).to_vec()),
        ("Double", doubles.map(|number| number.to_be_bytes().to_vec()).to_vec()),
        ("Float", [0.1_f32, 1e10, -3.4e38, 1.0e-5].map(|number| number.to_be_bytes().to_vec()).to_vec()),
        ("Boolean", vec![vec![0], vec![1]]),
        ("UUID", vec![b"123e4567-e89b-12d3-a456-426614174000".to_vec()]),
    ];
    for (name, values) in cases {
        let topic = format!("formats-{name}");
        cluster.create_topic(&topic, 1, 1).unwrap();
        let comparison = Comparison { cluster, topic: &topic, count: values.len() };
        cluster.produce(&topic, values.into_iter().map(ProduceRecord::value)).unwrap();
        comparison.check(&format!("--value-deserializer {SERIALIZATION}.{name}Deserializer"), &[]);
    }
}

#[test]
fn json_and_hex_lose_nothing() {
    let (cluster, topic) = (on_3_9_1(), "formats-json");
    let comparison = Comparison::of(cluster, topic, &[]);
    let print = |options: &[&str]| comparison.ours(options).printed().join("\n");
    let json = print(&["--formatter", "json"]);
    assert_eq!(print(&["--output", "json"]), json);
    let expected = format!(
        r#"{{"topic":"{topic}","partition":0,"offset":0,"timestamp":4000000000123,"headers":[],"key":null,"value":"value without key"}}"#
    );
    assert_eq!(json.lines().next(), Some(expected.as_str()));
    let rows: Vec<Value> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(rows.len(), comparison.count);
    assert_eq!((&rows[1]["value"], &rows[2]["value"]), (&Value::Null, &json!("")));
    assert_eq!(rows[5]["value"], json!({ "base64": "dsMoAIA=" }));
    let headers = json!([
        { "key": "h", "value": "1" }, { "key": "h", "value": null }, { "key": "empty", "value": "" },
        { "key": "bytes", "value": { "base64": "/yw=" } }, { "key": "h", "value": "2" },
    ]);
    assert_eq!(rows[6]["headers"], headers);
    let hex = print(&["--formatter", "hex", "--property", "print.key=true"]);
    let lines: Vec<&str> = hex.lines().collect();
    assert_eq!(lines[1], "6b657920776974686f75742076616c7565\tnull");
    assert_eq!((lines[2], lines[5]), ("\t", "fffe6b\t76c3280080"));
}

#[test]
fn an_undecodable_record_ends_the_run_unless_it_is_skipped() {
    let (cluster, topic) = (on_3_9_1(), "formats-bad");
    cluster.create_topic(topic, 1, 1).unwrap();
    let values = [&7_i64.to_be_bytes()[..], b"no long", &8_i64.to_be_bytes()];
    cluster.produce(topic, values.repeat(2).into_iter().map(ProduceRecord::value)).unwrap();
    let znodes = Znodes::of(cluster);
    let ended =
        Troupe::consume(cluster, topic, topic, &["--from-beginning", "--value-decoder", "long"]).end();
    assert_eq!(ended.code, 3, "{ended:?}");
    assert_eq!(ended.lines, ["7"]);
    let why = "formats-bad-0 at offset 1: value: expected a long of 8 bytes, found 7 bytes";
    assert_eq!(
        ended.said(),
        format!(
            "Processed a total of 1 messages\ntroupe: cannot decode {why}; to skip it, consume with \
             --skip-message-on-error\n"
        )
    );
    znodes.assert_left(topic, topic, 1);
    let more = ["--value-decoder", "long", "--skip-on-error", "--max-messages", "3"];
    let ended = Troupe::consume(cluster, topic, topic, &more).end();
    // the skipped record counts, as in Kafka's tool
    assert_eq!(ended.lines, ["8", "7"]);
    assert!(ended.said().starts_with(&format!("cannot decode {why}; skipping it\n")), "{ended:?}");
    znodes.assert_left(topic, topic, 4);
}
