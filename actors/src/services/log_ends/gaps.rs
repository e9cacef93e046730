//! Proves that a log has no batch between a position and its end.
//!
//! A broker also returns nothing for a partition if other partitions have filled the response, or if a quota
//! has throttled it. But it always returns the first batch that it finds (KIP-74). So an unthrottled response
//! without any record shows that none of its partitions has one.

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::fetch::{
    FetchPartition, FetchRequest, FetchTopic, FetchedPartition, NO_SESSION_EPOCH, TopicIds,
};

use super::LogEnds;
use crate::clients::broker_connection::FetchAnswer;
use crate::clients::brokers::{BrokerAddress, Connection};
use crate::data::registry::NO_EPOCH;

/// Any record disproves a gap, so the fetch spends little of a quota.
const FETCH_BYTES: i32 = 16 << 10;
/// The time that the broker has to read a batch.
const FETCH_WAIT_MS: i32 = 500;

/// The last offsets of each of some logs.
pub(crate) type Tails = OrderedMap<TopicPartition, Range<i64>>;

impl LogEnds {
    /// Returns those `tails` of one topic in which `broker` has no batch, as far as one fetch proves that.
    pub(crate) async fn prove_gaps(
        &self,
        broker: &BrokerAddress,
        topic: &Arc<str>,
        tails: Tails,
        read_committed: bool,
    ) -> Tails {
        let request = &request(topic, &tails, read_committed);
        let id_of = |key| self.registry.get(key).and_then(|claim| claim.log.lineage().topic_id());
        let ids = &TopicIds::of(tails.keys().map(|key| (topic, id_of(key)))).map(Arc::new);

        let fetch = |mut connection: Connection| async move {
            let answer = connection.fetch_by_id(request, ids.as_ref()).await?;
            // The broker mutes a throttled connection, and its next user could be a heartbeat.
            if answer.head.throttle_ms > 0 {
                connection.abort();
            }
            Ok(answer)
        };

        match self.client.ask(broker, fetch).await {
            Ok(answer) => gaps_in(&answer, &tails),
            Err(why) => {
                tracing::debug!(broker = broker.id, %why, "fetch of the ends of logs failed");
                Tails::new()
            }
        }
    }
}

fn request(topic: &Arc<str>, tails: &Tails, read_committed: bool) -> FetchRequest {
    let partitions = tails.iter().map(|(key, offsets)| FetchPartition {
        partition: key.partition,
        leader_epoch: NO_EPOCH,
        offset: offsets.start,
        max_bytes: FETCH_BYTES,
    });

    FetchRequest {
        max_wait_ms: FETCH_WAIT_MS,
        min_bytes: 1,
        max_bytes: FETCH_BYTES,
        read_committed,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: vec![FetchTopic { topic: Arc::clone(topic), partitions: partitions.collect() }],
        forgotten: Vec::new(),
        rack: "".into(),
    }
}

fn gaps_in(answer: &FetchAnswer, tails: &Tails) -> Tails {
    let has_records = answer.partitions.iter().any(|(_, fetched)| !fetched.records.is_empty());
    if has_records || answer.head.throttle_ms > 0 {
        return Tails::new();
    }

    // A broker whose log ends earlier says nothing about the offsets beyond that end.
    let gap_of = |(key, fetched): &(TopicPartition, FetchedPartition)| {
        let offsets = tails.get(key)?;
        let is_covered = fetched.error.is_ok() && fetched.high_watermark >= offsets.end;
        is_covered.then(|| (key.clone(), offsets.clone()))
    };
    answer.partitions.iter().filter_map(gap_of).collect_tree()
}
