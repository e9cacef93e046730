//! Translates the arguments of `UpdateOffsetsInZK` to the flags of `troupe groups reset`.

use std::ffi::OsString;
use std::path::Path;

use kafka_troupe::ConsumerConfig;
use kafka_troupe_proto::config::SecurityConfig;

use super::words::text;
use crate::exit::Failure;
use crate::input_file;
use crate::servers::{ZooKeeperUse, consumer_config, is_consumer_property};

/// Translates `earliest|latest consumer.properties topic`, taking ZooKeeper and the group from the file.
/// Other arguments are left to clap.
pub fn reset_flags(words: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    let [target, file, topic] = &words[..] else { return Ok(words) };

    let file = Path::new(file);
    let failure = |why: String| Failure::usage(format!("{}: {why}", file.display()));
    let properties = input_file::properties(file)?;
    let config = config_of_reset(&properties).map_err(|why| failure(why.to_string()))?;

    let mut flags =
        vec![format!("--to-{}", text(target)).into(), "--topic".into(), topic.clone(), "--execute".into()];

    for (key, flag, resolved) in [
        ("zookeeper.connect", "zookeeper", config.zookeeper_connect.to_string()),
        ("group.id", "group", config.group_id),
    ] {
        let Some((_, written)) = properties.iter().find(|(found, _)| found == key) else {
            return Err(failure(format!("{key} is missing")));
        };

        let value = if has_reference(written) { &resolved } else { written.trim() };
        flags.push(format!("--{flag}={value}").into());
    }

    if config.security != SecurityConfig::default() {
        // The command reads the file again, which is impossible with a pipe.
        if !file.is_file() {
            return Err(failure("security settings must be in a regular file".to_owned()));
        }
        flags.extend(["--command-config".into(), file.into()]);
    }

    Ok(flags)
}

/// Parses only what a reset needs: the security settings, and ZooKeeper and the group if they have
/// references to resolve. The consumer's own settings are ignored.
fn config_of_reset(properties: &[(String, String)]) -> Result<ConsumerConfig, Failure> {
    let mut needed = properties.to_vec();
    needed.retain(|(key, value)| {
        let must_resolve = has_reference(value) && ["zookeeper.connect", "group.id"].contains(&key.as_str());
        must_resolve || !is_consumer_property(key)
    });

    Ok(consumer_config(&needed, ZooKeeperUse::Used)?.config)
}

/// Whether a value contains a reference of the form `${...}`.
fn has_reference(value: &str) -> bool {
    value.contains("${")
}
