//! Protobuf in both directions, and the example.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_troupe::decoder::{Decoder, Protobuf};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{ConsumerSystem, Subscription};
use kafka_troupe_actors::schema_registry::console::parse_file;
use prost::Message;
use prost_types::Timestamp;
use troupe_cluster::{ProduceRecord, until, until_async};

use super::{printed, registry};
use crate::avro::{APICURIO, REGISTERING, config, first, python};
use crate::examples::process::Example;
use crate::tools::support::on_3_9_1;

/// The files of `python/shop.py` as text.
const MONEY: &str = "syntax = \"proto3\";\npackage shop;\nmessage Money { int64 cents = 1; }\n";
const EVENTS: &str = r#"syntax = "proto3";
package shop;
import "shop/money.proto";
import "google/protobuf/timestamp.proto";

enum State { OPEN = 0; }
message Placed { int64 id = 1; int64 cents = 2; Money tax = 3; google.protobuf.Timestamp at = 4; }
message Refunded { int64 id = 1; int64 cents = 2; map<string, string> notes = 3; message Line { string article = 1; } }
"#;

#[derive(Clone, PartialEq, Message)]
struct Money {
    #[prost(int64, tag = "1")]
    cents: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Placed {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    cents: i64,
    #[prost(message, optional, tag = "3")]
    tax: Option<Money>,
    #[prost(message, optional, tag = "4")]
    at: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Message)]
