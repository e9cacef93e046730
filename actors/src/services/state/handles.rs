//! What an actor does with its durable state.

use std::borrow::Borrow;
use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::Outgoing;
use kafka_troupe_proto::state::format::{self, Kind, LONGEST_NAME};
use kafka_troupe_proto::state::{Entry, ShortBytes};

use super::error::describe;
use super::keys::sealed::Decode;
use super::timer::other_key_type;
use super::{Codec, Key, KeyBytes, Session, StateError, Timer};
use crate::base::clock;
use crate::data::record::decoder::with_causes;

thread_local! {
    /// Holds a key or a value while it is encoded.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Lends an empty buffer to `encode`.
#[inline]
fn with_buffer<T>(encode: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    let mut buffer = BUFFER.take();
    buffer.clear();

    let result = encode(&mut buffer);
    BUFFER.set(buffer);
    result
}

#[inline]
fn entry_key(kind: Kind, name: &str, key: &(impl KeyBytes + ?Sized)) -> ShortBytes {
    with_buffer(|buffer| {
        format::Key { kind, name: name.as_bytes(), key: &[] }.encode(buffer);
        key.encode(buffer);
        ShortBytes::from(&buffer[..])
    })
}

fn check_name(name: &str) -> Result<(), StateError> {
    if (1..=LONGEST_NAME).contains(&name.len()) { Ok(()) } else { Err(StateError::InvalidName(name.len())) }
}

/// The Unix milliseconds of the time `delay` after `now`.
fn millis_after(now: SystemTime, delay: Duration) -> i64 {
    now.checked_add(delay).map_or(i64::MAX, clock::millis)
}

/// Whether a call whose record time is `now` must not see this value.
#[inline]
fn has_expired(entry: &Entry, now: Option<i64>) -> bool {
    entry.due().zip(now).is_some_and(|(expiry, now)| expiry <= now)
}

/// The durable state of one partition: its [maps](Self::map), its timers and its output. Keep it in the
/// actor; clones are cheap.
///
/// No method is async. With `Changelog::on_disk`, one that misses the cache blocks its stream until the disk
/// answers, and each can fail with [`StateError::Disk`].
///
/// Only the call of a record or a [`Timer`] may change anything, and its changes count only
/// if it succeeds. The factory and the actor's other messages may read, and see the writes of all calls that
/// have succeeded.
#[derive(Clone)]
pub struct State {
    session: Session,
}

impl State {
    pub(super) fn new(session: Session) -> Self {
        Self { session }
    }

    /// The input topic.
    pub fn topic(&self) -> &str {
        &self.session.partition().topic
    }

    /// The number of the input partition.
    pub fn partition(&self) -> i32 {
        self.session.partition().partition
    }

    /// Opens the map with this name, which is empty at first. The name is stored in each key, so keep it
    /// short.
    ///
    /// # Errors
    /// [`StateError::InvalidName`] unless the name has 1 to 255 bytes.
    pub fn map<K: Key, V>(&self, name: &str, codec: impl Codec<V>) -> Result<Map<K, V>, StateError> {
        check_name(name)?;
        Ok(Map { session: self.session.clone(), name: name.into(), codec: Rc::new(codec), keys: PhantomData })
    }

    /// The time from which delays and lifetimes count.
    ///
    /// - With [record time](super::Changelog::record_time), it is the record's timestamp in the call of a
    ///   record, and the timer's time in the call of a timer.
    /// - With the [wall clock](super::Changelog::wall_clock), in a join and outside a call, it is the time of
    ///   the system's clock, or in the testkit that of the test's clock.
    /// - If the changelog has neither clock, the call fails and its partition stops with
    ///   [`StateError::NoClock`].
    pub fn now(&self) -> SystemTime {
        // After an error, the session discards whatever the call makes of this time.
        self.session.now().unwrap_or_else(|_| clock::now())
    }

    /// Sets the timer with this name and key, in place of an earlier one. The actor then receives a
    /// [`Timer`], also on another member and without further input.
    ///
    /// A timer fires after the partition has handled all input that existed at its `time`. Without a backlog,
    /// that is within about a second. Timers fire in the order of their times. With
    /// [record time](super::Changelog::record_time), they fire between the records, by their timestamps.
    ///
    /// # Errors
    /// Fails outside a call, if the name is invalid, and if the state is full.
    pub fn wake_at(
        &self,
        name: &str,
        key: &(impl KeyBytes + ?Sized),
        time: SystemTime,
    ) -> Result<(), StateError> {
        self.write_timer(name, key, Some(clock::millis(time)))
    }

    /// Like [`wake_at`](Self::wake_at), for the time `delay` from [now](Self::now).
    ///
    /// # Errors
    /// Those of `wake_at`, and [`StateError::NoClock`].
    pub fn wake_after(
        &self,
        name: &str,
        key: &(impl KeyBytes + ?Sized),
        delay: Duration,
    ) -> Result<(), StateError> {
        self.write_timer(name, key, Some(millis_after(self.session.now()?, delay)))
    }

    /// Deletes the timer with this name and key, if there is one.
    ///
    /// # Errors
    /// Fails outside a call, and if the name is invalid.
    pub fn cancel(&self, name: &str, key: &(impl KeyBytes + ?Sized)) -> Result<(), StateError> {
        self.write_timer(name, key, None)
    }

    fn write_timer(
        &self,
        name: &str,
        key: &(impl KeyBytes + ?Sized),
        due: Option<i64>,
    ) -> Result<(), StateError> {
        self.session.require_call()?;
        check_name(name)?;

        let key = entry_key(Kind::Timer, name, key);
        match due {
            Some(due) => self.session.set_timer(Timer::new(key, due)),
            None => self.session.write(key, None),
        }
    }

    /// Emits a record, which commits together with the call's writes.
    ///
    /// # Errors
    /// Fails outside a call, and like [`Output::emit`](crate::Output::emit).
    pub fn emit(&self, record: Outgoing<'_>) -> Result<(), StateError> {
        self.session.emit(record)
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("partition", self.session.partition()).finish_non_exhaustive()
    }
}

/// An ordered map in the durable [`State`] of one partition. Clones are the same map.
///
/// A read decodes a copy of the value, so [`put`](Self::put) a value that you have changed.
pub struct Map<K, V> {
    session: Session,
    name: Rc<str>,
    codec: Rc<dyn Codec<V>>,
    keys: PhantomData<fn(K) -> K>,
}

impl<K: Key, V: 'static> Map<K, V> {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// [`StateError::Undecodable`], and [`StateError::Ended`].
    #[inline]
    pub fn get<Q: KeyBytes + ?Sized>(&self, key: &Q) -> Result<Option<V>, StateError>
    where
        K: Borrow<Q>,
    {
        let key = self.key(key);
        let layers = self.session.layers_with(&key)?;

        let stored = layers.get(&key, self.session.view());
        let visible = stored.filter(|entry| !has_expired(entry, self.session.record_time()));
        visible.map(|entry| self.decode(&key, entry)).transpose()
    }

    /// Sets the value of a key. It does not expire, even if the earlier value would have.
    ///
    /// # Errors
    /// Fails outside a call, if the codec fails, if the entry is too large for the changelog, and if the
    /// state is full.
    #[inline]
    pub fn put<Q: KeyBytes + ?Sized>(&self, key: &Q, value: &V) -> Result<(), StateError>
    where
        K: Borrow<Q>,
    {
        self.store(self.key(key), value, None)
    }

    /// Like [`put`](Self::put), for a value that is deleted after `lifetime`, which counts from
    /// [`State::now`].
    ///
    /// An expiry is a timer. So the value stays visible to the input that arrived during its lifetime, even
    /// if that input is handled later.
    ///
    /// # Errors
    /// Those of `put`, and [`StateError::NoClock`].
    pub fn put_for<Q: KeyBytes + ?Sized>(
        &self,
        key: &Q,
        value: &V,
        lifetime: Duration,
    ) -> Result<(), StateError>
    where
        K: Borrow<Q>,
    {
        self.store(self.key(key), value, Some(millis_after(self.session.now()?, lifetime)))
    }

    /// Like [`put_for`](Self::put_for), for a value that is deleted at `expiry`. Use this to change a value
    /// without extending its life.
    ///
    /// # Errors
    /// Those of `put`.
    pub fn put_until<Q: KeyBytes + ?Sized>(
        &self,
        key: &Q,
        value: &V,
        expiry: SystemTime,
    ) -> Result<(), StateError>
    where
        K: Borrow<Q>,
    {
        self.store(self.key(key), value, Some(clock::millis(expiry)))
    }

    /// Deletes a key, if it exists.
    ///
    /// # Errors
    /// Fails outside a call.
    pub fn delete<Q: KeyBytes + ?Sized>(&self, key: &Q) -> Result<(), StateError>
    where
        K: Borrow<Q>,
    {
        self.session.require_call()?;
        self.session.write(self.key(key), None)
    }

    /// Iterates over the entries whose keys begin with these bytes, in the order of the keys. `scan("")`
    /// yields all.
    ///
    /// If the keys are pairs that begin with text or bytes, any other prefix is a whole first part:
    /// `scan("page1")` yields `("page1", 7)`, and not `("page10", 7)`.
    ///
    /// With record time, a scan has to pass over the expired values that are not deleted yet. If the map has
    /// many, use a [`range`](Self::range) that begins after them.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> Scan<K, V> {
        let mut encoded = Vec::new();
        let is_leading = false;
        K::encode_prefix(prefix.as_ref(), is_leading, &mut encoded);

        let prefix = self.key(&encoded);
        Scan { map: self.clone(), from: Bound::Included(prefix.clone()), to: Bound::Unbounded, prefix }
    }

    /// Iterates over the entries whose keys are in a range such as `100..200`, in the order of the keys.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Scan<K, V> {
        let mut scan = self.scan("");

        if !matches!(keys.start_bound(), Bound::Unbounded) {
            scan.from = keys.start_bound().map(|key| self.key(key));
        }
        scan.to = keys.end_bound().map(|key| self.key(key));
        scan
    }

    #[inline]
    fn key(&self, key: &(impl KeyBytes + ?Sized)) -> ShortBytes {
        entry_key(Kind::Value, &self.name, key)
    }

    #[inline]
    fn store(&self, key: ShortBytes, value: &V, expires: Option<i64>) -> Result<(), StateError> {
        self.session.require_call()?;

        let encoded =
            with_buffer(|buffer| self.codec.encode(value, buffer).map(|()| Entry::new(buffer, expires)));
        match encoded {
            Ok(entry) => self.session.write(key, Some(entry)),
            Err(error) => Err(StateError::Unencodable { entry: describe(&key), why: with_causes(&*error) }),
        }
    }

    #[inline]
    fn decode_with_key(&self, encoded: &[u8], entry: &Entry) -> Result<(K, V), StateError> {
        let Some(key) = format::Key::parse(encoded).and_then(|parts| Decode::decode(parts.key)) else {
            return Err(self.session.stop_for(other_key_type::<K>(encoded)));
        };
        Ok((key, self.decode(encoded, entry)?))
    }

    #[inline]
    fn decode(&self, key: &[u8], entry: &Entry) -> Result<V, StateError> {
        self.codec.decode(&entry.value).map_err(|error| {
            self.session.stop_for(StateError::Undecodable { entry: describe(key), why: with_causes(&*error) })
        })
    }
}

