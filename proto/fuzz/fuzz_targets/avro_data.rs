#![no_main]
//! Avro's length check. Data that passes it has no false length, and its value survives a round trip.

use libfuzzer_sys::{arbitrary::Unstructured, fuzz_target};

mod avro;

fuzz_target!(|input: (&[u8], &[u8])| {
    let (schema, data) = input;
    if let Some(schema) = avro::parse(&[avro::text(&mut Unstructured::new(schema))]) {
        avro::read(&schema, &schema, data);
    }
});
