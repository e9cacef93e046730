//! Merges the consumer's properties from files and flags.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::proto::config::{ConfigErrors, Parsed, PropertyNotice, nearest};

use super::args::Args;
use super::formatter::{self, Properties};
use crate::exit::Failure;
use crate::input_file;
use crate::servers::{MAX_WARNINGS, consumer_config};

const RESET: &str = "auto.offset.reset";
const COORDINATION: &str = "troupe.coordination";
/// Reading without a group ignores these, so the file of a Java consumer may name any group and assignor.
const OF_GROUPS: [&str; 3] = ["group.id", "partition.assignment.strategy", COORDINATION];
const EXACTLY_ONCE: &str = "troupe.exactly.once";
/// Properties that only a member of a broker group can have.
const OF_MEMBERS: [&str; 4] = [EXACTLY_ONCE, "group.instance.id", "group.protocol", "group.remote.assignor"];

/// Properties in order of increasing precedence.
pub struct Settings(Properties);

impl Settings {
    /// Merges files, properties and flags. `rest` holds the properties that the formatter did not recognize.
    pub fn gather(args: &Args, rest: Properties) -> Result<Self, Failure> {
        let mut properties = Properties::new();
        // --consumer-config overrides --command-config
        for file in args.servers.command_config.iter().chain(&args.consumer_config) {
            properties.extend(input_file::properties(file)?);
        }
        properties.extend(rest);
        properties.extend(args.consumer_property.iter().cloned());
        let flags = [
            ("zookeeper.connect", &args.servers.zookeeper),
            ("bootstrap.servers", &args.servers.bootstrap_server),
            ("group.id", &args.group),
            ("isolation.level", &args.isolation_level),
        ];
        for (key, value) in flags {
            properties.extend(value.iter().map(|value| (key.to_owned(), value.clone())));
        }
        // with librdkafka's name for the brokers, too, a file's group is joined only on request
        if !properties.iter().any(|(key, _)| key == "zookeeper.connect" || key == "bootstrap.servers") {
            let lists = properties.iter_mut().filter(|(key, _)| key == "metadata.broker.list");
            lists.for_each(|(key, _)| *key = "bootstrap.servers".to_owned());
        }
        let mut settings = Self(properties);
        if settings.has_no_coordination()
            || args.group.is_none() && settings.is_groupless()
            || args.simple.partition.is_some()
        {
            settings.drop_membership();
        }
        settings.reset(args.from_beginning)?;
        Ok(settings)
    }

