//! Message types, indexes, keys and imports.

mod other_clients;

use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_troupe::avro::Avro;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::schema_registry::RegistryError;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use prost::Message;
use serde_json::json;

use crate::avro::formats::decoded;
use crate::harness::*;
use crate::schema_registry::{framed, refusal};

const EVENTS: &str = r#"
    syntax = "proto3";
    package shop;
    import "shop/money.proto";

    enum State { OPEN = 0; }
    message Placed { int64 id = 1; }
    message Refunded {
        int64 id = 1;
        map<string, Money> totals = 2;
        enum Reason { OTHER = 0; }
        message Line { int64 id = 1; }
    }
    message Shipped { int64 id = 1; }
"#;
const MONEY: &str = r#"syntax = "proto3"; package shop; message Money { int64 cents = 1; }"#;

/// Defines messages with the same field, so that only their names tell them apart.
macro_rules! messages {
    ($($type:ident: $package:literal $name:literal,)*) => {$(
        #[derive(Clone, PartialEq, Message)]
        struct $type {
            #[prost(int64, tag = "1")]
            id: i64,
        }

        impl prost::Name for $type {
            const PACKAGE: &str = $package;
            const NAME: &str = $name;
        }
    )*};
}

messages! {
    Placed: "shop" "Placed",
    Refunded: "shop" "Refunded",
    Line: "shop" "Refunded.Line",
    Money: "shop" "Money",
    Bare: "" "Bare",
    Inner: "" "Bare.Inner",
}

#[derive(Debug)]
#[expect(dead_code, reason = "the tests compare the debug form")]
enum Event {
    Placed(Placed),
    Line(Line),
    Other(String),
}

fn insert(registry: &MemoryRegistry, subject: &str, schema: &str) -> u32 {
    registry.insert(subject, &json!({ "schemaType": "PROTOBUF", "schema": schema }))
}

pub fn as_descriptor(text: &str) -> String {
    BASE64_STANDARD.encode(protox_parse::parse("events.proto", text).unwrap().encode_to_vec())
}

/// A value with the id 7, whose schema has the id 1.
fn value(indexes: &[u8]) -> TestRecord {
    TestRecord::value(framed(1, &[indexes, &[8, 7]].concat()))
}

#[test]
fn another_message_type_is_undecodable_and_the_error_names_both() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);
        insert(&registry, "others-value", &EVENTS.replace("package shop", "package shopping"));
        let of_other_package = TestRecord::value(framed(2, &[0, 8, 7]));

        let records = [value(&[0]), value(&[2, 2]), value(&[4, 2, 0]), of_other_package];
        assert_eq!(
            decoded(Protobuf::<Placed>::new().checked(&registry.client()), records).await,
            [
                "Placed { id: 7 }",
                "value with schema id 1: the message is shop.Refunded, but the decoder reads shop.Placed",
                "value with schema id 1: the message is shop.Refunded.Line, but the decoder reads shop.Placed",
                "value with schema id 2: the message is shopping.Placed, but the decoder reads shop.Placed; if only its name or \
                 its package has changed, add `.also_named(\"shopping.Placed\")` directly after the case of that type",
            ]
        );

        // a reader needs no import
        assert_eq!(registry.requests(), ["GET /schemas/ids/1", "GET /schemas/ids/2"]);
    });
}

#[test]
fn a_topic_with_several_types_is_read_by_name_whatever_their_order() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);
        insert(&registry, "orders-value", "package shop; message Shipped {} message Placed {}");

        let events = || Protobuf::one_of(&registry.client()).case(Event::Placed).case(Event::Line);
        let of_second_version = |indexes: &[u8]| TestRecord::value(framed(2, indexes));
        let records =
            || [value(&[0]), value(&[4, 2, 0]), of_second_version(&[2, 2]), of_second_version(&[0])];

        let mut expected = [
            "Placed(Placed { id: 7 })",
            "Line(Line { id: 7 })",
            "Placed(Placed { id: 0 })",
            "value with schema id 2: the message is shop.Shipped, but the decoder reads shop.Placed or shop.Refunded.Line; \
             if only its name or its package has changed, add `.also_named(\"shop.Shipped\")` directly after the case of that type",
        ];
        assert_eq!(decoded(events(), records()).await, expected);

        expected[3] = r#"Other("shop.Shipped")"#;
        let lenient = events().otherwise(|name| Event::Other(name.to_owned()));
        assert_eq!(decoded(lenient, records()).await, expected);
    });
}

