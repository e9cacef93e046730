//! Compares the JSON of random messages with that of protox and prost-reflect.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use protox::file::{ChainFileResolver, FileResolver, GoogleFileResolver};
use serde_json::Value;

use super::{Catalog, File, catalog};

const NEW: &str = r#"syntax = "proto3";
package shop.v1;
import "old.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/wrappers.proto";
import "google/protobuf/empty.proto";

enum State { OPEN = 0; PAID = 1; LOST = -1; }
message Order {
    message Line { enum State { NEW = 0; OLD = 1; } State state = 1; v1.State outer_state = 2; Order order = 3; }
    double a_double = 1; float a_float = 2; int32 an_int32 = 3; int64 an_int64 = 4; uint32 a_uint32 = 5;
    uint64 a_uint64 = 6; sint32 a_sint32 = 7; sint64 a_sint64 = 8; fixed32 a_fixed32 = 9; fixed64 a_fixed64 = 10;
    sfixed32 an_sfixed32 = 11; sfixed64 an_sfixed64 = 12; bool a_bool = 13; string a_string = 14 [json_name = "text"];
    bytes some__bytes_ = 15; State state = 16; optional int32 maybe = 17; Line line = 18;
    repeated sint64 counts = 19; repeated float shares = 20; repeated string tags = 21; repeated Line lines = 22;
    repeated State states = 23; map<string, Line> by_name = 24; map<int64, State> by_number = 25; map<bool, bytes> by_flag = 26;
    oneof choice { int32 number = 27; Line chosen = 28; string word = 29; }
    .shop.Old old = 30; google.protobuf.Int64Value wrapped = 31; google.protobuf.Empty nothing = 32;
    optional google.protobuf.NullValue null = 33;
}"#;
const OLD: &str = r#"package shop;
message Old {
    optional int32 count = 1 [default = 5]; required string name = 2; extensions 3 to 9;
    repeated group Part = 10 { optional bool flag = 1; }
    extend Old { repeated int32 inner = 4; }
}
extend Old { optional string outer_note = 3; }"#;

struct Texts;

impl FileResolver for Texts {
    fn open_file(&self, name: &str) -> Result<protox::file::File, protox::Error> {
        match name {
            "new.proto" => protox::file::File::from_source(name, NEW),
            "old.proto" => protox::file::File::from_source(name, OLD),
            _ => Err(protox::Error::file_not_found(name)),
        }
    }
}

fn compiled() -> DescriptorPool {
    let mut resolver = ChainFileResolver::new();
    resolver.add(Texts);
    resolver.add(GoogleFileResolver::new());

    let mut compiler = protox::Compiler::with_file_resolver(resolver);
    compiler.open_file("new.proto").unwrap();
    compiler.descriptor_pool()
}

/// Encodes fields in any order and any number of times, as the random numbers say.
struct Writer(std::vec::IntoIter<u64>);

impl Writer {
    fn below(&mut self, limit: usize) -> usize {
        (self.0.next().unwrap_or(0) % limit as u64) as usize
    }

    fn message(&mut self, message: &MessageDescriptor) -> Vec<u8> {
        let mut fields: Vec<Field> = message.fields().map(Field::of).collect();
        fields.extend(message.extensions().map(|extension| Field {
            number: extension.number(),
            kind: extension.kind(),
            is_list: extension.is_list(),
            is_group: false,
        }));
        fields.push(Field { number: 99, kind: Kind::Bytes, is_list: false, is_group: false });

        let mut encoded = Vec::new();
        for _ in 0..self.below(fields.len() + 3) {
            let chosen = self.below(fields.len());
            self.field(&fields[chosen], &mut encoded);
        }
        encoded
    }

    fn field(&mut self, field: &Field, out: &mut Vec<u8>) {
        let wire_type = field.kind.wire_type();

        if field.is_group {
            encode_key(field.number, WireType::StartGroup, out);
            out.extend(self.value(&field.kind));
            encode_key(field.number, WireType::EndGroup, out);
        } else if wire_type == WireType::LengthDelimited {
            prost::encoding::bytes::encode(field.number, &self.value(&field.kind), out);
        } else if field.is_list && self.below(2) == 0 {
            let packed: Vec<u8> = (0..self.below(3)).flat_map(|_| self.value(&field.kind)).collect();
            prost::encoding::bytes::encode(field.number, &packed, out);
        } else {
            encode_key(field.number, wire_type, out);
            out.extend(self.value(&field.kind));
        }
    }

    fn value(&mut self, kind: &Kind) -> Vec<u8> {
        let infinities = [f64::INFINITY.to_bits(), u64::from(f32::NEG_INFINITY.to_bits())];
        let numbers = [0, 1, u64::MAX, infinities[1], self.0.next().unwrap_or(0), infinities[0] + 1];
        let number = numbers[self.below(numbers.len())];

        match (kind, kind.wire_type()) {
            (Kind::Message(message), _) => self.message(message),
            (_, WireType::LengthDelimited) => ["", "a", "Zoë \"\n", "{"][self.below(4)].into(),
            (_, WireType::ThirtyTwoBit) => (number as u32).to_le_bytes().into(),
            (_, WireType::SixtyFourBit) => number.to_le_bytes().into(),
            _ => {
                let mut varint = Vec::new();
                encode_varint(number, &mut varint);
                varint
            }
        }
    }
}

struct Field {
    number: u32,
    kind: Kind,
    is_list: bool,
    is_group: bool,
}

impl Field {
    fn of(field: FieldDescriptor) -> Self {
        Self {
            number: field.number(),
            kind: field.kind(),
            is_list: field.is_list(),
            is_group: field.is_group(),
        }
    }
}

#[test]
fn a_message_is_printed_as_by_prost_reflect() {
    let pool = compiled();
    let order = pool.get_message_by_name("shop.v1.Order").unwrap();
    let of_descriptors = Catalog::new(pool.file_descriptor_protos().cloned().map(File::from));
    let of_texts = catalog(&[NEW, OLD]);

    let mut config = Config { cases: 500, failure_persistence: None, ..Config::default() };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }

    proptest!(config, |(numbers in prop::collection::vec(any::<u64>(), 0..200))| {
        let encoded = Writer(numbers.into_iter()).message(&order);
        let expected = serde_json::to_string(&DynamicMessage::decode(order.clone(), &*encoded).unwrap()).unwrap();

        for catalog in [&of_texts, &of_descriptors] {
            let printed = catalog.json("shop.v1.Order", &encoded).unwrap();

            // prost-reflect prints a map in a random order
            if expected.contains("\"by") {
                let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap();
                prop_assert_eq!(parse(&printed), parse(&expected));
            } else {
                prop_assert_eq!(&printed, &expected);
            }
        }
    });
}