    /// Removes what an application's file says about its member, but keeps the isolation level that this implies.
    fn drop_membership(&mut self) {
        if self.get(EXACTLY_ONCE).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            self.0.insert(0, ("isolation.level".to_owned(), "read_committed".to_owned()));
        }
        self.0.retain(|(key, _)| !OF_MEMBERS.contains(&key.as_str()));
    }

    /// Applies `--from-beginning`, and refuses a conflicting `auto.offset.reset`.
    fn reset(&mut self, from_beginning: bool) -> Result<(), Failure> {
        match (from_beginning, self.get(RESET).map(str::to_ascii_lowercase).as_deref()) {
            (false, _) | (true, Some("smallest" | "earliest")) => {}
            (true, None) => self.0.push((RESET.to_owned(), "smallest".to_owned())),
            (true, Some(other)) => {
                return Err(Failure::usage(format!(
                    "Can't simultaneously specify --from-beginning and 'auto.offset.reset={other}', please remove one \
                     option"
                )));
            }
        }
        Ok(())
    }

    /// The effective value of a property.
    pub fn get(&self, key: &str) -> Option<&str> {
        let found = self.0.iter().rev().find(|(known, _)| known == key);
        found.map(|(_, value)| value.trim())
    }

    /// Whether only brokers are configured. A `group.id` in a file does not join that group, because looking at a topic
    /// with an application's file must not move the application's offsets.
    pub fn is_groupless(&self) -> bool {
        let joins = self.get(COORDINATION).is_some() && self.get("group.id").is_some();
        self.get("zookeeper.connect").is_none() && self.get("bootstrap.servers").is_some() && !joins
    }

    /// Whether the properties ask for a member without a group.
    pub fn has_no_coordination(&self) -> bool {
        self.get(COORDINATION).is_some_and(|it| it.eq_ignore_ascii_case("none"))
    }

    /// The group id, on which all sources must agree.
    pub fn group(&self) -> Result<Option<&str>, Failure> {
        let mut groups: Vec<&str> = Vec::new();
        for (_, group) in self.0.iter().filter(|(key, _)| key == "group.id") {
            if !groups.contains(&group.trim()) {
                groups.push(group.trim());
            }
        }
        if groups.len() > 1 {
            let groups: Vec<_> = groups.iter().map(|group| format!("'{group}'")).collect();
            return Err(Failure::usage(format!(
                "The group ids provided in different places (directly using '--group', via '--consumer-property', or \
                 via '--consumer.config') do not match. Detected group ids: {}",
                groups.join(", ")
            )));
        }
        Ok(groups.first().copied())
    }

    /// Builds the member's configuration, and prints warnings about properties to stderr.
    pub fn config(&self, group: Option<&str>) -> Result<ConsumerConfig, Failure> {
        let builder = self
            .0
            .iter()
            .fold(ConsumerConfig::builder(), |builder, (key, value)| builder.property(key, value));
        let builder = group.iter().fold(builder, |builder, group| builder.property("group.id", group));
        let parsed = builder.build_with_report().map_err(|errors: ConfigErrors| Failure::usage(errors))?;

        // An application's file may set enable.auto.offset.store=false, but this tool relies on each pull to acknowledge
        // the record that it has just printed.
        let mut config = print_warnings(parsed);
        config.auto_offset_store = true;
        Ok(config)
    }

    /// Like [`config_without_group`](Self::config_without_group), but ignores the servers and prints no warnings.
    pub fn config_without_servers(&self) -> Result<ConsumerConfig, Failure> {
        let mut properties = self.0.clone();
        properties.retain(|(key, _)| {
            !["zookeeper.connect", "bootstrap.servers"].iter().chain(&OF_GROUPS).any(|it| it == key)
        });
        Ok(consumer_config(&properties, self.get("zookeeper.connect").is_some())?.config)
    }

    /// Like [`config`](Self::config), for reading without a group.
    pub fn config_without_group(&self) -> Result<ConsumerConfig, Failure> {
        let mut properties = self.0.clone();
        properties.retain(|(key, _)| !OF_GROUPS.contains(&key.as_str()));
        consumer_config(&properties, self.get("zookeeper.connect").is_some()).map(print_warnings)
    }
}

fn print_warnings(parsed: Parsed) -> ConsumerConfig {
    // a misspelled key must not be crowded out by the application's own keys
    let mut warnings: Vec<_> = parsed.report.iter().map(warning).collect();
    if warnings.len() > MAX_WARNINGS {
        warnings.sort_by_key(|warning| warning.ends_with("is not valid"));
        let omitted = warnings.drain(MAX_WARNINGS..).count();
        warnings.push(format!(
            "{omitted} more properties have warnings; `troupe config check --output json` lists all"
        ));
    }
    warnings.iter().for_each(|warning| say!("{warning}"));
    parsed.config
}

fn warning(notice: &PropertyNotice) -> String {
    match nearest(notice.key(), formatter::KEYS.into_iter()).filter(|meant| *meant != notice.key()) {
        Some(meant) => format!("{notice}: did you mean the formatter's {meant}?"),
        None => notice.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_printed_record_is_acknowledged_even_if_the_applications_file_says_otherwise() {
        let file = [("bootstrap.servers", "broker:9092"), ("enable.auto.offset.store", "false")];
        let settings = Settings(file.map(|(key, value)| (key.to_owned(), value.to_owned())).into());

        assert!(settings.config(Some("billing")).unwrap().auto_offset_store);
    }
}
