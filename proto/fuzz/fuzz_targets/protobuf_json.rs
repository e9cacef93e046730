#![no_main]
//! The printer of Protobuf messages. No message causes a panic, and what is printed is JSON.

use std::sync::LazyLock;

use kafka_troupe_proto::protobuf::{Catalog, File};
use libfuzzer_sys::fuzz_target;

const FILE: &str = r#"syntax = "proto3"; package google.protobuf;
    enum E { ZERO = 0; ONE = 1; }
    message A {
        A next = 1; Any any = 2; repeated A list = 3; map<sint32, A> parts = 4; map<string, E> states = 5;
        oneof choice { string text = 6; bytes data = 7; A chosen = 8; }
        repeated double doubles = 9; repeated sint64 counts = 10; float share = 11; Missing missing = 12;
        Timestamp at = 13; Duration took = 14; Value value = 15; FieldMask mask = 16; FloatValue wrapped = 17;
        NullValue null = 18; Type type = 19;
    }"#;

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    // an `Any` finds this short name sooner
    let outside = "message B { google.protobuf.A a = 1; }";
    Catalog::new([FILE, outside].map(|text| File::parse(text).unwrap()))
});

fuzz_target!(|message: &[u8]| {
    if let Ok(json) = CATALOG.json("google.protobuf.A", message) {
        serde_json::from_str::<serde::de::IgnoredAny>(&json).unwrap();
    }
});
