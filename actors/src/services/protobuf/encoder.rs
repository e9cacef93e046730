//! Encodes prost messages with a registered schema.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use kafka_troupe_proto::producer::note_encoder;
use kafka_troupe_proto::protobuf::File;
use prost::Name;

use super::indexing::IndexCounting;
use super::messages::{Messages, is_well_formed, without_leading_dot};
use crate::services::schema_registry::subject::{EncodingSchema, Opened, Subject, Wanted, prefix};
use crate::services::schema_registry::{
    Flaw, Format, MAX_QUOTED_BYTES, ParsedSchema, RegistryError, Sources,
};

/// A subject whose schema defines the Protobuf message `M`, from [`Subject::protobuf`].
///
/// A schema is the text of a `.proto` file, or its `FileDescriptorProto` in Base64. `M` must be defined in
/// that file, and not in one that it imports, unless the file is only an `import public`.
///
/// The limits of `CheckedProtobuf` apply to the text of a file.
///
/// If Confluent's Python deserializer reads through Apicurio 2.3, register the descriptor instead of the
/// text. That deserializer reads nothing else, and Apicurio returns a schema as it was registered.
#[must_use = "call look_up, register or latest to get an encoder"]
pub struct ProtobufSubject<M> {
    subject: Subject,
    /// The full names that `M` may have in the file.
    names: Vec<String>,
    counting: Option<IndexCounting>,
    writes_indexes: bool,
    message: PhantomData<fn(&M)>,
}

impl Subject {
    /// Selects an encoder of the Protobuf message `M`. Call [`reference`](Self::reference) first for each
    /// import, except those of `google/protobuf`.
    ///
    /// prost-build implements [`prost::Name`] if you call `Config::enable_type_names`.
    pub fn protobuf<M: Name + 'static>(self) -> ProtobufSubject<M> {
        let names = vec![without_leading_dot(&M::full_name())];
        ProtobufSubject { subject: self, names, counting: None, writes_indexes: true, message: PhantomData }
    }

    /// Registers a Protobuf file that others import, unless the subject has it, and returns its schema id.
    /// The file may define only enums. `schema` is its text, or its `FileDescriptorProto` in Base64.
    ///
    /// # Errors
    /// [`RegistryError::Schema`] if the schema is invalid or incompatible with the subject, or
    /// [`RegistryError::Unavailable`].
    pub async fn register_import(self, schema: &str) -> Result<u32, RegistryError> {
        let opened = self.open::<Import>(Wanted::Registered(schema.to_owned())).await?;
        Ok(opened.id)
    }
}

impl<M: Name + 'static> ProtobufSubject<M> {
    /// Lets `M` have another full name in the subject's file, such as `prod.shop.Order` if the package has
    /// the prefix of an environment. The first name that the file defines applies.
    pub fn also_named(mut self, full_name: &str) -> Self {
        self.names.push(without_leading_dot(full_name));
        self
    }

    /// Chooses how the readers number nested messages. Without a choice, Java's count applies, and the
    /// encoder is refused if a reader in Go would take `M` for another message.
    pub fn index_counting(mut self, counting: IndexCounting) -> Self {
        self.counting = Some(counting);
        self
    }

    /// Writes each message directly after its schema id, as kafkajs expects it. Confluent's clients cannot
    /// read such frames.
    pub fn without_indexes(mut self) -> Self {
        self.writes_indexes = false;
        self
    }

    /// Returns an encoder for `schema`, which must be a version of this subject. The registry is not changed.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject lacks the schema, [`RegistryError::Schema`] if the schema
    /// is invalid or does not define `M`, or [`RegistryError::Unavailable`].
    pub async fn look_up(self, schema: &str) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Existing(schema.to_owned())).await
    }

    /// Returns an encoder for `schema`, and registers it as a new version unless the subject has it.
    ///
    /// # Errors
    /// [`RegistryError::Schema`] if the schema is invalid, does not define `M` or is incompatible with the
    /// subject, or [`RegistryError::Unavailable`].
    pub async fn register(self, schema: &str) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Registered(schema.to_owned())).await
    }

    /// Returns an encoder for the version that is the subject's latest now. The fields of `M` are not
    /// compared with it.
    ///
    /// # Errors
    /// [`RegistryError::NotFound`] if the subject does not exist, [`RegistryError::Schema`] if its schema is
    /// not Protobuf or does not define `M`, or [`RegistryError::Unavailable`].
    pub async fn latest(self) -> Result<ProtobufEncoder<M>, RegistryError> {
        self.encoder(Wanted::Latest).await
    }

    async fn encoder(self, wanted: Wanted) -> Result<ProtobufEncoder<M>, RegistryError> {
        let Self { subject, names, counting, writes_indexes, .. } = self;

        let required = names.clone();
        let defines_message = move |file: &EncoderFile| file.find(&required).map(drop);
        let Opened { id, schema: file } = subject.open_if(wanted, Box::new(defines_message)).await?;

        let mut prefix = prefix(id).to_vec();
        if writes_indexes {
            let name = file.find(&names).map_err(RegistryError::Schema)?;
            prefix.extend(file.encoded_indexes(name, counting).map_err(RegistryError::Schema)?);
        }

        note_encoder(id, Format::Protobuf.schema_type(), is_well_formed);
        Ok(ProtobufEncoder { id, prefix: prefix.into(), message: PhantomData })
    }
}

