//! `cargo cluster`: real servers from the command line.

mod serving;

use clap::{Parser, Subcommand};
use std::{
    error::Error,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
    time::Instant,
};
use troupe_cluster::secure::{Listener, SecureCluster};
use troupe_cluster::{Client, Cluster, ClusterBuilder, KafkaVersion, ProduceRecord, Running, cache_root};

/// Real ZooKeeper and Kafka servers on 127.0.0.1.
#[derive(Parser)]
#[command(name = "cluster")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// File that describes the running cluster; one per cluster [default: `running` in the jar cache]
    #[arg(long, global = true)]
    state: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Start servers, print their endpoints, and run until Ctrl-C, SIGTERM or `down`
    Up {
        /// Kafka version
        #[arg(long, default_value = "3.9.1")]
        kafka: KafkaVersion,
        /// Number of brokers
        #[arg(long, default_value_t = 1)]
        brokers: usize,
        /// Number of ZooKeeper servers; if several, they are named zookeeper-0, zookeeper-1 and so on
        #[arg(long, default_value_t = 1)]
        zookeepers: usize,
        /// Kafka's path in ZooKeeper, such as /kafka
        #[arg(long, default_value = "")]
        chroot: String,
        /// Add TLS and SASL listeners and an authorizer, and print a client.properties for SASL_SSL
        #[arg(long)]
        secure: bool,
        /// Use random ports, even if 9092 and 2181 are free
        #[arg(long)]
        any_ports: bool,
    },
    /// Create a topic, or add partitions to it
    Topic {
        /// Name of the topic
        name: String,
        /// Total number of partitions
        #[arg(long)]
        partitions: i32,
        /// Replication factor of a new topic
        #[arg(long, default_value_t = 1)]
        replication: i16,
        /// A config of a new topic, such as max.message.bytes=50000; may be repeated
        #[arg(long = "config", value_name = "KEY=VALUE")]
        configs: Vec<String>,
    },
    /// Produce records numbered from 0, spread over all partitions
    Produce {
        /// Name of the topic
        topic: String,
        /// Number of records
        #[arg(long, default_value_t = 1_000_000)]
        records: u64,
        /// Size of each value in bytes; a value is the record's number with leading zeros
        #[arg(long, default_value_t = 100)]
        size: usize,
    },
    /// Create the topics that the examples read, with sample records
    Samples,
    /// Kill a server with SIGKILL
    Kill {
        /// zookeeper, zookeeper-N or broker-N
        server: String,
    },
    /// Pause a server with SIGSTOP
    Pause {
        /// zookeeper, zookeeper-N or broker-N
        server: String,
    },
    /// Resume a paused server
    Resume {
        /// zookeeper, zookeeper-N or broker-N
        server: String,
    },
    /// Restart a server, keeping its data
    Restart {
        /// zookeeper, zookeeper-N or broker-N
        server: String,
    },
    /// Stop the running cluster and delete its data
    Down,
}

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result {
    let state = arguments.state.unwrap_or_else(|| cache_root().join("running"));
    let order = |order: &str, server: &str| Ok(Running::find(&state)?.order(&format!("{order} {server}"))?);
    match arguments.command {
        Command::Up { kafka, brokers, zookeepers, chroot, secure, any_ports } => {
            if Running::find(&state).is_ok() {
                let state = state.display();
                return Err(format!(
                    "a cluster is already running (see {state}); stop it with `cargo cluster down`"
                )
                .into());
            }
            let sized = |builder: ClusterBuilder| {
                builder.brokers(brokers).zookeepers(zookeepers).chroot(chroot).usual_ports(!any_ports)
            };
            if !secure {
                return serving::serve(Box::new(sized(Cluster::builder().kafka(kafka)).start()?), &state);
            }
            let cluster = SecureCluster::start(kafka, sized)?;
            let (file, text) =
                (cluster.folder().join("client.properties"), cluster.client_file(Listener::SaslSsl));
            std::fs::write(&file, &text)?;
            println!("client.file={}", file.display());
            text.lines().for_each(|line| println!("    {line}"));
            serving::serve(cluster, &state)
        }
        Command::Topic { name, partitions, replication, configs } => {
            topic(&Running::find(&state)?.client()?, &name, partitions, replication, &configs)
        }
        Command::Produce { topic, records, size } => {
            produce(&Running::find(&state)?.client()?, &topic, records, size)
        }
        Command::Samples => Ok(Running::find(&state)?.create_samples()?),
        Command::Kill { server } => order("kill", &server),
        Command::Pause { server } => order("pause", &server),
        Command::Resume { server } => order("resume", &server),
        Command::Restart { server } => order("restart", &server),
        Command::Down => Ok(Running::find(&state)?.order("down")?),
    }
}

fn topic(client: &Client, name: &str, partitions: i32, replication: i16, configs: &[String]) -> Result {
    let mut entries = Vec::new();
    for config in configs {
        let entry =
            config.split_once('=').ok_or_else(|| format!("--config {config}: write it as KEY=VALUE"))?;
        entries.push(entry);
    }

    match i32::try_from(client.partitions(name)?.len())? {
        0 => client.create_topic_with(name, partitions, replication, &entries)?,
        _ if !entries.is_empty() => {
            return Err(format!("topic {name} exists, and --config applies only to a new topic").into());
        }
        now if now < partitions => client.add_partitions(name, partitions)?,
        now if now == partitions => {}
        now => {
            return Err(
                format!("topic {name} has {now} partitions, and Kafka cannot remove partitions").into()
            );
        }
    }
    println!("{name} has {partitions} partitions");
    Ok(())
}

fn produce(client: &Client, topic: &str, records: u64, size: usize) -> Result {
    if client.partitions(topic)?.is_empty() {
        return Err(format!(
            "topic {topic} does not exist; create it with `cargo cluster topic {topic} --partitions N`"
        )
        .into());
    }
    let tenth = (records / 10).max(1);
    let numbered = (0..records).map(|number| {
        if number > 0 && number % tenth == 0 {
            // a closed standard error is no reason to stop
            let _ = writeln!(io::stderr(), "{number} of {records}");
        }
        ProduceRecord::value(format!("{number:0size$}"))
    });
    let begun = Instant::now();
    let count = client.produce(topic, numbered)?;
    let seconds = begun.elapsed().as_secs_f64();
    println!("{count} records to {topic} in {seconds:.2} s: {:.0} records/s", count as f64 / seconds);
    Ok(())
}
