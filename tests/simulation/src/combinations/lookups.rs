//! A table beside each member. Its topic always has one key, so a lookup that finds none is wrong.

use std::sync::Arc;

use kafka_troupe_actors::decoder::Utf8;
use kafka_troupe_actors::{ConsumerSystem, HandlerResult, Table};
use kafka_troupe_proto::TopicPartition;

use super::{Choice, Scene};

const TOPIC: &str = "prices";
const KEY: &str = "price";

pub struct Prices(Table<String, String>);

impl Prices {
    /// Creates the topic, or replaces it.
    pub fn recreate(scene: &Scene) {
        scene.brokers.delete_topic(TOPIC);
        scene.brokers.create_topic(TOPIC, 2);
        let partition = TopicPartition::new(TOPIC, scene.chance.draw(|rng| rng.i32(0..2)));
        scene.brokers.append_keyed(&partition, &[(Some(KEY), "1")]);
    }

    /// Starts the table of a process, with its member's configuration.
    pub async fn spawn(scene: &Arc<Scene>, name: &str) -> Result<Self, String> {
        let brokers = scene.brokers.for_process(name);
        let table = Table::builder(scene.config(name)?, TOPIC, (Utf8, Utf8));
        let table = table.with_member(|config| ConsumerSystem::builder(config).in_memory(brokers));
        // nothing retries a pulled record
        let table = if scene.has(Choice::Pull) { table.start().await } else { table.spawn().await };
        table.map(Self).map_err(|error| error.to_string())
    }

    pub fn look_up(&self, scene: &Scene) -> HandlerResult {
        if self.0.get(KEY)?.is_none() {
            scene.violated("wrong lookup: the table lacks a key of its topic".to_owned());
        }
        Ok(())
    }
}
