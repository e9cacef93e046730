//! Chooses the coordination, and applies the properties whose meaning depends on it.
//!
//! Properties arrive in any order, so the builder first reads each one as ZooKeeper coordination does, and
//! keeps its text. If brokers turn out to coordinate the group, the affected keys are read again.

pub(super) mod keys;

use std::time::Duration;

use self::keys::*;
use super::property::{AUTO_COMMIT, Known, parse_default};
use super::{
    AssignmentStrategy, Assignor, BOOTSTRAP_SERVERS, ConfigError, ConsumerConfig, ConsumerConfigBuilder,
    Coordination, GroupProtocol, IsolationLevel, OffsetReset, OffsetsStorage, PropertyNotice,
    explained_reference, nearest,
};
use crate::input::excerpt;
use crate::zk::connect_string::ConnectString;

/// The value of `zookeeper_connect` without ZooKeeper. Names under `.invalid` never resolve.
const NO_ZOOKEEPER: &str = "zookeeper.invalid";
/// The approximate number of bytes to which an error shortens a key that the user wrote.
const MAX_KEY_BYTES: usize = 100;

// These four repeat defaults of the property table. This module limits some values by others, and runs before
// the table's defaults are filled in.
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(45);
const DEFAULT_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const DEFAULT_MAX_POLL_INTERVAL: Duration = Duration::from_secs(300);
const DEFAULT_FETCH_MESSAGE_MAX_BYTES: u32 = 1 << 20;

/// The default of `auto.commit.interval.ms` without a ZooKeeper group, which is the Java consumer's.
const JAVA_AUTO_COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// The default of `troupe.filter.max.age.ms` without ZooKeeper, unless `metadata.max.age.ms` is set.
const DEFAULT_FILTER_MAX_AGE: Duration = Duration::from_secs(300);

/// A key that the user wrote, and the property that it has set.
pub(super) struct AppliedAlias {
    pub key: &'static str,
    pub property: &'static str,
}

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

    /// Whether a member with this configuration joins a consumer group by KIP-848.
    #[doc(hidden)]
    pub fn uses_consumer_protocol(&self) -> bool {
        self.coordination == Coordination::Kafka && self.group_protocol == GroupProtocol::Consumer
    }

    /// Whether a client without a group reads its first brokers from `zookeeper.connect`, because it has no
    /// `bootstrap.servers`.
    #[doc(hidden)]
    pub fn finds_brokers_in_zookeeper(&self) -> bool {
        !self.has_group()
            && self.bootstrap_servers.is_empty()
            && self.zookeeper_connect != parse_default(NO_ZOOKEEPER)
    }

    /// `auto.offset.reset`, if the application has set it.
    #[doc(hidden)]
    pub fn chosen_offset_reset(&self) -> Option<OffsetReset> {
        // The fields are public, so a value other than the default may have been set after the build.
        let is_default = self.auto_offset_reset == default_offset_reset(self.coordination);
        (self.has_offset_reset || !is_default).then_some(self.auto_offset_reset)
    }

    /// `isolation.level`, if the application has set it.
    #[doc(hidden)]
    pub fn chosen_isolation_level(&self) -> Option<IsolationLevel> {
        let is_default = self.isolation_level == default_isolation_level(self.coordination);
        (self.has_isolation_level || !is_default).then_some(self.isolation_level)
    }

    /// What the application expects of a share group, which has these settings on the brokers.
    pub(crate) fn expectations(&self) -> (Option<OffsetReset>, Option<IsolationLevel>) {
        (self.chosen_offset_reset(), self.chosen_isolation_level())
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

    /// What a member offers after its group has refused the default assignor; empty if a strategy is set. The
    /// default stays on the list, so that the group can select it once its other clients have left.
    #[doc(hidden)]
    pub fn fallback_assignors(&self) -> &'static [Assignor] {
        if self.has_default_assignors && self.assignors == [Assignor::CooperativeSticky] {
            &[Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky]
        } else {
            &[]
        }
    }

    /// Selects the range assignor, which gives a member the same partition numbers of each topic.
    ///
    /// The error names the setting that rules it out. The caller puts the co-partitioned topics before that
    /// text, which calls them "them".
    #[doc(hidden)]
    pub fn assign_by_range(&mut self) -> Result<(), &'static str> {
        match (self.coordination, self.group_protocol) {
            (Coordination::Bridge, _) => Err(
                "a bridge assigns by cooperative-sticky, which separates them; stop all members to move the \
                 group, and set troupe.coordination to zookeeper or kafka",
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
                // The fallback lists range first. Its other assignors let the member join a group whose
                // members do not offer range yet.
                let fallback = self.fallback_assignors();
                if !fallback.is_empty() {
                    self.assignors = fallback.to_vec();
                }

                let why = "only the range assignor keeps them together; remove \
                           partition.assignment.strategy, or list range first";
                if self.assignors.first() == Some(&Assignor::Range) { Ok(()) } else { Err(why) }
            }
            _ => Ok(()),
        }
    }
}

