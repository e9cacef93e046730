//! Finds or registers a subject's schema, and encodes values with it.

use std::fmt;
use std::sync::Arc;

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use serde::Serialize;
use serde_json::json;

use super::layout::Input;
use super::references::{self, subject_path};
use super::schema::Parsed;
use super::{AvroError, Registry, brief};
use crate::clients::schema_registry::Problem;

/// A subject of a registry, from [`Registry::subject`]. Each of its async methods makes one attempt, so call it when the
/// application starts.
#[derive(Clone, Debug)]
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct Subject {
    registry: Registry,
    name: String,
    references: Vec<serde_json::Value>,
}

impl Registry {
    /// Names the subject of an [`Encoder`]. By default, Confluent's clients use `<topic>-value` and `<topic>-key`.
    pub fn subject(&self, name: impl Into<String>) -> Subject {
        Subject { registry: self.clone(), name: name.into(), references: Vec::new() }
    }
}

impl Subject {
    /// Lets the schema use the type with the full name `name`, which a version of another subject defines.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.references.push(json!({ "name": name, "subject": subject, "version": version }));
        self
    }

    /// Returns an encoder for `schema`, which must be a version of this subject. The registry is not changed.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject lacks the schema, [`AvroError::Schema`] if the schema is invalid, or
    /// [`AvroError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<Encoder, AvroError> {
        self.open("look up the schema", "", Some(schema)).await.map_err(|error| match error {
            AvroError::NotFound(why) => {
                AvroError::NotFound(format!("{why}; register the schema, or call `register`"))
            }
            other => other,
        })
    }

    /// Returns an encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if the schema is invalid or incompatible with the subject, or [`AvroError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<Encoder, AvroError> {
        self.open("register the schema", "/versions", Some(schema)).await
    }

    /// Returns an encoder for the version that is the subject's latest now.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject does not exist, [`AvroError::Schema`] if its schema is not Avro, or
    /// [`AvroError::Unavailable`].
    pub async fn latest(self) -> Result<Encoder, AvroError> {
        self.open("fetch the latest schema", "/versions/latest", None).await
    }

    async fn open(self, action: &str, path: &str, schema: Option<&str>) -> Result<Encoder, AvroError> {
        let (shared, path) = (Arc::clone(&self.registry.0), subject_path(&self.name) + path);
        let context = format!("cannot {action} of subject {:?} at {}", self.name, shared.client);
        let given = schema
            .map(|it| json!({ "schema": it.trim_start_matches('\u{feff}'), "references": self.references }));
        let opened = self.registry.spawn(async move {
            let client = &shared.client;
            // an invalid schema is not sent
            let parsed = match &given {
                Some(given) => Some(references::parse(client, given).await?),
                None => None,
            };
            let found = client.request(&path, given.as_ref()).await?;
            let id = found["id"].as_u64().and_then(|id| u32::try_from(id).ok());
            let id = id.ok_or_else(|| Problem::Unavailable("the response has no schema id".to_owned()))?;
            let schema = match parsed {
                Some(parsed) => parsed,
                None => references::parse(client, &found).await?,
            };
            let writers = Writers::try_new(schema, |schema| {
                let writer = |is_text| schema.parts().writer(schema.parts().types[0], is_text);
                Ok([writer(true)?, writer(false)?])
            });
            Ok(Encoder { id, writers: Arc::new(writers.map_err(Problem::Refused)?) })
        });
        let opened = opened.await.unwrap_or_else(|error| Err(Problem::Refused(error.to_string())));
        opened.map_err(|problem| AvroError::of(problem, &context))
    }
}

/// The first writer takes the text form of types that have two, such as a UUID, and the second takes their bytes.
type TextAndBinary<'s> = [GenericDatumWriter<'s>; 2];

self_cell::self_cell!(
    struct Writers {
        owner: Parsed,
        #[covariant]
        dependent: TextAndBinary,
    }
);

/// Encodes keys or values with one schema, and puts its id before each. It never contacts the registry, and clones are
/// cheap. Get one from a [`Subject`].
#[derive(Clone)]
pub struct Encoder {
    id: u32,
    writers: Arc<Writers>,
}

impl Encoder {
    /// Encodes a serde value, for [`Outgoing::value`](kafka_troupe_proto::Outgoing::value) or
    /// [`key`](kafka_troupe_proto::Outgoing::key). Fields are matched by name, and one that is missing takes its default.
    ///
    /// # Errors
    /// [`AvroError::Value`] if the value does not match the schema.
    pub fn encode(&self, value: &impl Serialize) -> Result<Vec<u8>, AvroError> {
        let [text, binary] = self.writers.borrow_dependent();
        let with = |writer: &GenericDatumWriter<'_>| self.framed(|out| writer.write_ser(out, value));
        with(text).or_else(|error| with(binary).map_err(|_| error))
    }

    /// Encodes a generic value.
    ///
    /// # Errors
    /// [`AvroError::Value`] if the value does not match the schema.
    pub fn encode_generic(&self, value: &Value) -> Result<Vec<u8>, AvroError> {
        self.framed(|out| self.writers.borrow_dependent()[0].write_value_ref(out, value))
    }

    /// The schema's id in the registry.
    pub fn schema_id(&self) -> u32 {
        self.id
    }

    fn framed(
        &self,
        write: impl FnOnce(&mut Vec<u8>) -> apache_avro::AvroResult<usize>,
    ) -> Result<Vec<u8>, AvroError> {
        let invalid =
            |why| AvroError::Value(format!("cannot encode the value with schema id {}: {why}", self.id));
        let mut out = Vec::with_capacity(128);
        out.push(0);
        out.extend(self.id.to_be_bytes());
        let prefix = out.len();
        write(&mut out).map_err(|error| invalid(brief(error)))?;
        if self.writers.borrow_owner().parts().is_raw() {
            let length = Input::new(&out[prefix..]).sized().map_err(|flaw| invalid(flaw.to_string()))?.len();
            out.drain(prefix..out.len() - length);
        }
        Ok(out)
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoder(schema id {})", self.id)
    }
}
