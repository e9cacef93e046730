//! Tests of whole members on the public testkit: in-memory ZooKeeper and brokers, and a paused clock.
//!
//! Each folder but `harness` tests the page of `docs` that it is named after.

mod actors;
mod avro;
mod broker_groups;
mod database;
mod deployment;
mod durable_state;
mod exactly_once;
mod failures;
mod guarantees;
mod handlers;
mod harness;
mod json_schema;
mod kinds_of_group;
mod metrics;
mod migration;
mod operations;
mod producing;
mod protobuf;
mod rdkafka;
mod schema_registry;
mod share_groups;
mod state;
mod tables;
mod testing;
mod tracing;
mod zookeeper_groups;

use std::path::Path;

#[test]
fn each_folder_is_named_after_a_page_of_the_manual() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));

    for entry in package.read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name.starts_with('.') || ["Cargo.toml", "harness", "main.rs"].contains(&name.as_str()) {
            continue;
        }

        let page = format!("../../docs/{}.md", name.replace('_', "-"));
        assert!(package.join(page).exists(), "move {name} into the folder of the page that it tests");
    }
}
