//! What a member process reports about itself: skipped records, and fetches that have grown.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe::ConsumerHandle;
use tracing::field::Field;
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;
use troupe_killed::journal::Journal;

use crate::servers::RESPONSE_BYTES;
use crate::{Result, TOPIC, lock};

/// The file in which all members note the size of each fetch that has grown.
const GROWN: &str = "grown-fetches";

/// Reads the warnings and the fetch spans of one process.
#[derive(Clone)]
pub struct Reports {
    /// The partition, the new position and the skipped records of each warning that no metric has confirmed yet.
    warnings: Arc<Mutex<Vec<(i32, i64, i64)>>>,
    grown: Arc<File>,
}

impl Reports {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let grown = File::options().append(true).create(true).open(folder.join(GROWN))?;
        Ok(Self { warnings: Arc::default(), grown: Arc::new(grown) })
    }

    pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>(&self) -> impl Layer<S> + use<S> {
        let targets =
            Targets::new().with_default(Level::WARN).with_target("kafka_troupe::fetch", Level::DEBUG);
        self.clone().with_filter(targets)
    }

    /// Journals each warning about skipped records that the member's metrics count too, until the member ends.
    pub async fn journal_skips(self, member: ConsumerHandle, journal: Arc<Journal>) {
        let mut explained = 0;
        while let Ok(status) = member.status().await {
            let counted: u64 = status.members().iter().map(|it| it.records_skipped_by_reset).sum();
            lock(&self.warnings).retain(|&(partition, new, skipped)| {
                let is_counted = explained + skipped.unsigned_abs() <= counted;
                if is_counted {
                    explained += skipped.unsigned_abs();
                    journal.skipped(partition, new - skipped..new).expect("the journal is writable");
                }
                !is_counted
            });
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

impl<S: Subscriber> Layer<S> for Reports {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        let number = |name| fields.get(name)?.parse::<i64>().ok();
        let partition =
            fields.get("partition").and_then(|it| it.strip_prefix(TOPIC)?.strip_prefix('-')?.parse().ok());
        if let (Some(partition), Some(new), Some(skipped @ 1..)) =
            (partition, number("new"), number("skipped"))
            && *event.metadata().level() == Level::WARN
        {
            lock(&self.warnings).push((partition, new, skipped));
        }
    }

    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        span.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "max_bytes"
                && let Ok(bytes) = format!("{value:?}").parse::<u32>()
                && bytes > RESPONSE_BYTES
            {
                (&*self.grown).write_all(format!("{bytes}\n").as_bytes()).expect("the file is writable");
            }
        });
    }
}

/// Returns how many fetches of a run exceeded the configured size, and the largest size. Fails if none did.
pub fn grown_fetches(folder: &Path) -> Result<(usize, u32)> {
    let sizes: Vec<u32> = fs::read_to_string(folder.join(GROWN))?.lines().flat_map(str::parse).collect();
    Ok((sizes.len(), *sizes.iter().max().ok_or("nothing was exercised: no fetch grew")?))
}
