//! Share groups (KIP-932) on Kafka 4.4.0.

mod conformance;
pub mod members;
mod queues;
mod stage;
mod timers;

use crate::support::*;

/// The cluster that these tests share. Each test needs its own topics, groups and client ids.
pub fn cluster() -> &'static Cluster {
    Cluster::shared(V4_4_0)
}

/// Runs a command line that begins with one of Kafka's scripts, and asserts its success.
pub fn run_script(cluster: &Cluster, line: &str) {
    let words = Vec::from_iter(line.split_whitespace());
    let class = match words[0] {
        "kafka-configs.sh" => "ConfigCommand",
        "kafka-topics.sh" => "TopicCommand",
        "kafka-features.sh" => "FeatureCommand",
        script => panic!("{script} is unknown"),
    };
    run_class(cluster, class, &words[1..]);
}

fn run_class(cluster: &Cluster, class: &str, arguments: &[&str]) {
    let mut tool = cluster.java(V4_4_0, &format!("org.apache.kafka.tools.{class}"), arguments).unwrap();
    assert!(tool.wait().unwrap().success(), "{}", std::fs::read_to_string(tool.log()).unwrap());
}