/// The file of an encoder.
struct EncoderFile(Messages);

impl EncoderFile {
    /// Returns the first of these names that the file defines.
    fn find<'n>(&self, names: &'n [String]) -> Result<&'n str, String> {
        let defined = names.iter().find(|name| self.0.defines(name));

        defined.map(String::as_str).ok_or_else(|| {
            format!(
                "the encoder writes {}, which is not in the file; {}; if the message has another name there, \
                 add `.also_named(..)`",
                names.join(" or "),
                self.0.listed()
            )
        })
    }

    fn encoded_indexes(&self, name: &str, counting: Option<IndexCounting>) -> Result<Vec<u8>, String> {
        const ADVICE: &str = "add `.index_counting(IndexCounting::Go)` to the subject if the readers use Go, \
                              and otherwise `.index_counting(IndexCounting::Java)`";

        if counting.is_none() && self.0.is_counted_differently_by_go(name) {
            let readings = self.0.readings_of_javas_indexes(name);
            if let Some(of_go) = readings.iter().find(|reading| reading.counting == IndexCounting::Go) {
                let other = excerpt(&of_go.full_name, MAX_QUOTED_BYTES);
                return Err(format!("the indexes of {name} in Java are those of {other} in Go; {ADVICE}"));
            }

            tracing::warn!("a reader in Go cannot read {name}, because it counts maps too; {ADVICE}");
        }

        let encoded = self.0.encoded_indexes(name, counting.unwrap_or_default());
        encoded.ok_or_else(|| format!("{name} is the entry of a map, and has no indexes in this count"))
    }
}

impl ParsedSchema for EncoderFile {
    const FORMAT: Option<Format> = Some(Format::Protobuf);

    fn needs_references(text: &str) -> bool {
        Messages::needs_references(text)
    }

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        Messages::of(&sources).map(Self)
    }
}

impl EncodingSchema for EncoderFile {
    const ENCODES: Format = Format::Protobuf;

    /// Readers count the indexes in the registry's copy. It may be the text where the application has given
    /// the descriptor.
    const USES_REGISTERED_COPY: bool = true;

    fn compact(text: &str) -> Result<String, String> {
        Import::compact(text)
    }
}

/// A file that is only registered.
struct Import;

impl ParsedSchema for Import {
    const FORMAT: Option<Format> = Some(Format::Protobuf);

    fn parse(_sources: Sources) -> Result<Self, Flaw> {
        Ok(Self)
    }
}

impl EncodingSchema for Import {
    const ENCODES: Format = Format::Protobuf;

    /// Some registries store any text, so a mistake of the application is refused here.
    fn compact(text: &str) -> Result<String, String> {
        match File::parse(text)?.skipped {
            Some(why) => Err(format!(
                "{why}; if the registry accepts it, register it by other means, and call `latest`"
            )),
            None => Ok(text.to_owned()),
        }
    }
}

/// Encodes keys or values of the Protobuf message `M`, and puts the schema id and the message's indexes
/// before each. It never contacts the registry, and clones are cheap. Get one from a [`ProtobufSubject`].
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
