//! Confluent's Go client as the other side, in both directions. Its schemas are in `tests/cluster/go`.

use kafka_troupe::avro::Avro;
use kafka_troupe::decoder::{Decoder, Json, Protobuf};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::schema_registry::IndexCounting;
use kafka_troupe::{ConsumerSystem, Subscription};
use serde::{Deserialize, Serialize};
use troupe_cluster::{confluent_go_client, until_async};

use super::{printed, registry};
use crate::avro::{APICURIO, REGISTERING, config};
use crate::tools::support::on_3_9_1;

/// Defines messages with the same field, so that only their indexes tell them apart.
macro_rules! messages {
    ($($type:ident: $name:literal),*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        struct $type {
            #[prost(int64, tag = "1")]
            id: i64,
        }

        impl prost::Name for $type {
            const PACKAGE: &str = "shop";
            const NAME: &str = $name;
        }
    )*};
}
messages!(Placed: "Event.Placed", Refunded: "Event.Refunded", Shipped: "Parcel.Shipped", Returned: "Parcel.Returned");

#[derive(Deserialize, Serialize)]
struct Order {
    id: i64,
    note: String,
}

fn go(command: &str, format: &str, topic: &str, more: &[&str]) -> Vec<String> {
    let brokers = on_3_9_1().bootstrap();
    confluent_go_client(&[&[command, format, &brokers, &APICURIO.url, topic], more].concat())
}

fn go_writes(format: &str, topic: &str, messages: &[&str]) {
    on_3_9_1().create_topic(topic, 1, 1).unwrap();
    go("write", format, topic, messages);
}

/// A member decodes the records of a topic, and emits what `encode` makes of each. Returns what Go reads of those.
async fn go_reads_copies<D: Decoder>(
    format: &str,
    topic: &str,
    decoder: D,
    encode: impl Fn(&D::Output) -> Vec<u8> + Send + Sync + 'static,
) -> Vec<String> {
    let copies = format!("{topic}-copies");
    on_3_9_1().create_topic(&copies, 1, 1).unwrap();
    let written = on_3_9_1().log_end_offsets(topic).unwrap();

    let builder = ConsumerSystem::builder(config(&copies, ""));
    let (output, target) = (builder.output(), copies.clone());
    let copying = Subscription::topic(topic).decoder(decoder).handle_async(async move |record| {
        output.emit(&record, Outgoing::to(&*target).value(encode(record.decoded())))
    });

    let member = builder.subscription(copying).start().await.unwrap();
    until_async("all copies", async || on_3_9_1().log_end_offsets(&copies).unwrap() == written).await;
    member.shutdown().await;

    go("read", format, &copies, &[&written[0].to_string()])
}

#[tokio::test]
#[ignore = "long run: more versions"]
async fn nested_messages_after_a_map_keep_their_types_with_gos_count() {
    let _turn = REGISTERING.lock().await;
    go_writes("protobuf", "go-events", &["shop.Event.Placed", "shop.Event.Refunded"]);

    let registry = registry();
    let subject = || registry.subject("go-events-value");
    let placed = subject().protobuf::<Placed>().index_counting(IndexCounting::Go).latest().await.unwrap();
    let refunded = subject().protobuf::<Refunded>().index_counting(IndexCounting::Go).latest().await.unwrap();

    let events = Protobuf::one_of(&registry)
        .case(move |message: Placed| placed.encode(&message))
        .case(move |message: Refunded| refunded.encode(&message))
        .index_counting(IndexCounting::Go);
    assert_eq!(
        go_reads_copies("protobuf", "go-events", events, Vec::clone).await,
        ["shop.Event.Placed 1", "shop.Event.Refunded 2"]
    );

    assert_eq!(
        printed("go-events", 2, "--value-decoder protobuf --property protobuf.index.counting=go"),
        [r#"{"id":"1","total":{"currencyCode":"EUR","units":"3"}}"#, r#"{"id":"2"}"#]
    );
}

/// Go writes by the order of its own file, and reads by that of the registry's text.
#[tokio::test]
#[ignore = "long run: more versions"]
async fn nested_messages_before_a_map_are_read_with_javas_count_and_written_with_gos() {
    let _turn = REGISTERING.lock().await;
    go_writes("protobuf", "go-parcels", &["shop.Parcel.Shipped", "shop.Parcel.Returned"]);

    let registry = registry();
    let subject = || registry.subject("go-parcels-value");
    let shipped = subject().protobuf::<Shipped>().index_counting(IndexCounting::Go).latest().await.unwrap();
    let returned = subject().protobuf::<Returned>().index_counting(IndexCounting::Go).latest().await.unwrap();

    let parcels = Protobuf::one_of(&registry)
        .case(move |message: Shipped| shipped.encode(&message))
        .case(move |message: Returned| returned.encode(&message))
        .index_counting(IndexCounting::Java);
    assert_eq!(
        go_reads_copies("protobuf", "go-parcels", parcels, Vec::clone).await,
        ["shop.Parcel.Shipped 1", "shop.Parcel.Returned 2"]
    );
}

#[tokio::test]
#[ignore = "long run: more versions"]
async fn the_schemas_that_go_derives_are_read_and_written() {
    let _turn = REGISTERING.lock().await;
    let registry = registry();

    go_writes("avro", "go-avro", &[]);
    let encoder = registry.subject("go-avro-value").latest().await.unwrap();
    let encode = move |order: &Order| encoder.encode(order).unwrap();
    assert_eq!(go_reads_copies("avro", "go-avro", Avro::new(&registry), encode).await, ["1 Zoë"]);

    // Go's schema has no title
    go_writes("json", "go-json", &[]);
    let encoder = registry.subject("go-json-value").json().latest().await.unwrap();
    let encode = move |order: &Order| encoder.encode(order).unwrap();
    let orders = Json::new().checked_without_title(&registry);
    assert_eq!(go_reads_copies("json", "go-json", orders, encode).await, ["1 Zoë"]);
}
