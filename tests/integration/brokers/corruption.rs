//! A segment file with a flipped bit, in a message of magic 1 and in a batch of magic 2.

use std::os::unix::fs::FileExt;

use futures_util::StreamExt;
use kafka_troupe::KafkaStream;

use crate::support::*;

fn take(stream: &mut KafkaStream, numbers: std::ops::Range<i64>) {
    for number in numbers {
        let record = next(stream);
        assert_eq!((record.offset(), &*record.text()), (number, &*format!("value {number}")));
    }
}

#[test]
fn a_corrupt_record_is_reported_and_can_be_skipped() {
    let cluster = Cluster::shared(V1_1_1);
    for (topic, format) in [("corrupt-1", "0.10.2"), ("corrupt-2", "1.1")] {
        cluster.create_topic_with(topic, 1, 1, &[("message.format.version", format)]).unwrap();
        let (group, mut producer) =
            (Group::without_topic(cluster, topic), cluster.java_producer(V1_1_1, &[]).unwrap());
        (0..10).for_each(|number| group.send(&mut producer, &[format!("value {number}")]));
        // the broker serves the file's bytes without checking them
        let at = std::fs::read(group.segment(0)).unwrap().windows(7).position(|bytes| bytes == b"value 5");
        let segment = std::fs::File::options().write(true).open(group.segment(0)).unwrap();
        segment.write_all_at(&[b'v' ^ 1], at.unwrap() as u64).unwrap();

        let (member, mut stream) = group.pull("m", &[]);
        take(&mut stream, 0..5);
        for _ in 0..2 {
            let error = stream.next().wait().unwrap().unwrap_err();
            assert_eq!((&*error.topic, error.partition, error.offset, error.resume_at), (topic, 0, 5, 6));
            assert_contains(&error.why, &["checksum"]);
        }
        member.leave();
        assert_eq!(group.in_zookeeper()[&0], 5);

        let (member, mut stream) = group.pull("m", &[]);
        member.seek(topic, 0, stream.next().wait().unwrap().unwrap_err().resume_at).wait().unwrap();
        take(&mut stream, 6..10);
        stream.ack();
        member.leave();
        assert_eq!(group.in_zookeeper()[&0], 10);
    }

    // returns the success, the number of printed records and the committed offset
    let console = |group, flags: &[&str], errors: &[&str]| {
        let mut command = consume(&cluster.zookeeper_connect(), group, "corrupt-2");
        let output = command.arg("--from-beginning").args(flags).output().unwrap();
        assert_contains(&String::from_utf8_lossy(&output.stderr), errors);
        let committed = Group::without_topic(cluster, group).on("corrupt-2").in_zookeeper()[&0];
        (output.status.success(), String::from_utf8_lossy(&output.stdout).lines().count(), committed)
    };
    let (skip, remedy) = ("--skip-message-on-error", "set /consumers/stops/offsets/corrupt-2/0 to 6");
    assert_eq!(console("stops", &[], &["at offset 5: checksum", skip, remedy]), (false, 5, 5));
    assert_eq!(console("skips", &[skip, "--max-messages", "9"], &["skipping it"]), (true, 9, 10));
}
