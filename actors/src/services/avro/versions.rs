//! Reads a schema whose references have two versions of one type.

use std::sync::Arc;

use apache_avro::types::Value;
use kafka_troupe_proto::avro::{Reader, Schema};

use super::WriterSchema;
use super::generic::Reading;
use crate::data::record::decoder::schema_id::SchemaId;

/// Which version of a type the producers write with, if a schema's references have two. Pass it to
/// [`Avro::reference_version`](super::Avro::reference_version).
///
/// Suppose that `Order` refers to version 1 of `Money`, and then to a `Line` that refers to version 2.
/// Confluent's Java client writes every `Money` of an `Order` with version 1, and its Python client with
/// version 2. A record does not say which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReferenceVersion {
    /// The version that the references name first, as in Java and in Troupe's encoder.
    First,
    /// The version that they name last, as in Python.
    Last,
}

/// How one stream can read the records with one schema id.
pub(super) enum Readings {
    One(Arc<Reading>),
    /// The decoder has not chosen a version.
    Two(Box<Rivals>),
    /// The chosen version cannot be used, for this reason.
    Unusable(String),
}

/// The readings with the first and with the last version of each reference.
pub(super) struct Rivals {
    first: Rival,
    last: Rival,
    pub(super) conflict: String,
}

struct Rival {
    reading: Arc<Reading>,
    /// Reads the data as it was written, without the reader's schema.
    as_written: Reader,
}

impl Readings {
    pub(super) fn new(
        id: SchemaId,
        writer: &WriterSchema,
        reader: Option<&Arc<Schema>>,
        version: Option<ReferenceVersion>,
    ) -> Self {
        let reading = |schema| Arc::new(Reading { id, reader: Reader::new(Arc::clone(schema), reader) });
        let rival =
            |schema| Rival { reading: reading(schema), as_written: Reader::new(Arc::clone(schema), None) };
        let Some(conflict) = &writer.conflict else { return Self::One(reading(&writer.first)) };

        match (version, &conflict.last) {
            (Some(ReferenceVersion::First), _) | (None, None) => Self::One(reading(&writer.first)),
            (Some(ReferenceVersion::Last), Some(last)) => Self::One(reading(last)),
            (Some(ReferenceVersion::Last), None) => Self::Unusable(format!(
                "{}, and with the last it is invalid or incomplete; restore that version in the registry, or \
                 choose the first",
                conflict.description
            )),
            (None, Some(last)) => Self::Two(Box::new(Rivals {
                first: rival(&writer.first),
                last: rival(last),
                conflict: conflict.description.clone(),
            })),
        }
    }
}

impl Rivals {
    /// Returns the reading of a payload, or `None` if it fits both versions and they give different values.
    pub(super) fn reading_of(&self, payload: &[u8]) -> Option<&Arc<Reading>> {
        match (self.first.meaning_of(payload), self.last.meaning_of(payload)) {
            (Some(first), Some(last)) if first != last => None,
            (None, Some(_)) => Some(&self.last.reading),
            _ => Some(&self.first.reading),
        }
    }
}

impl Rival {
    /// `None` if the payload does not fit this version.
    fn meaning_of(&self, payload: &[u8]) -> Option<Meaning> {
        let mut value = self.as_written.read_generic(payload).ok()?;
        let json = serde_json::to_value(self.as_written.schema().json(&value)).ok()?;

        sort_fields(&mut value);
        Some(Meaning { value, json })
    }
}

/// Sorts the fields of each record by name, because their order means nothing.
fn sort_fields(value: &mut Value) {
    match value {
        Value::Record(fields) => {
            fields.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            fields.iter_mut().for_each(|(_, field)| sort_fields(field));
        }
        Value::Array(items) => items.iter_mut().for_each(sort_fields),
        Value::Map(entries) => entries.values_mut().for_each(sort_fields),
        Value::Union(_, branch) => sort_fields(branch),
        _ => {}
    }
}

/// What a payload means under one version. The value lacks the scale of a decimal, and the JSON lacks the
/// unit of a time, so both are compared.
#[derive(PartialEq)]
struct Meaning {
    value: Value,
    json: serde_json::Value,
}
