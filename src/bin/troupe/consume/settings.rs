//! Merges the consumer's properties from files and flags.

use kafka_troupe::ConsumerConfig;
use kafka_troupe_proto::config::{Parsed, PropertyNotice, nearest};

use super::args::Args;
use super::formatter::{self, Properties};
use crate::exit::Failure;
use crate::input_file;
use crate::servers::{MAX_WARNINGS, ZooKeeperUse, consumer_config};

const RESET: &str = "auto.offset.reset";
const ISOLATION: &str = "isolation.level";
const COORDINATION: &str = "troupe.coordination";
const EXACTLY_ONCE: &str = "troupe.exactly.once";

/// The properties that name the servers.
const OF_SERVERS: [&str; 2] = ["zookeeper.connect", "bootstrap.servers"];

/// Reading without a group ignores these, so the file of a Java consumer may name any group and assignor.
const OF_GROUPS: [&str; 3] = ["group.id", "partition.assignment.strategy", COORDINATION];

/// Properties that only a member of a broker group can have.
const OF_MEMBERS: [&str; 4] = [EXACTLY_ONCE, "group.instance.id", "group.protocol", "group.remote.assignor"];

/// Properties in order of increasing precedence.
pub struct Settings(Properties);

impl Settings {
    /// Merges files, properties and flags. `other_properties` are those of `--property` and
    /// `--formatter-config` that the formatter did not recognize.
    pub fn gather(args: &Args, other_properties: Properties) -> Result<Self, Failure> {
        let mut properties = Properties::new();

        // `--consumer-config` overrides `--command-config`.
        for file in args.servers.command_config.iter().chain(&args.consumer_config) {
            properties.extend(input_file::properties(file)?);
        }
        properties.extend(other_properties);
        properties.extend(args.consumer_property.iter().cloned());

        let flags = [
            ("zookeeper.connect", &args.servers.zookeeper),
            ("bootstrap.servers", &args.servers.bootstrap_server),
            ("group.id", &args.group),
            (ISOLATION, &args.isolation_level),
        ];
        for (key, value) in flags {
            if let Some(value) = value {
                properties.push((key.to_owned(), value.clone()));
            }
        }

        let mut settings = Self(properties);
        if !settings.has_servers() {
            settings.rename_broker_list();
        }

        let has_no_group =
            settings.has_no_coordination() || settings.is_groupless(args) || args.simple.partition.is_some();
        if has_no_group {
            settings.drop_membership();
        }

        if args.from_beginning {
            settings.start_from_beginning()?;
        }
        settings.set_default(RESET, "latest");

        // Kafka's tools print aborted records, and a member with transactions cannot.
        if args.is_kafka_script && !settings.is_exactly_once() {
            settings.set_default(ISOLATION, "read_uncommitted");
        }
        Ok(settings)
    }

    /// Sets a property that no file or flag has set.
    fn set_default(&mut self, key: &str, value: &str) {
        if self.get(key).is_none() {
            self.0.insert(0, (key.to_owned(), value.to_owned()));
        }
    }

