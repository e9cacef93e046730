//! A log whose message format changes from magic 0 to 2.

use crate::support::*;

/// A record as it is read from a log of this format.
fn record(magic: u8, number: i64) -> JavaRecord {
    let headers = vec![("h".to_owned(), Some(vec![7])), ("h".to_owned(), None)];
    JavaRecord {
        partition: 0,
        offset: i64::from(magic) * 5 + number,
        timestamp: Some(if magic == 0 { -1 } else { now_ms() - 1000 * number }),
        timestamp_type: if magic == 0 { "NoTimestampType" } else { "CreateTime" }.to_owned(),
        key: Some(format!("key {number}").into()),
        value: Some(format!("{magic}: {number}").repeat(20).into()),
        headers: if magic == 2 { headers } else { vec![] },
    }
}

#[test]
fn one_response_holds_all_three_formats() {
    let mut producer = Cluster::shared(V1_1_1).java_producer(V1_1_1, &[]).unwrap();
    for codec in ["none", "gzip"] {
        let (group, mut sent) = (Group::shared(V1_1_1, &format!("formats-{codec}"), 2), Vec::new());
        producer.configure(&[("compression.type", codec), ("linger.ms", "1000")]).unwrap();
        // returns the magic in which the broker stored the records
        let mut send = |records: &[JavaRecord]| {
            for record in records {
                let timestamp = record.timestamp.filter(|it| *it >= 0);
                producer.send(&group.topic, &JavaRecord { timestamp, ..record.clone() }).unwrap();
            }
            producer.flush().unwrap();
            troupe_cluster::entries(&std::fs::read(group.segment(records[0].partition)).unwrap())
                .pop()
                .unwrap()
                .0
        };
        for (magic, format) in [(0, "0.9.0"), (1, "0.10.2"), (2, "1.1")] {
            Znodes::of(group.home).configure(
                &format!("topics/{}", group.topic),
                "message.format.version",
                format,
            );
            until("the new format", || send(&[JavaRecord { partition: 1, ..record(0, 0) }]) == magic);
            sent.extend((0..5).map(|number| record(magic, number)));
            assert_eq!(send(&sent[sent.len() - 5..]), magic);
        }
        let member = group.start("m", 1, &[]);
        assert_eq!(Vec::from_iter(group.wait_for_all().of(0).map(|it| it.record.clone())), sent);
        assert_eq!(
            member.wait_for("a chunk per partition", |it| it.streams[0].chunks >= 2).streams[0].chunks,
            2
        );
        member.leave();
    }
}
