//! Decodes a `FileDescriptorSet` in bounded memory.
//!
//! An empty file takes two bytes in the set, and hundreds once it is decoded. So the size of a set says
//! little, and its parts are counted first.

use prost::Message as _;
use prost_types::FileDescriptorProto;

use super::wire::{Occurrence, Wire};
use crate::input::excerpt;
use crate::protobuf::File;

/// The most files, definitions, names and options in a set. A field of a message has about three.
const MAX_PARTS: usize = 500_000;
/// prost decodes no message below this level.
const MAX_LEVELS: usize = 100;
/// prost's error names each level of a nested message.
const MAX_ERROR_BYTES: usize = 300;

/// The number of `FileDescriptorSet.file`.
const FILE: u32 = 1;
/// The number of `FileDescriptorProto.source_code_info`, which has only positions and comments.
const SOURCE_CODE_INFO: u32 = 9;

/// Returns the files of a set, without their source code info.
///
/// # Errors
/// The bytes are no descriptor set, or it has too many parts.
pub fn files_of_set(mut set: &[u8]) -> Result<Vec<File>, String> {
    let mut allowance = Allowance(MAX_PARTS);
    let mut files = Vec::new();

    while !set.is_empty() {
        match Occurrence::take(&mut set).map_err(invalid)? {
            Occurrence { number: FILE, value: Wire::Delimited(file) } => {
                allowance.take_one()?;
                files.push(decode_file(file, &mut allowance)?.into());
            }
            Occurrence { number: FILE, .. } => return Err(invalid("a file is no message")),
            Occurrence { .. } => {}
        }
    }
    Ok(files)
}

fn decode_file(mut rest: &[u8], allowance: &mut Allowance) -> Result<FileDescriptorProto, String> {
    let mut file = FileDescriptorProto::default();

    while !rest.is_empty() {
        let from_field = rest;
        let Occurrence { number, .. } = Occurrence::take(&mut rest).map_err(invalid)?;
        let field = &from_field[..from_field.len() - rest.len()];

        if number != SOURCE_CODE_INFO {
            allowance.take_parts_of(field, MAX_LEVELS)?;
            file.merge(field).map_err(invalid)?;
        }
    }
    Ok(file)
}

fn invalid(why: impl std::fmt::Display) -> String {
    let why = why.to_string();
    let why = excerpt(&why, MAX_ERROR_BYTES);
    format!("not a descriptor set (protoc --include_imports --descriptor_set_out): {why}")
}

/// How many more parts the set may have.
struct Allowance(usize);

impl Allowance {
    fn take_one(&mut self) -> Result<(), String> {
        self.0 = self.0.checked_sub(1).ok_or_else(|| {
            format!(
                "the descriptor set exceeds the limit of {MAX_PARTS} files, definitions and names; build it \
                 from only the .proto file of your message"
            )
        })?;
        Ok(())
    }

    /// Counts the strings and messages in `fields`, and those in them. A string rarely reads as fields too.
    fn take_parts_of(&mut self, mut fields: &[u8], levels: usize) -> Result<(), String> {
        while levels > 0
            && !fields.is_empty()
            && let Ok(Occurrence { value, .. }) = Occurrence::take(&mut fields)
        {
            if let Wire::Delimited(inner) = value {
                self.take_one()?;
                self.take_parts_of(inner, levels - 1)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prost::encoding::bytes::encode;

    use super::*;

    /// The field `number` of a message, which holds `content`.
    fn field(number: u32, content: Vec<u8>) -> Vec<u8> {
        let mut encoded = Vec::new();
        encode(number, &content, &mut encoded);
        encoded
    }

    fn many_empty(number: u32) -> Vec<u8> {
        field(number, Vec::new()).repeat(MAX_PARTS + 1)
    }

    #[test]
    fn a_set_with_too_many_empty_files_messages_or_fields_is_refused() {
        let (message_type, field_of_message) = (4, 2);
        let sets = [
            many_empty(FILE),
            field(FILE, many_empty(message_type)),
            field(FILE, field(message_type, many_empty(field_of_message))),
        ];

        for set in sets {
            let why = files_of_set(&set).err().unwrap();
            assert!(why.contains("exceeds the limit of 500000 files"), "{why}");
        }
    }

    #[test]
    fn source_code_info_does_not_count() {
        let location = 1;
        let set = field(FILE, field(SOURCE_CODE_INFO, many_empty(location)));
        assert_eq!(files_of_set(&set).unwrap().len(), 1);
    }

    #[test]
    fn the_text_of_a_proto_file_is_no_set() {
        let why = files_of_set(b"syntax = \"proto3\";\n").err().unwrap();
        assert!(why.starts_with("not a descriptor set"), "{why}");
    }
}
