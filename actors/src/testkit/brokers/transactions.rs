//! The transaction coordinator (KIP-98), which is the broker that coordinates the groups.
//!
//! It is simpler than Kafka's `TransactionCoordinator`. It writes the markers before it responds, so a
//! transaction is never seen in the states `PrepareCommit` and `PrepareAbort`. It checks a request's epoch,
//! but not its producer id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode as Error;
use wire::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};

use super::entries::Producer;
use super::log::Marker;
use super::offsets::Commit;
use super::{Fate, MemoryBrokers, OffsetStored, State, TopicAccess, UNKNOWN_TOPIC_OR_PARTITION};

/// A TxnOffsetCommit is validated like an OffsetCommit of this version, the first that a member of the
/// consumer protocol (KIP-848) may use.
const PLAIN_COMMIT_VERSION: i16 = 9;

/// What the coordinator knows of one transactional id.
#[derive(Default)]
pub(super) struct Transactional {
    producer_id: i64,
    epoch: i16,
    timeout: Duration,
    /// Counts the transactions that have ended, so that the timer of one does not abort a later one.
    ended_count: u64,
    /// The partitions that were added to the open transaction. `None` while no transaction is open.
    partitions: Option<BTreeSet<TopicPartition>>,
    /// The offsets that are stored if the transaction commits.
    pub(super) offsets: Vec<OffsetStored>,
}

/// By transactional id. An id never expires.
pub(super) type Transactions = BTreeMap<String, Transactional>;

impl Transactional {
    fn is_open(&self) -> bool {
        self.partitions.is_some()
    }

    fn includes(&self, partition: &TopicPartition) -> bool {
        self.partitions.as_ref().is_some_and(|added| added.contains(partition))
    }
}

impl MemoryBrokers {
    /// Aborts all open transactions, as their coordinator does when they time out. Returns how many there
    /// were.
    pub fn abort_transactions(&self) -> usize {
        let state = self.state();
        let open = state.transactions.iter().filter(|(_, transactional)| transactional.is_open());
        let open_ids: Vec<_> = open.map(|(id, _)| id.clone()).collect();
        drop(state);

        for id in &open_ids {
            self.end_transaction(id, Marker::Abort);
        }
        open_ids.len()
    }

    /// Responds to InitProducerId. A producer without a transactional id may ask any broker.
    pub(super) fn init_producer_id(
        &self,
        broker: i32,
        request: wire::InitProducerIdRequest,
        fate: Fate,
    ) -> wire::InitProducerIdResponse {
        let response = wire::InitProducerIdResponse::default();
        let Some(id) = request.transactional_id else {
            let producer_id = self.state().producing.next_producer_id();
            let code = fate.request_error().unwrap_or(0);
            return response.with_producer_id(producer_id.into()).with_error_code(code);
        };

        if let Some(code) = self.coordinator_refusal(broker, fate) {
            return response.with_error_code(code);
        }

        match self.next_epoch(&id, request.transaction_timeout_ms) {
            Ok(producer) => response.with_producer_id(producer.id.into()).with_producer_epoch(producer.epoch),
            Err(error) => response.with_error_code(error.code()),
        }
    }

    /// Raises the epoch of a transactional id, which fences its previous producer.
    ///
    /// If that producer has an open transaction, it is aborted and the new producer must ask again
    /// (`TransactionCoordinator.prepareInitProducerIdTransit`).
    fn next_epoch(&self, id: &str, timeout_ms: i32) -> Result<Producer, Error> {
        let mut state = self.state();
        let if_unknown =
            Transactional { producer_id: state.producing.next_producer_id(), ..Default::default() };
        let transactional = state.transactions.entry(id.to_owned()).or_insert(if_unknown);

        if transactional.is_open() {
            drop(state);
            self.end_transaction(id, Marker::Abort);
            return Err(Error::ConcurrentTransactions);
        }

        transactional.epoch += 1;
        transactional.timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
        Ok(Producer { id: transactional.producer_id, epoch: transactional.epoch })
    }

