use super::*;

fn broker(id: i32) -> BrokerAddress {
    BrokerAddress { id, host: format!("broker-{id}"), port: 9092 }
}

/// One broker's answer about the topic `a`, with a leader and an epoch for each partition.
fn answer(id: Option<u8>, partitions: &[(Option<i32>, Option<i32>)]) -> Leaders {
    let mut leaders = Leaders::none(broker(0));
    leaders.ids.extend(id.map(|id| (Arc::from("a"), TopicId([id; 16]))));

    for (number, &(leader, epoch)) in (0..).zip(partitions) {
        let leader = leader.map(|broker| Led { broker, epoch }).ok_or(ErrorCode::LeaderNotAvailable);
        let replicas = Replicas { leader, epoch, in_sync: Vec::new(), standing: Standing::Unconfirmed };
        leaders.partitions.entry("a".into()).or_default().insert(number, replicas);
    }
    leaders
}

fn merged(mut first: Leaders, second: Leaders) -> Leaders {
    first.merge(second);
    first
}

/// The leader that may be asked for the end of a partition.
fn trusted(leaders: &Leaders, partition: i32) -> Option<i32> {
    let key = TopicPartition::new("a", partition);
    leaders.check_undisputed(&key).and(leaders.of(&key)).ok().map(|led| led.broker)
}

#[test]
fn the_later_epoch_wins_in_either_order_and_without_one_the_brokers_must_agree() {
    for (one, other, expected) in [
        ((Some(0), Some(1)), (Some(1), Some(2)), Some(1)),
        ((Some(0), Some(1)), (None, Some(3)), None),
        ((None, Some(1)), (Some(1), Some(2)), Some(1)),
        ((Some(0), Some(1)), (Some(1), Some(1)), None),
        ((Some(0), None), (Some(1), Some(2)), None),
        ((Some(0), None), (Some(1), None), None),
        ((Some(1), None), (Some(1), None), Some(1)),
    ] {
        for (first, second) in [(one, other), (other, one)] {
            let leaders = merged(answer(None, &[first]), answer(None, &[second]));
            assert_eq!(trusted(&leaders, 0), expected, "{first:?}, {second:?}");
        }
    }
}

#[test]
fn partitions_and_epochs_are_compared_only_within_one_topic_id() {
    let grown = [(Some(1), Some(2)), (Some(1), Some(0))];

    for (id, expected) in [(Some(1), Some(1)), (None, Some(1)), (Some(2), None)] {
        let leaders = merged(answer(Some(1), &[(Some(0), Some(1))]), answer(id, &grown));
        assert_eq!([trusted(&leaders, 0), trusted(&leaders, 1)], [expected; 2], "{id:?}");
    }
}

#[test]
fn an_earlier_epoch_counts_only_if_two_brokers_report_it_or_the_topic_has_another_id() {
    let earlier = |id| answer(id, &[(Some(0), Some(0))]);

    for (mut leaders, id, expected) in [
        (earlier(None), None, None),
        (merged(earlier(None), answer(None, &[(Some(0), Some(1))])), None, None),
        (merged(earlier(None), earlier(None)), None, Some(0)),
        (earlier(Some(1)), Some(1), None),
        (earlier(Some(2)), Some(1), Some(0)),
    ] {
        let mut seen = SeenEpochs::default();
        seen.compare(&mut answer(id, &[(Some(1), Some(2))]));

        seen.compare(&mut leaders);
        assert_eq!(trusted(&leaders, 0), expected, "{leaders:?}");
    }
}
