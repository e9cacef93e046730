//! Reports partitions that wait behind another producer's open transaction.
//!
//! Under `read_committed`, such a partition has lag and delivers nothing. The member stays ready, because
//! only that producer or its timeout can end the wait.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::health::GRACE;

use super::Ctx;
use crate::data::registry::OwnedPartition;

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The wait that is logged. Brokers abort a transaction after its producer's timeout, which is 60 s in Java.
const LOGGED_AFTER: Duration = Duration::from_secs(90);

/// For how long the claim has had nothing to fetch because of a transaction, unless that is brief.
pub(in crate::system::consumer_system) fn lasting_wait(claim: &OwnedPartition) -> Option<Duration> {
    claim.log.held_at(claim.positions.fetched()).filter(|waited| *waited >= GRACE)
}

pub(super) fn watch(ctx: &mut Ctx) {
    // Each wait is in this range during one check.
    let newly_long = LOGGED_AFTER..LOGGED_AFTER + CHECK_INTERVAL;

    ctx.run_interval(CHECK_INTERVAL, move |system, _| {
        let is_newly_long =
            |claim: &OwnedPartition| lasting_wait(claim).is_some_and(|waited| newly_long.contains(&waited));

        for claim in system.parts.registry.matching(is_newly_long) {
            tracing::warn!(
                partition = %claim.topic_partition,
                offset = claim.log.readable_end(),
                "an open transaction holds up the partition; let its producer commit or abort it, or find it \
                 with kafka-transactions.sh find-hanging"
            );
        }
    });
}