impl ConsumerConfigBuilder {
    /// Sets the assignors that a member offers to a broker group, in order of preference.
    ///
    /// Property `partition.assignment.strategy`, default with [`Coordination::Kafka`]: `cooperative-sticky`,
    /// with a fallback to `range` and `roundrobin` if the group refuses that.
    pub fn assignors(self, assignors: impl IntoIterator<Item = Assignor>) -> Self {
        let names: Vec<_> = assignors.into_iter().map(Assignor::protocol_name).collect();
        self.property(STRATEGY, &names.join(","))
    }

    /// Sets the coordination and what follows from it. Returns the applied aliases, each with its property.
    pub(super) fn coordinate(&mut self) -> Vec<AppliedAlias> {
        let coordination = match self.coordination {
            Some(explicit) => {
                self.require_addresses(explicit);
                explicit
            }
            None => self.infer_coordination(),
        };
        self.coordination = Some(coordination);
        self.assignors = vec![Assignor::CooperativeSticky];

        let mut aliases = Vec::new();
        match coordination {
            Coordination::Zookeeper => self.configure_zookeeper_group(),
            Coordination::Bridge => self.configure_bridge(),
            Coordination::Kafka => {
                self.configure_broker_group();
                aliases = self.apply_java_keys();
            }
            Coordination::None => {
                aliases = self.apply_java_keys();
                self.configure_no_group();
            }
            Coordination::Share => {
                aliases = self.apply_java_keys();
                self.configure_share_group();
            }
        }

        aliases
    }

    /// Whether `zookeeper.connect` is set, and `troupe.coordination` does not rule out its use.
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

    /// Whether the client has no group, and uses ZooKeeper only to find its first brokers.
    fn finds_brokers_in_zookeeper(&self) -> bool {
        self.coordination == Some(Coordination::None) && self.has_only_zookeeper()
    }

    /// Applies `metadata.broker.list`, librdkafka's name for `bootstrap.servers`, and returns the alias if it
    /// applies. Call this before `coordinate`, whose choice depends on whether brokers are named.
    ///
    /// In settings for ZooKeeper, the key is taken for the old producer's and is not applied.
    pub(super) fn apply_broker_list(&mut self) -> Option<AppliedAlias> {
        if self.may_use_zookeeper() || self.given.contains_key(BOOTSTRAP_SERVERS) {
            return None;
        }

        let list = self.given.remove(BROKER_LIST)??;
        self.forget(BROKER_LIST);
        *self = std::mem::take(self).property(BOOTSTRAP_SERVERS, list.expose());

        Some(AppliedAlias { key: BROKER_LIST, property: BOOTSTRAP_SERVERS })
    }

    /// Whether brokers are named, even by an invalid value.
    pub(super) fn has_brokers(&self) -> bool {
        match &self.bootstrap_servers {
            Some(servers) => !servers.is_empty(),
            None => self.given.contains_key(BOOTSTRAP_SERVERS),
        }
    }