    fn is_exactly_once(&self) -> bool {
        self.get(EXACTLY_ONCE).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Renames librdkafka's `metadata.broker.list` to `bootstrap.servers`, so that the group in such a file
    /// is also joined only on request. See [`is_groupless`](Self::is_groupless).
    fn rename_broker_list(&mut self) {
        for (key, _) in &mut self.0 {
            if key == "metadata.broker.list" {
                *key = "bootstrap.servers".to_owned();
            }
        }
    }

    /// Removes the properties of [`OF_MEMBERS`], which an application's file may have.
    /// `troupe.exactly.once=true` implies `read_committed`, so that level is kept, with the lowest
    /// precedence.
    fn drop_membership(&mut self) {
        if self.is_exactly_once() {
            self.set_default(ISOLATION, "read_committed");
        }

        self.0.retain(|(key, _)| !OF_MEMBERS.contains(&key.as_str()));
    }

    /// Applies `--from-beginning`, and refuses a conflicting `auto.offset.reset`.
    fn start_from_beginning(&mut self) -> Result<(), Failure> {
        let configured = self.get(RESET).map(str::to_ascii_lowercase);

        match configured.as_deref() {
            Some("smallest" | "earliest") => {}
            None => self.0.push((RESET.to_owned(), "smallest".to_owned())),
            Some(other) => {
                return Err(Failure::usage(format!(
                    "Can't simultaneously specify --from-beginning and 'auto.offset.reset={other}', please \
                     remove one option"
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

    /// Whether ZooKeeper or brokers are configured.
    pub fn has_servers(&self) -> bool {
        OF_SERVERS.iter().any(|key| self.get(key).is_some())
    }

    /// Whether the records are read without a group, although no flag or property asks for that.
    ///
    /// Looking at a topic with an application's file must not move the application's offsets, so a group that
    /// only a file names is not joined. Kafka's scripts do join it, and so does this program under their
    /// names. Even then, brokers without ZooKeeper need both `group.id` and `troupe.coordination`.
    pub fn is_groupless(&self, args: &Args) -> bool {
        if args.group.is_some() {
            return false;
        }

        let is_group_of_file = self.get("group.id").is_some() && !args.names_group();
        if is_group_of_file && !args.is_kafka_script {
            return true;
        }

        // A temporary group would only keep the run from ending.
        if args.simple.no_wait_at_logend && self.get("group.id").is_none() {
            return true;
        }

        let has_only_brokers =
            self.get("zookeeper.connect").is_none() && self.get("bootstrap.servers").is_some();
        let asks_to_join = self.get(COORDINATION).is_some() && self.get("group.id").is_some();

        has_only_brokers && !asks_to_join
    }

    /// Whether the properties ask for a member without a group.
    pub fn has_no_coordination(&self) -> bool {
        self.get(COORDINATION).is_some_and(|value| value.eq_ignore_ascii_case("none"))
    }

    /// Whether the properties ask for a member of a share group.
    pub fn has_share_coordination(&self) -> bool {
        self.get(COORDINATION).is_some_and(|value| value.eq_ignore_ascii_case("share"))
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
                "The group ids provided in different places (directly using '--group', via \
                 '--consumer-property', or via '--consumer.config') do not match. Detected group ids: {}",
                groups.join(", ")
            )));
        }

        Ok(groups.first().copied())
    }

    /// Builds the member's configuration, and prints warnings about properties to stderr.
    pub fn config(&self, group: Option<&str>) -> Result<ConsumerConfig, Failure> {
        let mut builder = ConsumerConfig::builder();
        for (key, value) in &self.0 {
            builder = builder.property(key, value);
        }
        if let Some(group) = group {
            builder = builder.property("group.id", group);
        }

        let Parsed { mut config, report, .. } = builder.build_with_report().map_err(Failure::usage)?;
        print_warnings(&report);

        // An application's file may set enable.auto.offset.store=false, but this tool relies on each pull to
        // acknowledge the record that it has just printed.
        config.auto_offset_store = true;
        Ok(config)
    }

    /// Like [`config_without_group`](Self::config_without_group), but ignores the servers and prints no
    /// warnings.
    pub fn config_without_servers(&self) -> Result<ConsumerConfig, Failure> {
        let is_ignored = |key: &str| OF_SERVERS.contains(&key) || OF_GROUPS.contains(&key);
        Ok(self.parse_without(is_ignored)?.config)
    }

    /// Like [`config`](Self::config), for reading without a group.
    pub fn config_without_group(&self) -> Result<ConsumerConfig, Failure> {
        let parsed = self.parse_without(|key| OF_GROUPS.contains(&key))?;
        print_warnings(&parsed.report);
        Ok(parsed.config)
    }

    fn parse_without(&self, is_ignored: fn(&str) -> bool) -> Result<Parsed, Failure> {
        let mut properties = self.0.clone();
        properties.retain(|(key, _)| !is_ignored(key));

        let zookeeper = match self.get("zookeeper.connect") {
            Some(_) => ZooKeeperUse::Used,
            None => ZooKeeperUse::Unused,
        };
        consumer_config(&properties, zookeeper)
    }
}

fn print_warnings(notices: &[PropertyNotice]) {
    let mut warnings: Vec<_> = notices.iter().map(warning).collect();

    if warnings.len() > MAX_WARNINGS {
        // A warning that ends with "is not valid" suggests no similar key, so its key is probably the
        // application's own. Such warnings come last, so that they do not displace one about a misspelled
        // key.
        warnings.sort_by_key(|warning| warning.ends_with("is not valid"));

        let omitted = warnings.len() - MAX_WARNINGS;
        warnings.truncate(MAX_WARNINGS);
        warnings.push(format!(
            "{omitted} more properties have warnings; `troupe config check --output json` lists all"
        ));
    }

    for warning in &warnings {
        say!("{warning}");
    }
}

/// The text of a notice, with a suggestion if its key resembles a formatter property.
fn warning(notice: &PropertyNotice) -> String {
    match nearest(notice.key(), formatter::KEYS.into_iter()) {
        Some(meant) if meant != notice.key() => format!("{notice}: did you mean the formatter's {meant}?"),
        _ => notice.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    /// The command line `--topic orders` with further flags, in which `FILE` has these properties.
    fn gathered(flags: &str, properties: &str, is_kafka_script: bool) -> (Args, Settings) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, properties).unwrap();

        let line = format!("consume --topic orders {flags}").replace("FILE", file.path().to_str().unwrap());
        let mut args = Command::parse_from(line.split(' ')).args;
        args.is_kafka_script = is_kafka_script;

        let (_, other_properties) = formatter::chosen(&args).unwrap();
        let settings = Settings::gather(&args, other_properties).unwrap();
        (args, settings)
    }

    #[test]
    fn a_group_that_only_a_file_names_is_joined_only_under_the_name_of_a_script() {
        for servers in ["zookeeper.connect=zk", "bootstrap.servers=broker:9092\ntroupe.coordination=kafka"] {
            let file = format!("{servers}\ngroup.id=billing");
            let joins = |flags, is_kafka_script| {
                let (args, settings) = gathered(flags, &file, is_kafka_script);
                !settings.is_groupless(&args)
            };

            for flags in ["--consumer-config FILE", "--command-config FILE", "--formatter-config FILE"] {
                assert!(!joins(flags, false) && joins(flags, true), "{flags}: {file}");
            }
            assert!(joins("--consumer-config FILE --group billing", false));
            assert!(joins("--consumer-config FILE --consumer-property group.id=billing", false));
        }
    }

    #[test]
    fn reading_starts_at_the_end_unless_the_user_chooses_a_start() {
        for (flags, file, start) in [
            ("--consumer-config FILE", "", "latest"),
            ("--consumer-config FILE", "auto.offset.reset=earliest", "earliest"),
            ("--from-beginning", "", "smallest"),
        ] {
            assert_eq!(gathered(flags, file, false).1.get(RESET), Some(start));
        }
    }

    #[test]
    fn only_a_script_prints_aborted_records_by_default() {
        let level = |flags, file, is_kafka_script| {
            let (_, settings) = gathered(flags, file, is_kafka_script);
            settings.get(ISOLATION).map(str::to_owned)
        };

        assert_eq!(level("--zookeeper zk", "", false), None);
        assert_eq!(level("--zookeeper zk", "", true).unwrap(), "read_uncommitted");
        assert_eq!(level("--isolation-level read_committed", "", true).unwrap(), "read_committed");
        assert_eq!(level("--group g --consumer-config FILE", "troupe.exactly.once=true", true), None);
    }

    #[test]
    fn the_defaults_of_a_script_cause_no_warning() {
        for flags in ["--zookeeper zk --group billing", "--bootstrap-server broker:9092 --group billing"] {
            let (_, settings) = gathered(flags, "", true);

            let mut builder = ConsumerConfig::builder();
            for (key, value) in &settings.0 {
                builder = builder.property(key, value);
            }
            assert!(builder.build_with_report().unwrap().report.is_empty(), "{flags}");
        }
    }

    #[test]
    fn each_printed_record_is_acknowledged_even_if_the_applications_file_says_otherwise() {
        let file = [("bootstrap.servers", "broker:9092"), ("enable.auto.offset.store", "false")];
        let settings = Settings(file.map(|(key, value)| (key.to_owned(), value.to_owned())).into());

        assert!(settings.config(Some("billing")).unwrap().auto_offset_store);
    }
}
