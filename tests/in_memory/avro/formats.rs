//! Schema ids, keys, references and encoders.

use std::fmt::Debug;

use kafka_troupe::avro::apache_avro::{Uuid, types::Value};
use kafka_troupe::decoder::{Json, Protobuf};

use super::*;

/// What a decoder makes of each record once it is ready: the `Debug` text of its output, or the reason of its error.
pub async fn decoded<D: Decoder<Output: Debug>>(
    decoder: D,
    records: impl IntoIterator<Item = TestRecord>,
) -> Vec<String> {
    let (cluster, mut all) = (TestCluster::new().topic("orders", 1), Vec::new());
    let (member, mut stream) = Box::pin(pull(&cluster, &[])).await;
    for record in records {
        cluster.produce("orders", record);
        let record = next_record(&mut stream).await;
        all.push(loop {
            let error = match record.clone().decode_with(&decoder) {
                Ok(record) => break format!("{:?}", record.decoded()),
                Err(error) => error,
            };
            let Some(not_ready) = error.not_ready() else { break error.why };
            if let Err(why) = not_ready.wait().await {
                break format!("stopped: {why}");
            }
        });
    }
    member.shutdown_within(Duration::ZERO).await;
    all
}

#[track_caller]
fn assert_begin(texts: Vec<String>, expected: &[&str]) {
    assert!(
        texts.len() == expected.len() && texts.iter().zip(expected).all(|(it, start)| it.starts_with(start)),
        "{texts:#?}"
    );
}

fn with_header(value: impl Into<Vec<u8>>, id: &[&[u8]]) -> TestRecord {
    TestRecord::value(value).header("__value_schema_id", id.concat())
}

#[test]
fn the_id_of_an_avro_value_is_in_its_last_header_or_its_prefix() {
    kafka_troupe::testkit::run(async {
        let registry = registry_with(1);
        registry.insert("other", &json!({ "schema": "message M {}", "schemaType": "PROTOBUF" }));
        let guid = registry.guid(1);
        let records = [
            TestRecord::value(framed(1, 1)),
            // the payload itself starts with a zero byte
            with_header([0], &[&[0, 0, 0, 0, 9]]).header("__value_schema_id", [0, 0, 0, 0, 1]),
            with_header([6], &[&[1], &guid]),
            TestRecord::value([&[1][..], &guid, &[8]].concat()),
            with_header([6], &[&[1], &[0xab; 16]]),
            with_header([6], &[&[1], &guid[..15]]),
            TestRecord::value("{}"),
            TestRecord::value(framed(u32::MAX, 1)),
            TestRecord::value(framed(2, 1)),
            TestRecord::value(&framed(1, 1)[..5]),
            TestRecord::tombstone("k"),
        ];
        let expected = [
            "Order { id: 1 }",
            "Order { id: 0 }",
            "Order { id: 3 }",
            "Order { id: 4 }",
            "stopped: schema GUID abababab-abab-abab-abab-abababababab is unknown",
            "the header __value_schema_id holds no schema id",
            "no schema id is in the header __value_schema_id, or at the start of the value, [7b, 7d]",
            "no schema id is in the header",
            "schema id 2 in the registry at memory://registry is \"PROTOBUF\", not Avro",
            "value with schema id 1: the data does not match the writer's schema",
            "the value is null; to receive such records, add `.optional()`",
        ];
        assert_begin(decoded(Avro::<Order>::new(&registry.client()), records).await, &expected);
    });
}

#[test]
fn junk_that_starts_like_a_guid_is_undecodable_after_one_request() {
    kafka_troupe::testkit::run(async {
        for failure in [None, Some(403)] {
            let registry = registry_with(1);
            registry.fail_with(failure);
            let records = [TestRecord::value([1; 20]), TestRecord::value([1; 30])];
            let expected = ["schema GUID 01010101-0101-0101-0101-010101010101 is unknown"; 2];
            assert_begin(decoded(Avro::<Order>::new(&registry.client()), records).await, &expected);
            assert_eq!(registry.requests().len(), 1);
        }
    });
}

#[test]
fn json_and_protobuf_take_the_id_from_a_header_unless_the_value_has_a_prefix() {
    kafka_troupe::testkit::run(async {
        let (id, guid): (&[u8], &[u8]) = (&[0, 0, 0, 0, 9], &[1; 17]);
        let records = [
            with_header("7", &[id]),
            with_header("7", &[guid]),
            with_header(*b"\0\0\0\0\x057", &[id]),
            with_header([guid, b"7"].concat(), &[id]),
        ];
        let expected = [
            "WithSchema { schema_id: 9, schema_guid: None, message_indexes: [], value: 7 }",
            "WithSchema { schema_id: 0, schema_guid: Some([1, 1, 1,",
            "WithSchema { schema_id: 5, schema_guid: None, message_indexes: [], value: 7 }",
            "WithSchema { schema_id: 0, schema_guid: Some([1, 1, 1,",
        ];
        assert_begin(decoded(Json::<u8>::new().framed(), records).await, &expected);
        // the message indexes follow the id in the header, and an empty message has no bytes
        let records =
            [with_header("\x0a\x01k", &[id, &[2, 6]]), with_header("", &[id, &[0]]), with_header("", &[id])];
        let expected = [
            "WithSchema { schema_id: 9, schema_guid: None, message_indexes: [3], value: \"k\" }",
            "WithSchema { schema_id: 9, schema_guid: None, message_indexes: [0], value: \"\" }",
            "schema id 9: invalid message indexes",
        ];
        assert_begin(decoded(Protobuf::<String>::new().framed(), records).await, &expected);
    });
}

