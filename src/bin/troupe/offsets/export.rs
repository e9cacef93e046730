//! `troupe offsets export`: writes the offsets that groups have in ZooKeeper to a file.

use std::fs;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use futures_util::TryStreamExt;
use futures_util::future::try_join3;
use kafka_troupe::admin::{AdminError, OffsetNode, ZooKeeperAdmin};
use kafka_troupe_proto::zk::offsets_file::OffsetLine;
use kafka_troupe_proto::zk::paths::GroupPaths;
use serde::Serialize;

use crate::exit::{self, Failure, Outcome, finish};
use crate::offset_row::unrecognized_node_notes;
use crate::output::progress::Progress;
use crate::output::{Output, print_json};
use crate::pipeline;
use crate::servers::Servers;

const HELP: &str = "\
The format is that of kafka.tools.ExportZkOffsets: /consumers/GROUP/offsets/TOPIC/PARTITION:OFFSET, relative to the
chroot. Offsets stored in Kafka are not exported. A node that is not a partition's offset is left out and reported on
stderr (exit code 1).

An existing output file is replaced only by a complete export. After a failure (exit code 3), the offsets that were
read are in FILE.partial.";

#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to export; may be repeated (default: all groups)
    #[arg(long, value_name = "GROUP")]
    pub group: Vec<String>,
    /// The file to write (default: stdout)
    #[arg(long, value_name = "FILE")]
    pub output_file: Option<PathBuf>,
}

/// Exports offsets.
pub async fn run(args: Args, output: Output) -> Outcome {
    let exported = args.servers.with_zookeeper(async |zookeeper| read(zookeeper, &args.group).await);
    let Exported { lines, problems, failure } = exported.await?;
    for why in &problems {
        say!("{why}");
    }

    let printed = match &args.output_file {
        Some(path) => {
            let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
            let is_complete = failure.is_none();
            let written = write(path, &text, is_complete);
            if let Ok(file) = &written {
                say!("wrote {} offsets to {}", lines.len(), file.display());
            }
            written.map(drop)
        }
        None => print(&lines, output),
    };

    let failure = failure.map(|why| Failure::work(format!("not every group could be read: {why}")));
    finish(printed, exit::outcome(failure, problems.is_empty()))
}

#[derive(Default)]
struct Exported {
    lines: Vec<OffsetLine>,
    /// A message for each group or node that was left out.
    problems: Vec<String>,
    /// The last read error.
    failure: Option<AdminError>,
}

impl Exported {
    /// Adds a line for each valid offset of a group, and a problem for each invalid one.
    fn add_offsets(&mut self, group: &str, nodes: Vec<OffsetNode>) {
        for OffsetNode { key, offset, .. } in nodes {
            match offset {
                Ok(offset) => self.lines.push(OffsetLine { group: group.to_owned(), key, offset }),
                Err(why) => {
                    let path = GroupPaths::new(group).offset(&key);
                    self.problems.push(format!("{path} is left out: {why}"));
                }
            }
        }
    }
}

/// What ZooKeeper has of one group.
enum GroupRead {
    Found {
        nodes: Vec<OffsetNode>,
        /// A message for each node that belongs to no partition.
        unrecognized: Vec<String>,
        is_moved: bool,
    },
    /// The group exists, but its nodes could not be read.
    Unreadable(AdminError),
    Absent,
}

/// Reads the offsets of the `named` groups, or of all groups if none is named.
async fn read(zookeeper: &ZooKeeperAdmin, named: &[String]) -> Result<Exported, Failure> {
    let mut groups = if named.is_empty() { zookeeper.groups().await? } else { named.to_vec() };
    groups.sort_unstable();
    groups.dedup();

    let mut exported = Exported::default();
    let progress = Progress::of("groups read", Some(groups.len() as u64));
    let mut reads = pipeline::run(groups.into_iter().map(async |group| {
        let read = read_group(zookeeper, &group).await;
        read.map(|read| (group, read))
    }));

    while let Some((group, read)) = reads.try_next().await? {
        progress.add(1);
        match read {
            GroupRead::Found { nodes, unrecognized, is_moved } => {
                if is_moved {
                    let why = "has moved to the brokers, so its offsets in ZooKeeper may be out of date";
                    progress.beside(|| say!("warning: group {group:?} {why}"));
                } else if nodes.is_empty() {
                    progress.beside(|| {
                        say!(
                            "group {group:?} has no offsets in ZooKeeper; offsets in Kafka are not exported"
                        );
                    });
                }

                exported.problems.extend(unrecognized);
                exported.add_offsets(&group, nodes);
            }
            GroupRead::Unreadable(why) => {
                exported.problems.push(format!("group {group:?} is left out: {why}"));
                exported.failure = Some(why);
            }
            // The group was deleted after it was listed.
            GroupRead::Absent if named.is_empty() => {}
            GroupRead::Absent => exported.problems.push(AdminError::NoSuchGroup { group }.to_string()),
        }
    }

    Ok(exported)
}

