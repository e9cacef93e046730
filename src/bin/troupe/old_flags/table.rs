//! Kafka's tools, the commands that replace them, and their unsupported or obsolete flags.

use crate::output::old::{OldFormat, Release};

/// One of Kafka's tools.
pub struct OldTool {
    /// The script in Kafka's `bin`, without `.sh`.
    pub script: Option<&'static str>,
    /// The class names for `kafka-run-class.sh`, oldest first.
    pub classes: &'static [&'static str],
    /// The command that replaces the tool.
    pub command: &'static [&'static str],
    pub defaults: &'static [FlagDefault],
    /// The tool's output format, if it differs from the command's.
    pub format: Option<OldFormat>,
}

/// A tool's default for a flag.
pub struct FlagDefault {
    /// The first flag gets the default. It does not if any of these flags is given.
    pub flags: &'static [&'static str],
    pub value: &'static str,
    /// The default applies only if this flag is given.
    pub only_with: Option<&'static str>,
}

const fn flag_default(flags: &'static [&'static str], value: &'static str) -> FlagDefault {
    FlagDefault { flags, value, only_with: None }
}

const LOCAL_ZOOKEEPER: &[FlagDefault] =
    &[flag_default(&["zookeeper", "zkconnect", "zookeeper.connect"], "localhost:2181")];

/// The tool with positional arguments: `earliest|latest consumer.properties topic`.
pub const UPDATE_OFFSETS: &str = "kafka.tools.UpdateOffsetsInZK";

/// Every tool that Troupe replaces.
pub const TOOLS: &[OldTool] = &[
    // The tools that read and write records.
    OldTool {
        script: Some("kafka-console-consumer"),
        classes: &["kafka.tools.ConsoleConsumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"],
        command: &["consume"],
        defaults: &[FlagDefault {
            flags: &["offset", "from-beginning"],
            value: "latest",
            only_with: Some("partition"),
        }],
        format: None,
    },
    OldTool {
        script: Some("kafka-console-producer"),
        classes: &["kafka.tools.ConsoleProducer", "org.apache.kafka.tools.ConsoleProducer"],
        command: &["produce"],
        defaults: &[],
        format: None,
    },
    OldTool {
        script: Some("kafka-simple-consumer-shell"),
        classes: &["kafka.tools.SimpleConsumerShell"],
        command: &["consume"],
        defaults: &[flag_default(&["partition"], "0"), flag_default(&["offset"], "-2")],
        format: None,
    },
    // The tools for groups. The two classes of `ConsumerGroupCommand` select the formats of different
    // releases.
    OldTool {
        script: Some("kafka-consumer-groups"),
        classes: &["kafka.admin.ConsumerGroupCommand"],
        command: &["groups"],
        defaults: &[],
        format: Some(OldFormat::Groups { release: Release::V1, verbose: false }),
    },
    OldTool {
        script: None,
        classes: &["org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"],
        command: &["groups"],
        defaults: &[],
        format: Some(OldFormat::Groups { release: Release::V3, verbose: false }),
    },
    OldTool {
        script: Some("kafka-consumer-offset-checker"),
        classes: &["kafka.tools.ConsumerOffsetChecker"],
        command: &["groups", "describe"],
        defaults: LOCAL_ZOOKEEPER,
        format: Some(OldFormat::OffsetChecker { broker_info: false }),
    },
    // The tools for log offsets. Only the newer class has a format that differs from the command's.
    OldTool {
        script: None,
        classes: &["kafka.tools.GetOffsetShell"],
        command: &["offsets", "get"],
        defaults: &[],
        format: None,
    },
    OldTool {
        script: Some("kafka-get-offsets"),
        classes: &["org.apache.kafka.tools.GetOffsetShell"],
        command: &["offsets", "get"],
        defaults: &[],
        format: Some(OldFormat::GetOffsets),
    },
    // The tools for a group's nodes in ZooKeeper.
    OldTool {
        script: None,
        classes: &["kafka.tools.ExportZkOffsets"],
        command: &["offsets", "export"],
        defaults: LOCAL_ZOOKEEPER,
        format: None,
    },
    OldTool {
        script: None,
        classes: &["kafka.tools.ImportZkOffsets"],
        command: &["offsets", "import"],
        defaults: LOCAL_ZOOKEEPER,
        format: Some(OldFormat::Import),
    },
    OldTool {
        script: None,
        classes: &[UPDATE_OFFSETS],
        command: &["groups", "reset"],
        defaults: &[],
        format: Some(OldFormat::UpdateOffsets),
    },
    OldTool {
        script: None,
        classes: &["kafka.tools.VerifyConsumerRebalance"],
        command: &["verify"],
        defaults: LOCAL_ZOOKEEPER,
        format: Some(OldFormat::Verify),
    },
];

