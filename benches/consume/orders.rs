//! Orders whose schema is in a registry.

#[path = "../peers/protobuf/src/order.rs"]
mod messages;

use kafka_troupe::ConsumerConfig;
use kafka_troupe::avro::Encoder;
use kafka_troupe::schema_registry::{ProtobufEncoder, Registry};
use messages::{Line, Order};

use crate::Result;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    Avro,
    Protobuf,
}

/// The encoder of a format.
pub enum Orders {
    Avro(Encoder),
    Protobuf(ProtobufEncoder<Order>),
}

impl Orders {
    pub fn register(format: Format, url: &str) -> Result<Self> {
        let config = ConsumerConfig::builder().bootstrap_servers("unused:1").group_id("unused");
        let registry = Registry::from_config(&config.property("schema.registry.url", url).build()?)?;
        let subject = registry.subject(format!("orders-{format:?}"));

        let system = actix::System::new();
        Ok(match format {
            Format::Avro => {
                Self::Avro(system.block_on(subject.register(include_str!("../peers/avro/order.avsc")))?)
            }
            Format::Protobuf => Self::Protobuf(
                system
                    .block_on(subject.protobuf().register(include_str!("../peers/protobuf/order.proto")))?,
            ),
        })
    }

    /// Returns an order with one or two lines, whose note pads it to `size` bytes.
    pub fn draw(&self, random: &mut fastrand::Rng, size: usize) -> Result<Vec<u8>> {
        match self {
            Self::Avro(encoder) => avro_order(encoder, random, size),
            Self::Protobuf(encoder) => Ok(protobuf_order(encoder, random, size)),
        }
    }
}

fn avro_order(encoder: &Encoder, random: &mut fastrand::Rng, size: usize) -> Result<Vec<u8>> {
    #[derive(serde::Serialize)]
    enum State {
        Open,
        Paid,
    }
    let line = |_| (format!("sku-{}", random.u32(..100_000)), random.i32(1..200), random.f64());
    let lines: Vec<_> = (0..2).map(line).collect();
    let (lines, state) =
        (&lines[random.usize(..2)..], if random.bool() { &State::Open } else { &State::Paid });
    let (id, customer, coupon) =
        (random.i64(0..1 << 40), format!("user-{}", random.u32(..5000)), random.bool().then_some("WINTER"));
    let encode = |note: usize| {
        encoder.encode(&(id, &customer, state, 1_800_000_000_000_i64, coupon, lines, ".".repeat(note)))
    };
    Ok(encode(size - encode(0)?.len())?)
}

fn protobuf_order(encoder: &ProtobufEncoder<Order>, random: &mut fastrand::Rng, size: usize) -> Vec<u8> {
    let mut order = Order {
        id: random.i64(0..1 << 40),
        customer: format!("user-{}", random.u32(..5000)),
        is_paid: random.bool(),
        at: 1_800_000_000_000,
        coupon: random.bool().then(|| "WINTER".to_owned()),
        lines: Vec::new(),
        // an empty note would have no tag
        note: ".".to_owned(),
    };
    for _ in 0..random.usize(1..=2) {
        let article = format!("sku-{}", random.u32(..100_000));
        order.lines.push(Line { article, count: random.i32(1..200), price: random.f64() });
    }

    let padding = size - encoder.encode(&order).len();
    order.note.push_str(&".".repeat(padding));
    encoder.encode(&order)
}