/// Reads one group. Fails only if it remains unknown whether the group exists.
async fn read_group(zookeeper: &ZooKeeperAdmin, group: &str) -> Result<GroupRead, AdminError> {
    if !zookeeper.group_exists(group).await? {
        return Ok(GroupRead::Absent);
    }

    match try_join3(
        zookeeper.offsets(group),
        unrecognized_node_notes(zookeeper, group),
        zookeeper.is_moved(group),
    )
    .await
    {
        Ok((nodes, unrecognized, is_moved)) => Ok(GroupRead::Found { nodes, unrecognized, is_moved }),
        Err(why) => Ok(GroupRead::Unreadable(why)),
    }
}

/// Writes and syncs `FILE.partial`, and renames it if the export is complete. Returns the path that has the
/// text.
fn write(path: &Path, text: &str, is_complete: bool) -> io::Result<PathBuf> {
    // A symlink is preserved: its target is replaced.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let existing = fs::metadata(&path).ok();

    // A pipe or a terminal is written directly.
    if existing.as_ref().is_some_and(|metadata| !metadata.is_file()) {
        fs::write(&path, text).map_err(|error| with_path(&path, error))?;
        return Ok(path);
    }

    let mut partial = path.clone().into_os_string();
    partial.push(".partial");
    let partial = PathBuf::from(partial);
    write_and_sync(&partial, text).map_err(|error| with_path(&partial, error))?;
    if !is_complete {
        return Ok(partial);
    }

    if let Some(existing) = existing {
        fs::set_permissions(&partial, existing.permissions()).map_err(|error| with_path(&partial, error))?;
    }
    fs::rename(&partial, &path).map_err(|error| with_path(&path, error))?;

    Ok(path)
}

fn write_and_sync(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Puts the path before the error's message.
fn with_path(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[derive(Serialize)]
struct JsonRow<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

/// Prints the lines to stdout, in the file's format or as JSON.
fn print(lines: &[OffsetLine], output: Output) -> io::Result<()> {
    if output == Output::Json {
        let rows = lines.iter().map(|OffsetLine { group, key, offset }| JsonRow {
            group,
            topic: &key.topic,
            partition: key.partition,
            offset: *offset,
        });
        return print_json(&rows.collect::<Vec<_>>());
    }

    let mut out = io::stdout().lock();
    for line in lines {
        writeln!(out, "{line}")?;
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reads_of_many_groups_are_pipelined() {
        pipeline::tests::assert_pipelined(async |admin| {
            assert_eq!(read(admin, &[]).await.unwrap().lines.len(), 300);
        });
    }

    #[test]
    fn a_file_is_replaced_by_a_complete_one_only() {
        let folder = tempfile::tempdir().unwrap();
        let (file, partial) = (folder.path().join("offsets"), folder.path().join("offsets.partial"));
        let real = |path: &Path| fs::canonicalize(path).unwrap();
        write(&file, "yesterday\n", true).unwrap();
        assert_eq!((fs::read_to_string(&file).unwrap().as_str(), partial.exists()), ("yesterday\n", false));

        assert_eq!(real(&write(&file, "half\n", false).unwrap()), real(&partial));
        assert_eq!(fs::read_to_string(&file).unwrap(), "yesterday\n");
        assert_eq!(fs::read_to_string(&partial).unwrap(), "half\n");

        assert_eq!(real(&write(&file, "today\n", true).unwrap()), real(&file));
        assert_eq!((fs::read_to_string(&file).unwrap().as_str(), partial.exists()), ("today\n", false));
    }

    #[test]
    fn a_write_error_names_the_file_and_exits_with_3() {
        let folder = tempfile::tempdir().unwrap();
        let error = write(&folder.path().join("none/offsets"), "", true).unwrap_err();
        assert!(error.to_string().contains("none/offsets.partial: "), "{error}");
        assert!(matches!(finish(Err(error), Ok(exit::Answer::Yes)), Err(Failure::Work(_))));
    }
}
