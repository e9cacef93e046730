//! Share groups (KIP-932) on Kafka 4.4.0.

mod conformance;
mod members;
mod stage;

use crate::support::*;

/// The cluster that these tests share. Each test needs its own topics, groups and client ids.
pub fn cluster() -> &'static Cluster {
    Cluster::shared(V4_4_0)
}

/// Runs a command line that begins with one of Kafka's scripts, and asserts its success.
pub fn run_script(cluster: &Cluster, line: &str) {
    let words = Vec::from_iter(line.split_whitespace());
    let class = match words[0] {
        "kafka-configs.sh" => "org.apache.kafka.tools.ConfigCommand",
        "kafka-topics.sh" => "org.apache.kafka.tools.TopicCommand",
        "kafka-features.sh" => "org.apache.kafka.tools.FeatureCommand",
        script => panic!("{script} is unknown"),
    };
    crate::tools::support::old_tool(cluster, class, &words[1..]).printed();
}
