//! Runs the `troupe` program against real servers, and compares each command with the Kafka tool that it replaces.
//!
//! The clusters are shared, so each test needs its own topic and group names.

mod broker_entries;
mod cli;
mod config_check;
mod connect_strings;
mod consume;
mod dead_letters;
mod groups;
mod input_files;
mod manual;
mod offsets_copy;
mod offsets_dump;
mod offsets_file;
mod offsets_get;
mod partition_reader;
pub mod produce;
mod read_only;
mod reset;
pub mod support;
mod topics;
mod verify;
mod watch;