#[test]
#[should_panic = "two cases for the message shop.Placed"]
fn a_second_case_for_one_message_is_refused() {
    let _ = Protobuf::one_of(&MemoryRegistry::new().client()).case(Event::Placed).case(Event::Placed);
}

#[test]
fn the_id_and_the_indexes_are_in_the_prefix_or_else_in_a_header() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);

        let with_header = |record: TestRecord, header: Vec<u8>| record.header("__value_schema_id", header);
        let by_guid = [&[1][..], &registry.guid(1), &[0]].concat();
        let records = [
            // `[0]` without its short form
            value(&[2, 0]),
            with_header(TestRecord::value([8, 7]), framed(1, &[0])),
            with_header(TestRecord::value([8, 7]), by_guid),
            // a header that was copied from another record
            with_header(value(&[0]), framed(9, &[2, 2])),
        ];
        assert_eq!(
            decoded(Protobuf::<Placed>::new().checked(&registry.client()), records).await,
            ["Placed { id: 7 }"; 4]
        );
    });
}

#[test]
fn a_bad_record_is_undecodable_and_a_bad_schema_stops_its_partition() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", EVENTS);
        registry.insert("avro", &json!({ "schema": "\"long\"" }));
        insert(&registry, "invalid", "message A {\n  message {}\n}");
        insert(&registry, "deep", &"message A {".repeat(100_000));
        insert(&registry, "large", &" ".repeat(5 << 20));

        let with_id = |id| TestRecord::value(framed(id, &[0]));
        let cases: [(TestRecord, &[&str]); 11] = [
            (TestRecord::value([8, 7]), &["no schema id is in the header __value_schema_id"]),
            (TestRecord::tombstone("k"), &["the value is null", "add `.optional()`"]),
            (TestRecord::value(framed(1, &[])), &["value with schema id 1: its message indexes are invalid"]),
            (value(&[0xfe, 0xff, 0xff, 0xff, 0x0f]), &["its message indexes are invalid"]),
            (
                value(&[2, 6]),
                &["no message at the indexes [3]; it defines shop.Placed, shop.Refunded, shop.Shipped"],
            ),
            (
                TestRecord::value(framed(1, &[0, 8])),
                &["value with schema id 1: failed to decode Protobuf message: Placed.id"],
            ),
            (with_id(2), &["schema id 2 in the registry at memory://registry is \"AVRO\", not Protobuf"]),
            (
                with_id(3),
                &["stopped: cannot use schema id 3", "not valid Protobuf", "2:3", "use `.framed()`"],
            ),
            (with_id(4), &["stopped: cannot use schema id 4", "recursion limit"]),
            (with_id(5), &["stopped: cannot use schema id 5", "exceed 4194304 bytes"]),
            (with_id(6), &["stopped: schema id 6 is unknown"]),
        ];

        let checked = || Protobuf::<Placed>::new().checked(&registry.client());
        for (record, mentions) in cases {
            let outcome = decoded(checked(), [record]).await.remove(0);
            assert_mentions(&outcome, mentions);
            assert_eq!(outcome.starts_with("stopped"), mentions[0].starts_with("stopped"), "{outcome}");
        }

        let unknown = decoded(checked().unknown_schemas_are_undecodable(), [with_id(6)]).await;
        assert!(unknown[0].starts_with("schema id 6 is unknown"), "{unknown:?}");

        // a decoder of another format does not parse the schema, even if the client has met it
        let client = registry.client();
        decoded(Protobuf::<Placed>::new().checked(&client), [with_id(1), with_id(3)]).await;
        for outcome in decoded(Avro::generic(&client), [with_id(1), with_id(3)]).await {
            assert!(
                outcome.starts_with("schema id") && outcome.ends_with("\"PROTOBUF\", not Avro"),
                "{outcome}"
            );
        }
    });
}

