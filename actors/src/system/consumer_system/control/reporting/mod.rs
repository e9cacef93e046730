//! Builds the member's status from the actors' replies and the streams' shared reports.

mod partitions;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::peers::PeerFault;
use kafka_troupe_proto::health::snapshot::not_started;
use kafka_troupe_proto::health::{Fault, FaultKind};
use kafka_troupe_proto::schemas::rebalance::v1::Partition;
use kafka_troupe_proto::schemas::status::v1 as status;
use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;
use tokio::join;
use tokio::time::timeout;

use crate::actors::coordinator;
use crate::actors::coordinator::{EventCounter, GroupStatus};
use crate::actors::fetcher_manager;
use crate::actors::fetcher_manager::FetchingStatus;
use crate::actors::group_session::{DescribeMembership, MembershipStatus};
use crate::actors::offset_committer;
use crate::actors::offset_committer::CommitterStatus;
use crate::actors::stream_queue::{PassedOver, StreamStatus, Streams, Unreadable};
use crate::actors::zk_session;
use crate::actors::zk_session::SessionStatus;
use crate::base::actor_meter::{ActorMeter, ActorMetrics};
use crate::base::clock::{self, millis};
use crate::base::sync::lock;
use crate::base::tasks;
use crate::services::dead_letters;
use crate::services::topic_metadata;
use crate::services::topic_metadata::TopicMetadataStatus;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::monitor::{Monitor, open_transactions};
use crate::system::consumer_system::parts::{Parts, names};
use crate::system::consumer_system::status::asking::{DESCRIBE_TIMEOUT, Reply, ask};
use crate::system::consumer_system::status::sessions::{add_membership, describe_session};
use crate::system::consumer_system::status::states::is_loading;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, GroupMembership, Status};
use crate::system::group_view;
use crate::system::subscription::subscribed::supervised_actors;
use partitions::{add_partition, add_unwritten_letters};

/// Asks for the [`Status`], gathered from the actors by message.
#[derive(Message)]
#[rtype(result = "Status")]
pub(super) struct GetStatus;

impl Handler<GetStatus> for ConsumerSystem {
    type Result = ResponseFuture<Status>;

    fn handle(&mut self, _: GetStatus, _: &mut Self::Context) -> Self::Result {
        let parts = Arc::clone(&self.parts);
        let kind = Arc::clone(&self.kind);
        let added = describe_added(self.member.added.running());

        let mut status = from_shared_state(&parts, &self.monitor);
        if let Some(claiming) = kind.claiming() {
            add_claiming(&mut status, claiming);
        }
        status.actions = self.actions.counts.clone();
        let findings = self.monitor.findings(&parts, status.taken_ms);

        let streams = kind.describe_streams();
        let is_leaving = parts.is_stopping();
        let is_loading = is_loading(&status);
        let is_starting = self.stop_guard.life().joined.borrow().is_none();
        let children =
            Vec::from_iter(self.instance_counts.iter().map(|(name, instances)| status::ActorStatus {
                name: name.clone(),
                restarts: instances - 1,
                handled: parts.meter.child(name).messages(),
                answered_in_ms: None,
            }));
        let life = Arc::clone(self.stop_guard.life());

        Box::pin(async move {
            let letters = ask(parts.writing.setup.slot.probe(dead_letters::Describe));
            let reader = ask(parts.group_reader.probe(group_view::Describe));
            let (of_claiming, mut letters, reader, added) =
                join!(ask_claiming(&kind), letters, reader, added);
            if let Some(writer) = &mut letters
                && let Some(direct) = &parts.writing.direct
            {
                writer.status.add(direct);
            }
            let replies = Replies { letters, reader, streams, ..of_claiming };

            let snapshot = &mut status.snapshot;
            snapshot.actors = children.into_iter().map(|child| replies.with_response_time(child)).collect();
            replies.fill(snapshot);
            if let Some(member) = &replies.member
                && let Some(claiming) = kind.claiming()
            {
                add_membership(snapshot, &member.status, &claiming.lease);
            }

            let (records, bytes) = parts.registry.counted();
            snapshot.records = records;
            snapshot.bytes = bytes;
            snapshot.added = added.iter().map(|member| member.snapshot.clone()).collect();

            if is_leaving {
                // actors that the shutdown has stopped do not reply, which must not count as a failure
                snapshot.phase = "leaving".to_owned();
            } else if is_starting {
                snapshot.phase = "starting".to_owned();
            } else if is_loading {
                snapshot.phase = "loading".to_owned();
            }

            add_unwritten_letters(&mut status, &parts.registry);
            replies.add_faults_of_streams(&mut status);
            findings.add_to(&mut status, replies.fault_of_group());

            let fetchers = replies.fetchers.iter().flat_map(|reply| &reply.status.brokers);
            for fetcher in fetchers.filter(|fetcher| fetcher.is_throttled) {
                status.throttling_brokers.insert(fetcher.broker);
            }

            status.membership =
                replies.member.map(|member| GroupMembership::new(&parts.config, member.status));
            status.output = replies.letters.map(|writer| writer.status.output);
            status.added = added;

            #[cfg(feature = "share")]
            if let MemberKind::Sharing(sharing) = &*kind {
                sharing.describe(&mut status).await;
            }
            for addition in lock(&life.additions).iter() {
                addition(&mut status);
            }

            status.conclude();
            status
        })
    }
}

