//! Reads two kinds of Protobuf event through a schema registry, and writes an invoice for each, until Ctrl-C.
//!
//! Run: `BROKERS=host:9092 REGISTRY=http://host:8081 cargo run --example protobuf`, or set `ZOOKEEPER=host:2181` instead
//! of `BROKERS` for a ZooKeeper group. It needs the topics `shop.events` and `shop.invoices`.
//! Dependencies: kafka-troupe with the feature `protobuf`, actix, anyhow, prost, tracing-subscriber.

use actix::prelude::*;
use anyhow::Context as _;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::schema_registry::{ProtobufEncoder, Registry};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

/// An application would read this with `include_str!`.
const INVOICE_SCHEMA: &str = r#"
syntax = "proto3";
package billing;

message Invoice {
  int64 order_id = 1;
  sint64 cents = 2;
}
"#;

/// An application would generate these types with `prost_build::Config::new().enable_type_names()`.
mod generated {
    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Placed {
        #[prost(int64, tag = "1")]
        pub id: i64,
        #[prost(int64, tag = "2")]
        pub cents: i64,
    }

    impl prost::Name for Placed {
        const PACKAGE: &str = "shop";
        const NAME: &str = "Placed";
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Refunded {
        #[prost(int64, tag = "1")]
        pub id: i64,
        #[prost(int64, tag = "2")]
        pub cents: i64,
    }

    impl prost::Name for Refunded {
        const PACKAGE: &str = "shop";
        const NAME: &str = "Refunded";
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Invoice {
        #[prost(int64, tag = "1")]
        pub order_id: i64,
        #[prost(sint64, tag = "2")]
        pub cents: i64,
    }

    impl prost::Name for Invoice {
        const PACKAGE: &str = "billing";
        const NAME: &str = "Invoice";
    }
}

use generated::{Invoice, Placed, Refunded};

/// Both messages have the same fields, so only the registry can tell them apart.
enum Event {
    Placed(Placed),
    Refunded(Refunded),
    /// A message that billing does not need, with its name.
    Other(String),
}

#[derive(Clone)]
struct Billing {
    output: Output,
    invoices: ProtobufEncoder<Invoice>,
}

impl Actor for Billing {
    type Context = Context<Self>;
}

impl Handler<Record<Option<Event>>> for Billing {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Option<Event>>, _: &mut Context<Self>) -> HandlerResult {
        let invoice = match record.decoded() {
            Some(Event::Placed(order)) => Invoice { order_id: order.id, cents: order.cents },
            Some(Event::Refunded(order)) => Invoice { order_id: order.id, cents: -order.cents },
            Some(Event::Other(name)) => {
                println!("no invoice for {name}");
                return Ok(());
            }
            None => {
                println!("no invoice for a tombstone");
                return Ok(());
            }
        };

        // the event is committed only after its invoice is stored
        let value = self.invoices.encode(&invoice);
        self.output.emit(&record, Outgoing::to("shop.invoices").key(record.key()).value(value))?;

        println!("order {}: {} cents", invoice.order_id, invoice.cents);
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let registry_url = std::env::var("REGISTRY").context("set REGISTRY to the URL of a schema registry")?;
    let config = ConsumerConfig::builder()
        .property(address_property, &address)
        .group_id("protobuf")
        .property("schema.registry.url", &registry_url)
        .build()?;

    // where a deployment registers the schemas, call `look_up` instead
    let registry = Registry::from_config(&config)?;
    let invoices =
        registry.subject("shop.invoices-value").protobuf::<Invoice>().register(INVOICE_SCHEMA).await?;

    let builder = ConsumerSystem::builder(config);
    let billing = Billing { output: builder.output(), invoices };

    let decoder = Protobuf::one_of(&registry)
        .case(Event::Placed)
        .case(Event::Refunded)
        .otherwise(|name| Event::Other(name.to_owned()))
        .optional();
    let events = Subscription::topic("shop.events").decoder(decoder).handle(move || billing.clone());

    let member = builder.subscription(events).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
