//! A table beside each member. Its topic always has one key, so a lookup that finds none is wrong.

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::decoder::Utf8;
use kafka_troupe_actors::{HandlerResult, Table};
use kafka_troupe_proto::TopicPartition;

use super::{Choice, Scene, program};

const TOPIC: &str = "prices";
const KEY: &str = "price";

pub struct Prices(Table<String, String>);

impl Prices {
    /// Creates the topic, or replaces it.
    pub fn recreate(scene: &Scene, chance: &Chance) {
        scene.brokers().delete_topic(TOPIC);
        scene.brokers().create_topic(TOPIC, 2);
        let partition = TopicPartition::new(TOPIC, chance.draw(|rng| rng.i32(0..2)));
        scene.brokers().append_keyed(&partition, &[(Some(KEY), "1")]);
    }

    /// Starts the table of a process, with its member's configuration.
    pub async fn spawn(scene: &Scene) -> Result<Self, String> {
        let config = program::config(scene).build().map_err(|errors| errors.to_string())?;
        let table = scene.cluster.table(Table::builder(config, TOPIC, (Utf8, Utf8)));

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
