//! The membership machines, step by step. The session timeout is 30 s and the rebalance timeout 60 s.

mod classic;
mod consumer;
mod errors;
mod lease;

use super::*;
use crate::TopicPartition;
use crate::config::Assignor;
use crate::group::broker_assignor::Subscriber;
use crate::kafka::metadata::TopicId;

impl MembershipMachine {
    /// Removes a proof from the lease, so that the model checker can show that it is needed.
    pub(in crate::group) fn waive(&mut self, proof: Proof) {
        self.common.waived.push(proof);
    }
}

const MODERN: Capabilities =
    Capabilities { join_version: Some(9), has_consumer_protocol: true, session_timeout: None };

fn cooperative() -> Settings {
    Settings {
        group: "g".into(),
        protocol: GroupProtocol::Classic,
        assignors: vec![Assignor::CooperativeSticky],
        fallback: Vec::new(),
        remote_assignor: None,
        instance_id: None,
        session_timeout: Some(30_000),
        heartbeat_interval: 3000,
        max_poll_interval: 60_000,
        metadata_max_age: 5000,
        needs_commits: false,
    }
}

fn kip848() -> Settings {
    Settings { protocol: GroupProtocol::Consumer, ..cooperative() }
}

fn with_instance(settings: Settings) -> Settings {
    Settings { instance_id: Some("i".into()), ..settings }
}

fn topics(names: &str) -> Topics {
    names.split_whitespace().map(Arc::from).collect()
}

/// Parses `a0 b1`.
fn partitions(names: &str) -> Partitions {
    names.split_whitespace().map(|it| TopicPartition::new(&it[..1], it[1..].parse().unwrap())).collect()
}

fn id(topic: &str) -> TopicId {
    TopicId([topic.as_bytes()[0]; 16])
}

/// `a2` is the topic `a` with two partitions.
fn metadata(counts: &str) -> Response {
    let info = |it: TopicPartition| {
        (it.topic.clone(), TopicInfo { id: Some(id(&it.topic)), partitions: it.partition })
    };
    Response::Metadata { existing: partitions(counts).into_iter().map(info).collect(), denied: Topics::new() }
}

fn assignment(epoch: i32, assigned: Option<&str>) -> Response {
    let ids = |names| partitions(names).iter().map(|it| (id(&it.topic), it.partition)).collect();
    Response::ConsumerHeartbeat { epoch, interval: 5000, assignment: assigned.map(ids) }
}

fn summary(effect: &Effect) -> Option<String> {
    let list = |items: Vec<String>| format!("[{}]", items.join(" "));
    let names =
        |set: &Partitions| list(set.iter().map(|it| format!("{}{}", it.topic, it.partition)).collect());
    let subscribed = |set: &Topics| list(set.iter().map(ToString::to_string).collect());
    let ids = |set: &PartitionIds| {
        list(set.iter().map(|(id, index)| format!("{}{index}", id.0[0] as char)).collect())
    };
    Some(match effect {
        Effect::Send { request, .. } => match request {
            Request::Capabilities => "connect".to_owned(),
            Request::Describe => "describe".to_owned(),
            Request::Metadata(topics) => format!("metadata {}", subscribed(topics)),
            Request::Join { member, .. } => {
                format!("join '{}' {} {}", member.id, member.generation, names(&member.owned))
            }
            Request::Sync { assignments, .. } => assignments
                .iter()
                .fold("sync".to_owned(), |text, (id, share)| format!("{text} {id}{}", names(share))),
            Request::Heartbeat { generation, .. } => format!("heartbeat {generation}"),
            Request::Leave { member_id } => format!("leave {member_id}"),
            Request::ConsumerHeartbeat { epoch, rebalance_timeout, topics, owned, .. } => {
                let fields = [
                    rebalance_timeout.map(|_| "full".to_owned()),
                    topics.as_ref().map(subscribed),
                    owned.as_ref().map(ids),
                ];
                fields
                    .iter()
                    .flatten()
                    .fold(format!("heartbeat {epoch}"), |text, field| format!("{text} {field}"))
            }
        },
        Effect::FindCoordinator => "find".to_owned(),
        Effect::Joined => "joined".to_owned(),
        Effect::Identified { generation, .. } => format!("generation {generation}"),
        Effect::Granted(grant) => format!("grant {}", names(&grant.partitions)),
        Effect::Lost(_) => "lost".to_owned(),
        Effect::Failing(Some(_)) => "failing".to_owned(),
        Effect::Failing(None) => "recovered".to_owned(),
        Effect::Unassignable(topics) => format!("unassignable {}", subscribed(topics)),
        Effect::FellBack => "fell back".to_owned(),
        Effect::Refused(_) => "refused".to_owned(),
        Effect::Left => "left".to_owned(),
        Effect::Cancel | Effect::Renewed { .. } => return None,
    })
}

