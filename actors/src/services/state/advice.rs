//! Why a partition does not get its state, and what an operator can do.

use std::path::PathBuf;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::escaping::shell_word;
use kafka_troupe_proto::state::Finding;
use kafka_troupe_proto::state::disk::DiskError;

/// What stops a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// The changelog does not exist.
    Missing,
    /// The changelog was deleted while the member had its state.
    Deleted,
    /// The changelog has only this many partitions.
    TooFewPartitions(usize),
    /// The brokers do not report the changelog's settings.
    UnknownPolicy,
    /// The changelog has this `cleanup.policy`.
    WrongPolicy(String),
    /// The brokers do not report the settings of the input, which is a fed topic.
    UnknownInputPolicy,
    /// The input is a fed topic, and is compacted.
    CompactedInput,
    /// A record of the changelog cannot be read, for this reason.
    Unreadable(String),
    /// The state has at least this many bytes, for which the member's limit leaves no room.
    TooLarge {
        bytes: usize,
    },
    /// The copy on disk has failed, and a new one has not helped or would not.
    Disk(DiskError),
    Judged(Finding),
}

impl Problem {
    /// Whether the problem lies in a topic's settings or in the disk, whose repair only another attempt
    /// shows.
    pub(super) fn is_rechecked(&self) -> bool {
        !matches!(self, Self::Unreadable(_) | Self::TooLarge { .. } | Self::Judged(_))
    }
}

/// What a report names.
pub(super) struct Place<'a> {
    pub(super) input: &'a TopicPartition,
    pub(super) input_partitions: i32,
    pub(super) group: &'a str,
    pub(super) changelog: &'a str,
    pub(super) max_bytes: usize,
    /// The folder of the copies on disk; empty without a disk.
    pub(super) folder: PathBuf,
    /// The `host:port` of a broker.
    pub(super) server: &'a str,
    /// The broker from which the changelog was read.
    pub(super) leader: Option<i32>,
}

