use super::Origin::*;
use super::*;
use crate::kafka::metadata::TopicId;

/// A stamp of this cluster. The current topic has the id 2.
fn stamp(partitions: i32, id: u8) -> Stamp {
    Stamp::new(partitions, Some(TopicIdentity::Id(TopicId([id; 16]))), Some("here"))
}

/// Partition 2 of 4, with an offset in ZooKeeper (negative if it predates the topic) and one with epoch 7 in Kafka.
fn evidence(stores: Stores, in_zookeeper: Option<i64>, in_kafka: Option<i64>, metadata: &str) -> Evidence {
    Evidence {
        partition: 2,
        stores,
        in_zookeeper: in_zookeeper.map(|it| InZookeeper { offset: it.abs(), predates_topic: it < 0 }),
        in_kafka: InKafka { offset: in_kafka, epoch: Some(7), metadata: metadata.into() },
        survey: Survey::default(),
        now: stamp(4, 2),
    }
}

#[test]
fn an_offset_counts_unless_evidence_attributes_it_to_another_topic() {
    use Stores::*;
    let (current, old) = (&*stamp(3, 2).to_string(), &*stamp(3, 1).to_string());
    let mirrored = &*Stamp { cluster: Some(1), ..stamp(3, 1) }.to_string();
    let (recreated, tag) = (&*stamp(0, 2).to_string(), bridge::TAG);
    for (stores, in_zookeeper, in_kafka, metadata, expected) in [
        (Kafka, None, Some(9), "", (Stored, Some(9), Some(7), 4)),
        (Kafka, None, Some(9), "troupe: a note", (Stored, Some(9), Some(7), 4)),
        (Kafka, None, Some(9), current, (Stored, Some(9), Some(7), 3)),
        (Kafka, None, Some(9), mirrored, (Stored, Some(9), None, 4)),
        (Kafka, None, Some(9), old, (Recreated, Some(9), None, 0)),
        (Kafka, None, Some(0), old, (Stored, Some(0), None, 0)),
        (Kafka, Some(5), None, recreated, (Added, None, None, 0)),
        (Kafka, Some(12), Some(9), "", (Stored, Some(9), Some(7), 4)),
        (Kafka, Some(5), None, "", (OnlyInZookeeper, Some(5), None, 4)),
        (Kafka, Some(-5), None, "", (Recreated, Some(5), None, 0)),
        (Zookeeper, Some(5), None, "", (Stored, Some(5), None, 4)),
        (Zookeeper, Some(-5), None, "", (Recreated, Some(5), None, 0)),
        (Both, Some(12), Some(9), current, (Stored, Some(12), Some(7), 3)),
        (Both, Some(9), Some(9), current, (Stored, Some(9), Some(7), 3)),
        (Both, Some(9), Some(9), old, (Recreated, Some(9), None, 0)),
        (Both, Some(-9), Some(9), "", (Recreated, Some(9), None, 0)),
        (Both, Some(-9), Some(9), current, (Stored, Some(9), Some(7), 3)),
        (Both, Some(-12), Some(9), "", (Stored, Some(9), Some(7), 4)),
        (Both, Some(-12), Some(9), tag, (Recreated, Some(12), None, 0)),
        (Granted, Some(12), Some(9), tag, (Stored, Some(12), Some(7), 4)),
        (Granted, Some(12), Some(9), current, (Stored, Some(9), Some(7), 3)),
    ] {
        let evidence = evidence(stores, in_zookeeper, in_kafka, metadata);
        let Start { origin, offset, epoch, stamp: next, .. } = decide(&evidence);
        assert!(epoch.is_none_or(|(_, until)| Some(until) == in_kafka));
        assert_eq!(
            (origin, offset, epoch.map(|(epoch, _)| epoch), next.partitions),
            expected,
            "{evidence:?}"
        );
        assert_eq!(next, stamp(next.partitions, 2));
    }
}

