//! `troupe groups list|describe|delete` beside `kafka.admin.ConsumerGroupCommand` and
//! `kafka.tools.ConsumerOffsetChecker`.

mod delete;
mod describe;
mod list;
mod moving;
mod odd_groups;
mod odd_names;
mod other_types;
mod set_cluster;
mod share;

use crate::tools::support::*;

/// The servers on the command line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Of {
    ZooKeeper,
    Kafka,
    Both,
}

/// `troupe groups …` about these servers, in JSON.
fn ours(cluster: &Cluster, of: Of, command: &str, more: &[&str]) -> Ended {
    ours_as(cluster, of, command, more, "json")
}

/// `troupe groups …` about these servers, as a table.
fn our_table(cluster: &Cluster, of: Of, command: &str, more: &[&str]) -> Ended {
    ours_as(cluster, of, command, more, "table")
}

fn ours_as(cluster: &Cluster, of: Of, command: &str, more: &[&str], output: &str) -> Ended {
    let (zookeeper, brokers) = (cluster.zookeeper_connect(), cluster.bootstrap());
    let both = ["--zookeeper", &zookeeper, "--bootstrap-server", &brokers];
    let servers = match of {
        Of::ZooKeeper => &both[..2],
        Of::Kafka => &both[2..],
        Of::Both => &both,
    };
    troupe(&[&["--output", output, "groups", command], servers, more].concat())
}

/// A cell of a Kafka tool's table, or `None` for a placeholder.
fn cell(text: &str) -> Option<String> {
    (!matches!(text, "-" | "none" | "unknown" | "")).then(|| text.to_owned())
}

/// A field as text, or `None` for null.
fn field(row: &Value, key: &str) -> Option<String> {
    match row.get(key).unwrap_or_else(|| panic!("no {key} in {row}")) {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

/// Fields of each row, sorted.
fn fields<const N: usize>(rows: &[Value], keys: [&str; N]) -> Vec<[Option<String>; N]> {
    let mut rows: Vec<_> = rows.iter().map(|row| keys.map(|key| field(row, key))).collect();
    rows.sort_unstable();
    rows
}

/// Cells of each row of a table after the line of heads that begins with `first`, sorted.
fn cells<const N: usize>(ended: &Ended, first: &str, columns: [usize; N]) -> Vec<[Option<String>; N]> {
    let words = ended.words();
    let rows = words.iter().skip_while(|words| words[0] != first).skip(1);
    let mut rows: Vec<_> =
        rows.map(|words| columns.map(|column| words.get(column).and_then(|text| cell(text)))).collect();
    rows.sort_unstable();
    rows
}
