//! The two forms in which a registry holds a Protobuf file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

use super::text;

/// A Protobuf file whose imports are not resolved.
#[derive(Debug)]
pub struct File {
    /// Its definitions. Those of a text have only what a reader of messages needs.
    pub descriptor: FileDescriptorProto,
    /// Whether the registry holds the file as text, and not as a descriptor.
    pub is_text: bool,
    /// Describes the first statement of a text that was not understood. That statement defines no message.
    pub skipped: Option<String>,
}

impl File {
    /// Parses the text of a `.proto` file, or its descriptor in Base64. Apicurio returns whichever was
    /// registered.
    ///
    /// # Errors
    /// Returns the reason if the file is past a limit, or if it is uncertain which messages it defines.
    pub fn parse(schema: &str) -> Result<Self, String> {
        let schema = schema.trim_start_matches('\u{feff}');

        // Each statement of a text has a `;` or a `{`, so no text with a statement is Base64.
        let Ok(bytes) = STANDARD.decode(schema.trim()) else { return text::parse(schema) };

        let descriptor = FileDescriptorProto::decode(bytes.as_slice())
            .map_err(|error| format!("it is Base64, but not of a FileDescriptorProto: {error}"))?;
        Ok(Self::from(descriptor))
    }

    /// Returns the path of the import if the file defines no message and has exactly one `import public`. To
    /// Confluent's clients, such a file has the messages of the imported one.
    pub fn forwards_to(&self) -> Option<&str> {
        let FileDescriptorProto { message_type, public_dependency, dependency, .. } = &self.descriptor;
        let ([], [index]) = (&message_type[..], &public_dependency[..]) else { return None };

        let path = dependency.get(usize::try_from(*index).ok()?)?;
        Some(path)
    }
}

impl From<FileDescriptorProto> for File {
    fn from(descriptor: FileDescriptorProto) -> Self {
        Self { descriptor, is_text: false, skipped: None }
    }
}
