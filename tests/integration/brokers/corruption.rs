//! A segment file with a flipped bit, in a message of magic 1 and in a batch of magic 2.

use std::os::unix::fs::FileExt;

use crate::support::*;

#[test]
fn the_console_consumer_reports_a_corrupt_record_and_can_skip_it() {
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

        // returns the success, the number of printed records and the committed offset
        let console = |group: &str, flags: &[&str], errors: &[&str]| {
            let mut command = consume(&cluster.zookeeper_connect(), group, topic);
            let output = command.arg("--from-beginning").args(flags).output().unwrap();
            assert_contains(&String::from_utf8_lossy(&output.stderr), errors);
            let committed = Group::without_topic(cluster, group).on(topic).in_zookeeper()[&0];
            (output.status.success(), String::from_utf8_lossy(&output.stdout).lines().count(), committed)
        };
        let (stops, skips) = (format!("stops-{topic}"), format!("skips-{topic}"));
        let (skip, remedy) =
            ("--skip-message-on-error", format!("set /consumers/{stops}/offsets/{topic}/0 to 6"));
        assert_eq!(console(&stops, &[], &["at offset 5: checksum", skip, &remedy]), (false, 5, 5));
        assert_eq!(console(&skips, &[skip, "--max-messages", "9"], &["skipping it"]), (true, 9, 10));
    }
}
