//! Chooses the broker for the next poll, and confirms that missing topics or partitions are gone. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::time::Instant;

use super::snapshot::Picture;

/// How long a single broker must keep omitting a topic or partition to confirm its removal. It may have just started.
pub(super) const CONFIRM_AFTER: Duration = Duration::from_secs(5);

/// After this many answers in a row, the next broker is asked: a broker may have stopped receiving updates.
const ANSWERS_PER_BROKER: u32 = 6;

/// The order in which brokers are polled.
pub(super) struct Addresses {
    /// `bootstrap.servers`.
    servers: Vec<ServerAddress>,
    /// The address to try first: the last responder, or the target of a rotation.
    first: Option<ServerAddress>,
    /// Topics that the group knows to be recreated, with their outdated ids.
    outdated: BTreeMap<Arc<str>, TopicId>,
    /// Addresses that have reported an outdated id.
    avoided: BTreeSet<ServerAddress>,
    /// Answers since the last rotation.
    answers: u32,
    /// The broker of the last rotation, whether or not it answered.
    rotated_to: Option<i32>,
}

impl Addresses {
    pub(super) fn new(servers: Vec<ServerAddress>) -> Self {
        Self {
            servers,
            first: None,
            outdated: BTreeMap::new(),
            avoided: BTreeSet::new(),
            answers: 0,
            rotated_to: None,
        }
    }

    /// Lists `first`, the other `bootstrap.servers`, then the discovered brokers. Addresses that reported an outdated
    /// id come last. While a removal is unconfirmed, brokers that can confirm it come first.
    pub(super) fn in_turn(&self, known: Option<&Picture>, missing: Option<&Missing>) -> Vec<ServerAddress> {
        let mut all: Vec<_> = self.first.iter().chain(&self.servers).cloned().collect();
        if let Some(picture) = known {
            all.extend(picture.brokers.iter().map(|broker| ServerAddress::new(&broker.host, broker.port)));
        }
        let mut seen = BTreeSet::new();
        all.retain(|address| seen.insert(address.clone()));
        let is_another = |address: &ServerAddress| {
            missing.is_none_or(|it| {
                known.and_then(|known| known.broker_at(address)).is_some_and(|id| !it.by.contains(&id))
            })
        };
        all.sort_by_key(|address| (self.avoided.contains(address), !is_another(address)));
        all
    }

    /// Records an accepted response from `address`. Returns whether to keep polling that address.
    pub(super) fn answered(&mut self, address: ServerAddress, picture: &Picture) -> bool {
        let is_outdated = self.outdated.iter().any(|(topic, id)| picture.id_of(topic) == Some(*id));
        if is_outdated {
            self.avoid(address, picture);
        } else {
            (self.outdated, self.avoided) = (BTreeMap::new(), BTreeSet::new());
            self.first = Some(address);
            self.answers = self.answers.saturating_add(1);
        }
        !is_outdated
    }

    /// Moves on to the next broker if this one has had its turn, or if its answer did not explain a failure.
    pub(super) fn rotate(&mut self, picture: &Picture, did_not_help: bool) {
        let is_due = did_not_help || self.answers >= ANSWERS_PER_BROKER;
        let Some(first) = self.first.as_ref().filter(|_| is_due && picture.brokers.len() > 1) else { return };
        let asked = picture.broker_at(first);
        let others = picture.brokers.iter().filter(|broker| Some(broker.id) != asked);
        if let Some(next) = others.min_by_key(|broker| (Some(broker.id) <= self.rotated_to, broker.id)) {
            self.first = Some(ServerAddress::new(&next.host, next.port));
            (self.answers, self.rotated_to) = (0, Some(next.id));
        }
    }

    /// Whether `address` is the one that polls try first.
    pub(super) fn is_first(&self, address: &ServerAddress) -> bool {
        self.first.as_ref() == Some(address)
    }

    /// Whether no answer has been accepted since the last rotation, which may have led to a stale broker.
    pub(super) fn has_just_rotated(&self) -> bool {
        self.answers == 0 && self.outdated.is_empty()
    }

    /// Marks a topic id as outdated, and avoids the broker that reported it.
    pub(super) fn mark_outdated(&mut self, topic: Arc<str>, id: TopicId, known: Option<&Picture>) {
        let first = self.first.take_if(|_| known.is_some_and(|known| known.id_of(&topic) == Some(id)));
        self.outdated.insert(topic, id);
        if let Some((first, known)) = first.zip(known) {
            self.avoid(first, known);
        }
    }

