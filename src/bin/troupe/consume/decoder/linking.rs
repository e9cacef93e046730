//! Links a registry's Protobuf file with its imports. No import is read from the disk or from another server.

use std::collections::BTreeMap;

use kafka_troupe::actors::schema_registry::console::{Sources, parse_file};
use kafka_troupe::proto::input::excerpt;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

/// The name of the record's own file, which no import has.
const ROOT: &str = "schema in the registry";

/// Files that Confluent's registry knows without a reference, and that Kafka Connect's converter imports.
const BUILT_IN: [(&str, &str); 5] = [
    // it defines only options, which are removed
    ("confluent/meta.proto", ""),
    (
        "confluent/type/decimal.proto",
        r#"syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }"#,
    ),
    // the name in Confluent's Python client
    ("confluent/types/decimal.proto", r#"syntax = "proto3"; import public "confluent/type/decimal.proto";"#),
    (
        "google/type/date.proto",
        r#"syntax = "proto3"; package google.type;
        message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"#,
    ),
    (
        "google/type/timeofday.proto",
        r#"syntax = "proto3"; package google.type;
        message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"#,
    ),
];

/// Returns the types of a file and of its imports.
pub fn link(sources: &Sources) -> Result<DescriptorPool, String> {
    compile(sources).map_err(|why| {
        format!(
            "cannot link the schema: {}; decode it with a descriptor set instead, as in protobuf:FILE#MESSAGE",
            excerpt(&why, 500)
        )
    })
}

fn compile(sources: &Sources) -> Result<DescriptorPool, String> {
    let mut files = BTreeMap::new();
    for import in &sources.references {
        files.insert(import.name.clone(), parse_file(&import.name, &import.text)?);
    }
    files.insert(ROOT.to_owned(), parse_file(ROOT, &sources.root.text)?);
    files.values_mut().for_each(remove_custom_options);

    let mut compiler =
        Compiler::with_file_resolver(Files { from_registry: files, google: GoogleFileResolver::new() });
    compiler.open_file(ROOT).map_err(|error| error.to_string())?;
    Ok(compiler.descriptor_pool())
}

/// Removes the custom options of a file. They do not affect a message's JSON, and the linker would recurse into their values
/// without a limit.
fn remove_custom_options(file: &mut FileDescriptorProto) {
    file.options = None;
    file.service.clear();

    file.message_type.iter_mut().for_each(remove_from_message);
    file.enum_type.iter_mut().for_each(remove_from_enum);
    file.extension.iter_mut().for_each(remove_from_field);
}

fn remove_from_message(message: &mut DescriptorProto) {
    if let Some(options) = &mut message.options {
        options.uninterpreted_option.retain(is_standard);
    }
    for oneof in &mut message.oneof_decl {
        oneof.options = None;
    }
    for range in &mut message.extension_range {
        range.options = None;
    }

    message.nested_type.iter_mut().for_each(remove_from_message);
    message.enum_type.iter_mut().for_each(remove_from_enum);
    message.field.iter_mut().chain(&mut message.extension).for_each(remove_from_field);
}

fn remove_from_enum(enumeration: &mut EnumDescriptorProto) {
    if let Some(options) = &mut enumeration.options {
        options.uninterpreted_option.retain(is_standard);
    }
    for value in &mut enumeration.value {
        value.options = None;
    }
}

fn remove_from_field(field: &mut FieldDescriptorProto) {
    if let Some(options) = &mut field.options {
        options.uninterpreted_option.retain(is_standard);
    }
}

/// Whether an option is a plain one of Protobuf itself, such as `map_entry` or `allow_alias`.
fn is_standard(option: &UninterpretedOption) -> bool {
    let is_custom = option.name.iter().any(|part| part.is_extension);
    !is_custom && option.aggregate_value.is_none()
}

struct Files {
    from_registry: BTreeMap<String, FileDescriptorProto>,
    google: GoogleFileResolver,
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        if let Some(descriptor) = self.from_registry.get(name) {
            return Ok(File::from_file_descriptor_proto(descriptor.clone()));
        }
        if let Some((_, text)) = BUILT_IN.iter().find(|(built_in, _)| *built_in == name) {
            return File::from_source(name, text);
        }
        self.google.open_file(name)
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe::actors::schema_registry::console::Format;
    use kafka_troupe::decoder::NotReady;
    use kafka_troupe::testkit::{MemoryRegistry, TestRecord, run};
    use serde_json::json;

    use crate::consume::decoder::Registered;

    /// Prints a message of the first type in `schema`.
    fn print(schema: &str, message: &[u8]) -> Result<String, String> {
        let registry = MemoryRegistry::new();
        registry.insert("orders-value", &json!({ "schemaType": "PROTOBUF", "schema": schema }));

        let value = [&[0, 0, 0, 0, 1, 0], message].concat();
        let record = TestRecord::value(value.clone()).into_record("orders", 0);

        run(async {
            let decoder = Registered::new(&registry.client(), false);
            let decode = || decoder.decode(&record, &value, Some(Format::Protobuf));

            let waiting = decode().unwrap_err();
            waiting.downcast_ref::<NotReady>().unwrap().wait().await?;
            decode().map_err(|error| error.to_string())
        })
    }

    #[test]
    fn the_imports_of_kafka_connect_need_no_reference() {
        let schema = r#"syntax = "proto3";
            import "confluent/meta.proto";
            import "confluent/type/decimal.proto";
            import "google/type/date.proto";
            import "google/type/timeofday.proto";
            message Row {
                option (confluent.message_meta) = { doc: "a row" };
                confluent.type.Decimal total = 1 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }] }];
                google.type.Date day = 2;
                google.type.TimeOfDay time = 3;
            }"#;
        let printed = print(schema, b"\x0a\x02\x18\x02\x12\x02\x10\x03\x1a\x02\x08\x04");
        assert_eq!(printed.unwrap(), r#"{"total":{"scale":2},"day":{"month":3},"time":{"hours":4}}"#);
    }

    #[test]
    fn a_map_whose_entry_is_spelled_out_is_printed_as_a_map() {
        let schema = r#"syntax = "proto3";
            message Row {
                repeated NotesEntry notes = 1;
                message NotesEntry { option map_entry = true; string key = 1; string value = 2; }
            }"#;
        assert_eq!(print(schema, b"\x0a\x06\x0a\x01k\x12\x01v").unwrap(), r#"{"notes":{"k":"v"}}"#);
    }

    #[test]
    fn a_deeply_nested_option_is_not_interpreted() {
        let value = format!("{{ {} {} }}", "r {".repeat(20_000), "}".repeat(20_000));
        let schema = format!(
            r#"import "google/protobuf/descriptor.proto";
            message Row {{ option (deep) = {value}; optional Row r = 1; }}
            extend google.protobuf.MessageOptions {{ optional Row deep = 5000; }}"#
        );
        assert_eq!(print(&schema, b"\x0a\x00").unwrap(), r#"{"r":{}}"#);
    }

    #[test]
    fn an_import_is_never_read_from_a_file() {
        // the tests run in the repository, which has this file
        let import = "proto/schemas/dead_letter.proto";
        assert!(std::path::Path::new(import).exists());

        let error = print(&format!("import \"{import}\"; message Row {{}}"), b"").unwrap_err();
        assert!(
            error.contains(import) && error.contains("not found") && error.contains("protobuf:FILE#MESSAGE"),
            "{error}"
        );
    }
}
