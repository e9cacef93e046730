//! `troupe`: one program that replaces Kafka's consumer scripts.
//!
//! Each command has a module that parses arguments and prints results. Decisions belong to `proto`, and
//! requests to `actors::admin`. The commands share these modules:
//!
//! | Module | Purpose |
//! |---|---|
//! | `old_flags` | Translates the command lines of Kafka's tools before clap parses them |
//! | `servers` | The connection flags for ZooKeeper and Kafka |
//! | `output` | Tables or JSON on stdout; notes, logs and progress on stderr |
//! | `pipeline` | Runs ZooKeeper operations concurrently |
//! | `reading` | Reads partitions without a group |
//! | `exit` | Outcomes and exit codes |
//! | `shutdown_signals` | The signals that end a long-running command |
//! | `examples` | The examples in `--help` |
//! | `flag_values`, `time`, `input_file` | Parse the values of flags, times and files |
//! | `offset_row` | Prints changed offsets |

/// Like `eprintln!`, but escapes control characters and does not panic if stderr is closed.
macro_rules! say {
    ($($text:tt)*) => { $crate::output::diagnostics::say(format_args!($($text)*)) };
}

mod changelog;
mod completions;
mod config_check;
mod consume;
mod dead_letters;
mod examples;
mod exit;
mod flag_values;
mod groups;
mod input_file;
mod offset_row;
mod offsets;
mod old_flags;
mod output;
mod pipeline;
mod produce;
mod reading;
mod servers;
mod shutdown_signals;
mod time;
mod topics;
mod verify;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use kafka_troupe_actors::zk_session::ZOOKEEPER_LOG_FILTER;
use tracing_subscriber::EnvFilter;

/// Read and write Kafka topics, and inspect and manage consumer groups and their offsets.
///
/// Results go to stdout, and everything else to stderr. RUST_LOG sets the log level (default: warn). Colours
/// are used only on a terminal; NO_COLOR turns them off.
#[derive(Parser)]
#[command(version, about, after_help = exit::CODES, infer_long_args = true, propagate_version = true)]
struct Cli {
    /// The output format; unknown values are - in a table and null in JSON
    #[arg(
        long,
        global = true,
        value_enum,
        value_name = "table|json",
        default_value_t,
        hide_possible_values = true
    )]
    output: output::Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the records of a topic, one per line
    ///
    /// Replaces kafka-console-consumer.sh (kafka.tools.ConsoleConsumer) and kafka-simple-consumer-shell.sh
    /// (kafka.tools.SimpleConsumerShell), and accepts their flags.
    Consume(Box<consume::Args>),
    /// Write each line of the standard input to a topic
    ///
    /// Replaces kafka-console-producer.sh (kafka.tools.ConsoleProducer), and accepts its flags. Stops at the
    /// first line that fails, and reports how many records are stored.
    Produce(Box<produce::Args>),
    /// Manage topics: create, list
    #[command(subcommand)]
    Topics(topics::Command),
    /// Manage consumer groups: list, describe, delete, reset, set-cluster, move, watch
    ///
    /// Replaces kafka-consumer-groups.sh (kafka.admin.ConsumerGroupCommand) and
    /// kafka-consumer-offset-checker.sh (kafka.tools.ConsumerOffsetChecker). Also accepts --list, --describe,
    /// --delete and --reset-offsets.
    #[command(subcommand)]
    Groups(groups::Command),
    /// Read and write offsets: export, import, get, dump, partition, copy
    ///
    /// Replaces kafka.tools.ExportZkOffsets, ImportZkOffsets and GetOffsetShell, and the formatters for
    /// `__consumer_offsets`.
    #[command(subcommand)]
    Offsets(offsets::Command),
    /// Inspect dead letters and handle them again: list, redrive
    #[command(subcommand)]
    DeadLetters(dead_letters::Command),
    /// Print the changelog of durable state: its values, timers and marks
    ///
    /// Prints the committed records in the order of each partition. A later record of a key replaces the
    /// earlier ones.
    Changelog(changelog::Args),
    /// Check that every partition of a group has one live owner and is being consumed
    ///
    /// Replaces kafka.tools.VerifyConsumerRebalance.
    Verify(verify::Args),
    /// Check consumer configuration files
    #[command(subcommand)]
    Config(config_check::Command),
    /// Print a shell completion script
    ///
    /// Save the script as in the examples, then open a new shell.
    Completions(completions::Args),
}

