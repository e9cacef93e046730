//! Chooses the coordination, and applies the properties whose meaning depends on it.
//!
//! Properties arrive in any order, so the builder first reads each one as ZooKeeper coordination does, and keeps its
//! text. If brokers turn out to coordinate the group, the affected keys are read again.

pub(super) mod keys;

use std::time::Duration;

use self::keys::*;
use super::property::{Known, parse_default};
use super::{
    AssignmentStrategy, Assignor, BOOTSTRAP_SERVERS, ConfigError, ConsumerConfig, ConsumerConfigBuilder,
    Coordination, GroupProtocol, IsolationLevel, OffsetReset, OffsetsStorage, PropertyNotice,
    explained_reference, nearest,
};
use crate::input::excerpt;
use crate::zk::connect_string::ConnectString;

/// The value of `zookeeper_connect` without ZooKeeper. Names under `.invalid` never resolve.
const NO_ZOOKEEPER: &str = "zookeeper.invalid";
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(45);

impl ConsumerConfig {
    /// The ZooKeeper ensemble of the group, or `None` if its coordination does not use one.
    pub fn zookeeper(&self) -> Option<&ConnectString> {
        self.coordination.uses_zookeeper().then_some(&self.zookeeper_connect)
    }

    /// Whether a member with this configuration joins a group.
    #[doc(hidden)]
    pub fn has_group(&self) -> bool {
        self.coordination != Coordination::None
    }

    /// Whether a client without a group reads its first brokers from `zookeeper.connect`, because it has no `bootstrap.servers`.
    #[doc(hidden)]
    pub fn finds_brokers_in_zookeeper(&self) -> bool {
        !self.has_group()
            && self.bootstrap_servers.is_empty()
            && self.zookeeper_connect != parse_default(NO_ZOOKEEPER)
    }

    /// What the application expects of its share group's start and isolation level, as far as it has set them.
    pub(crate) fn expectations(&self) -> (Option<OffsetReset>, Option<IsolationLevel>) {
        let (has_reset, has_level) = self.has_expectations;
        (
            Some(self.auto_offset_reset).filter(|it| has_reset || *it != OffsetReset::Largest),
            Some(self.isolation_level).filter(|it| has_level || *it != IsolationLevel::ReadUncommitted),
        )
    }

    /// The same brokers, security and fetch settings, for a member without a group.
    #[doc(hidden)]
    pub fn without_group(self) -> Self {
        Self {
            coordination: Coordination::None,
            group_id: String::new(),
            offsets_storage: OffsetsStorage::Kafka,
            dual_commit_enabled: false,
            auto_commit_enable: true,
            exactly_once: false,
            ..self
        }
    }

    /// What a member offers after its group has refused the default assignor; empty if a strategy is set. The default
    /// stays on the list, so that the group can select it once its other clients have left.
    #[doc(hidden)]
    pub fn fallback_assignors(&self) -> &'static [Assignor] {
        match self.has_default_assignors && self.assignors == [Assignor::CooperativeSticky] {
            true => &[Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky],
            false => &[],
        }
    }

    /// Selects the range assignor, which gives a member the same partition numbers of each topic. The error names the
    /// setting that rules it out.
    #[doc(hidden)]
    pub fn assign_by_range(&mut self) -> Result<(), &'static str> {
        match (self.coordination, self.group_protocol) {
            (Coordination::Bridge, _) => Err(
                "a bridge assigns by cooperative-sticky, which separates them; stop all members to move the group, and \
                 set troupe.coordination to zookeeper or kafka",
            ),
            (Coordination::Zookeeper, _)
                if self.partition_assignment_strategy != AssignmentStrategy::Range =>
            {
                Err("roundrobin separates them; set partition.assignment.strategy=range on all members")
            }
            (Coordination::Kafka, GroupProtocol::Consumer) => {
                let assignor = self.group_remote_assignor.get_or_insert_with(|| Assignor::Range.to_string());
                let why = "only the range assignor keeps them together; remove group.remote.assignor";
                if assignor == Assignor::Range.protocol_name() { Ok(()) } else { Err(why) }
            }
            (Coordination::Kafka, _) => {
                // with the whole fallback, a group that does not offer range yet accepts the member
                if let fallback @ [_, ..] = self.fallback_assignors() {
                    self.assignors = fallback.to_vec();
                }
                let why = "only the range assignor keeps them together; remove partition.assignment.strategy, or \
                           list range first";
                if self.assignors.first() == Some(&Assignor::Range) { Ok(()) } else { Err(why) }
            }
            _ => Ok(()),
        }
    }
}