#[test]
fn keys_and_tombstones_are_read() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let keys = client.subject("orders-key").protobuf::<Money>().register(MONEY).await.unwrap();
        let values = client.subject("orders-value").reference("shop/money.proto", "orders-key", 1);
        let values = values.protobuf::<Placed>().register(EVENTS).await.unwrap();

        let key = keys.encode(&Money { id: 3 });
        let records = [
            TestRecord::value(values.encode(&Placed { id: 7 })).key(key.clone()),
            TestRecord::value(values.encode(&Placed { id: 0 })),
            TestRecord::tombstone(key),
        ];
        let both = (
            Protobuf::<Money>::new().checked(&client).key().optional(),
            Protobuf::<Placed>::new().checked(&client).optional(),
        );
        assert_eq!(
            decoded(both, records).await,
            [
                "(Some(Money { id: 3 }), Some(Placed { id: 7 }))",
                "(None, Some(Placed { id: 0 }))",
                "(Some(Money { id: 3 }), None)"
            ]
        );
    });
}

/// Returns the bytes between the schema id and the message that an encoder writes for `schema`, after reading them back.
async fn indexes_of<M: prost::Name + Default + std::fmt::Debug + 'static>(schema: &str) -> Vec<u8> {
    let registry = MemoryRegistry::new();
    insert(&registry, "orders-value", schema);

    let encoder = registry.client().subject("orders-value").protobuf::<M>().latest().await.unwrap();
    let bytes = encoder.encode(&M::default());

    let read =
        decoded(Protobuf::<M>::new().checked(&registry.client()), [TestRecord::value(bytes.clone())]).await;
    assert_eq!(read, [format!("{:?}", M::default())]);
    bytes.strip_prefix(&framed(1, &[])[..]).unwrap().to_vec()
}

#[test]
fn indexes_are_zigzag_numbers_outermost_first_and_enums_do_not_count() {
    kafka_troupe::testkit::run(async {
        assert_eq!(indexes_of::<Placed>(EVENTS).await, [0]);
        assert_eq!(indexes_of::<Refunded>(EVENTS).await, [2, 2]);
        assert_eq!(indexes_of::<Line>(EVENTS).await, [4, 2, 0]);

        let others: String = (0..70).map(|number| format!("message M{number} {{}}")).collect();
        assert_eq!(indexes_of::<Bare>(&format!("{others} message Bare {{}}")).await, [2, 0x8c, 1]);
    });
}

#[test]
fn map_entries_count_in_a_descriptor_and_only_where_a_text_spells_them_out() {
    kafka_troupe::testkit::run(async {
        assert_eq!(indexes_of::<Line>(&as_descriptor(EVENTS)).await, [4, 2, 2]);

        // Confluent's server makes this text of a descriptor
        let spelled_out = "message Bare {
            repeated NotesEntry notes = 2;
            message NotesEntry { option map_entry = true; optional string key = 1; optional string value = 2; }
            message Inner {}
        }";
        assert_eq!(indexes_of::<Inner>(spelled_out).await, [4, 0, 2]);

        let with_group = "message Bare { optional group Part = 2 {} message Inner {} }";
        assert_eq!(indexes_of::<Inner>(with_group).await, [4, 0, 0]);

        let extension = "extend Bare { optional group Part = 100 {} }";
        let extended = format!("{extension} message Bare {{ {extension} message Inner {{}} }}");
        assert_eq!(indexes_of::<Inner>(&extended).await, [4, 2, 2]);
    });
}