    /// Responds to AddPartitionsToTxn. A partition must be authorized and must exist
    /// (`KafkaApis.handleAddPartitionsToTxnRequest`). Each succeeds or fails alone, whereas a real broker
    /// adds all or none.
    pub(super) fn add_partitions_to_txn(
        &self,
        broker: i32,
        request: wire::AddPartitionsToTxnRequest,
        fate: Fate,
    ) -> wire::AddPartitionsToTxnResponse {
        let id = &request.v3_and_below_transactional_id;
        let refusal = self.producer_refusal(broker, id, request.v3_and_below_producer_epoch, fate);
        let mut response = wire::AddPartitionsToTxnResponse::default();

        for topic in request.v3_and_below_topics {
            let denial = self.state().authorize(&topic.name, TopicAccess::Describe).err();
            let mut results = Vec::new();

            for index in topic.partitions {
                let is_unknown = self.state().partition(&topic.name, index).is_none();
                let error = refusal.or(denial).or(is_unknown.then_some(UNKNOWN_TOPIC_OR_PARTITION));
                if error.is_none() {
                    self.add_to_transaction(id, vec![TopicPartition::new(topic.name.as_str(), index)]);
                }

                let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(index);
                results.push(result.with_partition_error_code(error.unwrap_or(0)));
            }

            let result = AddPartitionsToTxnTopicResult::default()
                .with_results_by_partition(results)
                .with_name(topic.name);
            response.results_by_topic_v3_and_below.push(result);
        }
        response
    }

    /// Responds to AddOffsetsToTxn, which only opens the transaction: there is no `__consumer_offsets` to
    /// add.
    pub(super) fn add_offsets_to_txn(
        &self,
        broker: i32,
        request: &wire::AddOffsetsToTxnRequest,
        fate: Fate,
    ) -> wire::AddOffsetsToTxnResponse {
        let refusal = self.producer_refusal(broker, &request.transactional_id, request.producer_epoch, fate);
        if refusal.is_none() {
            self.add_to_transaction(&request.transactional_id, Vec::new());
        }
        wire::AddOffsetsToTxnResponse::default().with_error_code(refusal.unwrap_or(0))
    }

    /// Responds to EndTxn.
    ///
    /// It succeeds without an open transaction. Kafka allows that only for a retry, and otherwise reports
    /// `INVALID_TXN_STATE` (`TransactionCoordinator.endTransaction`). Troupe ends only what it has opened.
    pub(super) fn end_txn(
        &self,
        broker: i32,
        request: &wire::EndTxnRequest,
        fate: Fate,
    ) -> wire::EndTxnResponse {
        let refusal = self.producer_refusal(broker, &request.transactional_id, request.producer_epoch, fate);
        if refusal.is_none() {
            self.end_transaction(&request.transactional_id, Marker::new(request.committed));
        }
        wire::EndTxnResponse::default().with_error_code(refusal.unwrap_or(0))
    }

    /// The error code for a request that the script refuses, or that `broker` cannot serve as the
    /// coordinator.
    fn coordinator_refusal(&self, broker: i32, fate: Fate) -> Option<i16> {
        let inactive = self.state().coordinator.check_active(broker).err();
        fate.request_error().or(inactive.map(Error::code))
    }

    /// Like [`Self::coordinator_refusal`], but also refuses an unknown or fenced producer.
    fn producer_refusal(&self, broker: i32, id: &str, epoch: i16, fate: Fate) -> Option<i16> {
        self.coordinator_refusal(broker, fate).or_else(|| self.state().check_producer(id, epoch).err())
    }

    /// Adds partitions to the open transaction, or to a new one.
    fn add_to_transaction(&self, id: &str, partitions: Vec<TopicPartition>) {
        let mut state = self.state();
        let transactional = state.transactions.entry(id.to_owned()).or_default();

        if !transactional.is_open() {
            self.abort_at_timeout(id, transactional);
        }
        transactional.partitions.get_or_insert_default().extend(partitions);
    }

    /// Starts the timer of a new transaction. It fires on time, whereas a real coordinator looks for expired
    /// transactions at intervals (`TransactionCoordinator.abortTimedOutTransactions`).
    fn abort_at_timeout(&self, id: &str, transactional: &Transactional) {
        let brokers = self.clone();
        let id = id.to_owned();
        let Transactional { timeout, ended_count, .. } = *transactional;

        tokio::spawn(async move {
            tokio::time::sleep(timeout).await;

            let is_still_open = brokers.state().transactions[&id].ended_count == ended_count;
            if is_still_open {
                brokers.end_transaction(&id, Marker::Abort);
            }
        });
    }