impl ConsumerConfigBuilder {
    /// Sets the assignors that a member offers to a broker group, in order of preference.
    ///
    /// Property `partition.assignment.strategy`, default with [`Coordination::Kafka`]: `cooperative-sticky`, with a
    /// fallback to `range` and `roundrobin` if the group refuses that.
    pub fn assignors(self, assignors: impl IntoIterator<Item = Assignor>) -> Self {
        let names: Vec<_> = assignors.into_iter().map(Assignor::protocol_name).collect();
        self.property(STRATEGY, &names.join(","))
    }

    /// Sets the coordination and what follows from it. Returns the applied aliases, each with its property.
    pub(super) fn coordinate(&mut self) -> Vec<(&'static str, &'static str)> {
        let coordination = self.coordination.unwrap_or_else(|| self.infer());
        self.require_addresses();
        self.coordination = Some(coordination);
        self.assignors = vec![Assignor::CooperativeSticky];
        match coordination {
            Coordination::Zookeeper => self.by_zookeeper(),
            Coordination::Bridge => self.by_both(),
            Coordination::Kafka => {
                self.by_brokers();
                return self.apply_java_keys();
            }
            Coordination::None => {
                let applied = self.apply_java_keys();
                self.by_nobody();
                return applied;
            }
            Coordination::Share => {
                let applied = self.apply_java_keys();
                self.by_locks();
                return applied;
            }
        }
        Vec::new()
    }

    /// Whether the settings name ZooKeeper and do not rule it out.
    pub(super) fn may_use_zookeeper(&self) -> bool {
        self.given.contains_key(ZOOKEEPER_CONNECT)
            && (self.coordination.is_none_or(Coordination::uses_zookeeper)
                || self.finds_brokers_in_zookeeper())
    }

    /// Whether the settings name ZooKeeper, and no broker.
    pub(super) fn has_only_zookeeper(&self) -> bool {
        self.given.contains_key(ZOOKEEPER_CONNECT)
            && !self.has_brokers()
            && !self.given.contains_key(BROKER_LIST)
    }

    fn finds_brokers_in_zookeeper(&self) -> bool {
        self.coordination == Some(Coordination::None) && self.has_only_zookeeper()
    }

    /// Applies librdkafka's name for `bootstrap.servers`, before the brokers decide the coordination. Beside
    /// `zookeeper.connect`, that key belongs to the old producer. Returns the alias and its property if it applies.
    pub(super) fn apply_broker_list(&mut self) -> Option<(&'static str, &'static str)> {
        if self.may_use_zookeeper() || self.given.contains_key(BOOTSTRAP_SERVERS) {
            return None;
        }
        let list = self.given.remove(BROKER_LIST)??;
        self.forget(BROKER_LIST);
        *self = std::mem::take(self).property(BOOTSTRAP_SERVERS, list.expose());
        Some((BROKER_LIST, BOOTSTRAP_SERVERS))
    }

    /// Whether brokers are named, even by an invalid value.
    pub(super) fn has_brokers(&self) -> bool {
        let is_given = self.given.contains_key(BOOTSTRAP_SERVERS);
        self.bootstrap_servers.as_ref().map_or(is_given, |servers| !servers.is_empty())
    }

    fn infer(&mut self) -> Coordination {
        if self.given.contains_key(ZOOKEEPER_CONNECT) || !self.has_brokers() {
            return Coordination::Zookeeper;
        }
        // a lost or misspelled line must not start a second group that reads the same topics
        let typed = self.security.has_typed_zookeeper().then_some("zookeeper_security");
        let Some(key) = self.given.keys().map(String::as_str).find(|key| is_for_zookeeper(key)).or(typed)
        else {
            return Coordination::Kafka;
        };
        let key = excerpt(key, 100);
        let why = format!("required because {key} is set; for a broker group, set {COORDINATION}=kafka");
        self.record(ZOOKEEPER_CONNECT, Err(why));
        Coordination::Zookeeper
    }