#[test]
fn keys_and_values_are_encoded_and_read_back() {
    kafka_troupe::testkit::run(async {
        let (memory, uuid) = (MemoryRegistry::new(), Uuid::from_u128(255));
        let registry = memory.client_with_capacity(1);
        let register =
            async |subject: &str, schema: &str| registry.subject(subject).register(schema).await.unwrap();
        let keys = register("orders-key", r#"{"type":"string","logicalType":"uuid"}"#).await;
        let short_keys =
            register("short", r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#).await;
        let (values, raw) = (register("orders-value", &schema(1)).await, register("raw", "\"bytes\"").await);
        assert_eq!(values.encode(&Order { id: 7 }), Ok(framed(3, 7)));
        assert_eq!(raw.encode_generic(&Value::Bytes(vec![8])), Ok(framed(4, 4)));
        let Err(AvroError::Value(why)) = values.encode(&json!({ "id": "seven" })) else {
            panic!("it was encoded")
        };
        assert_mentions(&why, &["cannot encode the value with schema id 3", "id"]);
        let longer =
            register("longer", &schema(2).replace("}]", r#"},{"name":"n","type":"int","default":1}]"#)).await;
        assert_eq!(longer.encode(&Order { id: 7 }), Ok([framed(5, 7), vec![2]].concat()));
        memory.insert("json", &json!({ "schema": r#"{"type":"string"}"#, "schemaType": "JSON" }));
        assert!(matches!(registry.subject("json").latest().await, Err(AvroError::Schema(_))));
        let records = [
            TestRecord::value(framed(3, 7)).key(keys.encode(&uuid).unwrap()),
            TestRecord::tombstone(&short_keys.encode(&uuid).unwrap()[5..])
                .header("__key_schema_id", [0, 0, 0, 0, 2]),
            TestRecord::value(framed(4, 4)),
            TestRecord::value(framed(3, 7)).key(framed(3, 7)),
        ];
        let pair = (Avro::<Uuid>::new(&registry).key().optional(), Avro::generic(&registry).optional());
        let expected = [
            &*format!("(Some({uuid}), Some(Generic(schema id 3, {{\"id\":7}})))"),
            &format!("(Some({uuid}), None)"),
            "(None, Some(Generic(schema id 4, \"CA==\")))",
            "key with schema id 3: ",
        ];
        assert_begin(decoded(pair, records).await, &expected);
    });
}

#[test]
fn references_are_followed_within_limits() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        // a record with one field of each referred type
        let define = |name: &str, referred: &[&str], doc: usize| {
            let fields = referred.iter().map(|it| json!({ "name": it.to_lowercase(), "type": it }));
            let schema = json!({ "type": "record", "name": name, "doc": "x".repeat(doc), "fields": fields.collect::<Vec<_>>() });
            let references: Vec<_> =
                referred.iter().map(|it| json!({ "name": it, "subject": it, "version": 1 })).collect();
            let id =
                registry.insert(name, &json!({ "schema": schema.to_string(), "references": references }));
            TestRecord::value(&framed(id, 0)[..5])
        };
        let names: Vec<_> = (0..258).map(|number| format!("N{number}")).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let chain =
            (0..258).map(|at| define(names[at], if at < 33 { &names[at + 1..at + 2] } else { &[] }, 0));
        let chain: Vec<_> = chain.collect();
        _ = (
            define("Leaf", &[], 0),
            define("Left", &["Leaf"], 0),
            define("Pong", &["Ping"], 0),
            define("Big", &[], 3 << 20),
        );
        let records = [
            define("Diamond", &["Left", "Leaf"], 0),
            define("Ping", &["Pong"], 0),
            define("Orphan", &["Missing"], 0),
            chain[0].clone(),
            define("Wide", &[&names[33..], &names[1..33]].concat(), 0),
            define("Bigger", &["Big"], 3 << 20),
            define("not a name", &[], 0),
        ];
        let expected = [
            r#"{"left":{"leaf":{}},"leaf":{}}"#,
            r#"memory://registry: the references are cyclic: "Pong" version 1 -> "Ping" version 1 -> "Pong" version 1"#,
            "its reference to \"Missing\" version 1 is missing",
            "a chain of over 32",
            "over 256 references",
            "exceed 4194304 bytes",
            "the schema is not valid Avro",
        ];
        let began = Instant::now();
        for (index, (text, expected)) in
            decoded(Avro::generic(&registry.client()), records).await.iter().zip(expected).enumerate()
        {
            assert_mentions(
                text,
                &[if index == 0 { "Generic" } else { "stopped: cannot use schema id" }, expected],
            );
        }
        assert!(began.elapsed() < secs(1), "a refusal was retried");
    });
}

#[test]
fn a_record_that_a_position_selects_is_logged_once_and_a_name_ends_that() {
    #[derive(serde::Serialize)]
    enum Event {
        Created(Order),
        #[serde(rename = "Placed")]
        Renamed(Order),
    }
    kafka_troupe::testkit::run(async {
        let ((log, _guard), registry) = (Log::begin(), MemoryRegistry::new().client());
        let union = format!(
            "[{},{}]",
            schema(1).replace("Order", "shop-prod.Placed"),
            schema(1).replace("Order", "Paid")
        );
        let encoder = registry.subject("orders-value").register(&union).await.unwrap();
        let warnings = || log.lines().filter(|line| line.contains("shop-prod.Placed")).count();
        let placed = encoder.encode(&Event::Renamed(Order { id: 7 })).unwrap();
        assert_eq!((&placed[5..], warnings()), (&[0, 14][..], 0));
        for _ in 0..2 {
            assert_eq!(
                (encoder.encode(&Event::Created(Order { id: 7 })).as_ref(), warnings()),
                (Ok(&placed), 1)
            );
        }
    });
}
