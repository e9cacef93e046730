#![no_main]
//! The parser of Protobuf files. No text and no descriptor causes a panic, and neither does a message of a file that it
//! accepts.

use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_troupe_proto::protobuf::{Catalog, File};
use libfuzzer_sys::fuzz_target;

/// What the bytes from 128 on stand for in a text, so that the fuzzer soon finds whole statements.
const PHRASES: [&str; 24] = [
    "syntax = \"proto3\";",
    "edition = \"2023\";",
    "package google.protobuf;",
    "import public \"a\";",
    "message A {",
    "message Any {",
    "message Value {",
    "enum E {",
    "oneof o {",
    "extend A {",
    "optional group G = 1 {",
    "}",
    "option map_entry = true;",
    "repeated ",
    "map<string, A> m = 2;",
    "A a = 1;",
    "E e = 2;",
    "bytes b = 2;",
    "double d = 3",
    "[json_name = \"",
    "google.protobuf.Any ",
    " x = 1;",
    "X = 0;",
    "export ",
];

fuzz_target!(|input: (&[u8], &[u8])| {
    let (file, message) = input;

    let spell = |byte: &u8| match usize::from(*byte).checked_sub(128).and_then(|index| PHRASES.get(index)) {
        Some(phrase) => (*phrase).to_owned(),
        None => char::from(*byte).to_string(),
    };

    for schema in [file.iter().map(spell).collect(), BASE64_STANDARD.encode(file)] {
        let Ok(file) = File::parse(&schema) else { continue };
        let _ = file.forwards_to();

        let catalog = Catalog::new([file]);
        for name in catalog.message_names().take(4) {
            if let Ok(json) = catalog.json(&name, message) {
                serde_json::from_str::<serde::de::IgnoredAny>(&json).unwrap();
            }
        }
    }
});