    /// Checks that an explicit coordination has the addresses that it needs.
    fn require_addresses(&mut self) {
        let Some(coordination) = self.coordination else { return };
        let why = format!("required with {COORDINATION}={coordination}");
        if coordination.uses_zookeeper() && !self.given.contains_key(ZOOKEEPER_CONNECT) {
            self.record(ZOOKEEPER_CONNECT, Err(why.clone()));
        }
        if coordination != Coordination::Zookeeper
            && !self.has_brokers()
            && !self.finds_brokers_in_zookeeper()
        {
            self.record(BOOTSTRAP_SERVERS, Err(why));
        }
    }

    fn by_zookeeper(&mut self) {
        for key in MEMBERSHIP {
            // a value given as text already has its notice
            if matches!(self.given.get(*key), Some(None)) {
                self.ignore(key, "ZooKeeper coordinates this group; see troupe.coordination");
            }
        }
    }

    fn by_both(&mut self) {
        self.apply_membership();
        let later =
            |what| Err(format!("a bridge cannot use {what}; set it together with {COORDINATION}=kafka"));
        if self.group_protocol == Some(GroupProtocol::Consumer) {
            self.record(PROTOCOL, later("the consumer protocol"));
        }
        if matches!(self.group_instance_id, Some(Some(_))) {
            self.record(INSTANCE_ID, later("static membership"));
        }
        let about = "a bridge commits to both ZooKeeper and Kafka";
        if self.offsets_storage.replace(OffsetsStorage::Kafka) == Some(OffsetsStorage::Zookeeper) {
            self.ignore(STORAGE, about);
        }
        if self.dual_commit_enabled.replace(true) == Some(false) {
            self.ignore(DUAL_COMMIT, about);
        }
    }

    fn by_brokers(&mut self) {
        self.apply_membership();
        self.apply_assignors();
        let conflict = "a broker group commits only to Kafka; remove this property, or set \
                        zookeeper.connect and leave troupe.coordination unset";
        if self.offsets_storage.replace(OffsetsStorage::Kafka) == Some(OffsetsStorage::Zookeeper) {
            self.record(STORAGE, Err(conflict.into()));
        }
        if self.dual_commit_enabled.replace(false) == Some(true) {
            self.record(DUAL_COMMIT, Err(conflict.into()));
        }
        self.omit_zookeeper("troupe.coordination=kafka does not use ZooKeeper");
    }

    fn by_nobody(&mut self) {
        for key in MEMBERSHIP.iter().chain(OF_GROUPS) {
            self.ignore(key, "troupe.coordination=none joins no group and stores no offsets");
        }
        self.group_id = Some(String::new());
        self.client_id.get_or_insert_with(|| CLIENT_WITHOUT_GROUP.to_owned());
        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(false);
        // a restarted actor resumes at the position that was committed to memory
        self.auto_commit_enable = Some(true);

        if self.finds_brokers_in_zookeeper() {
            self.auto_commit_interval.get_or_insert(Duration::from_secs(5));
        } else {
            self.omit_zookeeper("troupe.coordination=none does not use ZooKeeper");
        }
    }

    fn by_locks(&mut self) {
        for key in MEMBERSHIP {
            self.ignore(key, "the brokers set the protocol and the timeouts of a share group");
        }
        for key in OF_POSITIONS {
            self.ignore(key, "a member of a share group owns no partitions and commits no offsets");
        }
        self.has_expectations = (self.auto_offset_reset.is_some(), self.isolation_level.is_some());
        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(false);
        self.omit_zookeeper("troupe.coordination=share does not use ZooKeeper");
    }

    fn omit_zookeeper(&mut self, about: &'static str) {
        self.auto_commit_interval.get_or_insert(Duration::from_secs(5));
        let keys = super::properties().map(|property| property.key);
        for key in keys.filter(|key| key.starts_with("zookeeper.") || *key == "troupe.roundrobin.peers") {
            self.ignore(key, about);
        }
        if self.metadata_max_age.is_none() {
            self.filter_max_age.get_or_insert(Duration::from_secs(300));
        }
        self.zookeeper_connect = Some(parse_default(NO_ZOOKEEPER));
        self.zookeeper_session_timeout = None;
        self.zookeeper_connection_timeout = None;
        self.zookeeper_sync_time = None;
    }

