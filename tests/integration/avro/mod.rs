//! Avro with Apicurio Registry. Confluent's Python serializers write what members read, and read what they write.

mod client;

use std::sync::LazyLock;
use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::StreamExt;
use kafka_troupe::avro::apache_avro::{Decimal, Uuid, types::Value};
use kafka_troupe::avro::{Avro, AvroError, Registry};
use kafka_troupe::decoder::{Decoder, Json, Protobuf};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::Health;
use kafka_troupe::testkit::{self, MemoryRegistry};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, FailurePolicy, Record, Subscription, Then};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use troupe_cluster::secure::Keys;
use troupe_cluster::{PATIENCE, ProduceRecord, SchemaRegistry, Signal, confluent_client, until, until_async};

use crate::tools::support::{Troupe, on_3_9_1, troupe_line, write_file};

pub static APICURIO: LazyLock<SchemaRegistry> = LazyLock::new(SchemaRegistry::start);
/// Each test that registers schemas with [`APICURIO`] holds this lock. The server's store in memory takes a mutex inside
/// its transactions, so two registrations can block each other until one fails with HTTP 500.
pub static REGISTERING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

const ADDRESS: &str = r#"{"type":"record","name":"shop.Address","fields":[{"name":"city","type":"string"}]}"#;
const ORDER: &str = r#"{"type": "record", "name": "shop.Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "customer", "type": "string", "aliases": ["client"], "default": "nobody"},
    {"name": "total", "type": ["null", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}], "default": null},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["PAID", "OPEN", "OTHER"], "default": "OTHER"}, "default": "OPEN"},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}, "default": 0},
    {"name": "to", "type": ["null", "Address"], "default": null}]}"#;

