//! Observes running members, and runs the tools with the text of a client file.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, TryStreamExt};
use kafka_troupe::ConsumerHandle;
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::status::Health;
use troupe_cluster::secure::Keys;
use troupe_cluster::{PATIENCE, until_async};

/// Returns the offsets of the next `count` records.
pub async fn offsets(stream: &mut KafkaStream, count: usize) -> Vec<i64> {
    let offsets = stream.take(count).map_ok(|record| record.offset()).try_collect();
    tokio::time::timeout(PATIENCE, offsets).await.unwrap().unwrap()
}

/// Waits until the member's health names a fault that contains `text`.
pub async fn fails_with(member: &ConsumerHandle, text: &str) {
    until_async(text, async || match member.health().await {
        Health::Failing { why } if why.concat().contains(text) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// Prepares `troupe` with arguments that are separated by spaces, a client file, and the file's brokers.
pub fn tool_command(file: &str, arguments: &str) -> Command {
    static FILES: AtomicUsize = AtomicUsize::new(0);
    let path =
        Keys::shared().write(&format!("tool-{}.properties", FILES.fetch_add(1, Ordering::Relaxed)), file);
    let servers = file.lines().rev().find_map(|line| line.strip_prefix("bootstrap.servers=")).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    command.args(arguments.split(' ')).args(["--command-config", &path, "--bootstrap-server", servers]);
    command
}

/// Returns the standard output of a command that succeeds, or all output of one that fails.
pub fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    if output.status.success() { Ok(out) } else { Err(out + &errors) }
}

/// Runs a [`tool_command`] and returns its [`output`].
pub fn tool(file: &str, arguments: &str) -> Result<String, String> {
    output(&mut tool_command(file, arguments))
}