    fn apply_membership(&mut self) {
        MEMBERSHIP.iter().for_each(|key| self.apply(key, key));
        if self.group_protocol == Some(GroupProtocol::Consumer) {
            self.heartbeat_interval = None;
            self.ignore(HEARTBEAT_INTERVAL, "with group.protocol=consumer, brokers set the interval");
        } else {
            self.group_remote_assignor = None;
            self.ignore(REMOTE_ASSIGNOR, "brokers assign partitions only with group.protocol=consumer");
        }
        // The lease needs these bounds. The Java consumer accepts values outside them, so they are no errors.
        let session = self.session_timeout.flatten().unwrap_or(DEFAULT_SESSION_TIMEOUT);
        let longest = (session / 3).max(Duration::from_millis(1));
        self.heartbeat_interval =
            Some(self.heartbeat_interval.unwrap_or(Duration::from_secs(3)).min(longest));
        self.max_poll_interval =
            Some(self.max_poll_interval.unwrap_or(Duration::from_secs(300)).max(session));
    }

    fn apply_assignors(&mut self) {
        if self.group_protocol == Some(GroupProtocol::Consumer) {
            return self.ignore(STRATEGY, "with group.protocol=consumer, use group.remote.assignor");
        }
        self.has_default_assignors = !self.given.contains_key(STRATEGY);
        if let Some(strategy) = self.partition_assignment_strategy {
            self.assignors = vec![strategy.into()];
            self.record(STRATEGY, Ok(()));
        }
        self.reread(STRATEGY, |builder, text| {
            Assignor::parse_list(text).map(|list| builder.assignors = list)
        });
    }

    /// Applies the aliases, and explains the other keys of current Kafka clients.
    fn apply_java_keys(&mut self) -> Vec<(&'static str, &'static str)> {
        ignored().for_each(|(key, about)| self.ignore(key, about));
        self.java_auto_commit = None;
        let mut applied = Vec::new();
        for &(key, property) in ALIASES {
            match (self.given.contains_key(key), self.given.contains_key(property)) {
                (false, _) => {}
                (true, true) => {
                    self.forget(key);
                    self.notices.push(PropertyNotice::Overridden { key, by: property });
                }
                (true, false) => {
                    self.apply(key, property);
                    applied.push((key, property));
                }
            }
        }
        // as in Java, the limit of a response also bounds each of its partitions
        if let Some(response @ 1..) = lookup(&applied, FETCH_MAX_BYTES).and(self.fetch_response_max_bytes) {
            self.fetch_message_max_bytes =
                Some(self.fetch_message_max_bytes.unwrap_or(1 << 20).min(response));
        }
        applied
    }

    /// Sets `property` to the text that was given for `key`, if any.
    pub(super) fn apply(&mut self, key: &str, property: &str) {
        if let Some(property) = Known::in_table(property) {
            self.reread(key, property.set);
        }
    }

    /// Parses the text of `key` with `set`, whose outcome replaces the key's notices and errors.
    pub(super) fn reread(&mut self, key: &str, set: fn(&mut Self, &str) -> Result<(), String>) {
        self.notices.retain(|notice| notice.key() != key);
        let Some(Some(given)) = self.given.get(key).cloned() else { return };
        let given = given.expose();
        let outcome = self
            .providers
            .resolve(given)
            .and_then(|value| set(self, value.trim()).map_err(|why| explained_reference(given, &value, why)));
        self.record(key, outcome);
    }

    /// Reports that `key`, if it was given, has no effect.
    fn ignore(&mut self, key: &'static str, about: &'static str) {
        if self.given.contains_key(key) {
            self.forget(key);
            self.notices.push(PropertyNotice::NotActedOn { key, about });
        }
    }

    /// Removes the notices and errors of `key`.
    pub(super) fn forget(&mut self, key: &str) {
        self.notices.retain(|notice| notice.key() != key);
        self.record(key, Ok(()));
    }
}

/// Whether a key, in any spelling, suggests that the group is in ZooKeeper.
pub(super) fn is_for_zookeeper(key: &str) -> bool {
    let spelled = nearest::spelled(key);
    spelled.split('.').any(|word| matches!(word, "zookeeper" | "zk"))
        || nearest(key, [ZOOKEEPER_CONNECT].into_iter()).is_some()
}

/// Makes errors name the alias that the user wrote instead of the property that it set.
pub(super) fn name_aliases(problems: &mut [ConfigError], applied: &[(&str, &str)]) {
    for problem in problems {
        let ConfigError::Invalid { property, reason } = problem else { continue };
        for (alias, name) in applied {
            if property == name {
                *property = (*alias).to_owned();
            }
            *reason = reason.replace(name, alias);
        }
    }
}

#[cfg(test)]
mod tests;
