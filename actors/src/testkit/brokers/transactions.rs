//! The transaction coordinator, which is the broker that coordinates the groups. It writes markers at once.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_protocol::protocol::{Decodable, Encodable};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode as Error;
use kafka_troupe_proto::kafka::frame::ApiKey;

use super::{Fate, MemoryBrokers, OffsetStored, State, TopicAccess};

/// What the coordinator knows of one transactional id.
#[derive(Default)]
pub(super) struct Transactional {
    producer_id: i64,
    epoch: i16,
    timeout: Duration,
    /// Counts the transactions that have ended.
    ended: u64,
    /// `None` while no transaction is open.
    partitions: Option<BTreeSet<TopicPartition>>,
    pub(super) offsets: Vec<OffsetStored>,
}

pub(super) type Transactions = BTreeMap<String, Transactional>;

impl MemoryBrokers {
    /// Aborts all open transactions, as their coordinator does when they time out. Returns how many there were.
    pub fn abort_transactions(&self) -> usize {
        let state = self.state();
        let open = state.transactions.iter().filter(|(_, it)| it.partitions.is_some());
        let open: Vec<_> = open.map(|(id, _)| id.clone()).collect();
        drop(state);
        open.iter().for_each(|id| self.end_transaction(id, false));
        open.len()
    }

    /// Writes the markers of an open transaction. An abort also raises the epoch.
    fn end_transaction(&self, id: &str, commits: bool) {
        let mut state = self.state();
        let State { transactions, topics, .. } = &mut *state;
        let Some(it) = transactions.get_mut(id) else { return };
        (it.ended, it.epoch) = (it.ended + 1, it.epoch + i16::from(!commits));
        for key in it.partitions.take().into_iter().flatten() {
            if let Some(partition) =
                topics.get_mut(&key.topic).and_then(|it| it.get_mut(key.partition as usize))
            {
                partition.log.append_marker(it.producer_id, it.epoch, commits, partition.epoch);
            }
        }
        let offsets = std::mem::take(&mut it.offsets);
        drop(state);
        self.store_offsets(if commits { offsets } else { Vec::new() });
        self.shared().changed.notify_waiters();
    }

    /// Adds partitions to the open transaction, or to a new one.
    fn add_to_transaction(&self, id: &str, partitions: Vec<TopicPartition>) {
        let mut state = self.state();
        let it = state.transactions.entry(id.to_owned()).or_default();
        if it.partitions.is_none() {
            let (brokers, id, timeout, ended) = (self.clone(), id.to_owned(), it.timeout, it.ended);
            tokio::spawn(async move {
                tokio::time::sleep(timeout).await;
                if brokers.state().transactions[&id].ended == ended {
                    brokers.end_transaction(&id, false);
                }
            });
        }
        it.partitions.get_or_insert_default().extend(partitions);
    }

    pub(super) fn answer_transaction(
        &self,
        broker: i32,
        (api, version, mut body): (ApiKey, i16, Bytes),
        fate: Fate,
        out: &mut BytesMut,
    ) -> io::Result<()> {
        let refusal =
            || fate.error_of(-1).or(self.state().coordinator.check_active(broker).err().map(Error::code));
        let check = |id: &str, epoch| refusal().or(self.state().check_producer(id, epoch, None).err());
        match api {
            ApiKey::InitProducerId => {
                wire::InitProducerIdRequest::decode(&mut body, version).and_then(|request| {
                    let response = match request.transactional_id {
                        None => self.state().producer_id(fate),
                        Some(id) => match refusal() {
                            Some(code) => wire::InitProducerIdResponse::default().with_error_code(code),
                            None => self.next_epoch(&id, request.transaction_timeout_ms),
                        },
                    };
                    response.encode(out, version)
                })
            }
            ApiKey::AddPartitionsToTxn => wire::AddPartitionsToTxnRequest::decode(&mut body, version)
                .and_then(|it| {
                    let refusal = check(&it.v3_and_below_transactional_id, it.v3_and_below_producer_epoch);
                    self.add_partitions(it, refusal).encode(out, version)
                }),
            ApiKey::AddOffsetsToTxn => {
                wire::AddOffsetsToTxnRequest::decode(&mut body, version).and_then(|it| {
                    let refusal = check(&it.transactional_id, it.producer_epoch);
                    if refusal.is_none() {
                        self.add_to_transaction(&it.transactional_id, Vec::new());
                    }
                    wire::AddOffsetsToTxnResponse::default()
                        .with_error_code(refusal.unwrap_or(0))
                        .encode(out, version)
                })
            }
            ApiKey::EndTxn => wire::EndTxnRequest::decode(&mut body, version).and_then(|it| {
                let refusal = check(&it.transactional_id, it.producer_epoch);
                if refusal.is_none() {
                    self.end_transaction(&it.transactional_id, it.committed);
                }
                wire::EndTxnResponse::default().with_error_code(refusal.unwrap_or(0)).encode(out, version)
            }),
            _ => wire::TxnOffsetCommitRequest::decode(&mut body, version).and_then(|request| {
                self.state().commit_in_transaction(broker, request, fate).encode(out, version)
            }),
        }
        .map_err(io::Error::other)
    }