impl Place<'_> {
    pub(super) fn explain(&self, problem: &Problem) -> String {
        let Self { changelog, input_partitions, max_bytes, folder, .. } = self;
        let server = shell_word(self.server);
        let topic = format!("--bootstrap-server {server} --topic {changelog}");
        let input = &self.input.topic;

        match problem {
            Problem::Missing => format!(
                "changelog {changelog} does not exist; create it with `troupe topics create {topic} \
                 --partitions {input_partitions} --config cleanup.policy=compact`"
            ),
            Problem::Deleted => format!(
                "changelog {changelog} was deleted, and a new one would lack the state; {}",
                self.rebuild()
            ),
            Problem::TooFewPartitions(count) => format!(
                "changelog {changelog} has {count} partitions, and its input has {input_partitions}; grow it \
                 with `kafka-topics.sh {topic} --alter --partitions {input_partitions}`"
            ),
            Problem::UnknownPolicy => format!(
                "the brokers do not report the cleanup.policy of changelog {changelog}; allow that with \
                 `kafka-acls.sh {topic} --command-config FILE --add --operation DescribeConfigs \
                 --allow-principal User:NAME`"
            ),
            Problem::WrongPolicy(policy) => format!(
                "changelog {changelog} has cleanup.policy={policy}, so retention would delete state; correct \
                 that with `kafka-configs.sh {topic} --alter --add-config cleanup.policy=compact`"
            ),
            Problem::UnknownInputPolicy => format!(
                "the brokers do not report the cleanup.policy of {input}, which must not be compacted; allow \
                 that with `kafka-acls.sh --bootstrap-server {server} --topic {input} --command-config FILE \
                 --add --operation DescribeConfigs --allow-principal User:NAME`"
            ),
            Problem::CompactedInput => format!(
                "{input} is compacted, so a forwarded record can replace an earlier one with its key; \
                 correct that with `kafka-configs.sh --bootstrap-server {server} --topic {input} --alter \
                 --add-config cleanup.policy=delete`"
            ),
            Problem::Unreadable(why) => format!(
                "changelog {changelog} cannot be read: {why}; pass the right topic to Changelog::topic, or \
                 run the release that wrote it; `troupe changelog {topic}` prints it"
            ),
            Problem::TooLarge { bytes } => format!(
                "the member's durable state would exceed its limit of {max_bytes} bytes, because this \
                 partition needs at least {bytes}; raise Changelog::max_bytes, or add members; the partition \
                 continues when it fits"
            ),
            Problem::Disk(DiskError::Unwritable(why)) => format!(
                "folder {folder:?} cannot be written: {why}; give this process room and the permission to \
                 write there and in all subfolders, or pass another path to Changelog::on_disk; the \
                 changelog has the whole state, and the partition continues by itself"
            ),
            Problem::Disk(DiskError::Exhausted(why)) => format!(
                "the copy in folder {folder:?} cannot be used: {why}; raise that limit of this process, such \
                 as with ulimit -n; the copy is kept, and the partition continues by itself"
            ),
            Problem::Disk(DiskError::Damaged(why)) => format!(
                "a second copy in folder {folder:?} has failed: {why}; check the disk, and that nothing else \
                 changes that folder, or pass another path to Changelog::on_disk; the changelog has the \
                 whole state, and the partition continues by itself"
            ),
            Problem::Judged(finding) => self.explain_finding(finding),
        }
    }

    fn servers(&self) -> String {
        format!("--bootstrap-server {}", shell_word(self.server))
    }

    /// The beginning of the command that resets the group's offsets.
    fn reset(&self) -> String {
        format!("troupe groups reset {} --group {}", self.servers(), shell_word(self.group))
    }

    fn rebuild(&self) -> String {
        let command = format!("{} --topic {} --to-earliest --execute", self.reset(), self.input.topic);
        format!("to rebuild the state, stop the group, run `{command}`, and name a new changelog")
    }

    fn explain_finding(&self, finding: &Finding) -> String {
        let Self { input, input_partitions, changelog, .. } = self;
        let TopicPartition { topic, partition, .. } = input;

        let servers = self.servers();
        let reset = self.reset();
        let rebuild = self.rebuild();
        let leader = self.leader.map_or_else(|| "its leader".to_owned(), |broker| format!("broker {broker}"));

        match finding {
            Finding::Foreign { group, topic: other_topic } => format!(
                "changelog {changelog} belongs to group {group:?} and topic {other_topic:?}; name a \
                 changelog of its own, which `troupe topics create {servers} --topic NAME --partitions \
                 {input_partitions} --config cleanup.policy=compact` creates, or if the group was renamed, \
                 set troupe.former.group.ids; if this member has the former name, stop it"
            ),
            Finding::MissingSeals { committed, found } => format!(
                "changelog {changelog} has lost data: the committed offset includes seal {committed}, and \
                 the changelog ends with seal {found}; {rebuild}"
            ),
            // A replica that was offline for longer than `delete.retention.ms` keeps keys that the others
            // have deleted.
            Finding::MissingEntries { counted, found } if found > counted => format!(
                "changelog {changelog} has lost data, or has another writer: it has {found} entries, and its \
                 last mark counts {counted}; the replica on {leader} may have missed deletions, so first \
                 make another replica the leader and remove this one with kafka-reassign-partitions.sh, \
                 after which the partition continues by itself; if no replica is whole, then {rebuild}"
            ),
            Finding::MissingEntries { counted, found } => format!(
                "changelog {changelog} has lost data, or has another writer: it has {found} entries, and its \
                 last mark counts {counted}; {rebuild}"
            ),
            Finding::OtherLog => format!(
                "changelog {changelog} was written for an earlier topic {topic}, or for that of another \
                 cluster; resume the partition to keep its state, or {rebuild}"
            ),
            Finding::Rewound { committed, next_offset } => format!(
                "the group's offset was reset to {committed}, and the state has the records before \
                 {next_offset}; resume the partition to count those twice, or stop the group and run \
                 `{reset} --topic {topic}:{partition} --to-offset {next_offset} --execute`"
            ),
            Finding::AddedPartitions => format!(
                "partitions were added to {topic}, so keys have moved away from their state; resume the \
                 partition to accept that, or copy {topic} into a new topic with {input_partitions} \
                 partitions, and start a new group with a new changelog on that, as the guide to durable \
                 state shows; a rebuild from {topic} would leave those keys split"
            ),
        }
    }
}
