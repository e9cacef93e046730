//! Share sessions: responds to ShareFetch and ShareAcknowledge, like Kafka's `SharePartitionManager`.
//!
//! Unlike real brokers, these brokers keep any number of sessions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::kafka::wire::WireError;
use tokio::time::{Instant, timeout_at};

use super::super::connection::HungUp;
use super::super::groups::Sender;
use super::super::{Fate, Log, MemoryBrokers, State, TopicAccess, pause_until};
use super::codec::{Limits, PartitionRequest, Request, Response, write_flexible};
use super::partition::{Acquired, Demand, SharePartition};
use super::{Error, LockEnd, PartitionId, ShareLock};
use crate::data::decisions::{Committed, report_commit};

/// The epoch of a request that opens a session (`ShareRequestMetadata.INITIAL_EPOCH`).
const OPEN: i32 = 0;
/// The epoch of a request that closes its session (`ShareRequestMetadata.FINAL_EPOCH`).
const CLOSE: i32 = -1;
/// The greatest length of a member id, which is that of a UUID as text.
const MAX_MEMBER_ID: usize = 36;

/// Identifies a session. A member has one at each broker.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    broker: i32,
    group: Arc<str>,
    member: Arc<str>,
}

/// The result of a fetch in one partition.
struct Fetched {
    id: PartitionId,
    result: Result<Acquired, Error>,
}

pub(super) struct Session {
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<PartitionId>,
    /// The connection that opened the session.
    connection: HungUp,
    /// The end of the last throttle time.
    muted_until: Instant,
}

impl Session {
    /// Takes the next request of the session, and returns the partitions in the order in which to fetch them.
    fn advance(&mut self, request: &Request) -> Result<Vec<PartitionId>, Error> {
        if request.epoch != self.epoch {
            return Err(Error::InvalidShareSessionEpoch);
        }
        // The epoch wraps to 1, because 0 would open a session (`ShareRequestMetadata.nextEpoch`).
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);

        // Only a ShareFetch changes the partitions (`ShareSession.update`).
        if request.is_fetch() {
            self.partitions.extend(request.partitions.iter().map(|partition| partition.id));
            self.partitions.retain(|id| !request.forgotten.contains(id));
        }

        // The partitions take turns at being first, so that the record limit starves none of them.
        let mut partitions = Vec::from_iter(self.partitions.iter().copied());
        let turn = request.epoch as usize % partitions.len().max(1);
        partitions.rotate_left(turn);
        Ok(partitions)
    }
}

/// A request at one broker.
struct Call<'a> {
    brokers: &'a MemoryBrokers,
    broker: i32,
    request: Request,
    sender: Sender,
    fate: Fate,
}

impl MemoryBrokers {
    /// Appends the response to a request of a share session to `out`.
    pub(in super::super) async fn answer_share(
        &self,
        broker: i32,
        (api, body): (ApiKey, Bytes),
        (sender, connection): (Sender, &HungUp),
        fate: Fate,
        out: &mut BytesMut,
    ) -> Result<(), WireError> {
        let is_fetch = api == ApiKey::ShareFetch;
        let request = Request::decode(body, is_fetch)?;
        let call = Call { brokers: self, broker, request, sender, fate };

        // A broker reads no request of a throttled client until the throttle time has passed (KIP-219).
        let muted_until = self.state().shares.sessions.get(&call.key()).map(|session| session.muted_until);
        let arrival = self.state().arrival();
        pause_until(muted_until.map_or(arrival, |muted_until| muted_until.max(arrival))).await;

        let response = match call.enter_session(connection) {
            Ok(partitions) => call.respond(partitions).await,
            Err(error) => Response { error: Some(error), ..Response::default() },
        };
        write_flexible(out, |out| response.encode(is_fetch, out))
    }

    /// Ends the sessions that a connection has opened.
    pub(in super::super) fn disconnect_shares(&self, connection: &HungUp) {
        let mut state = self.state();
        let opened =
            state.shares.sessions.iter().filter(|(_, session)| session.connection.is_same(connection));
        let keys = Vec::from_iter(opened.map(|(key, _)| key.clone()));

        for key in keys {
            state.end_session(&key, LockEnd::Disconnected);
            self.shared().changed.notify_waiters();
        }
    }
}