/// The action flags of `kafka-consumer-groups`, and their subcommands.
pub const GROUP_ACTIONS: &[(&str, &str)] = &[
    ("list", "list"),
    ("describe", "describe"),
    ("delete", "delete"),
    ("delete-offsets", "delete"),
    ("reset-offsets", "reset"),
];

/// An option of a Kafka tool that Troupe does not support.
pub struct Refusal {
    pub command: &'static [&'static str],
    pub flag: &'static str,
    /// Whether the refusal applies to these values of the flag.
    pub applies: fn(&[&str]) -> bool,
    /// What to do instead.
    pub why: &'static str,
}

const NO_ALL_GROUPS: &str =
    "--all-groups is not supported; pass each group with --group (see `troupe groups list`)";

/// The options that are refused before clap parses the command line.
pub const REFUSED: &[Refusal] = &[
    Refusal { command: &["groups", "delete"], flag: "all-groups", applies: |_| true, why: NO_ALL_GROUPS },
    Refusal { command: &["groups", "reset"], flag: "all-groups", applies: |_| true, why: NO_ALL_GROUPS },
    Refusal {
        command: &["groups", "delete"],
        flag: "topic",
        applies: |topics| topics.len() > 1,
        why: "only one --topic is supported; run the command once for each topic",
    },
    Refusal {
        command: &["offsets", "get"],
        flag: "offsets",
        applies: |numbers| numbers.iter().any(|number| number.parse().is_ok_and(|number: i64| number > 1)),
        why: "--offsets must be 1, because current brokers return one offset; run the command once for each \
              --time",
    },
];

/// The flags that `--delete-offsets` requires.
pub const DELETE_OFFSETS_FLAGS: &[&str] = &["group", "topic"];

/// A flag that is accepted and ignored.
pub struct Ignored {
    pub flag: &'static str,
    pub takes_value: bool,
    pub why: &'static str,
}

const fn without_value(flag: &'static str, why: &'static str) -> Ignored {
    Ignored { flag, takes_value: false, why }
}

const fn with_value(flag: &'static str, why: &'static str) -> Ignored {
    Ignored { flag, takes_value: true, why }
}

const ONE_PRODUCER: &str = "one producer serves all broker versions";
const NO_REPORTERS: &str = "there are no metrics reporters";
const FROM_LEADERS: &str = "partitions are read from their leaders";
const SET_SOCKET_TIMEOUT: &str = "set socket.timeout.ms in the --command-config file instead";

/// Obsolete flags, which are ignored unless the command defines them.
pub const IGNORED: &[Ignored] = &[
    without_value("new-consumer", "--zookeeper and --bootstrap-server select the kind of group"),
    without_value("old-producer", ONE_PRODUCER),
    without_value("new-producer", ONE_PRODUCER),
    with_value("queue-size", "the producer property buffer.memory limits the queue"),
    with_value("queue-enqueuetimeout-ms", "the producer property max.block.ms limits the wait"),
    without_value("csv-reporter-enabled", NO_REPORTERS),
    with_value("metrics-dir", NO_REPORTERS),
    without_value("enable-systest-events", "there are no events for Kafka's own system tests"),
    with_value("max-wait-ms", "brokers respond as soon as they have data"),
    with_value("fetchsize", "the fetch size grows to fit large records"),
    with_value("clientId", "set client.id in the --command-config file instead"),
    with_value("replica", FROM_LEADERS),
    without_value("broker-info", "only the output format of ConsumerOffsetChecker lists brokers"),
    with_value("socket.timeout.ms", SET_SOCKET_TIMEOUT),
    with_value("retry.backoff.ms", "requests are retried until their timeout"),
    with_value("timeout", SET_SOCKET_TIMEOUT),
    without_value("verbose", "all details are always shown"),
];
