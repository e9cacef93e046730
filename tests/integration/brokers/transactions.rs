//! Interleaved transactions of the Java producer, read at both isolation levels.

use futures_util::StreamExt;
use kafka_troupe::pull::KafkaStream;

use crate::support::*;

on_versions!([V1_1_1], long [V3_9_1]: committed_aborted_and_open_transactions_are_isolated);

const TOPIC: &str = "transactions";

struct Reader(Group<'static>, Local, KafkaStream);

impl Reader {
    fn start(version: KafkaVersion, level: &str) -> Self {
        let group = Group::without_topic(Cluster::shared(version), level).on(TOPIC);
        let (member, stream) = group.pull("m", &[&format!("isolation.level={level}")]);
        Self(group, member, stream)
    }

    /// Each value is its producer's letter and its offset.
    #[track_caller]
    fn expect(&mut self, values: &str) {
        for value in values.split(' ') {
            let record = next(&mut self.2);
            assert_eq!((&*record.text(), &*record.offset().to_string()), (value, &value[1..]));
        }
    }

    /// Asserts that nothing more arrives, that the position is committed, and that this lag remains.
    #[track_caller]
    fn expect_end_at(&mut self, position: i64, lag: i64) {
        let Self(group, member, stream) = self;
        let more = async { tokio::time::timeout(Duration::from_secs(1), stream.next()).await }.wait();
        assert!(more.is_err(), "{more:?} follows {position}");
        member.wait_for("the end", |it| {
            (it.partitions[0].acked, it.partitions[0].lag) == (position, Some(lag))
        });
        until_value("a commit", || group.in_zookeeper()[&0], |now| *now == position);
    }
}

fn committed_aborted_and_open_transactions_are_isolated(version: KafkaVersion) {
    let group = Group::shared(version, TOPIC, 1);
    let properties: [&[_]; 3] = [&[], &[("transactional.id", "a")], &[("transactional.id", "b")]];
    let [plain, a, b] = &mut properties.map(|it| group.cluster.java_producer(version, it).unwrap());
    // a marker is appended some time after the transaction's end is acknowledged
    let wait_for_end = |end| until("a marker", || group.ends()[&0] == end);
    a.begin().unwrap();
    group.send(a, &["a0", "a1"]);
    b.begin().unwrap();
    group.send(b, &["b2"]);
    group.send(plain, &["p3"]);
    group.send(a, &["a4"]);
    a.abort().unwrap();
    wait_for_end(6);
    group.send(b, &["b6"]);
    b.commit().unwrap();
    wait_for_end(8);
    a.begin().unwrap();
    group.send(a, &["a8"]);
    a.commit().unwrap();
    wait_for_end(10);
    b.begin().unwrap();
    group.send(b, &["b10"]);
    group.send(plain, &["p11"]);

    let mut uncommitted = Reader::start(version, "read_uncommitted");
    uncommitted.expect("a0 a1 b2 p3 a4 b6 a8 b10 p11");
    uncommitted.expect_end_at(12, 0);
    let mut committed = Reader::start(version, "read_committed");
    committed.expect("b2 p3 b6 a8");
    // the open transaction starts there
    committed.expect_end_at(10, 2);
    for (from, first) in [(1, "b2"), (4, "b6"), (5, "b6"), (6, "b6"), (7, "a8")] {
        committed.2.ack();
        committed.1.seek(TOPIC, 0, from).wait().unwrap();
        committed.expect(first);
    }
    committed.expect_end_at(10, 2);
    if version == V3_9_1 {
        let member = &committed.1;
        member.pause_topic(TOPIC).wait().unwrap();
        let last_fetch = Instant::now() + Duration::from_secs(2);
        until("an end offset that was requested after the last fetch", || {
            let since = last_fetch.elapsed();
            member.0.status().wait().unwrap().lag_ages.values().any(|age| *age < since)
        });
        assert_eq!(member.status().partitions[0].lag, Some(2), "the lag counts to the high watermark");
        member.resume_topic(TOPIC).wait().unwrap();
    }
    b.abort().unwrap();
    wait_for_end(13);
    group.send(plain, &["p13"]);
    for (mut reader, rest) in [(committed, "p11 p13"), (uncommitted, "p13")] {
        reader.expect(rest);
        reader.expect_end_at(14, 0);
        reader.1.leave();
    }
}
