use super::*;

/// Each line has facts, and then the expected stage, step, blockers and (after `!`) warnings.
///
/// `bridge` has acknowledged nothing, `acked` the marker and `stale` an earlier one. `joined` and `java` are in the
/// broker group. `9/5t` is a partition with offset 9 in ZooKeeper and a tagged 5 in Kafka; `~` means unsubscribed.
fn check(to: MoveTarget, table: &str) {
    for line in table.lines() {
        let (given, expected) = line.split_once(" => ").unwrap();
        let mut facts = Facts::default();
        for word in given.split_whitespace() {
            let mut register = |it| facts.registered.extend([(word.to_owned(), it)]);
            match word {
                "force" => {}
                "absent" => facts.is_absent = true,
                "marker" => facts.marker = Some(Marker(2)),
                "scala" => register(Registered::Other),
                "bridge" => register(Registered::Bridge(None)),
                "stale" => register(Registered::Bridge(Some(Marker(1)))),
                "acked" => register(Registered::Bridge(Some(Marker(2)))),
                "joined" => facts.in_broker_group.extend([("1".to_owned(), bridge::client_id("acked"))]),
                "java" => facts.in_broker_group.extend([("2".to_owned(), "java".to_owned())]),
                offsets => {
                    let (zookeeper, kafka) = offsets.trim_matches(['~', 't']).split_once('/').unwrap();
                    let (is_tagged, is_subscribed) = (offsets.ends_with('t'), !offsets.starts_with('~'));
                    let kafka = kafka.parse().ok().map(|offset| KafkaOffset { offset, is_tagged });
                    let stored = Stored { zookeeper: zookeeper.parse().ok(), kafka, is_subscribed };
                    facts.offsets.insert(TopicPartition::new(offsets, 0), stored);
                }
            }
        }
        let plan = facts.plan(to, given.contains("force"));
        let mut words = vec![plan.stage.name(), plan.step.name()];
        words.extend(plan.blockers.iter().map(MoveBlocker::name));
        words.extend(plan.warnings.iter().flat_map(|it| ["!", it.name()]));
        assert_eq!(words.join(" "), expected, "{given}");
    }
}

#[test]
fn a_running_group_is_switched_only_if_bridges_are_its_members_and_made_its_commits() {
    let table = "scala 9/- => zookeeper prepare not_bridge
        scala bridge java => bridging prepare not_bridge outsider
        bridge 9/- 9/9 -/9 => bridging prepare not_committed not_committed not_committed
        bridge 9/5t -/- => bridging switch
        bridge ~9/- => bridging switch ! offsets_differ
        force bridge java => bridging switch ! outsider";
    check(MoveTarget::Kafka, table);
}

#[test]
fn a_move_to_kafka_ends_when_every_registration_has_acknowledged_this_marker() {
    let table = "marker acked bridge joined => switching wait not_joined
        marker stale joined => switching wait not_joined
        force marker acked scala => switching wait not_bridge
        marker acked joined java 9/5 => switched done
        marker java => kafka done";
    check(MoveTarget::Kafka, table);
}

#[test]
fn a_group_returns_without_outsiders_and_waits_for_an_empty_broker_group() {
    let table = "marker acked java => switched prepare outsider
        force marker scala java => switching prepare outsider ! not_bridge
        marker java => kafka prepare outsider
        marker acked 9/5 => switched prepare not_committed
        marker acked joined 9/9t => switched switch
        acked joined => returning wait not_left
        acked => returning wait not_left
        joined => returning wait not_left
        java => kafka wait outsider
        bridge scala => bridging done";
    check(MoveTarget::ZooKeeper, table);
}

#[test]
fn a_group_without_registrations_keeps_its_positions() {
    let table = "~9/- ~9/5 ~9/5t => zookeeper prepare offsets_differ offsets_differ offsets_differ
        ~9/9 ~5/9 => zookeeper switch
        absent java ~-/9 => kafka switch
        absent ~-/9t => zookeeper prepare other_zookeeper";
    check(MoveTarget::Kafka, table);
    let table = "marker ~9/5 => kafka prepare offsets_differ
        marker ~9/5t ~9/- ~5/9 ~-/9 => kafka switch";
    check(MoveTarget::ZooKeeper, table);
}
