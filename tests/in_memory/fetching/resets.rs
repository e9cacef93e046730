//! Valid offsets survive false errors and the loss of the group's nodes.

use kafka_troupe_proto::kafka::error_code::ErrorCode;

use super::*;
use crate::log::Log;

const OFFSET: &str = "/consumers/g/offsets/orders/0";

impl World {
    /// Appends records whose values are their offsets.
    pub(super) fn produce_range(&self, offsets: std::ops::Range<i64>) {
        offsets.for_each(|offset| self.produce(&offset.to_string()));
    }

    /// A member that has read and committed offsets 0 to 4.
    pub(super) async fn committed_at_5(&self, properties: &[(&str, &str)]) -> (ConsumerHandle, KafkaStream) {
        self.zookeeper.put(OFFSET, b"0");
        let handle = self.builder_of("a", properties).pull("orders", 1).start().await.expect("it starts");
        let mut stream = handle.streams("orders").remove(0);
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.produce_range(0..5);
        for offset in 0..5 {
            assert_eq!(next(&mut stream).await, offset.to_string());
        }
        stream.ack();
        handle.commit().await.unwrap().all().expect("it is committed");
        (handle, stream)
    }

    /// Ends the member's session and deletes the group's nodes; `meanwhile` runs before the member rejoins.
    async fn wipe(&self, meanwhile: impl FnOnce()) {
        let session = self.zookeeper.sessions_of("a")[0];
        self.zookeeper.suspend(session);
        until("the session expires", || self.owner(0).is_none()).await;
        self.remove_tree("/consumers");
        meanwhile();
        self.zookeeper.reconnect(session);
        until("it owns the partition again", || self.owner(0).is_some()).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    fn remove_tree(&self, path: &str) {
        self.zookeeper.children(path).iter().for_each(|child| self.remove_tree(&format!("{path}/{child}")));
        self.zookeeper.remove(path);
    }
}

fn has_warned(log: &Log, text: &str) -> bool {
    log.lines().any(|line| line.contains("WARN") && line.contains(text))
}

#[test]
fn an_offset_that_the_leader_has_is_kept_when_a_fetch_reports_it_out_of_range() {
    for policy in ["largest", "smallest", "none"] {
        on_paused_clock(async |world| {
            let (handle, mut stream) = world.committed_at_5(&[("auto.offset.reset", policy)]).await;
            world.brokers.refuse_fetches(&key(0), ErrorCode::OffsetOutOfRange, 2);
            world.produce_range(5..9);
            assert_eq!(next(&mut stream).await, "5", "{policy}");
            assert_eq!(world.stored().as_deref(), Some("5"));
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_policy_none_keeps_a_partition_stopped_when_the_log_grows_past_an_invalid_offset() {
    watched(Generation::Latest, 1, async |world| {
        world.zookeeper.put(OFFSET, b"3");
        let mut member = world.member("auto.offset.reset=none").await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        world.produce_range(0..9);
        assert!(timeout(PATIENCE, member.stream.next()).await.is_err());
        assert!(member.waiting().await[0].1.contains("auto.offset.reset=none"));
        member.handle.shutdown().await;
    });
}

#[test]
fn a_member_resumes_at_its_committed_offset_when_the_stored_one_vanishes() {
    for (bootstrap, generation) in
        [(false, Generation::Kafka1_1), (true, Generation::Kafka1_1), (true, Generation::Latest)]
    {
        for policy in ["largest", "smallest", "none"] {
            on_paused_clock(async |world| {
                let (world, (log, _logged)) = (World { bootstrap, ..world }, Log::begin());
                world.brokers.set_generation(0, generation);
                let (handle, mut stream) = world.committed_at_5(&[("auto.offset.reset", policy)]).await;
                world.wipe(|| world.produce_range(5..9)).await;
                assert_eq!(world.stored().as_deref(), Some("5"), "{bootstrap} {generation:?} {policy}");
                assert_eq!(next(&mut stream).await, "5");
                assert!(has_warned(&log, "the stored offset has vanished"));
                assert_eq!(handle.details().await.expect("it runs")[0].skipping_resets, 0);
                handle.shutdown().await;
            });
        }
    }
}

#[test]
fn without_automatic_commits_a_vanished_offset_is_resumed_at_each_claim_and_not_stored() {
    on_paused_clock(async |world| {
        let (handle, mut stream) = world.committed_at_5(&[("auto.commit.enable", "false")]).await;
        world.produce_range(5..9);
        for _ in 0..2 {
            world.wipe(|| {}).await;
            assert_eq!([next(&mut stream).await, next(&mut stream).await], ["5", "6"]);
            stream.ack();
            assert_eq!(world.stored(), None);
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_deliberate_reset_or_a_later_commit_takes_precedence_over_the_remembered_offset() {
    for (stored, first) in [("2", "2"), ("7", "7"), ("-1", "9")] {
        on_paused_clock(async |world| {
            let (handle, mut stream) = world.committed_at_5(&[]).await;
            let meanwhile = || {
                world.produce_range(5..9);
                world.zookeeper.put(OFFSET, stored.as_bytes());
            };
            world.wipe(meanwhile).await;
            world.produce_range(9..10);
            assert_eq!(next(&mut stream).await, first);
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_remembered_offset_is_not_resumed_in_a_recreated_topic() {
    // in the last case only the missing offset hints at the new topic
    let in_kafka =
        [("offsets.storage", "kafka"), ("dual.commit.enabled", "false"), ("auto.offset.reset", "smallest")];
    for (bootstrap, generation, properties) in [
        (false, Generation::Kafka1_1, &[][..]),
        (true, Generation::Latest, &[]),
        (true, Generation::Kafka1_1, &in_kafka),
    ] {
        on_paused_clock(async |world| {
            let world = World { bootstrap, ..world };
            world.brokers.set_generation(0, generation);
            let (handle, mut stream) = world.committed_at_5(properties).await;
            let recreate = || {
                world.brokers.delete_topic("orders");
                world.brokers.create_topic("orders", 1);
                world.produce_range(0..9);
            };
            world.wipe(recreate).await;
            assert_eq!(next(&mut stream).await, "0", "{bootstrap} {generation:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_remembered_offset_that_retention_has_deleted_is_reset_and_the_skipped_records_are_reported() {
    for (policy, stored, skipped) in [("largest", "9", 4), ("smallest", "7", 2)] {
        on_paused_clock(async |world| {
            let (log, _logged) = Log::begin();
            let (handle, _stream) = world.committed_at_5(&[("auto.offset.reset", policy)]).await;
            let meanwhile = || {
                world.produce_range(5..9);
                world.brokers.delete_before(&key(0), 7);
            };
            world.wipe(meanwhile).await;
            assert_eq!(world.stored().as_deref(), Some(stored));
            assert!(has_warned(&log, &format!("skipped={skipped}")), "{policy}");
            let details = handle.details().await.expect("it runs").remove(0);
            assert_eq!((details.skipping_resets, details.records_skipped_by_reset), (1, skipped));
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_first_member_to_rejoin_a_wiped_group_leaves_the_others_time_to_restore_their_offsets() {
    for returns in [true, false] {
        on_paused_clock(async |world| {
            let (log, _logged) = Log::begin();
            world.brokers.create_topic("orders", 2);
            let (first, _stream) = world.committed_at_5(&[]).await;
            let second = world.builder_of("b", &[]).pull("orders", 1).start().await.expect("it starts");
            tokio::time::sleep(Duration::from_secs(5)).await;
            let sessions = ["a", "b"].map(|id| world.zookeeper.sessions_of(id)[0]);
            world.zookeeper.suspend(sessions[0]);
            world.remove_tree("/consumers");
            world.produce_range(5..9);
            world.zookeeper.expire(sessions[1]);
            until("the second owns all", || world.owner(0).as_deref() == Some("g_b-0")).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            if returns {
                world.zookeeper.expire(sessions[0]);
            } else {
                first.shutdown().await;
            }
            until("an offset is stored", || world.stored().is_some()).await;
            assert_eq!(world.stored().as_deref(), Some(if returns { "5" } else { "9" }));
            until("a warning", || has_warned(&log, if returns { "new=5" } else { "skipped=9" })).await;
            first.shutdown().await;
            second.shutdown().await;
        });
    }
}
