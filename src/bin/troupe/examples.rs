//! The examples in `--help`.

use clap::Command;

/// Pairs of lines: a comment and a command.
const EXAMPLES: &str = "\
# Consume as a member of a group, and commit offsets
troupe consume --zookeeper zk:2181/kafka --topic orders --group billing
# The same in a broker group
troupe consume --bootstrap-server kafka:9092 --topic orders --group billing
# Print a whole topic with its keys, without a group
troupe consume --bootstrap-server kafka:9092 --topic orders --from-beginning --property print.key=true
# Print the last 10 records of a partition, and exit
troupe consume --bootstrap-server kafka:9092 --topic orders --partition 0 --offset latest-10 --no-wait-at-logend
# Write the lines of a file
troupe produce --bootstrap-server kafka:9092 --topic orders < orders.jsonl
# Type records as key:value
troupe produce --bootstrap-server kafka:9092 --topic orders --property parse.key=true --property key.separator=:
# Create a topic
troupe topics create --bootstrap-server kafka:9092 --topic orders --partitions 4
# Create a compacted topic, unless it exists
troupe topics create --bootstrap-server kafka:9092 --topic prices --config cleanup.policy=compact --if-not-exists
# List the topics
troupe topics list --bootstrap-server kafka:9092
# Show a group's offsets and lag
troupe groups describe --zookeeper zk:2181/kafka --group billing
# Show the members of a group that Kafka coordinates
troupe groups describe --bootstrap-server kafka:9092 --group billing --members
# List the groups in ZooKeeper
troupe groups list --zookeeper zk:2181/kafka
# List the groups in Kafka that have no members
troupe groups list --bootstrap-server kafka:9092 --state Empty
# Delete a group
troupe groups delete --zookeeper zk:2181/kafka --group billing
# Delete a group's offsets for one topic
troupe groups delete --zookeeper zk:2181/kafka --group billing --topic orders
# Preview a rewind to six hours ago
troupe groups reset --zookeeper zk:2181/kafka --group billing --all-topics --by-duration PT6H
# Skip one record of partition 3
troupe groups reset --zookeeper zk:2181/kafka --group billing --topic orders:3 --shift-by 1 --execute
# Save the current offsets for --from-file
troupe groups reset --zookeeper zk:2181/kafka --group billing --all-topics --to-current --export > offsets.csv
# Assign a group to a new cluster
troupe groups set-cluster --zookeeper zk:2181 --bootstrap-server new:9092 --group billing --execute
# See what a group needs before it can move to the brokers
troupe groups move --zookeeper zk:2181/kafka --bootstrap-server kafka:9092 --group billing --to kafka
# Move a group of bridges to the brokers
troupe groups move --zookeeper zk:2181/kafka --bootstrap-server kafka:9092 --group billing --to kafka --execute
# Move it back
troupe groups move --zookeeper zk:2181/kafka --bootstrap-server kafka:9092 --group billing --to zookeeper --execute
# Watch a group's members and lag
troupe groups watch --zookeeper zk:2181/kafka --group billing
# Back up the offsets of all groups
troupe offsets export --zookeeper zk:2181/kafka --output-file offsets.txt
# Check a backup against the cluster
troupe offsets import --zookeeper zk:2181/kafka --input-file offsets.txt --dry-run
# Restore a backup
troupe offsets import --zookeeper zk:2181/kafka --input-file offsets.txt
# Show the log end offsets of a topic
troupe offsets get --bootstrap-server kafka:9092 --topic orders
# Find the offsets at a time
troupe offsets get --bootstrap-server kafka:9092 --topic orders --time 2026-11-30T12:00:00Z
# Show what Kafka currently stores for a group
troupe offsets dump --bootstrap-server kafka:9092 --group billing --latest
# Find a group's partition of __consumer_offsets
troupe offsets partition --bootstrap-server kafka:9092 --group billing
# Copy a group's offsets to Kafka
troupe offsets copy --zookeeper zk:2181/kafka --group billing --from zookeeper --to kafka
# Show what a group gave up, and why
troupe dead-letters list --bootstrap-server kafka:9092 --topic orders-dlt --group billing
# Preview a redrive to the group's first retry topic
troupe dead-letters redrive --bootstrap-server kafka:9092 --topic orders-dlt --group billing
# Return each letter to its source topic, where every group receives it again
troupe dead-letters redrive --bootstrap-server kafka:9092 --topic orders-dlt --group billing --to-source --execute
# Print the values and timers of an actor with durable state
troupe changelog --bootstrap-server kafka:9092 --topic carts-state
# Check a group after a deployment
troupe verify --zookeeper zk:2181/kafka --group billing
# Check the configuration of a Scala consumer before migrating it
troupe config check consumer.properties
# Install completions for bash
troupe completions bash > ~/.local/share/bash-completion/completions/troupe
# Install completions for zsh
troupe completions zsh > \"${fpath[1]}/_troupe\"
# Install completions for fish
troupe completions fish > ~/.config/fish/completions/troupe.fish";

/// Appends examples to the help of the command that is invoked as `path`, and of all its subcommands. A
/// command with subcommands shows the first example of each.
pub fn add(command: Command, path: &str) -> Command {
    let lines: Vec<_> = EXAMPLES.lines().collect();
    let (all, _) = lines.as_chunks::<2>();

    let mut examples: Vec<_> = all.iter().copied().filter(|[_, line]| line.starts_with(path)).collect();
    if command.has_subcommands() {
        // The word after the path names the subcommand.
        examples.dedup_by_key(|&mut [_, line]| line[path.len()..].split_whitespace().next());
    }

    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    let help = format!("{before}Examples:\n  {}", examples.concat().join("\n  "));

    command.after_help(help).mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        add(subcommand, &path)
    })
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::Cli;

    #[test]
    fn the_help_of_every_command_has_examples_that_parse() {
        let mut commands = vec![add(Cli::command(), "troupe")];
        while let Some(mut command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            let help = command.render_long_help().to_string();
            let examples: Vec<_> = help.lines().filter(|line| line.starts_with("  troupe ")).collect();
            assert!(!examples.is_empty(), "{help}");
            for example in examples {
                let words = example.split_whitespace().take_while(|word| !["<", ">"].contains(word));
                Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{example}: {error}"));
            }
        }
    }
}
