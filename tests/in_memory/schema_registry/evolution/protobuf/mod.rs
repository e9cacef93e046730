//! Protobuf, whose records are written as Java, Go and kafkajs do it, and are read by generated code and by the tool.

mod file;

use std::error::Error;

use kafka_troupe::decoder::Protobuf;
use kafka_troupe::schema_registry::{IndexCounting, Registry};
use kafka_troupe::testkit::MemoryRegistry;
use kafka_troupe_actors::schema_registry::console::{Indexing, MessagePrinter};
use prost::encoding;
use serde_json::{Value, json};

use super::*;
use crate::protobuf::as_descriptor;
use crate::schema_registry::framed;
use file::{File, Form, Kind, Message};

/// The names of the types within their package.
const TYPES: [&str; 3] = ["Shipped", "Event.Placed", "Event.Refunded"];

/// The generated code of the first version of `TYPES[TYPE]`.
#[derive(Clone, PartialEq, prost::Message)]
struct Generated<const TYPE: usize> {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(string, tag = "2")]
    note: String,
}

impl<const TYPE: usize> prost::Name for Generated<TYPE> {
    const PACKAGE: &str = "shop";
    const NAME: &str = TYPES[TYPE];
}

#[derive(Debug, PartialEq)]
struct Event {
    type_name: &'static str,
    id: i64,
    note: String,
}

impl<const TYPE: usize> From<Generated<TYPE>> for Event {
    fn from(Generated { id, note }: Generated<TYPE>) -> Self {
        Self { type_name: TYPES[TYPE], id, note }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Producer {
    Java,
    NormalizingJava,
    Go,
    KafkaJs,
}

impl Producer {
    /// Returns the bytes between the schema id and the message, and that message.
    fn indexes<'f>(self, file: &'f File, form: Form, type_name: &str) -> (Vec<u8>, &'f Message) {
        let counts_maps = match self {
            Self::Go => true,
            Self::NormalizingJava => false,
            Self::Java | Self::KafkaJs => matches!(form, Form::Descriptor | Form::ConfluentFromDescriptor),
        };

        let mut indexes = Vec::new();
        let mut parent: Option<&Message> = None;
        for name in type_name.split('.') {
            let siblings = parent.map_or(&file.messages, |parent| &parent.nested);
            let position = siblings.iter().position(|message| message.name == name).unwrap();
            let hidden = parent.filter(|_| counts_maps).map_or(0, |parent| parent.maps().count());

            indexes.push(hidden + position);
            parent = Some(&siblings[position]);
        }

        let encoded = match (self, &indexes[..]) {
            (Self::KafkaJs, _) => Vec::new(),
            (_, [0]) => vec![0],
            _ => [indexes.len()].iter().chain(&indexes).map(|number| 2 * *number as u8).collect(),
        };
        (encoded, parent.unwrap())
    }

    /// Follows an advice on indexes. As the error says, the count depends on the producer.
    fn follow(self, advice: &str, indexing: &mut Indexing) -> Option<&'static str> {
        if advice.contains("`.optional_indexes()`") || advice.contains("protobuf.optional.indexes=true") {
            indexing.is_optional = true;
            return Some("optional_indexes");
        }

        let (counting, name, value) = match self {
            Self::Java | Self::KafkaJs => (IndexCounting::Java, "Java", "java"),
            Self::NormalizingJava => (IndexCounting::NormalizingJava, "NormalizingJava", "normalizing-java"),
            Self::Go => (IndexCounting::Go, "Go", "go"),
        };
        if !advice.contains(&format!("IndexCounting::{name}"))
            && !advice.contains(&format!("counting={value}"))
        {
            return None;
        }

        indexing.counting = Some(counting);
        Some(name)
    }
}

#[derive(Debug)]
struct Service {
    registry: Registry,
    producer: Producer,
    indexing: Indexing,
    other_names: Vec<String>,
    /// Whether the reader has said that frames without indexes are of the first type.
    has_chosen_type: bool,
}

impl Settings for Service {
    type Output = Event;

    fn decoder(&self) -> impl Decoder<Output = Event> {
        let mut events = Protobuf::one_of(&self.registry);
        for (position, type_name) in TYPES.iter().enumerate() {
            events = match position {
                0 => events.case::<Generated<0>>(Event::from),
                1 => events.case::<Generated<1>>(Event::from),
                _ => events.case::<Generated<2>>(Event::from),
            };
            for name in self.other_names.iter().filter(|name| name.ends_with(type_name)) {
                events = events.also_named(name);
            }
            if self.has_chosen_type && position == 0 {
                events = events.for_frames_without_indexes();
            }
        }

        if let Some(counting) = self.indexing.counting {
            events = events.index_counting(counting);
        }
        if self.indexing.is_optional { events.optional_indexes() } else { events }
    }

