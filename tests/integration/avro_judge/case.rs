//! One case: two schemas and a value, which each side writes and the other reads.

use std::fmt::{self, Debug};

use fastrand::Rng;
use futures_util::StreamExt;
use kafka_troupe::Record;
use kafka_troupe::avro::{Avro, AvroError, Encoder, Registry};
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::testkit::{MemoryRegistry, TestCluster};
use serde_json::json;

use super::derived::SHAPE;
use super::java::{Java, Reading};
use super::typed::{Chooser, Omit, Typed};
use super::{Difference, TOPIC, Verdict, evolution, generic, schema, spelling};

/// The length of the magic byte and the schema id.
const PREFIX: usize = 5;

pub struct Case {
    seed: u64,
    rng: Rng,
    writer: Vec<String>,
    reader: Vec<String>,
    /// The name and the outcome of each check so far.
    pub verdicts: Vec<(&'static str, Verdict)>,
}

impl Case {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let schema = schema::generate(&mut rng);
        let writer = spelling::texts(&schema, &mut rng);
        let reader = spelling::texts(&evolution::evolve(&schema, &mut rng), &mut rng);
        Self { seed, rng, writer, reader, verdicts: Vec::new() }
    }

    pub async fn run(&mut self, java: &mut Java, cluster: &TestCluster, stream: &mut KafkaStream) {
        let registry = registry_with(&self.writer);
        let (data, encoder) =
            match (java.write(&self.writer, self.seed), registry.subject(TOPIC).latest().await) {
                (Ok(data), Ok(encoder)) => (data, encoder),
                (Ok(_), Err(error)) => {
                    return self.verdicts.push(("parse", Verdict::OnlyJava(error.to_string())));
                }
                (Err(why), Ok(_)) => return self.verdicts.push(("parse", Verdict::OnlyTroupe(why))),
                (Err(_), Err(_)) => return self.verdicts.push(("parse", Verdict::BothRefuse)),
            };
        self.verdicts.push(("parse", Verdict::Same));
        cluster.produce(TOPIC, [&[0][..], &encoder.schema_id().to_be_bytes(), &data].concat());
        let record = stream.next().await.unwrap().unwrap();

        let written = java.read(&self.writer, None, &data);
        let verdicts = read(&registry, None, &record, &written, &mut self.rng).await;
        self.verdicts.extend(["read generic", "read serde"].into_iter().zip(verdicts));

        let resolved = java.read(&self.writer, Some(&self.reader), &data);
        let verdicts = read(&registry, Some(&self.reader), &record, &resolved, &mut self.rng).await;
        self.verdicts.extend(["resolve generic", "resolve serde"].into_iter().zip(verdicts));

        if let Some(written) = written.ok().filter(|it| it.differences.is_empty()) {
            self.write(java, &encoder, &written);
        }
    }

    fn write(&mut self, java: &mut Java, encoder: &Encoder, expected: &Reading) {
        let mut judge = |value: &dyn Debug, encoded: Result<Vec<u8>, AvroError>| match encoded
            .map(|bytes| java.read(&self.writer, None, &bytes[PREFIX..]))
        {
            Ok(Ok(read)) if read == *expected => Verdict::Same,
            Ok(read) => Verdict::Differs(format!("Troupe: {value:?}\nmeant: {expected:?}\nJava: {read:?}")),
            Err(error) => Verdict::OnlyJava(format!("{error}\nvalue: {value:?}")),
        };
        let value = generic::value(&expected.value);
        self.verdicts.push(("write generic", judge(&value, encoder.encode_generic(&value))));
        let value = Chooser { rng: &mut self.rng, omit: Omit::Defaults }.choose(&expected.value);
        self.verdicts.push(("write serde", judge(&value, encoder.encode(&value))));
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (writer, reader) = (self.writer.join("\n"), self.reader.join("\n"));
        write!(f, "TROUPE_AVRO_SEEDS={}\nwriter: {writer}\nreader: {reader}", self.seed)
    }
}

/// A registry in which each text refers to those before it, and the last is the latest version of [`TOPIC`].
fn registry_with(texts: &[String]) -> Registry {
    let (registry, mut references) = (MemoryRegistry::new(), Vec::new());
    for (version, text) in (1..).zip(texts) {
        registry.insert(TOPIC, &json!({ "schema": text, "references": references }));
        references.push(json!({ "name": format!("part{version}"), "subject": TOPIC, "version": version }));
    }
    registry.client()
}

/// Reads a record as a generic value, and then through serde if Java has a value to choose a type for.
async fn read(
    registry: &Registry,
    reader: Option<&[String]>,
    record: &Record,
    java: &Result<Reading, String>,
    rng: &mut Rng,
) -> Vec<Verdict> {
    let value = decode(Avro::generic(registry), reader, record).await.map(|it| it.value);
    let java = match (java, &value) {
        (Ok(java), _) => java,
        (Err(why), Ok(value)) => return vec![Verdict::OnlyTroupe(format!("{why}\nTroupe: {value:?}"))],
        (Err(_), Err(_)) => return vec![Verdict::BothRefuse],
    };
    // an omitted field could hide the reason to refuse the value
    let omit = if java.differences.is_empty() { Omit::Any } else { Omit::None };
    let expected = Chooser { rng, omit }.choose(&java.value);
    SHAPE.set(expected.clone());
    let typed = decode(Avro::<Typed>::new(registry), reader, record).await;
    vec![
        compare(java, &generic::value(&java.value), value, generic::same),
        compare(java, &expected, typed, Typed::eq),
    ]
}

fn compare<T: Debug>(
    java: &Reading,
    expected: &T,
    read: Result<T, String>,
    same: fn(&T, &T) -> bool,
) -> Verdict {
    let is_misread = |it: &&Difference| matches!(it, Difference::WrongBranch | Difference::IgnoredAlias);
    if let Some(difference) = java.differences.iter().find(is_misread) {
        return Verdict::Stated(*difference);
    }
    match (read, java.differences.first()) {
        (Ok(read), None) if same(&read, expected) => Verdict::Same,
        (Ok(read), None) => Verdict::Differs(format!("Troupe: {read:?}\nJava: {expected:?}")),
        (Ok(read), Some(why)) => {
            Verdict::NotRefused(format!("{why:?}\nTroupe: {read:?}\nJava: {expected:?}"))
        }
        (Err(why), None) => Verdict::OnlyJava(format!("{why}\nJava: {expected:?}")),
        (Err(_), Some(difference)) => Verdict::Stated(*difference),
    }
}

async fn decode<T: 'static>(
    mut decoder: Avro<T>,
    reader: Option<&[String]>,
    record: &Record,
) -> Result<T, String> {
    if let Some(texts) = reader {
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        decoder = decoder.reader_schemas(&texts).map_err(|error| error.to_string())?;
    }
    loop {
        let error = match record.clone().decode_with(&decoder) {
            Ok(record) => return Ok(record.into_decoded()),
            Err(error) => error,
        };
        let Some(not_ready) = error.not_ready() else { return Err(error.why) };
        not_ready.wait().await.map_err(|why| why.to_string())?;
    }
}
