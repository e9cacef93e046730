//! Reads whole topics with Kafka's consumer. Its JVMs are reused, because a start costs far more than a read.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};

use crate::java_clients::read_all;
use crate::jvm::{BROKER, Jvm};
use crate::scratch::Scratch;
use crate::{ClusterError, JavaChild, JavaRecord, KafkaVersion};

/// The processes of `java/Consumer.java` that wait for a request.
static IDLE: Mutex<Vec<JavaChild>> = Mutex::new(Vec::new());

/// Returns the records by topic. Each read has a new consumer with these properties.
pub(crate) fn read_topics(
    topics: &[&str],
    properties: &[(&str, &str)],
) -> Result<BTreeMap<String, Vec<JavaRecord>>, ClusterError> {
    let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let mut reader = idle.map_or_else(start, Ok)?;

    let mut request = vec![topics.join(",")];
    request.extend(properties.iter().map(|(key, value)| format!("{key}={value}")));

    let Some(input) = &mut reader.stdin else { return Err(reader.error("has no input")) };
    writeln!(input, "{}", request.join("\t"))
        .map_err(|error| reader.error(format!("has exited: {error}")))?;
    let records = read_all(&mut reader)?;

    IDLE.lock().unwrap_or_else(PoisonError::into_inner).push(reader);
    Ok(records)
}

fn start() -> Result<JavaChild, ClusterError> {
    let jvm = Jvm::new(KafkaVersion::V3_9_1, BROKER)?;
    let classes = jvm.compile("Consumer")?;

    JavaChild::start(&Arc::new(Scratch::create()?), 0, &jvm, Some(&classes), "Consumer", &[])
}
