//! The output formats for records.

mod checksum;
mod default;
mod json;
mod layout;
mod logging;
mod offsets_json;

use std::sync::Arc;

use kafka_troupe::Record;
use kafka_troupe::schema_registry::Registry;
use kafka_troupe_proto::kafka::offsets_topic::{OFFSETS_TOPIC, OffsetsFormatter, OffsetsRecord, decode};

use super::args::Args;
use super::decoder::{Decoder, Registered, Undecoded};
use super::printing::place_of;
use super::settings::Settings;
use crate::exit::Failure;
use crate::input_file;
use crate::output::joined;
pub use layout::KEYS;
use layout::Layout;
use offsets_json::OffsetsJson;

/// Turns records into text.
pub struct Formatter {
    format: Format,
    layout: Layout,
    /// Whether the note was printed that a formatter of `__consumer_offsets` ignores other records.
    has_noted: bool,
}

#[derive(Clone, Copy)]
enum Format {
    Default,
    Logging,
    NoOp,
    Checksum,
    Json,
    /// The default format with hex decoders.
    Hex,
    /// Kafka's text for either offset or group records of `__consumer_offsets`.
    Offsets(OffsetsFormatter),
    OffsetsJson(OffsetsJson),
}

impl Formatter {
    /// Appends the record's text and line separator to `out`. After a decode error, `out` may hold partial
    /// output.
    pub fn write(&mut self, record: &Record, out: &mut Vec<u8>) -> Result<(), Undecoded> {
        let prints_only_offsets = matches!(self.format, Format::Offsets(_) | Format::OffsetsJson(_));
        if prints_only_offsets && !self.has_noted && is_foreign(record) {
            say!(
                "{} is not a record of {OFFSETS_TOPIC}, and this formatter prints no others; omit \
                 --formatter to print it",
                place_of(record)
            );
            self.has_noted = true;
        }

        let line = match self.format {
            Format::Default | Format::Hex => return default::write(&self.layout, record, out),
            Format::Logging => return logging::write(&self.layout, record, out),
            Format::NoOp => None,
            Format::Checksum => Some(checksum::line(&self.layout, record)),
            Format::Json => Some(json::line(&self.layout, record)?),
            Format::Offsets(formatter) => formatter.line(&decode(record.key(), record.value_bytes())),
            Format::OffsetsJson(formatter) => formatter.line(record)?,
        };

        if let Some(line) = line {
            out.extend_from_slice(line.as_bytes());
            out.push(b'\n');
        }
        Ok(())
    }

    /// Gives the decoders their schema registry, if any needs one.
    pub fn connect(&mut self, settings: &Settings) -> Result<(), Failure> {
        let Layout { key_decoder, value_decoder, indexing, reference_version, .. } = &mut self.layout;
        let Some(name) = key_decoder.name_if_registered().or(value_decoder.name_if_registered()) else {
            return Ok(());
        };

        let config = settings.config_without_servers()?;
        let registry = Registry::from_config(&config).map_err(|error| {
            Failure::usage(format!("the decoder {name}: {error}; set it with --property"))
        })?;

        for (decoder, is_key) in [(key_decoder, true), (value_decoder, false)] {
            if let Decoder::Registered { connected, .. } = decoder {
                *connected =
                    Some(Arc::new(Registered::new(&registry, is_key, *indexing, *reference_version)));
            }
        }
        Ok(())
    }

    /// Whether the output is JSON, in which case nothing else may be written to stdout.
    pub fn is_json(&self) -> bool {
        matches!(self.format, Format::Json | Format::OffsetsJson(_))
    }
}

/// Whether a record is not one of `__consumer_offsets`. Another topic may hold a copy of the offsets, so
/// there the key decides.
fn is_foreign(record: &Record) -> bool {
    if record.topic() == OFFSETS_TOPIC {
        return false;
    }

    matches!(decode(record.key(), None), OffsetsRecord::Unknown { .. } | OffsetsRecord::Damaged { .. })
}

/// Keys and values.
pub type Properties = Vec<(String, String)>;

/// The formats: our name, and Kafka's class if there is one.
const FORMATS: &[(&str, Option<&str>, Format)] = &[
    ("default", Some("DefaultMessageFormatter"), Format::Default),
    ("logging", Some("LoggingMessageFormatter"), Format::Logging),
    ("no-op", Some("NoOpMessageFormatter"), Format::NoOp),
    ("checksum", Some("ChecksumMessageFormatter"), Format::Checksum),
    ("json", None, Format::Json),
    ("hex", None, Format::Hex),
];

/// The packages of the classes in [`FORMATS`]: up to 0.8.1, up to 3.4, and since 3.5.
const PACKAGES: &[&str] = &["kafka.consumer.", "kafka.tools.", "org.apache.kafka.tools.consumer."];

/// Returns the selected formatter, and the properties that it did not recognize.
pub fn chosen(args: &Args) -> Result<(Formatter, Properties), String> {
    let mut layout = Layout::default();
    let mut unrecognized = Properties::new();

    for (key, value) in from_file(args)?.iter().chain(&args.property) {
        let is_recognized = layout.set(key, value)?;
        if !is_recognized {
            unrecognized.push((key.clone(), value.clone()));
        }
    }

    if let Some(decoder) = &args.key_decoder {
        layout.set("key.deserializer", decoder)?;
    }
    if let Some(decoder) = &args.value_decoder {
        layout.set("value.deserializer", decoder)?;
    }

    for decoder in [&mut layout.key_decoder, &mut layout.value_decoder, &mut layout.headers_decoder] {
        if let Decoder::Protobuf(message) = decoder {
            message.has_optional_indexes = layout.indexing.is_optional;
        }
    }

    let name = args.formatter.as_deref().unwrap_or("default");
    Ok((named(name, layout)?, unrecognized))
}

/// The properties in `--formatter-config`.
fn from_file(args: &Args) -> Result<Properties, String> {
    let Some(file) = &args.formatter_config else { return Ok(Properties::new()) };
    input_file::properties(file).map_err(|why| format!("--formatter-config {why}"))
}

fn named(name: &str, layout: Layout) -> Result<Formatter, String> {
    let name = name.trim();
    let format = format_named(name).ok_or_else(|| unknown_formatter(name))?;

    let layout = if matches!(format, Format::Hex) { layout.in_hex() } else { layout };
    Ok(Formatter { format, layout, has_noted: false })
}

/// Looks up a format by our name, or by the full name of Kafka's class.
fn format_named(name: &str) -> Option<Format> {
    if let Some(formatter) = OffsetsFormatter::of_class(name) {
        return Some(Format::Offsets(formatter));
    }
    if let Some(formatter) = OffsetsJson::of_class(name) {
        return Some(Format::OffsetsJson(formatter));
    }

    let given_class = PACKAGES.iter().find_map(|package| name.strip_prefix(package));
    for &(our_name, class, format) in FORMATS {
        let is_its_class = class.is_some() && class == given_class;
        if our_name == name || is_its_class {
            return Some(format);
        }
    }

    None
}

fn unknown_formatter(name: &str) -> String {
    let our_names = joined(FORMATS.iter().map(|(name, ..)| name), ", ");
    let classes = joined(FORMATS.iter().filter_map(|(_, class, _)| *class), ", ");

    format!(
        "unknown formatter `{name}`; use one of {our_names}, or the full name of a Kafka class: {classes}, \
         or for __consumer_offsets OffsetsMessageFormatter or GroupMetadataMessageFormatter"
    )
}

#[cfg(test)]
mod tests;
