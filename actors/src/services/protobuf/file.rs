//! Parses the two forms in which a registry holds a Protobuf file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kafka_troupe_proto::input::excerpt;
use prost::Message;
use prost_types::FileDescriptorProto;

use crate::services::schema_registry::MAX_QUOTED_BYTES;

/// A Protobuf file whose imports are not resolved.
pub(super) struct File {
    pub(super) descriptor: FileDescriptorProto,
    /// Whether the registry holds the file as text, and not as a descriptor.
    pub(super) is_text: bool,
}

impl File {
    /// Parses the text of a `.proto` file, or its descriptor in Base64. Apicurio returns whichever was registered.
    pub(super) fn parse(name: &str, schema: &str) -> Result<Self, String> {
        // Each statement of a text has a `;` or a `{`, so no text with a statement is Base64.
        if let Ok(bytes) = STANDARD.decode(schema.trim()) {
            let descriptor = FileDescriptorProto::decode(bytes.as_slice())
                .map_err(|error| format!("it is Base64, but not of a FileDescriptorProto: {error}"))?;
            return Ok(Self { descriptor, is_text: false });
        }

        // only the debug form of the error has its line and column
        let descriptor = protox_parse::parse(name, schema)
            .map_err(|error| excerpt(&format!("{error:?}"), 2 * MAX_QUOTED_BYTES).into_owned())?;
        Ok(Self { descriptor, is_text: true })
    }
}

/// Parses a Protobuf file of a registry and gives it a name, for the console consumer.
///
/// # Errors
/// Returns the reason if the schema is neither valid text nor a descriptor in Base64.
pub fn parse_file(name: &str, schema: &str) -> Result<FileDescriptorProto, String> {
    let mut descriptor = File::parse(name, schema)?.descriptor;
    descriptor.name = Some(name.to_owned());
    Ok(descriptor)
}