    /// Writes the markers of an open transaction, and stores its offsets if it commits.
    ///
    /// Every abort raises the epoch. Before KIP-890, Kafka does that only for an abort that the coordinator
    /// starts (`TransactionMetadata.prepareFenceProducerEpoch`). Troupe causes only such aborts, because it
    /// aborts with InitProducerId and never with EndTxn.
    fn end_transaction(&self, id: &str, marker: Marker) {
        let mut state = self.state();
        let Some(transactional) = state.transactions.get_mut(id) else { return };

        transactional.ended_count += 1;
        if marker == Marker::Abort {
            transactional.epoch += 1;
        }
        let producer = Producer { id: transactional.producer_id, epoch: transactional.epoch };
        let added = transactional.partitions.take().unwrap_or_default();
        let offsets = std::mem::take(&mut transactional.offsets);

        for key in added {
            if let Some(partition) = state.partition_mut(&key.topic, key.partition) {
                partition.log.append_marker(producer, marker, partition.epoch);
            }
        }
        drop(state);

        self.store_offsets(if marker == Marker::Commit { offsets } else { Vec::new() });
        self.shared().changed.notify_waiters();
    }
}

impl State {
    /// Checks that `epoch` is the current one of a transactional id.
    ///
    /// A fenced producer gets `INVALID_PRODUCER_EPOCH`, because the supported versions precede
    /// `PRODUCER_FENCED` (KIP-588).
    fn check_producer(&self, id: &str, epoch: i16) -> Result<&Transactional, i16> {
        let transactional = self.transactions.get(id).ok_or(Error::InvalidProducerIdMapping.code())?;
        if transactional.epoch != epoch {
            return Err(Error::InvalidProducerEpoch.code());
        }
        Ok(transactional)
    }

    /// Checks that a producer writes only to a partition of its open transaction, as a leader does by asking
    /// the coordinator (KIP-890, `TransactionCoordinator.handleVerifyPartitionsInTransaction`).
    pub(super) fn check_transactional_write(
        &self,
        id: &str,
        epoch: i16,
        partition: &TopicPartition,
    ) -> Result<(), i16> {
        let transactional = self.check_producer(id, epoch)?;
        if !transactional.includes(partition) {
            return Err(Error::InvalidTxnState.code());
        }
        Ok(())
    }

    /// Responds to TxnOffsetCommit. Validates the offsets like those of a plain commit (KIP-447), and keeps
    /// them until the transaction ends.
    ///
    /// The transaction must be open, as the group coordinator verifies (KIP-890,
    /// `GroupCoordinator.handleTxnCommitOffsets`). Otherwise no marker would settle the offsets of a request
    /// that arrives after EndTxn.
    pub(super) fn commit_in_transaction(
        &mut self,
        broker: i32,
        request: wire::TxnOffsetCommitRequest,
        fate: Fate,
    ) -> wire::TxnOffsetCommitResponse {
        let id = request.transactional_id.as_str().to_owned();
        let fate = match self.check_producer(&id, request.producer_epoch) {
            Ok(transactional) if transactional.is_open() => fate,
            Ok(_) => Fate::Refuse(Error::InvalidTxnState.code()),
            Err(code) => Fate::Refuse(code),
        };

        let (response, offsets) = self.validate_commit(&Commit {
            broker,
            request: &to_plain_commit(request),
            version: PLAIN_COMMIT_VERSION,
            fault: None,
            fate,
            is_late: false,
        });
        if let Some(transactional) = self.transactions.get_mut(&id) {
            transactional.offsets.extend(offsets);
        }

        to_transactional_response(response)
    }
}

fn to_plain_commit(request: wire::TxnOffsetCommitRequest) -> wire::OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata)
        });
        OffsetCommitRequestTopic::default().with_name(topic.name).with_partitions(partitions.collect())
    });

    wire::OffsetCommitRequest::default()
        .with_group_id(request.group_id)
        .with_generation_id_or_member_epoch(request.generation_id)
        .with_member_id(request.member_id)
        .with_group_instance_id(request.group_instance_id)
        .with_topics(topics.collect())
}

/// A transaction gets `ILLEGAL_GENERATION` where a plain commit gets `STALE_MEMBER_EPOCH`
/// (`OffsetMetadataManager.validateTransactionalOffsetCommit`).
fn to_transactional_response(response: wire::OffsetCommitResponse) -> wire::TxnOffsetCommitResponse {
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let is_stale = partition.error_code == Error::StaleMemberEpoch.code();
            let code = if is_stale { Error::IllegalGeneration.code() } else { partition.error_code };

            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });

    wire::TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