impl<K, V> Clone for Map<K, V> {
    fn clone(&self) -> Self {
        Self {
            session: self.session.clone(),
            name: Rc::clone(&self.name),
            codec: Rc::clone(&self.codec),
            keys: PhantomData,
        }
    }
}

impl<K, V> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Map").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The keys and values of a part of a [`Map`]. The map may change meanwhile: each step finds the next key
/// that exists then.
#[must_use = "an iterator does nothing unless it is consumed"]
pub struct Scan<K, V> {
    map: Map<K, V>,
    from: Bound<ShortBytes>,
    to: Bound<ShortBytes>,
    /// What the encoded keys begin with.
    prefix: ShortBytes,
}

impl<K: Key, V: 'static> Iterator for Scan<K, V> {
    type Item = Result<(K, V), StateError>;

    fn next(&mut self) -> Option<Self::Item> {
        let session = &self.map.session;

        // The error is reported once, so that a loop that ignores it still ends.
        if self.prefix.is_empty() {
            return None;
        }

        loop {
            let layers = match session.layers_with_first((self.from.as_ref(), self.to.as_ref()), &self.prefix)
            {
                Ok(layers) => layers,
                Err(error) => {
                    self.prefix = ShortBytes::default();
                    return Some(Err(error));
                }
            };

            let (encoded, entry) = layers.first(self.from.as_ref(), session.view())?;
            let is_within =
                encoded.starts_with(&self.prefix) && (Bound::Unbounded, self.to.as_ref()).contains(encoded);
            if !is_within {
                return None;
            }

            self.from = Bound::Excluded(encoded.clone());
            if !has_expired(entry, session.record_time()) {
                return Some(self.map.decode_with_key(encoded, entry));
            }
        }
    }
}

impl<K, V> fmt::Debug for Scan<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("map", &self.map).finish_non_exhaustive()
    }
}
