//! Registers brokers and topics in ZooKeeper.
//!
//! A real broker's node is ephemeral (`KafkaZkClient.registerBroker`). Here it is persistent, and is removed
//! as soon as the broker stops.

use kafka_troupe_proto::zk::paths;

use super::{MemoryBrokers, PORT, host_of};

impl MemoryBrokers {
    /// Updates the znodes of all brokers and topics.
    pub(super) fn update_znodes(&self) {
        let state = self.state();
        let Some(zookeeper) = state.zookeeper.clone() else { return };
        let brokers = state.brokers.clone();
        let topics: Vec<_> =
            state.topics.iter().map(|(name, partitions)| (name.clone(), partitions.len())).collect();
        drop(state);

        for (id, is_up) in brokers {
            let path = paths::broker(id);
            let is_registered = zookeeper.node(&path).is_some();

            if is_up && !is_registered {
                zookeeper.put(&path, broker_node(id).as_bytes());
            } else if !is_up && is_registered {
                zookeeper.remove(&path);
            }
        }

        for (topic, partitions) in topics {
            let path = paths::topic(&topic);
            let node = topic_node(partitions);

            // Writing the same data again would fire the watches.
            if zookeeper.node(&path).is_none_or(|known| known.data != node.as_bytes()) {
                zookeeper.put(&path, node.as_bytes());
            }
        }
    }
}

fn broker_node(id: i32) -> String {
    let host = host_of(id);
    format!(r#"{{"jmx_port":-1,"timestamp":"0","host":"{host}","version":1,"port":{PORT}}}"#)
}

/// A topic's replica assignment. It names broker 0 for every partition, whichever broker leads it.
fn topic_node(partitions: usize) -> String {
    let replicas: Vec<_> = (0..partitions).map(|partition| format!(r#""{partition}":[0]"#)).collect();
    format!(r#"{{"version":1,"partitions":{{{}}}}}"#, replicas.join(","))
}
