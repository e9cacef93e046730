//! Applies records to the map that is being loaded or served, and replaces that map once it may have missed
//! some.

use std::error::Error;
use std::hash::Hash;
use std::sync::Arc;

use tokio::sync::watch;

use super::TableProblem;
use super::coverage::Coverage;
use super::rows::{Rows, Source};
use super::served::{LoadedMap, Served, Settings};
use crate::data::lease::BootInstant;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::{Decoder, NotReady, with_causes};
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::ReadEpoch;

/// Stands for the timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// What a record does to a table.
pub(super) enum Change<K, V> {
    /// Sets the key, or deletes it if there is no value.
    Keyed { key: K, value: Option<V> },
    /// A record without a key, which the table ignores.
    Keyless,
}

/// The decoders of a table's keys and values.
pub(super) struct ChangeDecoder<K, V> {
    pub(super) keys: K,
    pub(super) values: V,
}

impl<K: Decoder, V: Decoder> Decoder for ChangeDecoder<K, V> {
    type Output = Change<K::Output, V::Output>;

    fn decode(&self, record: &Record) -> Result<Self::Output, Box<dyn Error + Send + Sync>> {
        if record.key().is_none() {
            return Ok(Change::Keyless);
        }

        let key = match self.keys.decode(&record.with_key_as_value()) {
            Ok(key) => key,
            // the stream must still recognize a decoder that only has to wait
            Err(error) if NotReady::of(&*error).is_some() => return Err(error),
            Err(error) => return Err(format!("its key is invalid: {}", with_causes(&*error)).into()),
        };

        let value = match record.value() {
            Some(_) => Some(self.values.decode(record)?),
            None => None,
        };
        Ok(Change::Keyed { key, value })
    }
}

/// The writing side of a table. It outlives a panic of a decoder.
pub(super) struct Loader<K, V> {
    settings: Settings,
    served: watch::Sender<Served<K, V>>,
    rows: Rows<K, V>,
    pub(super) coverage: Coverage,
    /// Grows with each new map, so that a check can tell that its map was replaced.
    map_number: u64,
    is_served: bool,
    /// A limit on the bytes was exceeded, so the table has stopped and ignores further records.
    is_full: bool,
    /// The record that took the rows above `max_bytes`; `None` while they fit.
    exceeded_at: Option<RecordPosition>,
    has_warned_of_keyless: bool,
    /// The topic has existed at some time since the table's start.
    pub(super) has_seen_topic: bool,
}

#[derive(Clone, Copy)]
struct RecordPosition {
    partition: i32,
    offset: i64,
}

impl<K: Eq + Hash + 'static, V: 'static> Loader<K, V> {
    pub(super) fn new(served: &watch::Sender<Served<K, V>>) -> Self {
        Self {
            settings: served.borrow().settings.clone(),
            served: served.clone(),
            rows: Rows::new(),
            coverage: Coverage::default(),
            map_number: 0,
            is_served: false,
            is_full: false,
            exceeded_at: None,
            has_warned_of_keyless: false,
            has_seen_topic: false,
        }
    }

    pub(super) fn map_number(&self) -> u64 {
        self.map_number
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
        if self.is_served {
            self.is_served = false;
            tracing::warn!(
                topic = %self.settings.topic,
                why,
                "the table loads its topic again, and answers from its old map meanwhile"
            );
        }

        self.rows = Rows::new();
        self.exceeded_at = None;
        self.coverage.restart();
        self.map_number += 1;
    }

    /// Takes note of a partition's read epoch, and begins a new map if the current one has read an earlier
    /// epoch. Returns whether the epoch is new.
    pub(super) fn observe(&mut self, partition: i32, epoch: ReadEpoch) -> bool {
        self.has_seen_topic = true;

        if self.coverage.is_broken_by(partition, epoch) {
            self.restart(&format!("the position of partition {partition} was set to {}", epoch.from));
        }
        self.coverage.admit(partition, epoch)
    }