/// The part of the status that comes from shared state.
fn from_shared_state(parts: &Parts, monitor: &Monitor) -> Status {
    let group = parts.config.group_id.clone();
    let consumer_id = parts.consumer_id.as_str().to_owned();
    let claims = parts.registry.all();

    let snapshot = StatusSnapshot {
        group: group.clone(),
        consumer_id: consumer_id.clone(),
        client_id: parts.config.client_id.clone(),
        taken_ms: millis(clock::now()),
        ..StatusSnapshot::default()
    };
    let mut status = Status { group, consumer_id, snapshot, ..Status::default() };

    status.skipping_resets = parts.registry.skipped.resets();
    status.records_skipped_by_reset = parts.registry.skipped.records();
    for actor in supervised_actors(parts.handlers.values()) {
        status.faults.extend(actor.fault(parts.config.handler_stuck));
    }

    status.handlers = parts.streams.describe_handlers();
    status.ended_pauses = parts.registry.ended_pauses();
    status.actor_metrics = describe_actors(&parts.meter, &parts.streams);

    let delays = parts.delays();
    status.retry_delays = delays.iter().map(|(topic, delay)| (topic.to_string(), *delay)).collect_tree();

    for claim in &claims {
        add_partition(&mut status, parts, monitor, claim);

        let key = &claim.topic_partition;
        if let Some(stream) = parts.stream_of(claim) {
            status.partition_streams.insert(key.clone(), stream.name.clone());
        }
        if let Some(lag) = claim.time_lag() {
            status.time_lags.insert(key.clone(), lag);
        }
        if let Some(left) = claim.due_in() {
            status.delayed.insert(key.clone(), left);
        }
        if let Some(waited) = open_transactions::lasting_wait(claim) {
            status.open_transactions.insert(key.clone(), waited);
        }
    }

    let with_lag = claims.iter().filter(|claim| claim.lag().is_some());
    status.lag_ages =
        with_lag.map(|claim| (claim.topic_partition.clone(), claim.log.high_watermark_age())).collect_tree();

    status
}

/// Adds the shared state that only a member with claims has.
fn add_claiming(status: &mut Status, claiming: &Claiming) {
    status.snapshot.listener = claiming.listener.as_ref().map(|listener| listener.describe());
    status.lost_zookeeper_sessions = claiming.config.zookeeper().map(|_| claiming.holder.lost_sessions.get());

    // the meter holds this counter, so that it survives restarts of the coordinator
    let coordinator_meter = claiming.meter.child(names::COORDINATOR);
    status.rebalance_events = Some(coordinator_meter.kept::<EventCounter>().events());
}

/// Asks the children that only a member with claims has.
async fn ask_claiming(kind: &MemberKind) -> Replies {
    let Some(claiming) = kind.claiming() else { return Replies::default() };

    let (session, member, topics, group, committer, fetchers) = join!(
        ask(claiming.session.probe(zk_session::Describe)),
        ask(claiming.group_session.probe(DescribeMembership)),
        ask(claiming.metadata.probe(topic_metadata::Describe)),
        ask(claiming.coordinator.probe(coordinator::DescribeGroup)),
        ask(claiming.committer.probe(offset_committer::Describe)),
        ask(claiming.fetchers.probe(fetcher_manager::Describe)),
    );
    Replies { session, member, topics, group, committer, fetchers, ..Replies::default() }
}

/// Collects the status of each added member, omitting any that time out.
async fn describe_added(added: Vec<ConsumerHandle>) -> Vec<Status> {
    // each member first waits for its own actors
    let asked = added.iter().map(|member| timeout(2 * DESCRIBE_TIMEOUT, member.status()));
    let answers = tasks::join_all(asked).await;

    answers.into_iter().filter_map(|answer| answer.ok()?.ok()).collect()
}

/// The figures of the `ConsumerSystem` whose meter this is, of its children and of the streams' handlers.
pub(super) fn describe_actors(system: &ActorMeter, streams: &Streams) -> Vec<ActorMetrics> {
    let mut actors = system.describe_all(names::SYSTEM.to_owned());
    actors.extend(streams.describe_handler_actors());
    actors
}