impl State {
    /// Removes a session and releases the member's locks, but only in the partitions of the session
    /// (`SharePartitionManager.releaseSession`). The locks stay if the state topic cannot be written.
    fn end_session(&mut self, key: &Key, end: LockEnd) {
        self.update_shares();

        let settings = self.shares.settings(&key.group);
        let session = self.shares.sessions.remove(key);
        if let Some(session) = session
            && self.shares.write_error.is_none()
        {
            for id in session.partitions {
                if let Some(partition) = self.loaded(key.broker, &key.group, id) {
                    partition.release_all(|lock| lock.member == key.member, end, &settings);
                }
            }
        }

        // A release may have dropped records, whose dead letters are now due.
        self.update_shares();
    }

    /// A group's state in a partition, if this broker has loaded it.
    fn loaded(&mut self, broker: i32, group: &Arc<str>, id: PartitionId) -> Option<&mut SharePartition> {
        let partition = self.shares.partitions.get_mut(&(Arc::clone(group), id))?;
        (partition.leader() == Some(broker)).then_some(partition)
    }

    /// The name of a partition, if it exists and clients may read it.
    fn readable(&self, id: PartitionId) -> Result<TopicPartition, Error> {
        let (name, _) = self.partition_by_id(id)?;
        self.authorize(&name.topic, TopicAccess::Read)?;
        Ok(name)
    }
}

