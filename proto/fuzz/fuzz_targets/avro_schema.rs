#![no_main]
//! Avro's parser. No text causes a panic, and a schema that it accepts can be used.

use libfuzzer_sys::{arbitrary::Unstructured, fuzz_target};

mod avro;

fuzz_target!(|input: (u16, u8, &str, &[u8])| {
    let (at, removed, inserted, bytes) = input;
    let mut input = Unstructured::new(bytes);
    let (mut text, reference) = (avro::text(&mut input).into_bytes(), avro::text(&mut input));
    let at = usize::from(at) % (text.len() + 1);
    text.splice(at..text.len().min(at + usize::from(removed)), inserted.bytes());
    if let Some(schema) = avro::parse(&[reference, String::from_utf8_lossy(&text).into_owned()]) {
        assert_eq!(schema.library().name().is_some(), schema.name().is_some());
        let _ = schema.write(&serde_json::json!({}), &mut Vec::new());
        avro::read(&schema, &schema, input.take_rest());
    }
});
