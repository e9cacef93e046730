//! Applies records to the map that is being loaded or served, and replaces that map once it is void.

use std::error::Error;
use std::hash::Hash;
use std::sync::Arc;

use tokio::sync::watch;

use super::TableProblem;
use super::coverage::Coverage;
use super::rows::{Rows, Source};
use super::served::{Served, Settings};
use crate::data::lease::BootInstant;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::{Decoder, NotReady, with_causes};
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::ReadEpoch;

/// A key with its value, which a tombstone lacks; `None` for a record without a key.
pub(super) type Change<K, V> = Option<(K, Option<V>)>;

/// The decoders of a table's keys and values.
pub(super) struct Changes<K, V>(pub(super) K, pub(super) V);

impl<K: Decoder, V: Decoder> Decoder for Changes<K, V> {
    type Output = Change<K::Output, V::Output>;

    fn decode(&self, record: &Record) -> Result<Self::Output, Box<dyn Error + Send + Sync>> {
        if record.key().is_none() {
            return Ok(None);
        }
        let key =
            self.0.decode(&record.with_key_as_value()).map_err(|error| match NotReady::of(&*error) {
                Some(_) => error,
                None => format!("its key is invalid: {}", with_causes(&*error)).into(),
            })?;
        Ok(Some((key, record.value().map(|_| self.1.decode(record)).transpose()?)))
    }

    fn may_wait(&self) -> bool {
        self.0.may_wait() || self.1.may_wait()
    }
}

/// The writing side of a table. It outlives a panic of a decoder.
pub(super) struct Load<K, V> {
    settings: Settings,
    served: watch::Sender<Served<K, V>>,
    rows: Rows<K, V>,
    pub(super) coverage: Coverage,
    /// Counts the maps.
    number: u64,
    is_served: bool,
    is_full: bool,
    /// The record since which the rows have exceeded `max_bytes`.
    exceeded_at: Option<Place>,
    has_warned_of_keys: bool,
    /// The topic has existed at some time since the table's start.
    pub(super) has_seen_topic: bool,
}

#[derive(Clone, Copy)]
struct Place {
    partition: i32,
    offset: i64,
}

impl<K: Eq + Hash + 'static, V: 'static> Load<K, V> {
    pub(super) fn new(served: &watch::Sender<Served<K, V>>) -> Self {
        Self {
            settings: served.borrow().settings.clone(),
            served: served.clone(),
            rows: Rows::new(),
            coverage: Coverage::default(),
            number: 0,
            is_served: false,
            is_full: false,
            exceeded_at: None,
            has_warned_of_keys: false,
            has_seen_topic: false,
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Whether lookups use the map that records go to.
    pub(super) fn is_served(&self) -> bool {
        self.is_served
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows.bytes()
    }

    /// Begins a new map. Lookups keep the one that they have.
    pub(super) fn restart(&mut self, why: &str) {
        if std::mem::take(&mut self.is_served) {
            tracing::warn!(topic = %self.settings.topic, why, "the table loads its topic again, and answers from its old map meanwhile");
        }
        self.rows = Rows::new();
        self.exceeded_at = None;
        self.coverage.restart();
        self.number += 1;
    }

    /// Takes note of a partition's pass. Returns whether it is a new one.
    pub(super) fn observe(&mut self, partition: i32, pass: ReadEpoch) -> bool {
        self.has_seen_topic = true;

        if self.coverage.is_broken_by(partition, pass) {
            self.restart(&format!("the position of partition {partition} was set to {}", pass.from));
        }
        self.coverage.admit(partition, pass)
    }

    pub(super) fn apply(&mut self, batch: RecordBatch<Change<K, V>>) -> HandlerResult {
        let Some((claim, _)) = batch.source().filter(|_| !self.is_full) else { return Ok(()) };
        let (partition, pass) = (batch.partition(), claim.read_epoch());
        self.observe(partition, pass);
        let Some(cursor) = self.coverage.cursor(partition, pass) else { return Ok(()) };
        let load_limit = self.settings.load_limit();

        for record in batch {
            let record = record?;
            let offset = record.offset();
            if !cursor.advance(offset) {
                continue;
            }
            let bytes = record.key().map_or(0, <[u8]>::len) + record.value().map_or(0, <[u8]>::len);
            let source =
                Source { timestamp: record.timestamp().unwrap_or(-1), partition, bytes: bytes as u32 };
            match record.into_decoded() {
                Some((key, value)) => self.rows.apply(key, value, source),
                None if std::mem::replace(&mut self.has_warned_of_keys, true) => {}
                None => {
                    tracing::warn!(topic = %self.settings.topic, partition, offset, "the table ignores records without a key");
                }
            }

            // a later tombstone can still make the rows fit
            if self.rows.bytes() <= self.settings.max_bytes {
                self.exceeded_at = None;
            } else if self.exceeded_at.is_none() {
                self.exceeded_at = Some(Place { partition, offset });
            }

            if self.rows.bytes_with_tombstones() > load_limit {
                let setting = match self.exceeded_at {
                    Some(_) => {
                        "max_bytes, or TableBuilder::max_load_bytes if most of these keys are deleted later"
                    }
                    None => "max_load_bytes, which also counts deleted keys",
                };
                self.overflow(load_limit, Place { partition, offset }, setting);
                break;
            }
        }
        Ok(())
    }

    /// Stops the table for good, and frees its memory. `setting` names what to raise.
    fn overflow(&mut self, limit: usize, Place { partition, offset }: Place, setting: &str) {
        let keys = self.rows.map().len();
        let bytes = self.bytes();
        let why = format!(
            "the limit of {limit} bytes is exceeded with {keys} keys, at offset {offset} of partition {partition}; raise \
             TableBuilder::{setting}, and start the table again"
        );

        let error = self.settings.error(TableProblem::Full, why);
        tracing::error!(%error, "the table has stopped");
        self.served
            .send_modify(|served| (served.loaded, served.failure, served.bytes) = (None, Some(error), bytes));
        (self.rows, self.is_full) = (Rows::new(), true);
    }

    /// Serves the map, which has every record that existed `at` that time, unless its rows exceed `max_bytes`.
    pub(super) fn publish(&mut self, at: BootInstant) {
        if let Some(place) = self.exceeded_at {
            return self.overflow(self.settings.max_bytes, place, "max_bytes");
        }

        self.rows.caught_up();
        self.coverage.caught_up(at);
        let is_new = !std::mem::replace(&mut self.is_served, true);
        if is_new {
            tracing::info!(topic = %self.settings.topic, keys = self.rows.map().len(), bytes = self.bytes(), "the table has loaded");
        }
        // the old map is dropped outside the lock
        let mut loaded = Some((Arc::clone(self.rows.map()), at));
        self.served.send_modify(|served| {
            std::mem::swap(&mut served.loaded, &mut loaded);
            (served.failure, served.is_recovering) = (None, false);
            (served.waiting_for, served.is_held_up) = (None, false);
            served.bytes = self.rows.bytes();
            served.loads += u64::from(is_new);
        });
    }
}
