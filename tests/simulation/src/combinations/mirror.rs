//! A second cluster, to which handlers write through a stand-alone producer. Its broker loses responses.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::testkit::{Fate, MemoryBrokers};
use kafka_troupe_actors::{HandlerResult, Producer, chaos};
use kafka_troupe_proto::config::ProducerConfigBuilder;
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::{Outgoing, TopicPartition};

const TOPIC: &str = "attempts";

pub struct Mirror {
    brokers: MemoryBrokers,
    producer: Producer,
    /// The offset that was confirmed to each attempt.
    confirmed: Mutex<BTreeMap<String, Option<i64>>>,
}

impl Mirror {
    pub async fn start(chance: Chance) -> Result<Self, String> {
        let brokers = MemoryBrokers::new(1);
        brokers.create_topic(TOPIC, 1);
        brokers.set_script(move |it| match it.api == ApiKey::Produce.code() && chance.once_in(20) {
            true => Fate::LoseResponse,
            false => Fate::Respond,
        });
        let config = ProducerConfigBuilder::new().bootstrap_servers("broker-0:9092");
        let producer =
            Producer::in_memory(config, brokers.clone()).await.map_err(|error| format!("mirror: {error}"))?;
        Ok(Self { brokers, producer, confirmed: Mutex::default() })
    }

    pub async fn send(&self, attempt: u64) -> HandlerResult {
        let delivery = self.producer.enqueue(Outgoing::to(TOPIC).value(attempt.to_string())).await?;
        if attempt == 20 {
            chaos::crash_writer(&self.producer);
        }
        let written = delivery.await?;
        self.confirmed.lock().expect("no holder panics").insert(attempt.to_string(), written.offset);
        Ok(())
    }

    /// Checks that each confirmed record is stored once, where its confirmation says.
    pub fn check(&self) -> Result<(), String> {
        let records = self.brokers.records(&TopicPartition::new(TOPIC, 0)).map_err(|it| it.to_string())?;
        for (value, offset) in &*self.confirmed.lock().expect("no holder panics") {
            let stored =
                Vec::from_iter(records.iter().filter(|it| it.text() == *value).map(|it| Some(it.offset)));
            if stored != [*offset] {
                return Err(format!(
                    "mirror: attempt {value} is confirmed at {offset:?}, and stored at {stored:?}"
                ));
            }
        }
        Ok(())
    }
}
