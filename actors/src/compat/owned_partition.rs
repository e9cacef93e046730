//! The released methods of [`OwnedPartition`] that now belong to its parts.

use std::time::{Duration, SystemTime};

use crate::data::lease::LeaseCheck;
use crate::data::registry::{Gate, Joint, OwnedPartition, Round};

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)? => $($target:ident).+;)+) => {
        impl OwnedPartition { $(
            #[cfg_attr(not(semver_checks), doc(hidden))]
            #[cfg_attr(test, deprecated = "call the partition's part")]
            #[inline]
            pub fn $name(&self, $($argument: $type),*) $(-> $result)? {
                self.$($target).+($($argument),*)
            }
        )+ }
    };
}

forward! {
    committed() -> i64 => commits.committed;
    committed_ms() -> Option<i64> => commits.committed_ms;
    in_kafka() -> i64 => commits.in_kafka;
    in_zookeeper() -> i64 => commits.in_zookeeper;
    is_of_earlier_topic() -> bool => commits.incarnation.is_outdated;
    topic_number() -> u64 => commits.incarnation.number;
    offset_version() -> i32 => commits.offset_version;
    set_in_kafka(offset: i64) => commits.set_in_kafka;
    set_in_zookeeper(offset: i64, version: i32) => commits.set_in_zookeeper;
    close() => gate.close;
    enter(round: Round) -> Gate => gate.enter;
    is_closed() -> bool => gate.is_closed;
    is_delivered_in(round: Round) -> bool => gate.is_current;
    is_fenced() -> bool => gate.is_fenced;
    is_halted() -> bool => gate.is_halted;
    is_in_hand() -> bool => gate.is_held;
    is_leased() -> bool => gate.is_leased;
    lease_left() -> Duration => gate.lease_left;
    leave() => gate.leave;
    gate_again(round: Round, checked: &mut LeaseCheck) -> Gate => gate.recheck;
    round() -> Round => gate.round;
    has_appeared() -> bool => log.has_appeared;
    high_watermark() -> i64 => log.high_watermark;
    last_epoch() -> i32 => log.last_epoch;
    leader_epoch() -> i32 => log.leader_epoch;
    set_high_watermark(offset: i64) => log.set_high_watermark;
    set_last_epoch(epoch: i32) => log.set_last_epoch;
    set_leader_epoch(epoch: i32) => log.set_leader_epoch;
    ack(next: i64) => positions.ack;
    acked() -> i64 => positions.acked;
    advance_delivered(next: i64) => positions.advance_delivered;
    take_in(from: i64, to: i64) -> Joint => positions.advance_fetched;
    count(bytes: u64) => positions.count;
    count_all(records: u64, bytes: u64) => positions.count_all;
    counted() -> (u64, u64) => positions.counted;
    delivered() -> i64 => positions.delivered;
    fetched() -> i64 => positions.fetched;
    has_unhandled() -> bool => positions.has_unhandled;
    rewind() -> i64 => positions.rewind;
    stop_commits() => topic_recreated;
    topic_remade() => topic_recreated;
}

impl OwnedPartition {
    #[cfg_attr(not(semver_checks), doc(hidden))]
    #[cfg_attr(test, deprecated = "call the partition's part")]
    pub async fn drained(&self, limit: Duration) -> bool {
        self.gate.drained(limit).await
    }

    #[cfg_attr(not(semver_checks), doc(hidden))]
    #[cfg_attr(test, deprecated = "call the partition's part")]
    #[inline]
    pub fn unfetched(&self) -> Option<(SystemTime, String)> {
        self.problems.fetch_failure().map(|failure| (failure.since, failure.why))
    }
}