/// The children's statuses. `None` for a child that the member lacks, or that has not replied in time.
#[derive(Default)]
struct Replies {
    session: Option<Reply<SessionStatus>>,
    /// From the `GroupSession`.
    member: Option<Reply<MembershipStatus>>,
    topics: Option<Reply<TopicMetadataStatus>>,
    /// From the `RebalanceCoordinator`.
    group: Option<Reply<GroupStatus>>,
    committer: Option<Reply<CommitterStatus>>,
    fetchers: Option<Reply<FetchingStatus>>,
    /// The writer's status, which covers output as well as dead letters.
    letters: Option<Reply<dead_letters::WriterStatus>>,
    reader: Option<Reply<u64>>,
    streams: Vec<StreamStatus>,
}

impl Replies {
    /// Adds the time that the child has taken to reply, if it has.
    fn with_response_time(&self, child: status::ActorStatus) -> status::ActorStatus {
        fn took<T>(reply: Option<&Reply<T>>) -> Option<Duration> {
            reply.map(|reply| reply.took)
        }

        let took = match child.name.as_str() {
            names::SESSION => took(self.session.as_ref()),
            names::GROUP_SESSION => took(self.member.as_ref()),
            names::METADATA => took(self.topics.as_ref()),
            names::FETCHERS => took(self.fetchers.as_ref()),
            names::COORDINATOR => took(self.group.as_ref()),
            names::COMMITTER => took(self.committer.as_ref()),
            names::WRITER | names::DIRECT_WRITER | names::LETTERS => took(self.letters.as_ref()),
            names::GROUP_READER => took(self.reader.as_ref()),
            queue => {
                let stream = queue.strip_prefix(names::STREAM);
                self.streams.iter().any(|running| stream == Some(&running.name)).then_some(Duration::ZERO)
            }
        };

        status::ActorStatus { answered_in_ms: took.map(as_millis), ..child }
    }

    /// The fault that the rebalance coordinator reports, or else that of the session with the group
    /// coordinator.
    fn fault_of_group(&self) -> Option<Fault> {
        let of_rebalance = self.group.as_ref().and_then(|group| group.status.failing.as_ref());
        let of_session = self.member.as_ref().and_then(|member| member.status.failing.as_ref());

        match (of_rebalance, of_session) {
            // both report a member that cannot join
            (Some(why), Some(_)) | (None, Some(why)) => Some(Fault::of_member(FaultKind::Membership, why)),
            (Some(why), None) => Some(Fault::of_member(FaultKind::Assignment, why)),
            (None, None) => None,
        }
    }

    /// Adds a fault for each handler that does not start. The snapshot must have its streams.
    fn add_faults_of_streams(&self, status: &mut Status) {
        for (stream, described) in self.streams.iter().zip(&status.snapshot.streams) {
            let awaits_actor = stream.handler_ending.as_ref().is_some_and(|ending| ending.awaits_actor);
            let kind = if awaits_actor { FaultKind::ActorEnded } else { FaultKind::HandlerNotStarted };

            status.faults.extend(not_started(kind, described, status.snapshot.taken_ms));
        }
    }

    /// Copies the replies into the snapshot.
    fn fill(&self, snapshot: &mut StatusSnapshot) {
        snapshot.topic_metadata = self.topics.as_ref().map(|topics| describe_topics(&topics.status));
        snapshot.session = self.session.as_ref().map(|session| describe_session(&session.status));
        if let Some(Reply { status: group, .. }) = &self.group {
            describe_group(snapshot, group);
        }
        if let Some(Reply { status: fetching, .. }) = &self.fetchers {
            describe_fetching(snapshot, fetching);
        }

        snapshot.commits = self
            .committer
            .as_ref()
            .map(|committer| describe_commits(&committer.status, &snapshot.partitions));

        let letters = self.letters.as_ref().map(|writer| &writer.status.letters);
        snapshot.dead_letters = letters.filter(|letters| !letters.topics.is_empty()).cloned();
        snapshot.streams = self.streams.iter().map(describe_stream).collect();
    }
}

fn describe_fetching(snapshot: &mut StatusSnapshot, fetching: &FetchingStatus) {
    let actor = |broker: &fetcher_manager::BrokerStatus| status::ActorStatus {
        name: broker.name.clone(),
        restarts: broker.restarts,
        handled: broker.requests,
        answered_in_ms: None,
    };
    snapshot.actors.extend(fetching.brokers.iter().map(actor));
    snapshot.brokers = fetching.brokers.iter().map(describe_broker).collect();

    let waiting = |waiting: &fetcher_manager::WaitingPartition| status::WaitingPartition {
        topic: waiting.partition.topic.to_string(),
        partition: waiting.partition.partition,
        failed: waiting.failed,
        why: waiting.why.clone().unwrap_or_default(),
    };
    snapshot.waiting = fetching.waiting.iter().map(waiting).collect();
}

