//! The command line of `troupe produce`, and the producer's configuration from it.

use std::path::PathBuf;

use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe_proto::config::ProducerConfig;

use super::encoding::Encoding;
use super::format::Format;
use crate::exit::Failure;
use crate::flag_values::{key_value, topic_name};
use crate::input_file;

#[derive(clap::Args)]
pub struct Args {
    /// The Kafka brokers: host:port,host:port
    #[arg(long, alias = "broker-list", value_name = "HOSTS")]
    #[arg(
        required_unless_present_any = ["command_config", "producer_config", "producer_property", "zookeeper"]
    )]
    bootstrap_server: Option<String>,
    /// Use the brokers that are registered in this ZooKeeper, instead of --bootstrap-server
    #[arg(long, value_name = "HOSTS/CHROOT")]
    zookeeper: Option<String>,
    /// The topic, which must exist
    #[arg(long, value_parser = topic_name)]
    pub topic: String,
    /// Write to this partition (default: the key decides)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// How to read a line: parse.key, parse.headers, ignore.error (true or false), key.separator,
    /// headers.delimiter (default: a tab), headers.separator (a comma), headers.key.separator (a colon),
    /// null.marker, line.separator. May be repeated
    #[arg(long, alias = "reader-property", value_name = "KEY=VALUE", value_parser = key_value)]
    property: Vec<(String, String)>,
    /// A file of such properties; --property overrides it
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// How keys are written in the input
    #[arg(long, value_enum, value_name = "raw|hex|base64", default_value_t, hide_possible_values = true)]
    key_encoding: Encoding,
    /// How values are written in the input
    #[arg(long, value_enum, value_name = "raw|hex|base64", default_value_t, hide_possible_values = true)]
    value_encoding: Encoding,
    /// Wait for each record before the next, so that none is stored after a rejected one
    #[arg(long)]
    pub sync: bool,
    /// none, gzip, snappy, lz4 or zstd (compression.type); gzip if no value follows
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// A properties file with connection settings, such as TLS and SASL
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The properties file of a Java or librdkafka producer, which overrides --command-config
    #[arg(long, alias = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
    /// A producer property, which overrides the files; may be repeated
    #[arg(long, alias = "command-property", value_name = "KEY=VALUE", value_parser = key_value)]
    producer_property: Vec<(String, String)>,
    // This flag has no effect. Its parser refuses every class but the default one.
    #[arg(long, hide = true, value_name = "CLASS", value_parser = line_reader)]
    line_reader: Option<()>,
    #[command(flatten)]
    property_flags: PropertyFlags,
    /// Whether the program was called by the name of one of Kafka's scripts or classes.
    #[arg(skip)]
    pub is_kafka_script: bool,
}

/// Declares `PropertyFlags`, with one hidden flag for each `field: "property"`. For example,
/// `max_block_ms: "max.block.ms"` declares `--max-block-ms`, which sets the property `max.block.ms`.
macro_rules! property_flags {
    ($($flag:ident: $key:literal,)+) => {
        /// The flags of Kafka's tool that stand for a producer property.
        #[derive(clap::Args)]
        struct PropertyFlags {
            $(#[arg(long, hide = true)] $flag: Option<String>,)+
        }

        impl PropertyFlags {
            fn by_key(&self) -> Vec<(&'static str, &Option<String>)> {
                vec![$(($key, &self.$flag)),+]
            }
        }
    };
}

property_flags! {
    batch_size: "batch.size",
    key_serializer: "key.serializer",
    max_block_ms: "max.block.ms",
    max_memory_bytes: "buffer.memory",
    max_partition_memory_bytes: "batch.size",
    message_send_max_retries: "retries",
    metadata_expiry_ms: "metadata.max.age.ms",
    request_required_acks: "acks",
    request_timeout_ms: "request.timeout.ms",
    retry_backoff_ms: "retry.backoff.ms",
    socket_buffer_size: "send.buffer.bytes",
    timeout: "linger.ms",
    value_serializer: "value.serializer",
}

impl Args {
    /// The layout of the input lines.
    pub fn format(&self) -> Result<Format, Failure> {
        let properties = merged(&self.reader_config, &self.property)?;
        Format::new(&properties, self.key_encoding, self.value_encoding).map_err(Failure::usage)
    }

    /// The producer's configuration. Flags override properties, and properties override files.
    pub fn config(&self) -> Result<ProducerConfig, Failure> {
        let files = self.command_config.iter().chain(&self.producer_config);
        let mut properties = merged(files, &self.producer_property)?;

        let flags = [
            ("bootstrap.servers", &self.bootstrap_server),
            ("zookeeper.connect", &self.zookeeper),
            ("compression.type", &self.compression_codec),
        ];
        for (key, value) in flags.into_iter().chain(self.property_flags.by_key()) {
            if let Some(value) = value {
                properties.push((key.to_owned(), value.clone()));
            }
        }

        let mut builder = ProducerConfigBuilder::new();
        for (key, value) in &properties {
            builder = builder.property(key, value);
        }
        builder.build().map_err(Failure::usage)
    }
}

/// The properties of files and then of flags, in order of increasing precedence.
fn merged<'a>(
    files: impl IntoIterator<Item = &'a PathBuf>,
    flags: &[(String, String)],
) -> Result<Vec<(String, String)>, Failure> {
    let mut properties = Vec::new();
    for file in files {
        properties.extend(input_file::properties(file)?);
    }
    properties.extend_from_slice(flags);
    Ok(properties)
}

/// Parses `--line-reader`, which may only name the default class of Kafka's tool.
fn line_reader(class: &str) -> Result<(), &'static str> {
    let name = class.strip_prefix("org.apache.").unwrap_or(class);
    match name {
        "kafka.tools.LineMessageReader" | "kafka.tools.ConsoleProducer$LineMessageReader" => Ok(()),
        _ => Err("Java classes cannot be loaded; describe the input with --property and --value-encoding"),
    }
}