#[derive(Deserialize, Serialize)]
struct Order {
    id: i64,
    customer: String,
    total: Option<Decimal>,
    state: State,
    at: i64,
    to: Option<Address>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum State {
    Paid,
    Open,
    Other,
}

#[derive(Deserialize, Serialize)]
struct Address {
    city: String,
}

pub fn config(group: &str, properties: &str) -> ConsumerConfig {
    let config = ConsumerConfig::builder().bootstrap_servers(on_3_9_1().bootstrap()).group_id(group);
    let config =
        config.property("auto.offset.reset", "earliest").property("schema.registry.url", &APICURIO.url);
    config.properties(properties).build().unwrap()
}

/// Runs a command of Confluent's client, and creates the topic for one that writes.
pub fn python(command: &str, topic: &str) -> Vec<String> {
    if !command.starts_with("read") {
        on_3_9_1().create_topic(topic, 1, 1).unwrap();
    }
    confluent_client(&[command, &on_3_9_1().bootstrap(), &APICURIO.url, topic])
}

fn console(topic: &str, url: &str, more: &str) -> String {
    let servers = on_3_9_1().bootstrap();
    format!(
        "consume --bootstrap-server {servers} --topic {topic} --from-beginning --value-decoder avro \
         --property schema.registry.url={url} {more}"
    )
}

#[tokio::test]
async fn confluent_writes_three_versions_and_reads_what_a_member_makes_of_them() {
    let _turn = REGISTERING.lock().await;
    python("orders", "avro-orders");
    on_3_9_1().create_topic("avro-copies", 1, 1).unwrap();
    let trusting = |ca| {
        let ca = Keys::shared().path(ca);
        config(
            "avro",
            &format!(
                "schema.registry.url={}\nschema.registry.ssl.truststore.location={ca}",
                APICURIO.https_url
            ),
        )
    };
    let distrusted =
        Registry::from_config(&trusting("other-ca.pem")).unwrap().subject("shop.Address").latest().await;
    let why = distrusted.unwrap_err().to_string();
    assert!(why.contains("schema.registry.ssl.truststore.location"), "{why}");

    let registry = Registry::from_config(&trusting("ca.pem")).unwrap();
    let keys = registry.subject("avro-orders-key").latest().await.unwrap();
    let key_id = keys.schema_id();
    let copies = registry.subject("avro-copies-value").reference("shop.Address", "shop.Address", 1);
    let copies = copies.register(ORDER).await.unwrap();
    let orders = Avro::<Order>::new(&registry).reader_schemas(&[ADDRESS, ORDER]).unwrap().optional();
    let orders =
        Subscription::topic("avro-orders").decoder((Avro::<Uuid>::new(&registry).key().optional(), orders));
    let builder = ConsumerSystem::builder(trusting("ca.pem"));
    let output = builder.output();
    let orders = orders.handle_async(async move |record| {
        let (key, order) = record.decoded();
        let (key, order) = (key.map(|it| keys.encode(&it)), order.as_ref().map(|it| copies.encode(it)));
        anyhow::Ok(
            output
                .emit(&record, Outgoing::to("avro-copies").key(key.transpose()?).value(order.transpose()?))?,
        )
    });
    let member = builder.subscription(orders).start().await.unwrap();
    until_async("five copies", async || on_3_9_1().log_end_offsets("avro-copies").unwrap() == [5]).await;
    member.shutdown().await;
    let (key, epoch) =
        (Uuid::from_u128(255), "datetime.datetime(1970, 1, 1, 0, 0, tzinfo=datetime.timezone.utc)");
    let (at, paid) =
        (epoch.replace("1970, 1, 1, 0, 0", "2001, 9, 9, 1, 46, 40"), r"'Zo\xeb', 'total': Decimal('-12.34')");
    let expected = [
        format!(
            "UUID('{key}') {{'id': 1, 'customer': 'Ann', 'total': None, 'state': 'OPEN', 'at': {epoch}, 'to': None}}"
        ),
        format!("UUID('{key}') {{'id': 2, 'customer': {paid}, 'state': 'PAID', 'at': {epoch}, 'to': None}}"),
        format!(
            "UUID('{key}') {{'id': 3, 'customer': {paid}, 'state': 'OTHER', 'at': {at}, 'to': {{'city': 'Oslo'}}}}"
        ),
        format!(
            "None {{'id': 0, 'customer': '', 'total': None, 'state': 'OPEN', 'at': {epoch}, 'to': None}}"
        ),
        format!("UUID('{key}') None"),
    ];
    assert_eq!(python("read", "avro-copies"), expected);

    let printed = troupe_line(&console("avro-orders", &APICURIO.url, "--max-messages 5")).printed();
    let expected = [
        r#"{"id":1,"client":"Ann"}"#,
        r#"{"id":2,"customer":"Zoë","total":"-12.34","state":"PAID"}"#,
        r#"{"to":{"city":"Oslo"},"at":1000000000000,"id":3,"customer":"Zoë","total":"-12.34","state":"LOST"}"#,
        r#"{"id":0,"client":""}"#,
        "null",
    ];
    assert_eq!(printed, expected);
    let line = console("avro-orders", &APICURIO.url, "--max-messages 1 --key-decoder avro --output json");
    let row: serde_json::Value = serde_json::from_str(&troupe_line(&line).printed()[0]).unwrap();
    assert_eq!((&row["key"], &row["value"]["client"]), (&key.to_string().into(), &"Ann".into()));
    let ids =
        "--max-messages 1 --key-decoder avro --property print.key=true --property print.schema.ids=true";
    let printed = troupe_line(&console("avro-orders", &APICURIO.url, ids)).printed();
    assert!(printed[0].starts_with(&format!("\"{key}\"\t{key_id}\t{}\t", expected[0])), "{printed:?}");
}

/// The first records of a topic.
pub async fn first(topic: &str, count: usize) -> Vec<Record> {
    let member = ConsumerSystem::builder(config(topic, ""))
        .subscription(Subscription::topic(topic).pull())
        .start()
        .await
        .unwrap();
    let records = member.streams(topic).remove(0).take(count).map(Result::unwrap).collect();
    let records = timeout(PATIENCE, records).await.unwrap();
    member.shutdown().await;
    records
}

#[tokio::test]
async fn the_interoperability_datum_of_apache_avro_is_read_and_written_back() {
    let _turn = REGISTERING.lock().await;
    python("interop", "avro-interop");
    let registry = Registry::from_config(&config("unused", "")).unwrap();
    let (record, avro) = (first("avro-interop", 1).await.remove(0), Avro::generic(&registry));
    // this blocks the runtime, as a handler may block its stream
    let datum = until("the schema", || avro.decode(&record).ok());
    let encoder = registry.subject("avro-interop-value").latest().await.unwrap();
    on_3_9_1()
        .produce("avro-interop", [ProduceRecord::value(encoder.encode_generic(&datum.value).unwrap())])
        .unwrap();
    let read = python("read", "avro-interop");
    // the order of a map's entries is not kept
    let [theirs, ours] = [&read[0], &read[1]]
        .map(|line| line.split(['{', '}', ',', ' ']).collect::<std::collections::BTreeSet<_>>());
    assert!(theirs == ours && theirs.len() > 20, "{read:#?}");
    assert_eq!(datum.schema().name().unwrap().to_string(), "org.apache.avro.Interop");
}

#[tokio::test]
async fn the_headers_of_confluents_json_and_protobuf_serializers_are_understood() {
    let _turn = REGISTERING.lock().await;
    python("headers", "avro-headers");
    let records = first("avro-headers", 2).await;
    let json = records[0].clone().decode_with(&Json::<i64>::new().framed()).unwrap().into_decoded();
    let proto = records[1].clone().decode_with(&Protobuf::<String>::new().framed()).unwrap().into_decoded();
    assert!(json.schema_guid.is_some() && proto.schema_guid.is_some());
    // StringValue is the eighth message of wrappers.proto
    assert_eq!((json.value, &*proto.value, &*proto.message_indexes), (7, "seven", &[7][..]));
}

#[test]
fn the_console_consumer_skips_and_prints_the_schema_ids_of_json_and_protobuf() {
    let cluster = on_3_9_1();
    // the descriptor set of `message M { optional int32 n = 1; }`
    let set = "\x0a\x13\x0a\x01m\x22\x0e\x0a\x01M\x12\x09\x0a\x01n\x18\x01\x20\x01\x28\x05";
    let set = write_file(cluster, "framed.pb", set);
    let record = |id: &[u8], indexes: &[u8]| ProduceRecord {
        key: Some([id, b"[ 5 ]"].concat()),
        ..ProduceRecord::value([id, indexes, &[8, 7]].concat())
    };
    cluster.create_topic("avro-framed", 1, 1).unwrap();
    let records = [record(&[0, 0, 0, 1, 2], &[0]), record(&[1; 17], &[2, 6]), record(&[], &[])];
    cluster.produce("avro-framed", records).unwrap();
    let line = format!(
        "consume --bootstrap-server {} --topic avro-framed --from-beginning --max-messages 3 --key-decoder json \
         --value-decoder protobuf:{set}#M --property print.key=true --property print.schema.ids=true \
         --property schema.id.separator=@",
        cluster.bootstrap()
    );
    let ids = ["258", "01010101-0101-0101-0101-010101010101", "null"];
    assert_eq!(troupe_line(&line).printed(), ids.map(|id| format!("[5]@{id}\t{{\"n\":7}}@{id}")));
}

#[test]
fn the_registry_in_memory_behaves_like_the_real_one() {
    let check = async |registry: Registry| {
        let (odd, order) =
            ("a/b c?", || registry.subject("conforming").reference("shop.Address", "a/b c?", 1));
        assert!(matches!(registry.subject(odd).latest().await, Err(AvroError::NotFound(_))));
        assert!(matches!(registry.subject(odd).look_up(ADDRESS).await, Err(AvroError::NotFound(_))));
        assert!(matches!(order().register(ORDER).await, Err(AvroError::Schema(_))));
        let address = registry.subject(odd).register(ADDRESS).await.unwrap().schema_id();
        assert!(matches!(registry.subject(odd).look_up("\"int\"").await, Err(AvroError::NotFound(_))));
        assert!(matches!(order().look_up(ORDER).await, Err(AvroError::NotFound(_))));
        let id = order().register(ORDER).await.unwrap().schema_id();
        for found in [order().register(ORDER).await, order().look_up(ORDER).await, order().latest().await] {
            assert!(found.unwrap().schema_id() == id && id != address);
        }
    };
    testkit::run(check(MemoryRegistry::new().client()));
    let _turn = REGISTERING.blocking_lock();
    actix::System::new().block_on(check(Registry::from_config(&config("unused", "")).unwrap()));
}

#[test]
fn the_console_consumer_waits_for_the_registry_and_names_an_unknown_id() {
    let (cluster, url) = (on_3_9_1(), &APICURIO.url);
    cluster.create_topic("avro-unknown", 1, 1).unwrap();
    cluster.produce("avro-unknown", [ProduceRecord::value([0, 0, 1, 0, 0, 2])]).unwrap();
    troupe_line(&console("avro-unknown", url, ""))
        .assert(3, &format!("schema id 65536 is unknown to the registry at {url}"));
    troupe_line(&console("avro-unknown", "", ""))
        .assert(2, "missing required property `schema.registry.url`");

    // neither the flag nor the interruption passes a record that waits
    let closed = format!("http://127.0.0.1:{}", troupe_cluster::free_port().unwrap());
    let line = console("avro-unknown", &closed, "--group avro-console --skip-message-on-error 2>&1");
    let program = Troupe::shell(cluster, &format!("exec $TROUPE {line}"));
    while !program.next_lines(1)[0]
        .starts_with("waiting to decode avro-unknown-0 at offset 0: cannot fetch schema id")
    {}
    program.stop(Signal::TERM).assert(0, "");
    assert!(
        cluster
            .client()
            .committed_offsets("avro-console", "avro-unknown")
            .unwrap()
            .values()
            .all(|it| *it <= 0)
    );
}

#[tokio::test]
async fn an_outage_of_a_minute_loses_nothing() {
    let (cluster, server, topic) = (on_3_9_1(), SchemaRegistry::start(), "avro-outage");
    let config = config(topic, &format!("schema.registry.url={}", server.url));
    let registry = Registry::from_config(&config).unwrap();
    let mut encoders = Vec::new();
    for name in ["First", "Second"] {
        let schema = format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"n","type":"int"}}]}}"#);
        encoders.push(registry.subject(topic).register(&schema).await.unwrap());
    }
    let produce = |partition, numbers: std::ops::Range<i32>, version: usize| {
        let value = |n| Value::Record(vec![("n".to_owned(), Value::Int(n))]);
        let value = |n| ProduceRecord::value(encoders[version].encode_generic(&value(n)).unwrap());
        cluster
            .produce(topic, numbers.map(|it| ProduceRecord { partition: Some(partition), ..value(it) }))
            .unwrap();
    };
    cluster.create_topic(topic, 2, 1).unwrap();
    cluster.create_topic("avro-letters", 1, 1).unwrap();
    let ((sender, received), mut numbers) = (channel(), Vec::new());
    let policy = FailurePolicy::retry(0).undecodable(Then::DeadLetter("avro-letters".into()));
    let subscription = Subscription::topic(topic).decoder(Avro::generic(&registry)).on_failure(policy);
    let subscription = subscription.handle_async(async move |it| sender.send(it.decoded().to_string()));
    let member = ConsumerSystem::builder(config).subscription(subscription).start().await.unwrap();
    let mut reaches = async |count| {
        until_async("the records", async || {
            numbers.extend(received.try_iter());
            numbers.len() == count
        })
        .await;
    };
    produce(0, 0..1000, 0);
    reaches(1000).await;

    server.process.pause().unwrap();
    produce(0, 1000..2000, 1);
    sleep(Duration::from_secs(60)).await;
    produce(1, 2000..3000, 0);
    reaches(2000).await;
    let Health::Failing { why } = member.health().await else { panic!("the member is not failing") };
    assert!(why[0].contains("has waited at offset 1000") && why[0].contains(&server.url), "{why:?}");
    server.process.resume().unwrap();
    reaches(3000).await;
    assert!(
        numbers
            .into_iter()
            .eq((0..1000).chain(2000..3000).chain(1000..2000).map(|it| format!("{{\"n\":{it}}}")))
    );
    assert!(member.health().await.is_ready() && cluster.log_end_offsets("avro-letters").unwrap() == [0]);
    member.shutdown().await;
}