    fn follow(&mut self, advice: &str) -> Option<&'static str> {
        if advice.contains("`.for_frames_without_indexes()`") {
            self.has_chosen_type = true;
            return Some("for_frames_without_indexes");
        }

        self.producer.follow(advice, &mut self.indexing).or_else(|| {
            self.other_names.push(advised_name(advice)?);
            Some("also_named")
        })
    }
}

#[derive(Debug)]
struct Tool {
    registry: Registry,
    producer: Producer,
    indexing: Indexing,
}

impl Settings for Tool {
    type Output = Value;

    fn decoder(&self) -> impl Decoder<Output = Value> {
        let printer = MessagePrinter::new(&self.registry, false, self.indexing);
        move |record: &Record| -> Result<Value, Box<dyn Error + Send + Sync>> {
            Ok(serde_json::from_str(&printer.json(record)?)?)
        }
    }

    fn follow(&mut self, advice: &str) -> Option<&'static str> {
        self.producer.follow(advice, &mut self.indexing)
    }
}

/// Encodes a message with all of its fields, and returns its JSON.
fn encode(message: &Message, id: i64, out: &mut Vec<u8>) -> Value {
    let mut printed = json!({});

    for field in &message.fields {
        let mut put = |bytes: &[u8]| encoding::bytes::encode(field.number, &bytes.to_vec(), out);
        printed[&field.name] = match field.kind {
            Kind::String => {
                put(message.name.as_bytes());
                json!(message.name)
            }
            Kind::Map => {
                put(b"\x0a\x01k\x12\x01v");
                json!({ "k": "v" })
            }
            Kind::Money => {
                put(b"\x10\x03");
                json!({ "units": "3" })
            }
            Kind::Int64 => {
                encoding::int64::encode(field.number, &id, out);
                json!(id.to_string())
            }
        };
    }
    printed
}

/// Registers a version, perhaps behind a file that only imports it, and returns its id and its form.
fn register(registry: &MemoryRegistry, file: &File, producer: Producer, rng: &mut Rng) -> (u32, Form) {
    use Form::*;

    let form = match choose(rng, &[AsWritten, Karapace, Confluent, ConfluentFromDescriptor, Descriptor]) {
        // it sends this text, which Karapace and Apicurio do not normalize
        _ if producer == Producer::NormalizingJava => ConfluentFromDescriptor,
        Descriptor if !file.has_descriptor() => AsWritten,
        form => form,
    };
    let text = if form == Descriptor { as_descriptor(&file.printed(form)) } else { file.printed(form) };
    let mut version = json!({ "schemaType": "PROTOBUF", "schema": text });

    if rng.u8(..6) == 0 {
        let subject = format!("import{}", rng.u64(..));
        registry.insert(&subject, &version);
        version["schema"] = "import public \"events.proto\";".into();
        version["references"] = json!([{ "name": "events.proto", "subject": subject, "version": 1 }]);
    }
    (registry.insert("orders-value", &version), form)
}

#[test]
fn each_record_is_read_or_an_error_names_a_setting_that_works() {
    let needed = run_stories(async |rng| {
        let registry = MemoryRegistry::new();
        let producer = choose(
            rng,
            &[Producer::Java, Producer::NormalizingJava, Producer::Go, Producer::Go, Producer::KafkaJs],
        );
        let types = if producer == Producer::KafkaJs { &TYPES[..1] } else { &TYPES };
        let mut file = File::first(rng);

        let mut events = Vec::new();
        let mut lines = Vec::new();
        for _ in 0..4 {
            let (schema_id, form) = register(&registry, &file, producer, rng);

            for &type_name in types {
                let (indexes, message) = producer.indexes(&file, form, type_name);
                let mut value = framed(schema_id, &indexes);

                let id = rng.i64(1..300);
                let printed = encode(message, id, &mut value);
                let has_note = message.fields.iter().any(|field| field.number == 2);
                let note = if has_note { message.name.clone() } else { String::new() };

                events.push(Written { value: value.clone(), expected: Event { type_name, id, note } });
                lines.push(Written { value, expected: printed });
            }

            for _ in 0..3 {
                file.change(rng);
            }
        }

        let indexing = Indexing::default();
        let service = Service {
            registry: registry.client(),
            producer,
            indexing,
            other_names: Vec::new(),
            has_chosen_type: false,
        };
        let tool = Tool { registry: registry.client(), producer, indexing };
        [read_following_advice(service, &events).await, read_following_advice(tool, &lines).await].concat()
    });
    assert_eq!(
        needed,
        ["Go", "Java", "NormalizingJava", "also_named", "for_frames_without_indexes", "optional_indexes"]
            .into()
    );
}
