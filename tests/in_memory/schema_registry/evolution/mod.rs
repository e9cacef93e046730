//! Evolution as a property. Each story makes compatible changes to a schema, prints each version as a registry does, and
//! writes records with all versions. A reader starts with the default settings, and only adds those that an error or a
//! warning names. It must end up with every record, and must never get a wrong one without a warning.

mod avro;
mod json;
mod protobuf;

use std::collections::BTreeSet;
use std::fmt::Debug;

use fastrand::Rng;
use kafka_troupe::Record;
use kafka_troupe::decoder::{Decoder, NotReady};
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

const STORIES: u64 = 300;
/// More rounds than a story has settings.
const MAX_ROUNDS: usize = 10;

/// A record, with what its reader must get.
struct Written<T> {
    value: Vec<u8>,
    expected: T,
}

/// The settings of a reader.
trait Settings: Debug {
    type Output: Debug + PartialEq;

    fn decoder(&self) -> impl Decoder<Output = Self::Output>;

    /// Adds the setting that an error or a warning names, and returns its name.
    fn follow(&mut self, advice: &str) -> Option<&'static str>;
}

/// Runs the stories of one format. Each returns the names of the settings that it has needed.
fn run_stories(story: impl AsyncFn(&mut Rng) -> Vec<&'static str>) -> BTreeSet<&'static str> {
    let first_seed = troupe_audit::seed(1);

    let mut needed = BTreeSet::new();
    for seed in first_seed..first_seed + STORIES {
        println!("TROUPE_SEED={seed}");
        needed.extend(kafka_troupe::testkit::run(story(&mut Rng::with_seed(seed))));
    }
    needed
}

/// Reads all records, and follows the first advice, until there is none. Returns the names of the settings that it has added.
async fn read_following_advice<S: Settings>(
    mut settings: S,
    records: &[Written<S::Output>],
) -> Vec<&'static str> {
    let mut added = Vec::new();

    for _ in 0..MAX_ROUNDS {
        let Some(advice) = first_advice(&settings.decoder(), records).await else { return added };

        let setting = settings.follow(&advice);
        added.push(setting.unwrap_or_else(|| panic!("no setting helps {settings:?}: {advice}")));
    }
    panic!("the advice does not work: {added:?}, {settings:?}");
}

async fn first_advice<D>(decoder: &D, records: &[Written<D::Output>]) -> Option<String>
where
    D: Decoder<Output: Debug + PartialEq>,
{
    let (log, _guard) = Log::begin();

    for Written { value, expected } in records {
        let outcome = decode(decoder, &TestRecord::value(value.clone()).into_record("orders", 0)).await;

        // The tool always says which type it has assumed for a frame without indexes.
        if let Some(warning) =
            log.warnings().into_iter().find(|warning| !warning.contains("so it is printed as"))
        {
            return Some(warning);
        }
        match outcome {
            Ok(output) => assert_eq!(output, *expected, "{value:02x?}"),
            Err(why) => return Some(why),
        }
    }
    None
}

async fn decode<D: Decoder>(decoder: &D, record: &Record) -> Result<D::Output, String> {
    loop {
        let error = match decoder.decode(record) {
            Ok(output) => return Ok(output),
            Err(error) => error,
        };
        error.downcast_ref::<NotReady>().ok_or_else(|| error.to_string())?.wait().await?;
    }
}

/// Returns the argument of `.also_named("..")` in an advice.
fn advised_name(advice: &str) -> Option<String> {
    let (_, rest) = advice.split_once("`.also_named(\"")?;
    Some(rest.split_once("\")`")?.0.to_owned())
}

fn choose<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