    fn next_epoch(&self, id: &str, timeout_ms: i32) -> wire::InitProducerIdResponse {
        let (mut state, response) = (self.state(), wire::InitProducerIdResponse::default());
        let producer_id = state.producer_id(Fate::Respond).producer_id.0;
        let it = state
            .transactions
            .entry(id.to_owned())
            .or_insert(Transactional { producer_id, ..Default::default() });
        if it.partitions.is_some() {
            drop(state);
            self.end_transaction(id, false);
            return response.with_error_code(Error::ConcurrentTransactions.code());
        }
        (it.epoch, it.timeout) = (it.epoch + 1, Duration::from_millis(timeout_ms.unsigned_abs().into()));
        response.with_producer_id(it.producer_id.into()).with_producer_epoch(it.epoch)
    }

    fn add_partitions(
        &self,
        request: wire::AddPartitionsToTxnRequest,
        refusal: Option<i16>,
    ) -> wire::AddPartitionsToTxnResponse {
        use wire::add_partitions_to_txn_response::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
        };
        let topics = request.v3_and_below_topics.into_iter().map(|topic| {
            let refusal = refusal.or(self.state().authorize(&topic.name, TopicAccess::Describe).err());
            if refusal.is_none() {
                let keys = topic.partitions.iter().map(|it| TopicPartition::new(topic.name.as_str(), *it));
                self.add_to_transaction(&request.v3_and_below_transactional_id, keys.collect());
            }
            let result =
                AddPartitionsToTxnPartitionResult::default().with_partition_error_code(refusal.unwrap_or(0));
            let results =
                topic.partitions.iter().map(|it| result.clone().with_partition_index(*it)).collect();
            AddPartitionsToTxnTopicResult::default().with_name(topic.name).with_results_by_partition(results)
        });
        wire::AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
    }
}

impl State {
    /// Checks the epoch of a transactional id and, for a write, that its partition is part of the open transaction.
    pub(super) fn check_producer(
        &self,
        id: &str,
        epoch: i16,
        written: Option<&TopicPartition>,
    ) -> Result<(), i16> {
        let it = self.transactions.get(id).ok_or(Error::InvalidProducerIdMapping.code())?;
        match written {
            _ if it.epoch != epoch => Err(Error::InvalidProducerEpoch.code()),
            Some(key) if !it.partitions.as_ref().is_some_and(|it| it.contains(key)) => {
                Err(Error::InvalidTxnState.code())
            }
            _ => Ok(()),
        }
    }

    /// Validates the offsets like those of a plain commit, and keeps them until the transaction ends.
    fn commit_in_transaction(
        &mut self,
        broker: i32,
        request: wire::TxnOffsetCommitRequest,
        fate: Fate,
    ) -> wire::TxnOffsetCommitResponse {
        use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        use wire::txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|it| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(it.partition_index)
                    .with_committed_offset(it.committed_offset)
                    .with_committed_leader_epoch(it.committed_leader_epoch)
                    .with_committed_metadata(it.committed_metadata)
            });
            OffsetCommitRequestTopic::default().with_name(topic.name).with_partitions(partitions.collect())
        });
        let plain = wire::OffsetCommitRequest::default()
            .with_group_id(request.group_id)
            .with_generation_id_or_member_epoch(request.generation_id)
            .with_member_id(request.member_id)
            .with_group_instance_id(request.group_instance_id)
            .with_topics(topics.collect());
        let id = request.transactional_id.as_str();
        let fate = self.check_producer(id, request.producer_epoch, None).map_or_else(Fate::Refuse, |()| fate);
        let (response, offsets) = self.commit_offsets(broker, &plain, 9, None, fate, false);
        self.transactions.entry(id.to_owned()).or_default().offsets.extend(offsets);
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                let is_stale = it.error_code == Error::StaleMemberEpoch.code();
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(it.partition_index)
                    .with_error_code(if is_stale { Error::IllegalGeneration.code() } else { it.error_code })
            });
            TxnOffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        wire::TxnOffsetCommitResponse::default().with_topics(topics.collect())
    }
}