    /// Chooses the coordination if `troupe.coordination` is not set.
    ///
    /// Any setting for ZooKeeper without `zookeeper.connect` is an error. Otherwise a lost or misspelled line
    /// would start a second group that reads the same topics.
    fn infer_coordination(&mut self) -> Coordination {
        if self.given.contains_key(ZOOKEEPER_CONNECT) || !self.has_brokers() {
            return Coordination::Zookeeper;
        }

        let zookeeper_key = self.given.keys().map(String::as_str).find(|key| is_for_zookeeper(key));
        let typed_setter = self.security.has_typed_zookeeper().then_some("zookeeper_security");
        let Some(key) = zookeeper_key.or(typed_setter) else { return Coordination::Kafka };

        let key = excerpt(key, MAX_KEY_BYTES);
        let why = format!("required because {key} is set; for a broker group, set {COORDINATION}=kafka");
        self.record(ZOOKEEPER_CONNECT, Err(why));

        Coordination::Zookeeper
    }

    /// Checks that an explicit coordination has the addresses that it needs.
    fn require_addresses(&mut self, coordination: Coordination) {
        let why = format!("required with {COORDINATION}={coordination}");

        if coordination.uses_zookeeper() && !self.given.contains_key(ZOOKEEPER_CONNECT) {
            self.record(ZOOKEEPER_CONNECT, Err(why.clone()));
        }

        let needs_brokers = coordination != Coordination::Zookeeper && !self.finds_brokers_in_zookeeper();
        if needs_brokers && !self.has_brokers() {
            self.record(BOOTSTRAP_SERVERS, Err(why));
        }
    }

    fn configure_zookeeper_group(&mut self) {
        for key in MEMBERSHIP {
            // A value that was given as text needs no warning here: its key is already reported as unknown.
            let is_typed = matches!(self.given.get(*key), Some(None));
            if is_typed {
                self.ignore(key, "ZooKeeper coordinates this group; see troupe.coordination");
            }
        }
    }

    fn configure_bridge(&mut self) {
        self.apply_membership();

        let refusal =
            |what| Err(format!("a bridge cannot use {what}; set it together with {COORDINATION}=kafka"));
        if self.group_protocol == Some(GroupProtocol::Consumer) {
            self.record(PROTOCOL, refusal("the consumer protocol"));
        }
        if matches!(self.group_instance_id, Some(Some(_))) {
            self.record(INSTANCE_ID, refusal("static membership"));
        }

        let about = "a bridge commits to both ZooKeeper and Kafka";
        if self.offsets_storage == Some(OffsetsStorage::Zookeeper) {
            self.ignore(STORAGE, about);
        }
        if self.dual_commit_enabled == Some(false) {
            self.ignore(DUAL_COMMIT, about);
        }

        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(true);
    }

    fn configure_broker_group(&mut self) {
        self.apply_membership();
        self.apply_assignors();

        let conflict = "a broker group commits only to Kafka; remove this property, or set \
                        zookeeper.connect and leave troupe.coordination unset";
        if self.offsets_storage == Some(OffsetsStorage::Zookeeper) {
            self.record(STORAGE, Err(conflict.into()));
        }
        if self.dual_commit_enabled == Some(true) {
            self.record(DUAL_COMMIT, Err(conflict.into()));
        }

        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(false);
        self.omit_zookeeper("troupe.coordination=kafka does not use ZooKeeper");
    }

    fn configure_no_group(&mut self) {
        for key in MEMBERSHIP.iter().chain(IGNORED_WITHOUT_GROUP) {
            self.ignore(key, "troupe.coordination=none joins no group and stores no offsets");
        }

        self.group_id = Some(String::new());
        self.client_id.get_or_insert_with(|| CLIENT_ID_WITHOUT_GROUP.to_owned());
        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(false);
        // A restarted actor resumes at the position that was committed to memory.
        self.auto_commit_enable = Some(true);

        if self.finds_brokers_in_zookeeper() {
            self.auto_commit_interval.get_or_insert(JAVA_AUTO_COMMIT_INTERVAL);
        } else {
            self.omit_zookeeper("troupe.coordination=none does not use ZooKeeper");
        }
    }

