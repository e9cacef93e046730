//! Generates the code of the Protobuf schemas, which is checked in so that no application builds a compiler for it.

use std::path::Path;
use std::{env, fs};

const SCHEMAS: [&str; 4] = ["status.proto", "rebalance.proto", "dead_letter.proto", "group.proto"];

/// The numeric fields with a custom JSON form, and their serializers in `src/schemas/json.rs`.
const IN_JSON: [(&str, &str); 4] = [
    (".troupe.status.v1.Session.state", "session_state"),
    (".troupe.status.v1.Session.id", "session_id"),
    (".troupe.status.v1.HealthStatus.state", "health_state"),
    (".troupe.rebalance.v1.RebalanceTrace.outcome", "outcome"),
];

#[test]
fn the_generated_code_matches_the_schemas() {
    let descriptors = protox::compile(SCHEMAS, ["schemas"]).unwrap();
    let mut config = prost_build::Config::new();
    // Records are slices of a fetch response; `Bytes` holds them without a copy.
    config.bytes(["."]).message_attribute(".", if_serde("derive(serde::Serialize)"));
    for (field, writer) in IN_JSON {
        let attribute = format!("serde(serialize_with = \"crate::schemas::json::{writer}\")");
        config.field_attribute(field, if_serde(&attribute));
    }
    let (kept, fresh) = (Path::new("src/schemas/generated"), tempfile::tempdir().unwrap());
    config.out_dir(fresh.path()).compile_fds(descriptors).unwrap();
    for name in SCHEMAS.map(|schema| format!("troupe.{}", schema.replace(".proto", ".v1.rs"))) {
        let code = fs::read_to_string(fresh.path().join(&name)).unwrap();
        if env::var_os("TROUPE_UPDATE_SCHEMAS").is_some() {
            fs::write(kept.join(&name), &code).unwrap();
        }
        let is_current = fs::read_to_string(kept.join(&name)).unwrap() == code;
        assert!(is_current, "{name} is outdated; run this test with TROUPE_UPDATE_SCHEMAS=1");
    }
}

fn if_serde(attribute: &str) -> String {
    format!("#[cfg_attr(feature = \"serde\", {attribute})]")
}