    fn avoid(&mut self, address: ServerAddress, known: &Picture) {
        self.avoided.insert(address);
        self.first = None;
        if self.in_turn(Some(known), None).iter().all(|address| self.avoided.contains(address)) {
            // every broker reports the outdated id: start over
            self.avoided.clear();
        }
    }
}

/// An unconfirmed removal of topics or partitions.
pub(super) struct Missing {
    since: Instant,
    /// The brokers that have reported the removal, by id because one broker can have several addresses.
    by: BTreeSet<i32>,
}

impl Missing {
    pub(super) fn since(now: Instant) -> Self {
        Self { since: now, by: BTreeSet::new() }
    }

    /// Records another report, with the broker's id if known. Returns whether the removal is now confirmed.
    pub(super) fn confirm(&mut self, broker: Option<i32>, now: Instant) -> bool {
        self.by.extend(broker);
        self.by.len() > 1 || now.saturating_duration_since(self.since) >= CONFIRM_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::brokers::BrokerAddress;
    use crate::services::topic_metadata::KnownTopic;

    fn address(host: &str) -> ServerAddress {
        ServerAddress::new(host, 9092)
    }

    /// Brokers 0 to 2; 0 is reached by its bootstrap name as well.
    fn picture() -> Picture {
        let brokers =
            (0..3).map(|id| BrokerAddress { id, host: format!("broker-{id}"), port: 9092 }).collect();
        let topic = KnownTopic { id: Some(TopicId([1; 16])), ..KnownTopic::default() };
        Picture { brokers, topics: [(Arc::from("a"), topic)].into(), ..Picture::default() }
    }

    fn hosts(addresses: &Addresses, missing: Option<&Missing>) -> Vec<String> {
        addresses.in_turn(Some(&picture()), missing).into_iter().map(|address| address.host).collect()
    }

    #[test]
    fn two_names_of_one_broker_are_not_two_brokers() {
        let (picture, now) = (picture(), Instant::now());
        let mut missing = Missing::since(now);
        for host in ["bootstrap", "broker-0", "bootstrap", "broker-0"] {
            let told_by = picture.broker_at(&address(host));
            assert!(!missing.confirm(told_by, now + CONFIRM_AFTER / 2), "{host}");
        }
        let mut addresses = Addresses::new(vec![address("bootstrap")]);
        assert!(addresses.answered(address("bootstrap"), &picture));
        assert_eq!(hosts(&addresses, Some(&missing)), ["broker-1", "broker-2", "bootstrap", "broker-0"]);
        assert_eq!(hosts(&addresses, None), ["bootstrap", "broker-0", "broker-1", "broker-2"]);
        assert!(missing.confirm(picture.broker_at(&address("broker-1")), now));
        // nobody else answers
        let mut missing = Missing::since(now);
        assert!(!missing.confirm(None, now) && missing.confirm(None, now + CONFIRM_AFTER));
    }

    #[test]
    fn brokers_with_an_outdated_id_come_last_until_a_new_id_is_seen() {
        let (old, outdated) = (picture(), TopicId([1; 16]));
        let mut new = picture();
        new.topics.values_mut().for_each(|topic| topic.id = Some(TopicId([2; 16])));
        let mut addresses = Addresses::new(vec![address("bootstrap")]);
        addresses.answered(address("bootstrap"), &old);
        addresses.mark_outdated("a".into(), outdated, Some(&old));
        assert_eq!(hosts(&addresses, None), ["broker-0", "broker-1", "broker-2", "bootstrap"]);
        assert!(!addresses.answered(address("broker-0"), &old));
        assert_eq!(hosts(&addresses, None)[0], "broker-1");
        assert!(addresses.answered(address("broker-1"), &new));
        assert_eq!(hosts(&addresses, None)[..2], ["broker-1", "bootstrap"]);
        // all of them tell the same
        for host in ["bootstrap", "broker-0", "broker-1", "broker-2"] {
            addresses.mark_outdated("a".into(), outdated, Some(&old));
            assert!(!addresses.answered(address(host), &old));
        }
        assert_eq!(hosts(&addresses, None).len(), 4);
    }
}
