//! protobuf.md and json-schema.md: an invoice for each order, through outages of the schema registry.

use kafka_troupe::decoder::{Decoder, Json, Protobuf};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::schema_registry::Registry;
use kafka_troupe::testkit::{MemoryRegistry, Run, Simulation, TestRecord};
use kafka_troupe::{Builder, FailurePolicy, Record, Subscription, Then};
use tokio::time::{Duration, sleep};
use troupe_stories::number;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, duration_up_to, mistake, recipe, some_orders,
};

/// prost implements this message as `u64`.
const PROTOBUF: &str =
    r#"syntax = "proto3"; package google.protobuf; message UInt64Value { uint64 value = 1; }"#;
const JSON: &str = r#"{ "title": "Order", "type": "integer", "minimum": 1 }"#;
const RETITLED_JSON: &str = r#"{ "title": "Customer order", "type": "integer", "minimum": 1 }"#;

type Encode = Box<dyn Fn(u64) -> anyhow::Result<Vec<u8>> + Send + Sync>;

#[derive(Clone, Copy)]
enum Format {
    Protobuf,
    Json,
    /// The producer has changed the title.
    RetitledJson,
}

impl Format {
    async fn encoder(self, registry: &Registry, subject: &str) -> anyhow::Result<Encode> {
        let subject = registry.subject(subject);
        Ok(match self {
            Self::Protobuf => {
                let encoder = subject.protobuf::<u64>().register(PROTOBUF).await?;
                Box::new(move |order| Ok(encoder.encode(&order)))
            }
            Self::Json | Self::RetitledJson => {
                let schema = if matches!(self, Self::Json) { JSON } else { RETITLED_JSON };
                let encoder = subject.json().register(schema).await?;
                Box::new(move |order| Ok(encoder.encode(&order)?))
            }
        })
    }
}

/// Emits each order as its invoice, and skips undecodable records.
fn subscribe(builder: Builder, decoder: impl Decoder<Output = u64>, encode: Encode) -> Builder {
    let out = builder.output();
    let policy = FailurePolicy::default().undecodable(Then::Skip);

    let orders = Subscription::topic("orders").decoder(decoder).on_failure(policy);
    builder.subscription(orders.handle_async(async move |order| {
        sleep(Duration::from_millis(50)).await;
        let invoice = Outgoing::to("invoices").key(order.key()).value(encode(*order.decoded())?);
        anyhow::Ok(out.emit(&order, invoice)?)
    }))
}

fn add_outages(run: &Run, registry: &MemoryRegistry) {
    registry.set_latency(Duration::from_millis(300));

    let registry = registry.clone();
    run.fault("registry-outage", async move |choice| {
        registry.fail_with(Some(503));
        sleep(duration_up_to(Duration::from_secs(40), choice)).await;
        registry.fail_with(None);
    });
}

/// `subscribe` gets the client of a process that has just started.
fn billing(format: Format, group: Group, subscribe: fn(Builder, &Registry, Encode) -> Builder) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("invoices", 2));
        let registry = MemoryRegistry::new();
        let encode = format.encoder(&registry.client(), "orders-value").await.unwrap();
        add_outages(&run, &registry);

        run.processes(2, cluster.config("billing"), async move |builder, _| {
            let client = registry.client();

            // a process that starts during an outage tries again
            let encode = loop {
                match format.encoder(&client, "invoices-value").await {
                    Ok(encode) => break encode,
                    Err(_) => sleep(Duration::from_secs(1)).await,
                }
            };
            subscribe(builder, &client, encode).spawn().await.map(drop)
        });

        let encoded = |order: TestRecord| {
            TestRecord::value(encode(number(&order.text())).unwrap()).key(order.key_text().unwrap())
        };
        let sent = run.inputs("orders", some_orders().into_iter().map(encoded));
        run.finish().await;

        // both subjects have the same schema, so an invoice has the bytes of its order
        let number_of =
            |value: &str| (1..=16).find(|order| encode(*order).unwrap() == value.as_bytes()).unwrap();
        let invoices: Vec<u64> =
            cluster.records("invoices").iter().map(|invoice| number_of(&invoice.text())).collect();
        let orders: Vec<u64> = sent.iter().map(|order| number_of(&order.text())).collect();
        assert_at_least_once(&invoices, &orders);
    })
}

fn with_checked_protobuf(builder: Builder, registry: &Registry, encode: Encode) -> Builder {
    subscribe(builder, Protobuf::<u64>::new().checked(registry), encode)
}

fn with_checked_json(builder: Builder, registry: &Registry, encode: Encode) -> Builder {
    subscribe(builder, Json::<u64>::new().checked(registry, "Order"), encode)
}

fn with_both_titles(builder: Builder, registry: &Registry, encode: Encode) -> Builder {
    subscribe(builder, Json::<u64>::new().checked(registry, "Order").also_named("Customer order"), encode)
}

fn with_a_closure_that_returns_the_error(builder: Builder, registry: &Registry, encode: Encode) -> Builder {
    let checked = Protobuf::<u64>::new().checked(registry);
    subscribe(builder, move |record: &Record| checked.decode(record), encode)
}

fn with_a_closure_that_returns_text(builder: Builder, registry: &Registry, encode: Encode) -> Builder {
    let checked = Protobuf::<u64>::new().checked(registry);
    subscribe(
        builder,
        move |record: &Record| checked.decode(record).map_err(|error| error.to_string()),
        encode,
    )
}

recipe! {
    /// protobuf.md: an outage of the registry skips no order.
    a_protobuf_invoice,
    Recipe {
        simulation: |group| billing(Format::Protobuf, group, with_checked_protobuf),
        usual_group: Group::ZooKeeper,
        groups: |_| true,
    }
}

recipe! {
    /// json-schema.md: an outage of the registry skips no order.
    a_json_invoice,
    Recipe {
        simulation: |group| billing(Format::Json, group, with_checked_json),
        usual_group: Group::Share,
        groups: |_| true,
    }
}

mistake! {
    /// schema-registry.md, "Failures": an error that is converted to text counts as an undecodable record.
    a_wait_for_a_schema_as_text,
    Mistake {
        wrong: billing(Format::Protobuf, Group::Cooperative, with_a_closure_that_returns_text),
        corrected: billing(Format::Protobuf, Group::Cooperative, with_a_closure_that_returns_the_error),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=1 members=1 inputs=1",
    }
}

mistake! {
    /// schema-registry.md, "When a schema changes": the records of a new title are undecodable.
    a_title_that_the_reader_does_not_know,
    Mistake {
        wrong: billing(Format::RetitledJson, Group::ZooKeeper, with_checked_json),
        corrected: billing(Format::RetitledJson, Group::ZooKeeper, with_both_titles),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=1 members=1 inputs=1",
    }
}
