//! The settings that Troupe does not apply, and accepts without a warning even in strict mode.
//!
//! Such a setting asks for what Troupe does anyway, or cannot change a result, a limit or security. Any other
//! ignored setting keeps its warning. `check_file` explains both kinds.

use super::coordination::keys::{IGNORED_WITHOUT_GROUP, INSTANCE_ID, MEMBERSHIP, is_listed};
use super::env::Variables;
use super::producer::keys::ANSWERS;
use super::property::is_key_of_any_client;
use super::{ConsumerConfigBuilder, Coordination, PropertyNotice, security};

/// The keys that may have any value, separated by white space.
const WITH_ANY_VALUE: &[&str] = &[
    // Logs and metrics.
    "debug log_level log.connection.close log.queue log.thread.name statistics.interval.ms metric.reporters \
     metrics.num.samples metrics.recording.level metrics.sample.window.ms enable.metrics.push \
     auto.include.jmx.reporter kafka.metrics.reporters kafka.metrics.polling.interval.secs \
     kafka.csv.metrics.reporter.enabled kafka.csv.metrics.dir",
    // The pauses between attempts.
    "reconnect.backoff.ms reconnect.backoff.max.ms reconnect.backoff.jitter.ms retry.backoff.max.ms \
     fetch.error.backoff.ms fetch.queue.backoff.ms coordinator.query.interval.ms \
     topic.metadata.refresh.fast.interval.ms topic.metadata.refresh.fast.cnt \
     metadata.recovery.rebootstrap.trigger.ms",
    // The upkeep of connections and metadata.
    "connections.max.idle.ms socket.keepalive.enable socket.nagle.disable socket.blocking.max.ms \
     socket.max.fails broker.address.ttl api.version.request api.version.fallback.ms broker.version.fallback \
     topic.metadata.refresh.sparse metadata.max.idle.ms",
    // The internals of other clients.
    "builtin.features enabled_events enable.random.seed internal.termination.signal message.copy.max.bytes \
     buffer.memory.allocation.strategy queue.buffering.backpressure.threshold delivery.report.only.error \
     produce.offset.report",
    // How well records are compressed, and how those without a key are spread.
    "compression.level compression.gzip.level compression.lz4.level compression.zstd.level \
     sticky.partitioning.linger.ms partitioner.adaptive.partitioning.enable \
     partitioner.availability.timeout.ms partitioner.rack.aware",
    // A member applies these, and a producer does not need them.
    "client.rack metadata.max.age.ms topic.metadata.refresh.interval.ms transaction.timeout.ms",
];

/// Keys, and the values that describe what Troupe does anyway. Both are separated by white space. The
/// producer's [`ANSWERS`] have the values of further keys, which also describe a member's output.
const WITH_THESE_VALUES: &[(&str, &str)] = &[
    ("enable.partition.eof internal.throw.on.fetch.stable.offset.unsupported", "false f 0"),
    ("internal.leave.group.on.close metadata.cluster.check.enable", "true t 1"),
    ("client.dns.lookup", "use_all_dns_ips default"),
    ("broker.address.family", "any"),
    ("metadata.recovery.strategy", "rebootstrap"),
    ("group.protocol.type", "consumer"),
    ("offset.store.method", "broker"),
    ("consume.callback.max.messages", "0"),
    ("key.deserializer value.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer"),
    // These leave the size to the operating system.
    ("receive.buffer.bytes send.buffer.bytes socket.receive.buffer.bytes socket.send.buffer.bytes", "-1 0"),
];

impl ConsumerConfigBuilder {
    /// Removes and returns the notices that need no warning.
    pub(super) fn take_unneeded(&mut self, variables: &Variables) -> Vec<PropertyNotice> {
        let notices = std::mem::take(&mut self.notices);
        let (unneeded, warnings) =
            notices.into_iter().partition(|notice| self.is_unneeded(notice, variables));

        self.notices = warnings;
        unneeded
    }

    fn is_unneeded(&self, notice: &PropertyNotice, variables: &Variables) -> bool {
        match notice {
            PropertyNotice::NotValid { key } => is_key_of_any_client(key) && self.changes_nothing(key),
            PropertyNotice::NotActedOn { key, .. } => {
                self.changes_nothing(key) || self.is_for_another_kind_of_member(key, variables)
            }
            PropertyNotice::Overridden { key, by } => {
                let has_same_unit = !key.ends_with("kbytes");
                has_same_unit && self.text_of(key).is_some_and(|text| self.text_of(by) == Some(text))
            }
            _ => false,
        }
    }

    /// Whether the value that `key` has, or any that it could have, would change nothing.
    fn changes_nothing(&self, key: &str) -> bool {
        if WITH_ANY_VALUE.iter().any(|keys| is_listed(keys, key)) || security::is_unneeded(key) {
            return true;
        }

        let Some(text) = self.text_of(key) else { return false };
        if text.is_empty() {
            return true;
        }

        let value = || self.providers.resolve(text);
        if let Some((_, accepted)) = WITH_THESE_VALUES.iter().find(|(keys, _)| is_listed(keys, key)) {
            let is_accepted = |value: &str| accepted.split(' ').any(|word| word.eq_ignore_ascii_case(value));
            return value().is_ok_and(|value| is_accepted(&value));
        }

        let answer = ANSWERS.iter().find(|answer| is_listed(answer.keys, key));
        answer.is_some_and(|answer| value().is_ok_and(|value| answer.accepts(&value)))
    }

    /// Whether `key` only concerns a consumer group that this member does not join.
    ///
    /// A property such as `group.id` may mean that the user expects stored offsets. Its variable does not,
    /// because all members of a process share the environment.
    fn is_for_another_kind_of_member(&self, key: &str, variables: &Variables) -> bool {
        match self.coordination {
            Some(Coordination::None) => {
                let may_expect_group = key == INSTANCE_ID || IGNORED_WITHOUT_GROUP.contains(&key);
                if may_expect_group { variables.has_set(key) } else { MEMBERSHIP.contains(&key) }
            }
            Some(Coordination::Share) => key == INSTANCE_ID,
            _ => false,
        }
    }

    /// The trimmed text that was given for `key`; `None` if its value was typed.
    pub(super) fn text_of(&self, key: &str) -> Option<&str> {
        Some(self.given.get(key)?.as_ref()?.expose().trim())
    }
}