#[test]
fn an_encoder_needs_a_schema_that_defines_its_message() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        registry.insert("avro", &json!({ "schema": "\"long\"" }));
        let client = registry.client();
        let events = || client.subject("orders-value").reference("shop/money.proto", "money", 1);

        let missing_import = refusal(events().protobuf::<Placed>().register(EVENTS).await);
        assert_mentions(
            &missing_import,
            &["orders-value", "its reference to \"money\" version 1 is missing"],
        );

        let only_an_enum = "enum State { OPEN = 0; }";
        assert_eq!(client.subject("state").register_import(only_an_enum).await, Ok(2));
        assert_mentions(
            &refusal(client.subject("money").register_import("enum {").await),
            &["not valid Protobuf"],
        );
        assert_mentions(
            &refusal(client.subject("money").register_import("message Money { int64 cents = ; }").await),
            &["not valid Protobuf", "1:17"],
        );
        client.subject("money").register_import(MONEY).await.unwrap();

        let imported = refusal(events().protobuf::<Money>().register(EVENTS).await);
        assert_mentions(
            &imported,
            &["the encoder writes shop.Money, which is not in the file", "it defines shop.Placed"],
        );
        assert_mentions(
            &refusal(client.subject("avro").protobuf::<Placed>().latest().await),
            &["not Protobuf"],
        );
        assert_mentions(&refusal(client.subject("money").latest().await), &["not Avro"]);

        // nothing was registered
        assert!(matches!(
            events().protobuf::<Placed>().look_up(EVENTS).await,
            Err(RegistryError::NotFound(_))
        ));

        // an editor may save the file with a byte order mark and Windows line ends
        let saved = format!("\u{feff}{}", EVENTS.replace('\n', "\r\n"));
        let id = events().protobuf::<Placed>().register(&saved).await.unwrap().schema_id();
        assert_eq!(events().protobuf::<Line>().look_up(&saved).await.unwrap().schema_id(), id);
        assert_eq!(events().protobuf::<Refunded>().latest().await.unwrap().schema_id(), id);
    });
}

#[test]
fn a_subject_that_encrypts_gets_no_encoder_of_either_format() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let rules = json!({ "domainRules": [{ "name": "pii", "type": "ENCRYPT" }] });
        registry.insert("money", &json!({ "schemaType": "PROTOBUF", "schema": MONEY, "ruleSet": rules }));
        registry.insert("audits", &json!({ "schemaType": "JSON", "schema": "{}", "ruleSet": rules }));

        let client = registry.client();
        let refusals = [
            refusal(client.subject("money").protobuf::<Money>().latest().await),
            refusal(client.subject("money").protobuf::<Money>().register(MONEY).await),
            refusal(client.subject("audits").json().latest().await),
            refusal(client.subject("audits").json().register("{}").await),
        ];
        for why in refusals {
            assert_mentions(&why, &["the ENCRYPT rule \"pii\""]);
        }
    });
}

#[test]
fn a_reader_needs_only_the_names_of_a_file() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let texts = [
            r#"syntax = "proto3"; package shop; message Placed { reserved 2, "email"; int64 id = 1; }"#,
            r#"package shop; message Placed { int64 id = 1 [(confluent.field_meta).tags = ["PII"]]; }"#,
            r#"edition = "2023"; package shop; message Placed { int64 id = 1; }"#,
            "package shop; message Placed { int64 id = 1; list<Missing> later = 2; }",
        ];

        let records =
            texts.map(|text| TestRecord::value(framed(insert(&registry, "orders-value", text), &[0, 8, 7])));
        assert_eq!(
            decoded(Protobuf::<Placed>::new().checked(&registry.client()), records).await,
            ["Placed { id: 7 }"; 4]
        );
    });
}

