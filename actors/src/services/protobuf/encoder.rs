//! Encodes prost messages with a registered schema.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use prost::Name;

use super::messages::Messages;
use crate::services::schema_registry::subject::{EncodingSchema, Opened, Subject, Wanted, prefix};
use crate::services::schema_registry::{Flaw, Format, ParsedSchema, RegistryError, Sources};

/// A subject whose schema defines the Protobuf message `M`, from [`Subject::protobuf`].
///
/// A schema is the text of a `.proto` file, or its `FileDescriptorProto` in Base64. `M` must be defined in that file, and
/// not in one that it imports.
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct ProtobufSubject<M> {
    subject: Subject,
    message: PhantomData<fn(&M)>,
}

impl Subject {
    /// Selects an encoder of the Protobuf message `M`. Call [`reference`](Self::reference) first for each import, except those
    /// of `google/protobuf`.
    ///
    /// prost-build implements [`prost::Name`] if you call `Config::enable_type_names`.
    pub fn protobuf<M: Name + 'static>(self) -> ProtobufSubject<M> {
        ProtobufSubject { subject: self, message: PhantomData }
    }

    /// Registers a Protobuf file that others import, unless the subject has it, and returns its schema id. The file may
    /// define only enums. `schema` is its text, or its `FileDescriptorProto` in Base64.
    ///
    /// # Errors
    /// [`RegistryError::Schema`] if the schema is invalid or incompatible with the subject, or [`RegistryError::Unavailable`].
    pub async fn register_import(self, schema: &str) -> Result<u32, RegistryError> {
        let opened = self.open::<Messages>(Wanted::Registered(schema.to_owned())).await?;
        Ok(opened.id)
    }
}

impl EncodingSchema for Messages {
    const ENCODES: Format = Format::Protobuf;
}

impl<M: Name + 'static> ProtobufSubject<M> {
    /// Returns an encoder for `schema`, which must be a version of this subject. The registry is not changed.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject lacks the schema, [`RegistryError::Schema`] if the schema is invalid or does
    /// not define `M`, or [`RegistryError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Existing(schema.to_owned())).await
    }

    /// Returns an encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`RegistryError::Schema`] if the schema is invalid, does not define `M` or is incompatible with the subject, or
    /// [`RegistryError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Registered(schema.to_owned())).await
    }

    /// Returns an encoder for the version that is the subject's latest now. The fields of `M` are not compared with it.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject does not exist, [`RegistryError::Schema`] if its schema is not Protobuf or
    /// does not define `M`, or [`RegistryError::Unavailable`].
    pub async fn latest(self) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Latest).await
    }

    async fn encoder(self, wanted: Wanted) -> Result<ProtobufEncoder<M>, RegistryError> {
        let Opened { id, schema } = self.subject.open::<IndexesOf<M>>(wanted).await?;

        let prefix = [&prefix(id)[..], &schema.encoded].concat();
        Ok(ProtobufEncoder { id, prefix: prefix.into(), message: PhantomData })
    }
}

/// The indexes of the message `M` in a file.
struct IndexesOf<M> {
    encoded: Vec<u8>,
    message: PhantomData<fn(&M)>,
}

impl<M: Name + 'static> ParsedSchema for IndexesOf<M> {
    const FORMAT: Option<Format> = Some(Format::Protobuf);
    const NEEDS_REFERENCES: bool = false;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let messages = Messages::parse(sources)?;

        let full_name = M::full_name();
        let Some(encoded) = messages.encoded_indexes(&full_name) else {
            let why =
                format!("the encoder writes {full_name}, which is not in the file; {}", messages.listed());
            return Err(Flaw::Unusable(why));
        };
        Ok(Self { encoded, message: PhantomData })
    }
}

impl<M: Name + 'static> EncodingSchema for IndexesOf<M> {
    const ENCODES: Format = Format::Protobuf;

    /// Readers count the indexes in the registry's copy. It may be the text where the application has given the descriptor.
    const USES_REGISTERED_COPY: bool = true;
}

/// Encodes keys or values of the Protobuf message `M`, and puts the schema id and the message's indexes before each. It never
/// contacts the registry, and clones are cheap. Get one from a [`ProtobufSubject`].
pub struct ProtobufEncoder<M> {
    id: u32,
    prefix: Arc<[u8]>,
    message: PhantomData<fn(&M)>,
}

impl<M: Name> ProtobufEncoder<M> {
    /// Encodes a message, for [`Outgoing::value`](kafka_troupe_proto::Outgoing::value) or
    /// [`key`](kafka_troupe_proto::Outgoing::key).
    pub fn encode(&self, message: &M) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.prefix.len() + message.encoded_len());
        bytes.extend_from_slice(&self.prefix);
        message.encode(&mut bytes).expect("a vector grows to hold any message");
        bytes
    }

    /// The schema's id in the registry.
    pub fn schema_id(&self) -> u32 {
        self.id
    }
}

impl<M> Clone for ProtobufEncoder<M> {
    fn clone(&self) -> Self {
        Self { id: self.id, prefix: Arc::clone(&self.prefix), message: PhantomData }
    }
}

impl<M> fmt::Debug for ProtobufEncoder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProtobufEncoder<{}>(schema id {})", std::any::type_name::<M>(), self.id)
    }
}

impl<M> fmt::Debug for ProtobufSubject<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProtobufSubject<{}>({:?})", std::any::type_name::<M>(), self.subject)
    }
}