    fn configure_share_group(&mut self) {
        for key in MEMBERSHIP {
            self.ignore(key, "the brokers set the protocol and the timeouts of a share group");
        }
        for key in IGNORED_IN_SHARE_GROUP {
            self.ignore(key, "a member of a share group owns no partitions and commits no offsets");
        }

        self.offsets_storage = Some(OffsetsStorage::Kafka);
        self.dual_commit_enabled = Some(false);
        self.omit_zookeeper("troupe.coordination=share does not use ZooKeeper");
    }

    /// Ignores the properties of ZooKeeper for the reason `about`, and applies the defaults without it.
    fn omit_zookeeper(&mut self, about: &'static str) {
        for key in super::properties().map(|property| property.key) {
            if key.starts_with("zookeeper.") || key == "troupe.roundrobin.peers" {
                self.ignore(key, about);
            }
        }

        self.auto_commit_interval.get_or_insert(JAVA_AUTO_COMMIT_INTERVAL);
        if self.metadata_max_age.is_none() {
            self.filter_max_age.get_or_insert(DEFAULT_FILTER_MAX_AGE);
        }

        self.zookeeper_connect = Some(parse_default(NO_ZOOKEEPER));

        // The ignored times are unset, so that they neither fail a check nor become another default.
        self.zookeeper_session_timeout = None;
        self.zookeeper_connection_timeout = None;
        self.zookeeper_sync_time = None;
    }

    /// Reads the keys in [`MEMBERSHIP`], which were treated as unknown until now.
    fn apply_membership(&mut self) {
        for key in MEMBERSHIP {
            self.apply(key, key);
        }

        if self.group_protocol == Some(GroupProtocol::Consumer) {
            self.heartbeat_interval = None;
            self.ignore(HEARTBEAT_INTERVAL, "with group.protocol=consumer, brokers set the interval");
        } else {
            self.group_remote_assignor = None;
            self.ignore(REMOTE_ASSIGNOR, "brokers assign partitions only with group.protocol=consumer");
        }

        // Delivery stops when the coordinator has been silent for two thirds of the session timeout, so a
        // heartbeat is due after at most one third. The Java consumer accepts a longer heartbeat interval,
        // and a `max.poll.interval.ms` below the session timeout, so both are adjusted rather than refused.
        let session = self.session_timeout.flatten().unwrap_or(DEFAULT_SESSION_TIMEOUT);
        let longest_heartbeat = (session / 3).max(Duration::from_millis(1));
        let heartbeat = self.heartbeat_interval.unwrap_or(DEFAULT_HEARTBEAT_INTERVAL);
        self.heartbeat_interval = Some(heartbeat.min(longest_heartbeat));

        let max_poll = self.max_poll_interval.unwrap_or(DEFAULT_MAX_POLL_INTERVAL);
        self.max_poll_interval = Some(max_poll.max(session));
    }

