#![no_main]
//! Avro's resolution. Its result is a value of the reader's schema, and an equal schema changes nothing.

use libfuzzer_sys::{arbitrary::Unstructured, fuzz_target};

mod avro;

fuzz_target!(|input: (&[u8], Vec<(u8, u8)>, &[u8])| {
    let (schema, changes, data) = input;
    let mut changed = schema.to_vec();
    for (at, byte) in changes {
        if let Some(old) = changed.get_mut(usize::from(at)) {
            *old = byte;
        }
    }
    let [text, changed] = [schema, &changed].map(|bytes| avro::text(&mut Unstructured::new(bytes)));
    // the unused reference makes the texts differ, so that the data is resolved
    let Some(equal) = avro::parse(&["\"int\"".to_owned(), text.clone()]) else { return };
    let writer = avro::parse(&[text]).unwrap();
    if let (Some(written), Some(resolved)) =
        (avro::read(&writer, &writer, data), avro::read(&writer, &equal, data))
    {
        assert_eq!(written, resolved);
    }
    if let Some(reader) = avro::parse(&[changed]) {
        avro::read(&writer, &reader, data);
    }
});