impl Command {
    async fn run(self, output: output::Output) -> exit::Outcome {
        match self {
            Self::Consume(args) => consume::run(*args, output).await,
            Self::Produce(args) => produce::run(*args, output).await,
            Self::Topics(command) => command.run(output).await,
            Self::Groups(command) => command.run(output).await,
            Self::Offsets(command) => command.run(output).await,
            Self::DeadLetters(command) => command.run(output).await,
            Self::Changelog(args) => changelog::run(args, output).await,
            Self::Verify(args) => verify::run(args, output).await,
            Self::Config(command) => command.run(output).await,
            Self::Completions(args) => completions::run(&args, Cli::command()),
        }
    }
}

fn main() -> std::process::ExitCode {
    let code = parse_and_run();
    output::diagnostics::flush();
    code
}

fn parse_and_run() -> std::process::ExitCode {
    let given: Vec<_> = std::env::args_os().collect();
    let rewritten = match old_flags::rewrite(&given, &Cli::command()) {
        Ok(rewritten) => rewritten,
        Err(failure) => return exit::code(Err(failure)),
    };

    let matches = examples::add(Cli::command(), "troupe").get_matches_from(rewritten.line);
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    match &mut cli.command {
        Command::Consume(args) => args.is_kafka_script = rewritten.is_kafka_script,
        Command::Produce(args) => args.is_kafka_script = rewritten.is_kafka_script,
        _ => {}
    }

    for note in &rewritten.notes {
        say!("{note}");
    }
    log_to_stderr();

    let output = rewritten.format.map_or(cli.output, output::Output::Old);
    let system = actix::System::new();
    exit::code(system.block_on(cli.command.run(output)))
}

/// Sets up logging. `RUST_LOG` cannot enable the info level of the ZooKeeper library, because that library
/// logs the session password there.
fn log_to_stderr() {
    let requested = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    let filter = match ZOOKEEPER_LOG_FILTER.parse() {
        Ok(directive) => requested.add_directive(directive),
        Err(_) => EnvFilter::new("off"),
    };

    let colours = output::colours(&std::io::stderr());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| output::diagnostics::Diagnostics)
        .with_ansi(colours)
        .init();
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    fn flags(command: &clap::Command, found: &mut BTreeMap<String, BTreeSet<String>>) {
        for flag in command.get_arguments().filter(|it| !it.is_hide_set() && it.get_action().takes_values()) {
            let (Some(name), Some([value])) = (flag.get_long(), flag.get_value_names()) else { continue };
            // a topic may be followed by a list of partitions
            let value = value.split('[').next().unwrap_or_default().to_owned();
            found.entry(name.to_owned()).or_default().insert(value.clone());
            assert!(
                flag.is_hide_possible_values_set() || flag.get_possible_values().is_empty(),
                "{name}: {value}"
            );
        }
        command.get_subcommands().for_each(|command| flags(command, found));
    }

    #[test]
    fn a_flag_has_the_same_value_name_in_every_command() {
        let mut found = BTreeMap::new();
        flags(&Cli::command(), &mut found);
        // a destination is a store or a topic
        assert_eq!(found.remove("to").unwrap(), ["TOPIC", "zookeeper|kafka"].map(String::from).into());
        // as in Kafka's tools, this is a count for a new topic and otherwise a list
        assert_eq!(found.remove("partitions").unwrap().len(), 2);
        assert!(found.contains_key("group") && found.values().all(|values| values.len() == 1), "{found:#?}");
    }
}
