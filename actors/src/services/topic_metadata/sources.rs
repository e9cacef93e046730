//! Chooses the broker for the next poll, and confirms that missing topics or partitions are gone. No I/O.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::time::Instant;

use super::snapshot::MetadataSnapshot;
use crate::clients::brokers::BrokerAddress;

/// How long a single broker must keep omitting a topic or partition to confirm its removal. It may have just
/// started.
pub(super) const CONFIRM_AFTER: Duration = Duration::from_secs(5);

/// After this many answers in a row, the next broker is asked: a broker may have stopped receiving updates.
const ANSWERS_PER_BROKER: u32 = 6;

/// What the polls have shown about the brokers that answered them.
#[derive(Default)]
pub(super) struct Sources {
    /// The address of the last accepted response.
    last_accepted: Option<ServerAddress>,
    /// Responses that were accepted since the last rotation.
    answers: u32,
    /// Topics that the group knows to be recreated, with their outdated ids.
    outdated: OrderedMap<Arc<str>, TopicId>,
    /// Addresses that have reported an outdated id.
    avoided: BTreeSet<ServerAddress>,
}

impl Sources {
    /// Moves the addresses that reported an outdated id to the end. While a removal is unconfirmed, brokers
    /// that can confirm it come first.
    pub(super) fn sort(&mut self, brokers: &mut [BrokerAddress], removal: Option<&UnconfirmedRemoval>) {
        if brokers.iter().all(|broker| self.avoided.contains(&broker.address())) {
            // Every broker has reported the outdated id, so start over, and avoid only the last one.
            self.avoided.retain(|address| Some(address) == self.last_accepted.as_ref());
        }

        // A bootstrap address has a negative id. It may be an alias of a broker that has already reported the
        // removal.
        let cannot_confirm = |id| removal.is_some_and(|removal| id < 0 || removal.reported_by.contains(&id));
        brokers.shared_sort_by_key(|broker| {
            (self.avoided.contains(&broker.address()), cannot_confirm(broker.id))
        });
    }

    /// Records an accepted response. Returns whether the next poll should go to another broker, because this
    /// one has had its turn or because its response `did_not_help` to explain a failure.
    pub(super) fn answered(
        &mut self,
        address: ServerAddress,
        snapshot: &MetadataSnapshot,
        did_not_help: bool,
    ) -> bool {
        if self.outdated.iter().any(|(topic, id)| snapshot.id_of(topic) == Some(*id)) {
            self.avoided.insert(address.clone());
        } else {
            self.outdated.clear();
            self.avoided.clear();
        }

        self.last_accepted = Some(address);
        self.answers = if did_not_help { 0 } else { (self.answers + 1) % ANSWERS_PER_BROKER };
        self.answers == 0
    }

    /// Whether the last accepted response came from `address`.
    pub(super) fn is_last_accepted(&self, address: &ServerAddress) -> bool {
        self.last_accepted.as_ref() == Some(address)
    }

    /// Whether a new topic id from `address` needs confirmation: that broker may be stale, and no new id is
    /// expected.
    pub(super) fn doubts(&self, address: &ServerAddress) -> bool {
        !self.is_last_accepted(address) && self.outdated.is_empty()
    }

    /// Marks a topic id as outdated, and avoids the broker that reported it.
    pub(super) fn mark_outdated(&mut self, topic: Arc<str>, id: TopicId, known: Option<&MetadataSnapshot>) {
        if known.is_some_and(|known| known.id_of(&topic) == Some(id)) {
            self.avoided.extend(self.last_accepted.clone());
        }

        self.outdated.insert(topic, id);
    }

    /// Undoes [`mark_outdated`](Self::mark_outdated).
    pub(super) fn mark_confirmed(&mut self, topic: &str, id: TopicId) {
        self.outdated.retain(|name, outdated| **name != *topic || *outdated != id);
    }
}

/// An unconfirmed removal of topics or partitions.
pub(super) struct UnconfirmedRemoval {
    since: Instant,
    /// The brokers that have reported the removal, by id because one broker can have several addresses.
    reported_by: BTreeSet<i32>,
}

impl UnconfirmedRemoval {
    pub(super) fn since(now: Instant) -> Self {
        Self { since: now, reported_by: BTreeSet::new() }
    }

    /// Records another report, with the broker's id if known. Returns whether the removal is now confirmed.
    pub(super) fn confirm(&mut self, broker: Option<i32>, now: Instant) -> bool {
        self.reported_by.extend(broker);
        self.reported_by.len() > 1 || now.saturating_duration_since(self.since) >= CONFIRM_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::topic_metadata::KnownTopic;

    fn address(host: &str) -> ServerAddress {
        ServerAddress::new(host, 9092)
    }

    /// Brokers 0 to 2; 0 is reached by its bootstrap name as well.
    fn snapshot(id: u8) -> MetadataSnapshot {
        let brokers =
            (0..3).map(|id| BrokerAddress { id, host: format!("broker-{id}"), port: 9092 }).collect();
        let topic = KnownTopic { id: Some(TopicId([id; 16])), ..KnownTopic::default() };
        MetadataSnapshot { brokers, topics: [(Arc::from("a"), topic)].into(), ..MetadataSnapshot::default() }
    }

    fn hosts(sources: &mut Sources, removal: Option<&UnconfirmedRemoval>) -> Vec<String> {
        let mut brokers = [BrokerAddress::seeds(&[address("bootstrap")]), snapshot(1).brokers].concat();
        sources.sort(&mut brokers, removal);
        brokers.into_iter().map(|broker| broker.host).collect()
    }

    #[test]
    fn two_names_of_one_broker_are_not_two_brokers() {
        let (snapshot, now) = (snapshot(1), Instant::now());
        let mut removal = UnconfirmedRemoval::since(now);
        for host in ["bootstrap", "broker-0", "bootstrap", "broker-0"] {
            let told_by = snapshot.broker_at(&address(host));
            assert!(!removal.confirm(told_by, now + CONFIRM_AFTER / 2), "{host}");
        }
        let mut sources = Sources::default();
        assert_eq!(hosts(&mut sources, Some(&removal)), ["broker-1", "broker-2", "bootstrap", "broker-0"]);
        assert_eq!(hosts(&mut sources, None), ["bootstrap", "broker-0", "broker-1", "broker-2"]);
        assert!(removal.confirm(snapshot.broker_at(&address("broker-1")), now));
        // nobody else answers
        let mut removal = UnconfirmedRemoval::since(now);
        assert!(!removal.confirm(None, now) && removal.confirm(None, now + CONFIRM_AFTER));
    }

    #[test]
    fn brokers_with_an_outdated_id_come_last_until_a_new_id_is_seen() {
        let (old, outdated, mut sources) = (snapshot(1), TopicId([1; 16]), Sources::default());
        sources.answered(address("bootstrap"), &old, false);
        sources.mark_outdated("a".into(), outdated, Some(&old));
        assert_eq!(hosts(&mut sources, None), ["broker-0", "broker-1", "broker-2", "bootstrap"]);
        sources.answered(address("broker-0"), &old, false);
        assert_eq!(hosts(&mut sources, None)[0], "broker-1");
        sources.answered(address("broker-1"), &snapshot(2), false);
        assert_eq!(hosts(&mut sources, None)[0], "bootstrap");
        // all of them report the outdated id
        sources.mark_outdated("a".into(), outdated, None);
        for host in ["broker-0", "broker-1", "broker-2", "bootstrap"] {
            sources.answered(address(host), &old, false);
        }
        assert_eq!(hosts(&mut sources, None), ["broker-0", "broker-1", "broker-2", "bootstrap"]);
    }
}