#[test]
fn a_type_may_have_several_names_and_the_fallback_logs_each_other_name_once() {
    kafka_troupe::testkit::run(async {
        let (log, _guard) = Log::begin();
        let registry = MemoryRegistry::new();
        let in_production = EVENTS.replace("package shop", "package shop-prod.public");
        for text in [EVENTS, &in_production, &format!("{in_production} // another version")] {
            insert(&registry, "orders-value", text);
        }

        let subject = || registry.client().subject("orders-value").protobuf::<Placed>();
        assert_mentions(
            &refusal(subject().latest().await),
            &["it defines shop-prod.public.Placed", "`.also_named(..)`"],
        );
        let encoder = subject().also_named("shop-prod.public.Placed").latest().await.unwrap();

        let written = || TestRecord::value(encoder.encode(&Placed { id: 7 }));
        let records = || [value(&[0]), TestRecord::value(framed(2, &[0, 8, 7])), written(), written()];
        let placed = || Protobuf::one_of(&registry.client()).case(Event::Placed);
        let other = |name: &str| Event::Other(name.to_owned());

        let outcomes = decoded(placed().otherwise(other), records()).await;
        assert_eq!(outcomes[1..], [r#"Other("shop-prod.public.Placed")"#; 3]);
        assert_eq!(log.count("add `.also_named(\"shop-prod.public.Placed\")`"), 1);

        let renamed = placed().also_named("shop-prod.public.Placed").case(Event::Line).otherwise(other);
        assert_eq!(decoded(renamed, records()).await, ["Placed(Placed { id: 7 })"; 4]);
        assert_eq!(log.count("`.otherwise`"), 1);
    });
}

#[test]
#[should_panic = "two cases for the message shop.Placed"]
fn the_name_of_another_case_is_refused() {
    let events = Protobuf::one_of(&MemoryRegistry::new().client()).case(Event::Placed).case(Event::Line);
    let _ = events.also_named(".shop.Placed");
}

#[test]
fn a_file_that_is_only_a_public_import_has_the_messages_of_that_import() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let client = registry.client();
        let forwarding = |path: &str| format!("package wrapper; import public \"{path}\";");

        insert(&registry, "events", EVENTS);
        let inner = client.subject("inner").reference("events.proto", "events", 1);
        inner.register_import(&forwarding("events.proto")).await.unwrap();

        let outer = client.subject("orders-value").reference("inner.proto", "inner", 1);
        let encoder = outer.protobuf::<Line>().register(&forwarding("inner.proto")).await.unwrap();
        let encoded = encoder.encode(&Line { id: 7 });
        assert_eq!(encoded, framed(3, &[4, 2, 0, 8, 7]));

        let without_reference =
            client.subject("lost").register_import(&forwarding("lost.proto")).await.unwrap();
        let records = [encoded, framed(without_reference, &[0])].map(TestRecord::value);
        let outcomes = decoded(Protobuf::<Line>::new().checked(&client), records).await;

        assert_eq!(outcomes[0], "Line { id: 7 }");
        assert_mentions(&outcomes[1], &["stopped: ", "only imports \"lost.proto\"", "use `.framed()`"]);

        // a built-in file never has a reference
        let id = insert(&registry, "orders-value", &forwarding("google/protobuf/wrappers.proto"));
        let record = TestRecord::value(framed(id, &[2, 4, 8, 7]));
        assert_eq!(decoded(Protobuf::<i64>::new().checked(&client), [record]).await, ["7"]);
    });
}

/// protobuf.md, "Changes that mislead"
#[test]
fn a_renumbered_field_is_read_as_zero_and_a_widened_one_is_cut() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        insert(&registry, "orders-value", "package google.protobuf; message Int32Value { int64 value = 1; }");

        let widened = [&[0][..], &5_000_000_000_i64.encode_to_vec()].concat();
        let records = [framed(1, &[0, 0x18, 7]), framed(1, &widened)].map(TestRecord::value);
        assert_eq!(
            decoded(Protobuf::<i32>::new().checked(&registry.client()), records).await,
            ["0", "705032704"]
        );
    });
}