#[test]
fn a_partition_without_an_offset_is_new_only_by_evidence() {
    let mirrored = Stamp { cluster: Some(1), ..stamp(1, 1) };
    for (stamps, is_younger_than_offsets, has_history, expected) in [
        (vec![], false, false, (NewGroup, 4)),
        (vec![], false, true, (Missing, 4)),
        (vec![], true, true, (Added, 2)),
        (vec![stamp(3, 2)], false, true, (Missing, 3)),
        (vec![stamp(4, 2), stamp(2, 2)], false, true, (Added, 2)),
        (vec![stamp(4, 1)], false, true, (Added, 0)),
        (vec![mirrored], false, true, (Missing, 4)),
    ] {
        let survey = Survey { stamps, is_younger_than_offsets, has_history };
        let evidence = Evidence { survey, ..evidence(Stores::Kafka, None, None, "") };
        let start = decide(&evidence);
        assert_eq!((start.origin, start.stamp.partitions), expected, "{evidence:?}");
    }
}

#[test]
fn only_a_later_node_proves_a_recreation() {
    let node = |zxid| Stamp::new(1, Some(TopicIdentity::Node(zxid)), None);
    assert_eq!([4, 5, 6].map(|then| node(then).is_of_other_topic(&node(5))), [Some(true), Some(false), None]);
    assert_eq!(node(4).is_of_other_topic(&stamp(1, 1)), None);
}

#[test]
fn the_text_of_a_stamp_does_not_change() {
    let longest = Stamp::new(i32::MAX, Some(TopicIdentity::Id(TopicId([10; 16]))), Some("123456789"));
    for (stamp, text) in [
        (longest, "troupe:partitions=2147483647,id=0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a,cluster=e3069283"),
        (Stamp::new(2, Some(TopicIdentity::Node(77)), None), "troupe:partitions=2,node=77"),
        (Stamp::default(), "troupe:partitions=0"),
    ] {
        assert_eq!((&*stamp.to_string(), Stamp::parse(text)), (text, Some(stamp)));
        assert_eq!(Stamp::parse(&format!("{text},later=1")), Some(stamp));
    }
    assert_eq!(longest.to_string().len(), Stamp::MAX_LEN);
    for text in
        ["", bridge::TAG, "troupe:", "troupe:node=1", "troupe:partitions=-1", "troupe:partitions=1,id=x"]
    {
        assert_eq!(Stamp::parse(text), None, "{text}");
    }
}

#[test]
fn the_text_of_the_notes_does_not_change() {
    let mut notes = Notes { seal: 2, output_end: Some(5), ..Notes::default() };
    notes.sighting = Some(Sighting { end: 9, at: 1_700 });
    for (offset, epoch) in [(7, Some(2)), (3, None), (4, None), (8, Some(3))] {
        notes.letters.insert(offset, epoch);
    }

    let text = ",state=2,emitted=5,seen=9@1700,letters=3-4+7-7@2+8-8@3";
    assert_eq!(notes.to_string(), text);
    assert!(text.len() <= notes.max_len());

    let metadata = format!("{}{text}", stamp(4, 2));
    assert_eq!((Stamp::parse(&metadata), Notes::parse(&metadata)), (Some(stamp(4, 2)), notes));
    for other in [text, "troupe:partitions=1,state=x,emitted=,seen=9,letters=3-4+7"] {
        assert_eq!(Notes::parse(other), Notes::default(), "{other}");
    }
}

#[test]
fn notes_about_the_records_of_another_log_are_not_inherited() {
    let mirrored = Stamp { cluster: Some(1), ..stamp(4, 2) };

    for (then, expected) in [(stamp(3, 2), ",seen=9@1,letters=3-4"), (stamp(4, 1), ""), (mirrored, "")] {
        let notes = Notes::inherited(&format!("{then},seen=9@1,letters=3-4"), &stamp(4, 2));
        assert_eq!(notes.to_string(), expected);
    }
}

#[test]
fn the_list_of_letters_keeps_the_last_runs_and_tells_epochs_apart() {
    let mut letters = LetterRuns::default();
    (0..40).step_by(2).chain([39]).for_each(|offset| letters.insert(offset, Some(1)));

    assert_eq!([6, 8, 9, 39].map(|offset| letters.contains(offset, Some(1))), [false, true, false, true]);
    assert!(!letters.contains(38, Some(2)));

    letters.forget_from(39);
    assert_eq!([38, 39].map(|offset| letters.contains(offset, Some(1))), [true, false]);
}