fn describe_broker(broker: &fetcher_manager::BrokerStatus) -> status::Broker {
    status::Broker {
        id: broker.broker,
        address: broker.address.clone(),
        connected: broker.connected,
        partitions: u32::try_from(broker.partitions).unwrap_or(u32::MAX),
        requests: broker.requests,
        bytes: broker.bytes,
        last_error: broker.last_error.clone().unwrap_or_default(),
        fetcher: broker.fetcher,
        errors: broker.errors,
        waited_ms: as_millis(broker.waited),
    }
}

fn describe_topics(topics: &TopicMetadataStatus) -> status::TopicMetadata {
    status::TopicMetadata {
        polls: topics.polls,
        age_ms: topics.age.map(as_millis),
        last_error: topics.last_error.clone().unwrap_or_default(),
    }
}

/// Omits failed commits of partitions that are no longer owned: this member can never retry them.
fn describe_commits(committer: &CommitterStatus, owned: &[status::OwnedPartition]) -> status::Commits {
    let is_owned = |key: &TopicPartition| {
        owned.iter().any(|owned| owned.partition == key.partition && *owned.topic == *key.topic)
    };
    let failing = committer.failing.iter().filter(|failing| is_owned(&failing.partition));

    status::Commits {
        written: committer.commits,
        to_zookeeper: committer.to_zookeeper,
        to_kafka: committer.to_kafka,
        coordinator: committer.coordinator.clone().unwrap_or_default(),
        failures: committer.failures,
        last_error: committer.last_error.clone().unwrap_or_default(),
        failing: failing.map(describe_failing).collect(),
    }
}

fn describe_failing(failing: &offset_committer::FailingCommit) -> status::FailingCommit {
    status::FailingCommit {
        topic: failing.partition.topic.to_string(),
        partition: failing.partition.partition,
        why: failing.why.clone(),
        since_ms: millis(failing.since),
        attempts: failing.attempts,
    }
}

fn describe_group(snapshot: &mut StatusSnapshot, group: &GroupStatus) {
    snapshot.phase = format!("{:?}", group.phase).to_lowercase();
    snapshot.generation = group.generation.0;
    snapshot.peers = group.peers.iter().map(describe_peer).collect();

    let last = group.traces.iter().rev().cloned().collect();
    snapshot.rebalances =
        Some(status::Rebalances { count: group.rebalances, last, total_ms: as_millis(group.took) });
}

fn describe_peer(fault: &PeerFault) -> status::PeerFault {
    let partition =
        |key: &TopicPartition| Partition { topic: key.topic.to_string(), partition: key.partition };
    status::PeerFault {
        member: fault.member.clone(),
        partitions: fault.partitions.iter().map(partition).collect(),
        why: fault.to_string(),
        problem: fault.problem.as_str().to_owned(),
    }
}

fn describe_stream(stream: &StreamStatus) -> status::Stream {
    status::Stream {
        name: stream.name.clone(),
        queued_chunks: u32::try_from(stream.queued_chunks).unwrap_or(u32::MAX),
        in_flight: u32::try_from(stream.in_flight).unwrap_or(u32::MAX),
        queued_bytes: stream.queued_bytes as u64,
        chunks: stream.chunks,
        handler_restarts: stream.handler_restarts,
        last_error: stream.last_error.clone().unwrap_or_default(),
        unreadable: stream.unreadable.iter().map(describe_unreadable).collect(),
        skipped: stream.skipped,
        dead_letters: stream.dead_letters,
        stopped: stream.stopped.clone().unwrap_or_default(),
        handler_ending: stream.handler_ending.as_ref().map(|ending| status::HandlerEnding {
            since_ms: millis(ending.since),
            times: ending.times,
            why: ending.why.clone(),
        }),
        last_skipped: stream.last_skipped.as_ref().map(describe_passed_over),
        last_dead_letter: stream.last_dead_letter.as_ref().map(describe_passed_over),
    }
}

fn describe_passed_over(record: &PassedOver) -> status::PassedOverRecord {
    status::PassedOverRecord {
        topic: record.partition.topic.to_string(),
        partition: record.partition.partition,
        offset: record.offset,
        why: record.why.clone(),
        attempts: record.attempts,
        at_ms: millis(record.at),
    }
}

fn describe_unreadable(unreadable: &Unreadable) -> status::UnreadablePartition {
    let error = &unreadable.error;
    status::UnreadablePartition {
        topic: error.topic.clone(),
        partition: error.partition,
        offset: error.offset,
        resume_at: error.resume_at,
        why: error.why.clone(),
        since_ms: millis(unreadable.since),
        attempts: unreadable.attempts,
    }
}

fn as_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