    /// Reads `partition.assignment.strategy` again, as the list that a broker group takes.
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
            builder.assignors = Assignor::parse_list(text)?;
            Ok(())
        });
    }

    /// Applies the aliases, and explains the other keys of current Kafka clients.
    fn apply_java_keys(&mut self) -> Vec<AppliedAlias> {
        for (key, about) in ignored() {
            self.ignore(key, about);
        }

        // `enable.auto.commit` is applied below, as one of the aliases.
        self.refuse_contradicted_auto_commit();
        self.java_auto_commit = None;

        let mut applied = Vec::new();
        for &(key, property) in ALIASES {
            if !self.given.contains_key(key) {
                continue;
            }

            if self.given.contains_key(property) {
                self.forget(key);
                self.notices.push(PropertyNotice::Overridden { key, by: property });
            } else {
                self.apply(key, property);
                applied.push(AppliedAlias { key, property });
            }
        }

        // As in Java, `fetch.max.bytes` limits not only a response but also each of its partitions.
        if applied.iter().any(|alias| alias.key == FETCH_MAX_BYTES)
            && let Some(response_bytes @ 1..) = self.fetch_response_max_bytes
        {
            let partition_bytes = self.fetch_message_max_bytes.unwrap_or(DEFAULT_FETCH_MESSAGE_MAX_BYTES);
            self.fetch_message_max_bytes = Some(partition_bytes.min(response_bytes));
        }

        // As in librdkafka, the unit is 1,000 bytes, and one partition's fetch may exceed the limit.
        if applied.iter().any(|alias| alias.key == QUEUED_KBYTES)
            && let Some(kbytes @ 1..) = self.queued_max_bytes
        {
            let bytes = kbytes.saturating_mul(1000).min(i32::MAX as u32);
            let partition_bytes = self.fetch_message_max_bytes.unwrap_or(DEFAULT_FETCH_MESSAGE_MAX_BYTES);
            self.queued_max_bytes = Some(bytes.max(partition_bytes));
        }

        applied
    }

    /// Refuses the text `auto.commit.enable=true` beside `enable.auto.commit=false`. Java and librdkafka obey
    /// the latter, so the program may rely on it, and automatic commits could pass records that it has not
    /// stored yet.
    fn refuse_contradicted_auto_commit(&mut self) {
        let is_turned_on = self.auto_commit_enable == Some(true) && self.text_of(AUTO_COMMIT).is_some();

        if is_turned_on && self.java_auto_commit == Some(Ok(false)) {
            let why = "conflicts with enable.auto.commit=false, which Java and librdkafka obey; remove one \
                       of them";
            self.record(AUTO_COMMIT, Err(why.to_owned()));
        }
    }

    /// Sets `property` to the text that was given for `key`, if any. `key` is the property or an alias of it.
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

        let outcome = match self.providers.resolve(given) {
            Ok(value) => set(self, value.trim()).map_err(|why| explained_reference(given, &value, why)),
            Err(why) => Err(why),
        };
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

/// The default of `auto.offset.reset`.
///
/// A group skips no record that exists. A member without a group has no offsets, and would repeat its topics
/// at each start. A share group has the setting on the brokers, and this is their default.
pub(super) fn default_offset_reset(coordination: Coordination) -> OffsetReset {
    match coordination {
        Coordination::Zookeeper | Coordination::Bridge | Coordination::Kafka => OffsetReset::Smallest,
        Coordination::None | Coordination::Share => OffsetReset::Largest,
    }
}

/// The default of `isolation.level`. A share group has the setting on the brokers, and this is their default.
pub(super) fn default_isolation_level(coordination: Coordination) -> IsolationLevel {
    match coordination {
        Coordination::Share => IsolationLevel::ReadUncommitted,
        _ => IsolationLevel::ReadCommitted,
    }
}

/// Whether a key, in any spelling, suggests that the group is in ZooKeeper.
pub(super) fn is_for_zookeeper(key: &str) -> bool {
    let normalised = nearest::normalised(key);
    normalised.split('.').any(|word| matches!(word, "zookeeper" | "zk"))
        || nearest(key, [ZOOKEEPER_CONNECT].into_iter()).is_some()
}

/// Makes errors name the alias that the user wrote instead of the property that it set.
pub(super) fn name_aliases(problems: &mut [ConfigError], applied: &[AppliedAlias]) {
    for problem in problems {
        let ConfigError::Invalid { property, reason } = problem else { continue };

        for alias in applied {
            if property == alias.property {
                *property = alias.key.to_owned();
            }
            *reason = reason.replace(alias.property, alias.key);
        }
    }
}

#[cfg(test)]
mod tests;