impl Call<'_> {
    fn key(&self) -> Key {
        Key {
            broker: self.broker,
            group: Arc::clone(&self.request.group),
            member: Arc::clone(&self.request.member),
        }
    }

    /// Opens or continues the request's session, and returns the partitions to fetch
    /// (`SharePartitionManager.newContext` and `acknowledgeSessionUpdate`). Membership is not checked.
    fn enter_session(&self, connection: &HungUp) -> Result<Vec<PartitionId>, Error> {
        let shares = &mut self.brokers.state().shares;
        shares.check_support()?;
        self.check_request()?;

        // A new session replaces the member's old one, whose locks stay.
        if self.request.epoch == OPEN {
            let session = Session {
                epoch: OPEN,
                partitions: BTreeSet::new(),
                connection: connection.clone(),
                muted_until: Instant::now(),
            };
            shares.sessions.insert(self.key(), session);
        }

        let session = shares.sessions.get_mut(&self.key()).ok_or(Error::ShareSessionNotFound)?;
        if self.request.epoch == CLOSE { Ok(Vec::new()) } else { session.advance(&self.request) }
    }

    /// Applies a scripted refusal, and checks the request by itself.
    fn check_request(&self) -> Result<(), Error> {
        if let Fate::Refuse(code) | Fate::RefuseGroup(code) = self.fate {
            return Err(code.into());
        }

        // A ShareFetch that renews locks must neither fetch nor wait (KIP-1222).
        let request = &self.request;
        let renews_and_fetches =
            request.is_renewal && request.limits.is_some_and(|limits| !limits.are_zero());
        let has_valid_member_id = (1..=MAX_MEMBER_ID).contains(&request.member.len());
        if renews_and_fetches || !has_valid_member_id {
            return Err(Error::InvalidRequest);
        }

        // Only a ShareFetch without acknowledgements opens a session.
        if request.epoch == OPEN {
            if !request.is_fetch() {
                return Err(Error::InvalidShareSessionEpoch);
            }
            if request.acknowledged().next().is_some() {
                return Err(Error::InvalidRequest);
            }
        }
        Ok(())
    }

    /// Applies the acknowledgements, and then fetches (`KafkaApis.handleShareFetchRequest`).
    async fn respond(&self, partitions: Vec<PartitionId>) -> Response {
        let mut response = self.acknowledge_and_close();

        let mut fetched = match self.request.limits {
            Some(limits) if limits.max_records > 0 && limits.max_bytes > 0 => {
                self.fetch(partitions, limits).await
            }
            _ => Vec::new(),
        };

        let state = &mut *self.brokers.state();
        response.lock_duration = state.shares.settings(&self.request.group).lock_duration;
        response.throttle = Duration::from_millis(state.throttle_ms as u64);

        let acquired = fetched.iter().filter_map(|partition| partition.result.as_ref().ok());
        let bytes = acquired.map(|acquired| acquired.batches.len()).sum();
        if let Some(time) = self.throttle(state, bytes) {
            // The records stay locked, although the member never learns of them.
            fetched.clear();
            response.throttle = time;
        }

        for Fetched { id, result } in fetched {
            match result {
                Ok(acquired) if acquired.ranges.is_empty() => {}
                Ok(acquired) => response.partitions.entry(id).or_default().acquired = acquired,
                Err(error) => response.partitions.entry(id).or_default().fetch_error = Some(error),
            }
        }
        response
    }

    /// Applies the acknowledgements, and closes the session if the request asks for that. The response has
    /// the result of each acknowledged partition.
    fn acknowledge_and_close(&self) -> Response {
        self.brokers.state().update_shares();

        let mut response = Response::default();
        for partition in self.request.acknowledged() {
            let result = self.acknowledge(partition);
            response.partitions.entry(partition.id).or_default().ack_error = result.err();
        }

        let is_closing = self.request.epoch == CLOSE;
        if is_closing {
            self.brokers.state().end_session(&self.key(), LockEnd::Closed);
        }

        // Waiting fetches may now get released records, or find room below the lock limit.
        if is_closing || !response.partitions.is_empty() {
            self.brokers.state().update_shares();
            self.brokers.shared().changed.notify_waiters();
        }
        response
    }

    /// Applies the acknowledgements of one partition (`SharePartitionManager.acknowledge`).
    fn acknowledge(&self, request: &PartitionRequest) -> Result<(), Error> {
        let Request { group, member, .. } = &self.request;
        let mut state = self.brokers.state();
        let name = state.readable(request.id)?;
        if let Some(code) = self.fate.error_of(request.id.number) {
            return Err(code.into());
        }
        let acks = request.acks.as_ref().ok_or(Error::InvalidRequest)?;

        let settings = state.shares.settings(group);
        let write_error = state.shares.write_error;

        // A former leader no longer has the share partition, so it reports an unknown partition instead of
        // `NOT_LEADER_OR_FOLLOWER`.
        let partition = state.loaded(self.broker, group, request.id).ok_or(Error::UnknownTopicOrPartition)?;
        partition.acknowledge(member, acks, &settings, write_error)?;

        let settled = acks.iter().filter(|range| matches!(range.ack, Ack::Accept | Ack::Reject));
        let covered = settled.map(|range| Committed {
            group: Arc::clone(group),
            partition: name.clone(),
            offsets: range.offsets.clone(),
        });
        report_commit(|| covered.collect());
        Ok(())
    }

    /// Waits for records, and then acquires them (`DelayedShareFetch`).
    async fn fetch(&self, partitions: Vec<PartitionId>, limits: Limits) -> Vec<Fetched> {
        let mut results = Vec::new();
        let mut admitted = Vec::new();
        for id in partitions {
            match self.admit(id) {
                Ok(()) => admitted.push(id),
                Err(error) => results.push(Fetched { id, result: Err(error) }),
            }
        }

        let deadline = Instant::now() + Duration::from_millis(limits.wait_ms as u64);
        loop {
            let changed = self.brokers.shared().changed.notified();
            let Some(next_check) = self.next_check(&admitted, limits, deadline) else { break };
            // After a change and after a timeout alike, the fetch checks again.
            let _ = timeout_at(next_check, changed).await;
        }

        results.extend(self.acquire(&admitted, limits));
        results
    }

    /// Acquires records in each partition. The partitions get equal shares of the byte limit, and use up the
    /// record limit in their order.
    fn acquire(&self, partitions: &[PartitionId], limits: Limits) -> Vec<Fetched> {
        let mut state = self.brokers.state();
        let settings = state.shares.settings(&self.request.group);
        let now = Instant::now();
        let mut demand = Demand {
            lock: ShareLock {
                process: Arc::clone(&self.sender.process),
                member: Arc::clone(&self.request.member),
                from: now,
                until: now + settings.lock_duration,
                end: None,
            },
            records: limits.max_records as i64,
            bytes: limits.max_bytes / partitions.len().max(1),
            is_strict: limits.is_strict,
        };

        let mut results = Vec::new();
        for &id in partitions {
            let result = match self.load(&mut state, id) {
                Ok((partition, log)) => {
                    let mut acquired = partition.acquire(log, &demand, &settings);
                    demand.records -= acquired.count();
                    if matches!(self.fate, Fate::TruncateBatches) {
                        acquired.batches.pop();
                    }
                    Ok(acquired)
                }
                Err(error) => Err(error),
            };
            results.push(Fetched { id, result });
        }
        results
    }

    /// Counts a fetch of a partition, checks that this broker may serve it, and applies the injected errors.
    fn admit(&self, id: PartitionId) -> Result<(), Error> {
        let name = self.brokers.state().readable(id)?;
        self.brokers.with(&name, |partition| partition.fetches += 1);

        let mut state = self.brokers.state();
        self.load(&mut state, id)?;

        if let Some(code) = self.fate.error_of(name.partition) {
            return Err(code.into());
        }
        match state.fetch_errors.take(&name.topic, name.partition) {
            Some(code) => Err(code.into()),
            None => Ok(()),
        }
    }

    /// When a waiting fetch must check again, which is at its deadline or when a lock expires. Returns `None`
    /// if the fetch is due. Errors end the wait only if every partition has one.
    fn next_check(&self, partitions: &[PartitionId], limits: Limits, deadline: Instant) -> Option<Instant> {
        let mut state = self.brokers.state();
        state.update_shares();
        let settings = state.shares.settings(&self.request.group);

        let mut is_any_loaded = false;
        let mut bytes = 0;
        let mut next_check = deadline;
        for id in partitions {
            let Ok((partition, log)) = self.load(&mut state, *id) else { continue };
            is_any_loaded = true;

            let batches = partition.read(log, limits.max_bytes, &settings);
            bytes += batches.iter().map(|(_, batch)| batch.len()).sum::<usize>();
            if let Some(expiry) = partition.next_expiry() {
                next_check = next_check.min(expiry);
            }
        }

        let must_wait =
            is_any_loaded && bytes < limits.min_bytes && Instant::now() < deadline && !state.is_hasty;
        must_wait.then_some(next_check)
    }

    /// Loads the group's state at the partition's leader. The first time decides where the group begins
    /// (`SharePartition.maybeInitialize`).
    fn load<'a>(
        &self,
        state: &'a mut State,
        id: PartitionId,
    ) -> Result<(&'a mut SharePartition, &'a Log), Error> {
        let name = state.readable(id)?;
        let partition = &state.topics[&name.topic][name.partition as usize];
        if partition.leader != Some(self.broker) {
            return Err(Error::NotLeaderOrFollower);
        }

        let settings = state.shares.settings(&self.request.group);
        let entry = state.shares.partitions.entry((Arc::clone(&self.request.group), id));
        let share = entry.or_insert_with(|| SharePartition::new(settings.first_offset(&partition.log)));

        share.load(self.broker);
        share.skip_deleted(&partition.log);
        Ok((share, &partition.log))
    }

    /// Charges a response with this many bytes of records to the client's quota. Returns the throttle time if
    /// the quota is exceeded, or if the script throttles the request.
    fn throttle(&self, state: &mut State, bytes: usize) -> Option<Duration> {
        if let Fate::Throttle(time) = self.fate {
            return Some(time);
        }
        if !self.request.is_fetch() {
            return None;
        }

        let time = state.fetch_quotas.charge(self.broker, &self.sender.client_id, bytes)?;
        if let Some(session) = state.shares.sessions.get_mut(&self.key()) {
            session.muted_until = Instant::now() + time;
        }
        Some(time)
    }
}
