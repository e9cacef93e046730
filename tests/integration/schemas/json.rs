//! JSON Schema in both directions.

use kafka_troupe::decoder::Json;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{ConsumerSystem, Subscription};
use serde::{Deserialize, Serialize};
use serde_json::json;
use troupe_cluster::until_async;

use super::{printed, registry};
use crate::avro::{REGISTERING, config, python};
use crate::tools::support::on_3_9_1;

const COPY: &str = r##"{
    "$schema": "http://json-schema.org/draft-07/schema#",
    "title": "Copy",
    "type": "object",
    "properties": { "id": { "type": "integer" }, "tax": { "$ref": "money.json" } }
}"##;

#[derive(Deserialize, Serialize)]
struct Placed {
    id: i64,
    tax: Money,
}

#[derive(Deserialize, Serialize)]
struct Money {
    cents: i64,
}

enum Event {
    Placed(Placed),
    Count(i64),
}

#[tokio::test]
async fn confluent_writes_two_schemas_and_validates_what_a_member_makes_of_them() {
    let _turn = REGISTERING.lock().await;
    python("json", "json-events");
    on_3_9_1().create_topic("json-copies", 1, 1).unwrap();

    // Confluent has registered the schemas of `counts` and `theirs`
    let registry = registry();
    let counts = registry.subject("json-events-key").json().latest().await.unwrap();
    let theirs = registry.subject("json-events-value").json().latest().await.unwrap();
    let subject = || registry.subject("json-copies-value").reference("money.json", "money.json", 1).json();
    let copies = subject().register(COPY).await.unwrap();
    assert_eq!(subject().look_up(COPY).await.unwrap().schema_id(), copies.schema_id());

    for encoder in [&theirs, &copies] {
        let refused = encoder.encode(&json!({ "id": 1, "tax": { "cents": "40" } })).unwrap_err().to_string();
        assert!(refused.ends_with(r#"at /tax/cents: value is not of type "integer""#), "{refused}");
    }

    let builder = ConsumerSystem::builder(config("json-copier", ""));
    let output = builder.output();
    let events = Json::one_of(&registry).case("Placed", Event::Placed).case("Count", Event::Count);
    let decoder = (Json::<i64>::new().checked(&registry, "Count").key().optional(), events.optional());
    let copying = Subscription::topic("json-events").decoder(decoder).handle_async(async move |record| {
        let (key, event) = record.decoded();
        let key = key.map(|key| counts.encode(&key)).transpose()?;
        let value = match event {
            Some(Event::Placed(placed)) => Some(copies.encode(placed)?),
            Some(Event::Count(count)) => Some(counts.encode(count)?),
            None => None,
        };
        anyhow::Ok(output.emit(&record, Outgoing::to("json-copies").key(key).value(value))?)
    });

    let member = builder.subscription(copying).start().await.unwrap();
    until_async("three copies", async || on_3_9_1().log_end_offsets("json-copies").unwrap() == [3]).await;
    member.shutdown().await;
    assert_eq!(python("read_json", "json-copies"), ["None 3", "9 {'id': 1, 'tax': {'cents': 40}}", "9 None"]);

    for decoder in ["json", "registry", "io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer"] {
        let values = printed("json-events", 3, &format!("--value-decoder {decoder}"));
        assert_eq!(values, ["3", r#"{"id":1,"tax":{"cents":40}}"#, "null"]);
    }
}
