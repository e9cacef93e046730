//! The Avro encoders of a subject.

use kafka_troupe_proto::avro::{Schema, compact};

use super::{AvroError, Encoder};
use crate::services::schema_registry::Format;
use crate::services::schema_registry::subject::{EncodingSchema, Opened, Subject, Wanted};

impl EncodingSchema for Schema {
    const ENCODES: Format = Format::Avro;

    fn compact(text: &str) -> Result<String, String> {
        compact(text)
    }
}

impl Subject {
    /// Returns an Avro encoder for `schema`, which must be a version of this subject. The registry is not
    /// changed.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject lacks the schema, [`AvroError::Schema`] if the schema is
    /// invalid, or [`AvroError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<Encoder, AvroError> {
        self.avro_encoder(Wanted::Existing(schema.to_owned())).await
    }

    /// Returns an Avro encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if the schema is invalid or incompatible with the subject, or
    /// [`AvroError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<Encoder, AvroError> {
        self.avro_encoder(Wanted::Registered(schema.to_owned())).await
    }

    /// Returns an Avro encoder for the version that is the subject's latest now.
    ///
    /// # Errors
    /// [`AvroError::NotFound`] if the subject does not exist, [`AvroError::Schema`] if its schema is not
    /// Avro, or [`AvroError::Unavailable`].
    pub async fn latest(self) -> Result<Encoder, AvroError> {
        self.avro_encoder(Wanted::Latest).await
    }

    async fn avro_encoder(self, wanted: Wanted) -> Result<Encoder, AvroError> {
        let Opened { id, schema } = self.open(wanted).await?;
        Ok(Encoder::new(id, schema))
    }
}