/// The member `m`, which subscribes to the topic `a`. Each step returns a summary of its effects.
struct Story {
    machine: MembershipMachine,
    now: u64,
    lease: u64,
    /// The broker that responds.
    broker: &'static str,
    effects: Vec<Effect>,
}

impl Story {
    fn new(settings: Settings, broker: Capabilities) -> Self {
        let id = if settings.protocol == GroupProtocol::Classic { "" } else { "m" };
        let machine = MembershipMachine::new(settings, id.into());
        let mut story = Self { machine, now: 0, lease: 0, broker: "one", effects: Vec::new() };
        assert_eq!(story.step(Input::Subscribe(topics("a"))), "connect");
        story.main(Response::Capabilities(broker));
        story
    }

    /// A member that has held `a0` and `a1` in generation 1 since time 0.
    fn stable(settings: Settings) -> Self {
        let mut story = Self::new(settings.clone(), MODERN);
        let effects = if settings.protocol == GroupProtocol::Classic {
            if story.follow(1) != "sync" {
                story.main(metadata("a2"));
            }
            story.synced("a0 a1")
        } else {
            assert_eq!(story.main(metadata("a2")), "heartbeat 0 full [a] []");
            story.beat(assignment(1, Some("a0 a1")))
        };
        assert_eq!(effects, "joined, generation 1, grant [a0 a1]");
        if !story.revoked().is_empty() {
            story.beat(assignment(1, None));
        }
        assert!(story.machine.is_stable());
        story
    }

    fn step(&mut self, input: Input) -> String {
        self.effects = self.machine.step(self.now, input);
        for effect in &self.effects {
            match effect {
                Effect::Renewed { until } => self.lease = *until,
                Effect::Lost(_) => self.lease = 0,
                _ => {}
            }
        }
        self.effects.iter().filter_map(summary).collect::<Vec<_>>().join(", ")
    }

    fn at(&mut self, now: u64) -> String {
        self.now = now;
        self.step(Input::Tick)
    }

    fn wake(&mut self) -> String {
        self.at(self.machine.wake_at().expect("a timer is set"))
    }

    fn main(&mut self, response: impl Into<Response>) -> String {
        let (coordinator, response) = (self.broker.into(), response.into());
        self.step(Input::Answered { track: Track::Main, coordinator, response })
    }

    fn beat(&mut self, response: impl Into<Response>) -> String {
        let (coordinator, response) = (self.broker.into(), response.into());
        self.step(Input::Answered { track: Track::Heartbeat, coordinator, response })
    }

    fn fail(&mut self, track: Track) -> String {
        self.step(Input::Failed { track, why: "timeout".to_owned(), is_urgent: false })
    }

    fn commit(&mut self, generation: i32, error: ErrorCode) -> String {
        self.step(Input::Committed { coordinator: self.broker.into(), generation, sent: self.now, error })
    }

    fn revoked(&mut self) -> String {
        self.step(Input::Revoked(self.machine.grant().expect("a grant exists").number))
    }

    /// A JoinGroup response. It is the leader's if it has members, each with its topics.
    fn round(&self, generation: i32, members: &[(&str, &str)]) -> Round {
        let member = |(id, names): &(&str, &str)| Subscriber {
            id: (*id).into(),
            topics: topics(names),
            ..Subscriber::default()
        };
        Round {
            member_id: "m".into(),
            generation,
            assignor: self.machine.common.settings.assignors[0].protocol_name().into(),
            is_leader: !members.is_empty(),
            skip_assignment: false,
            members: members.iter().map(member).collect(),
        }
    }

    fn follow(&mut self, generation: i32) -> String {
        self.main(Response::Joined(self.round(generation, &[])))
    }

    fn synced(&mut self, assigned: &str) -> String {
        self.main(Response::Synced(partitions(assigned)))
    }

    /// The next heartbeat announces a rebalance.
    fn rebalance(&mut self) -> String {
        self.wake();
        self.beat(ErrorCode::RebalanceInProgress)
    }
}