struct Refunded {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    cents: i64,
    #[prost(btree_map = "string, string", tag = "3")]
    notes: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Line {
    #[prost(string, tag = "1")]
    article: String,
}

macro_rules! names {
    ($($type:ident: $name:literal),*) => {$(
        impl prost::Name for $type {
            const PACKAGE: &str = "shop";
            const NAME: &str = $name;
        }
    )*};
}
names!(Money: "Money", Placed: "Placed", Refunded: "Refunded", Line: "Refunded.Line");

enum Event {
    Placed(Placed),
    Refunded(Refunded),
    Line(Line),
}

/// What the console consumer prints for the values of the Python command `protobuf`.
const PRINTED: [&str; 5] = [
    r#"{"id":"1","cents":"250","tax":{"cents":"40"},"at":"2001-09-09T01:46:40Z"}"#,
    r#"{"id":"1","cents":"50","notes":{"why":"Zoë"}}"#,
    r#"{"article":"tea"}"#,
    r#"{"id":"2","cents":"5"}"#,
    "null",
];

#[tokio::test]
async fn confluent_writes_several_types_and_reads_what_a_member_makes_of_them() {
    let _turn = REGISTERING.lock().await;
    python("protobuf", "protobuf-events");
    on_3_9_1().create_topic("protobuf-copies", 1, 1).unwrap();

    let registry = registry();
    let subject = || registry.subject("protobuf-events-value");
    let keys = registry.subject("protobuf-events-key").protobuf::<Money>().latest().await.unwrap();
    let placed = subject().protobuf::<Placed>().latest().await.unwrap();
    let refunded = subject().protobuf::<Refunded>().latest().await.unwrap();
    let lines = subject().protobuf::<Line>().latest().await.unwrap();

    let builder = ConsumerSystem::builder(config("protobuf-copier", ""));
    let output = builder.output();
    let events = Protobuf::one_of(&registry).case(Event::Placed).case(Event::Refunded).case(Event::Line);
    let decoder = (Protobuf::<Money>::new().checked(&registry).key().optional(), events.optional());
    let copying = Subscription::topic("protobuf-events").decoder(decoder).handle_async(async move |record| {
        let (key, event) = record.decoded();
        let key = key.as_ref().map(|key| keys.encode(key));
        let value = event.as_ref().map(|event| match event {
            Event::Placed(message) => placed.encode(message),
            Event::Refunded(message) => refunded.encode(message),
            Event::Line(message) => lines.encode(message),
        });
        output.emit(&record, Outgoing::to("protobuf-copies").key(key).value(value))
    });

    let member = builder.subscription(copying).start().await.unwrap();
    until_async("five copies", async || on_3_9_1().log_end_offsets("protobuf-copies").unwrap() == [5]).await;
    member.shutdown().await;

    let key = "('shop.Money', {'cents': '9'})";
    let expected = [
        format!(
            "{key} ('shop.Placed', {{'id': '1', 'cents': '250', 'tax': {{'cents': '40'}}, 'at': '2001-09-09T01:46:40Z'}})"
        ),
        format!(r"{key} ('shop.Refunded', {{'id': '1', 'cents': '50', 'notes': {{'why': 'Zo\xeb'}}}})"),
        format!("{key} ('shop.Refunded.Line', {{'article': 'tea'}})"),
        "None ('shop.Refunded', {'id': '2', 'cents': '5'})".to_owned(),
        format!("{key} None"),
    ];
    assert_eq!(python("read_protobuf", "protobuf-copies"), expected);

    // the fourth record has its id in a header, and its copy in a prefix
    let originals = first("protobuf-events", 3).await;
    for (original, copy) in originals.iter().zip(first("protobuf-copies", 3).await) {
        assert_eq!((copy.key(), copy.value()), (original.key(), original.value()));
    }

    let only_placed = Protobuf::<Placed>::new().checked(&registry);
    let wrong_type = only_placed.decode(&originals[1]).unwrap_err().to_string();
    assert!(
        wrong_type.ends_with("the message is shop.Refunded, but the decoder reads shop.Placed"),
        "{wrong_type}"
    );

    assert_eq!(printed("protobuf-events", 5, "--value-decoder protobuf"), PRINTED);
    let with_key = printed(
        "protobuf-events",
        1,
        "--key-decoder registry --value-decoder registry --property print.key=true",
    );
    assert_eq!(with_key, [format!("{{\"cents\":\"9\"}}\t{}", PRINTED[0])]);
}

/// Confluent's deserializer cannot read a text from Apicurio, so this compares the bytes of its serializer.
#[tokio::test]
async fn a_registered_text_gives_the_bytes_of_confluents_serializer() {
    let _turn = REGISTERING.lock().await;
    python("protobuf", "protobuf-theirs");
    let theirs = first("protobuf-theirs", 3).await;

    let registry = registry();
    registry.subject("protobuf-money").register_import(MONEY).await.unwrap();
    let subject =
        || registry.subject("protobuf-text-value").reference("shop/money.proto", "protobuf-money", 1);

    let placed = subject().protobuf::<Placed>().register(EVENTS).await.unwrap();
    let refunded = subject().protobuf::<Refunded>().look_up(EVENTS).await.unwrap();
    let lines = subject().protobuf::<Line>().latest().await.unwrap();
    assert_eq!([refunded.schema_id(), lines.schema_id()], [placed.schema_id(); 2]);

    let at = Some(Timestamp { seconds: 1_000_000_000, nanos: 0 });
    let notes = BTreeMap::from([("why".to_owned(), "Zoë".to_owned())]);
    let ours = [
        placed.encode(&Placed { id: 1, cents: 250, tax: Some(Money { cents: 40 }), at }),
        refunded.encode(&Refunded { id: 1, cents: 50, notes }),
        lines.encode(&Line { article: "tea".to_owned() }),
    ];

    let after_id = |number: usize| (&ours[number][5..], &theirs[number].value().unwrap()[5..]);
    for number in [0, 1] {
        let (ours, theirs) = after_id(number);
        assert_eq!(ours, theirs);
    }
    // the entry of the map counts only in their descriptor
    assert_eq!(after_id(2), (&b"\x04\x02\x00\x0a\x03tea"[..], &b"\x04\x02\x02\x0a\x03tea"[..]));

    on_3_9_1().create_topic("protobuf-text", 1, 1).unwrap();
    on_3_9_1().produce("protobuf-text", ours.map(ProduceRecord::value)).unwrap();
    assert_eq!(printed("protobuf-text", 3, "--value-decoder protobuf"), PRINTED[..3]);
}

fn descriptor_of(text: &str) -> String {
    BASE64_STANDARD.encode(parse_file("shop/registered.proto", text).unwrap().encode_to_vec())
}

#[tokio::test]
async fn confluent_reads_a_descriptor_that_troupe_has_registered() {
    let _turn = REGISTERING.lock().await;
    let subject = registry().subject("protobuf-descriptor-value").protobuf::<Money>();
    let schema = MONEY.replace("message Money", "message First {} message Money");
    let encoder = subject.register(&descriptor_of(&schema)).await.unwrap();

    on_3_9_1().create_topic("protobuf-descriptor", 1, 1).unwrap();
    on_3_9_1()
        .produce("protobuf-descriptor", [ProduceRecord::value(encoder.encode(&Money { cents: 7 }))])
        .unwrap();
    assert_eq!(python("read_protobuf", "protobuf-descriptor"), ["None ('shop.Money', {'cents': '7'})"]);
}

/// Confluent's server stores a descriptor as text, in which the entry of the map may no longer count.
#[tokio::test]
async fn the_indexes_are_those_of_the_registrys_copy() {
    let response = |status: &str, body: serde_json::Value| {
        let body = body.to_string();
        format!("{status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
    };
    let no_subject = || response("404 Not Found", serde_json::json!({ "error_code": 40401 }));
    let registered = || response("200 OK", serde_json::json!({ "id": 3 }));

    let as_text = response("200 OK", serde_json::json!({ "schemaType": "PROTOBUF", "schema": EVENTS }));
    let may_only_write = response("403 Forbidden", serde_json::json!({ "error_code": 40301 }));

    for (copy, indexes) in [(as_text, [4, 2, 0]), (may_only_write, [4, 2, 2])] {
        let server = troupe_http::Server::scripted(&[&no_subject(), &registered(), &no_subject(), &copy]);
        let config = config("unused", &format!("schema.registry.url={}", server.url()));
        let registry = kafka_troupe::schema_registry::Registry::from_config(&config).unwrap();

        let encoder =
            registry.subject("lines").protobuf::<Line>().register(&descriptor_of(EVENTS)).await.unwrap();
        assert_eq!(encoder.encode(&Line::default()), [&[0, 0, 0, 0, 3][..], &indexes].concat());
    }
}

#[tokio::test]
async fn the_example_bills_the_events_of_confluents_serializer() {
    let _turn = REGISTERING.lock().await;
    let cluster = on_3_9_1();
    python("protobuf", "shop.events");
    cluster.create_topic("shop.invoices", 1, 1).unwrap();

    let mut example =
        Example::start("protobuf", &[("BROKERS", &cluster.bootstrap()), ("REGISTRY", &APICURIO.url)]);
    example.wait_for_line("the tombstone", |line| line == "no invoice for a tombstone");
    until("three invoices", || (cluster.log_end_offsets("shop.invoices").unwrap() == [3]).then_some(()));
    assert!(example.lines().contains(&"no invoice for shop.Refunded.Line".to_owned()));
    example.terminate();

    assert_eq!(
        printed("shop.invoices", 3, "--value-decoder protobuf"),
        [
            r#"{"orderId":"1","cents":"250"}"#,
            r#"{"orderId":"1","cents":"-50"}"#,
            r#"{"orderId":"2","cents":"-5"}"#
        ]
    );
}