    pub(super) fn apply(&mut self, batch: RecordBatch<Change<K, V>>) -> HandlerResult {
        if self.is_full {
            return Ok(());
        }

        let partition = batch.partition();
        let epoch = batch.claim().read_epoch();
        self.observe(partition, epoch);

        let Some(cursor) = self.coverage.cursor(partition, epoch, batch.began) else { return Ok(()) };
        let load_limit = self.settings.load_limit();

        for record in batch {
            let record = record?;
            let offset = record.offset();
            let is_new = cursor.advance(offset);
            if !is_new {
                continue;
            }

            let bytes = record.key().map_or(0, <[u8]>::len) + record.value().map_or(0, <[u8]>::len);
            let timestamp = record.timestamp().unwrap_or(NO_TIMESTAMP);
            let source = Source { timestamp, partition, bytes: bytes as u32 };

            match record.into_decoded() {
                Change::Keyed { key, value } => self.rows.apply(key, value, source),
                Change::Keyless if self.has_warned_of_keyless => {}
                Change::Keyless => {
                    self.has_warned_of_keyless = true;
                    tracing::warn!(
                        topic = %self.settings.topic,
                        partition,
                        offset,
                        "the table ignores records without a key"
                    );
                }
            }

            // a later tombstone can still make the rows fit
            if self.rows.bytes() <= self.settings.max_bytes {
                self.exceeded_at = None;
            } else if self.exceeded_at.is_none() {
                self.exceeded_at = Some(RecordPosition { partition, offset });
            }

            if self.rows.bytes_with_tombstones() > load_limit {
                let setting = match self.exceeded_at {
                    Some(_) => {
                        "max_bytes, or TableBuilder::max_load_bytes if most of these keys are deleted later"
                    }
                    None => "max_load_bytes, which also counts deleted keys",
                };
                self.overflow(load_limit, RecordPosition { partition, offset }, setting);
                break;
            }
        }

        Ok(())
    }

    /// Stops the table for good, and frees its memory. `setting` names what to raise.
    fn overflow(&mut self, limit: usize, exceeded_at: RecordPosition, setting: &str) {
        let RecordPosition { partition, offset } = exceeded_at;
        let keys = self.rows.map().len();
        let bytes = self.bytes();
        let why = format!(
            "the limit of {limit} bytes is exceeded with {keys} keys, at offset {offset} of partition \
             {partition}; raise TableBuilder::{setting}, and start the table again"
        );

        let error = self.settings.error(TableProblem::Full, why);
        tracing::error!(%error, "the table has stopped");

        self.served.send_modify(|served| {
            served.loaded = None;
            served.failure = Some(error);
            served.bytes = bytes;
        });
        self.rows = Rows::new();
        self.is_full = true;
    }

    /// Serves the map, which has every record that existed `at` that time, unless its rows exceed
    /// `max_bytes`.
    pub(super) fn publish(&mut self, at: BootInstant) {
        if let Some(exceeded_at) = self.exceeded_at {
            self.overflow(self.settings.max_bytes, exceeded_at, "max_bytes");
            return;
        }

        self.rows.caught_up();
        self.coverage.caught_up(at);

        let is_new = !self.is_served;
        self.is_served = true;
        if is_new {
            tracing::info!(
                topic = %self.settings.topic,
                keys = self.rows.map().len(),
                bytes = self.bytes(),
                "the table has loaded"
            );
        }

        // Freeing a large map takes long, and lookups wait for this lock. So the old map is swapped out, and
        // dropped later.
        let mut loaded = Some(LoadedMap { map: Arc::clone(self.rows.map()), complete_as_of: at });
        self.served.send_modify(|served| {
            std::mem::swap(&mut served.loaded, &mut loaded);

            served.failure = None;
            served.is_recovering = false;
            served.waiting_for = None;
            served.is_held_by_transaction = false;
            served.bytes = self.rows.bytes();
            served.loads += u64::from(is_new);
        });
    }
}
