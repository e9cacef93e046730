#![no_main]
//! The rewriting of a JSON Schema. No pattern or URI causes a panic, and a second pass changes nothing.

use kafka_troupe_proto::json_schema::{DEFAULT_BASE, standard_reference, standardize};
use libfuzzer_sys::fuzz_target;
use serde_json::json;

fuzz_target!(|input: (&str, &str, &str)| {
    let (base, id, text) = input;
    standard_reference(text, base);

    let inner = json!({ "$ref": text, "pattern": text, "patternProperties": { text: {} } });
    let generated = json!({ "$id": id, "properties": { text: inner } });

    for mut schema in [generated, serde_json::from_str(text).unwrap_or_default()] {
        standardize(&mut schema, DEFAULT_BASE);

        let mut again = schema.clone();
        standardize(&mut again, DEFAULT_BASE);
        assert_eq!(again, schema);
    }
});
