//! Reads the data of one writer's schema.

use std::borrow::Cow;
use std::sync::Arc;

use apache_avro::types::Value;
use serde::de::DeserializeOwned;

use super::error::{Error, Result};
use super::input::{check, is_bounded, put_length_prefixed};
use super::resolution::Resolution;
use super::schema::Schema;
use super::{de, generic};

/// Checks data against its writer's schema, resolves it to the reader's if there is one, and converts it.
pub struct Reader {
    writer: Arc<Schema>,
    /// The reader's schema, or else the writer's.
    schema: Arc<Schema>,
    /// `None` if the two schemas are the same.
    resolution: Option<Resolution>,
    /// Whether the deserializer can check the data while it reads, which saves the separate check.
    is_one_pass: bool,
}

impl Reader {
    /// Plans the resolution. A mismatch between the schemas fails only the data that reaches it.
    pub fn new(writer: Arc<Schema>, reader: Option<&Arc<Schema>>) -> Self {
        let schema = Arc::clone(reader.unwrap_or(&writer));
        let do_schemas_differ = schema.text != writer.text;
        let resolution = do_schemas_differ.then(|| Resolution::new(&writer.layout, &schema.layout));
        let is_one_pass = resolution.is_none() && !writer.is_raw() && is_bounded(&writer.layout);
        Self { writer, schema, resolution, is_one_pass }
    }

    /// The schema of the values: the reader's, or else the writer's.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Reads a serde value.
    #[inline]
    pub fn read<T: DeserializeOwned>(&self, payload: &[u8]) -> Result<T> {
        if self.is_one_pass
            && let Some(value) = de::from_unchecked(&self.schema.layout, payload)
        {
            return Ok(value);
        }

        de::from_slice(&self.schema.layout, &self.resolve(payload)?)
    }

    /// Reads a generic value.
    pub fn read_generic(&self, payload: &[u8]) -> Result<Value> {
        generic::read(&self.schema.layout, &self.resolve(payload)?)
    }

    /// Checks a payload, and returns it in the encoding of [`schema`](Self::schema).
    fn resolve<'p>(&self, payload: &'p [u8]) -> Result<Cow<'p, [u8]>> {
        let writer = &self.writer.layout;
        let reader = &self.schema.layout;

        // Confluent's serializers write plain `bytes` without the length that Avro's encoding needs.
        let mut data = Cow::Borrowed(payload);
        if self.writer.is_raw() {
            let mut sized = Vec::with_capacity(payload.len() + 5);
            put_length_prefixed(&mut sized, payload);
            data = sized.into();
        }

        let mismatch = |flaw| Error::new(format_args!("the data does not match the writer's schema: {flaw}"));
        check(writer, &data).map_err(mismatch)?;

        if let Some(resolution) = &self.resolution {
            data = resolution.apply(writer, reader, &data)?.into();
            check(reader, &data)?;
        }
        Ok(data)
    }
}
