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
    pub defaults: &'static [Implied],
    /// The tool's output format, if it differs from the command's.
    pub format: Option<OldFormat>,
}

/// A tool's default for a flag.
pub struct Implied {
    /// The flag, followed by the others that suppress the default.
    pub flags: &'static [&'static str],
    pub value: &'static str,
    /// The default applies only if this flag is given.
    pub beside: Option<&'static str>,
}

const fn implied(flags: &'static [&'static str], value: &'static str) -> Implied {
    Implied { flags, value, beside: None }
}

const LOCAL_ZOOKEEPER: &[Implied] =
    &[implied(&["zookeeper", "zkconnect", "zookeeper.connect"], "localhost:2181")];

/// The tool with positional arguments: `earliest|latest consumer.properties topic`.
pub const UPDATE_OFFSETS: &str = "kafka.tools.UpdateOffsetsInZK";

/// Every tool that Troupe replaces.
pub const TOOLS: &[OldTool] = &[
    OldTool {
        script: Some("kafka-console-consumer"),
        classes: &["kafka.tools.ConsoleConsumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"],
        command: &["consume"],
        defaults: &[Implied {
            flags: &["offset", "from-beginning"],
            value: "latest",
            beside: Some("partition"),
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
        defaults: &[implied(&["partition"], "0"), implied(&["offset"], "-2")],
        format: None,
    },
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
    pub is: fn(&[&str]) -> bool,
    /// What to do instead.
    pub why: &'static str,
}

const NO_ALL_GROUPS: &str =
    "--all-groups is not supported; pass each group with --group (see `troupe groups list`)";

/// The options that are refused before clap parses the command line.
pub const REFUSED: &[Refusal] = &[
    Refusal { command: &["groups", "delete"], flag: "all-groups", is: |_| true, why: NO_ALL_GROUPS },
    Refusal { command: &["groups", "reset"], flag: "all-groups", is: |_| true, why: NO_ALL_GROUPS },
    Refusal {
        command: &["groups", "delete"],
        flag: "topic",
        is: |topics| topics.len() > 1,
        why: "only one --topic is supported; run the command once for each topic",
    },
    Refusal {
        command: &["offsets", "get"],
        flag: "offsets",
        is: |numbers| numbers.iter().any(|number| number.parse().is_ok_and(|number: i64| number > 1)),
        why: "--offsets must be 1, because current brokers return one offset; run the command once for each --time",
    },
];

/// The flags that `--delete-offsets` requires.
pub const DELETE_OFFSETS_FLAGS: &[&str] = &["group", "topic"];

/// A flag that is accepted and ignored.
pub struct Ignored {
    pub flag: &'static str,
    /// Whether the flag takes a value.
    pub value: bool,
    pub why: &'static str,
}

const fn ignored(flag: &'static str, value: bool, why: &'static str) -> Ignored {
    Ignored { flag, value, why }
}

const ONE_PRODUCER: &str = "one producer serves all broker versions";
const NO_REPORTERS: &str = "there are no metrics reporters";
const FROM_LEADERS: &str = "partitions are read from their leaders";
const SETTING: &str = "set socket.timeout.ms in the --command-config file instead";

/// Obsolete flags, which are ignored unless the command defines them.
pub const IGNORED: &[Ignored] = &[
    ignored("new-consumer", false, "--zookeeper and --bootstrap-server select the kind of group"),
    ignored("old-producer", false, ONE_PRODUCER),
    ignored("new-producer", false, ONE_PRODUCER),
    ignored("queue-size", true, "the producer property buffer.memory limits the queue"),
    ignored("queue-enqueuetimeout-ms", true, "the producer property max.block.ms limits the wait"),
    ignored("csv-reporter-enabled", false, NO_REPORTERS),
    ignored("metrics-dir", true, NO_REPORTERS),
    ignored("enable-systest-events", false, "there are no events for Kafka's own system tests"),
    ignored("max-wait-ms", true, "brokers respond as soon as they have data"),
    ignored("fetchsize", true, "the fetch size grows to fit large records"),
    ignored("clientId", true, "set client.id in the --command-config file instead"),
    ignored("replica", true, FROM_LEADERS),
    ignored("broker-info", false, "only the output format of ConsumerOffsetChecker lists brokers"),
    ignored("socket.timeout.ms", true, SETTING),
    ignored("retry.backoff.ms", true, "requests are retried until their timeout"),
    ignored("timeout", true, SETTING),
    ignored("verbose", false, "all details are always shown"),
];
