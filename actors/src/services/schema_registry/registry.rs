//! The cache of a registry's schemas, and the lookups that fill it.

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use std::{fmt, io};

use futures_util::{FutureExt, future};
use kafka_troupe_proto::config::{ConsumerConfig, ProducerConfig};
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::encryption::EncryptionRule;
use super::query::Query;
use super::warnings::Warnings;
use super::{Decoded, Format, ParsedSchema, RegistryError, sources};
use crate::base::retry::backoff;
use crate::base::sync::lock;
use crate::clients::schema_registry::{Problem, RegistryClient};
use crate::data::record::decoder::NotReady;
use crate::data::record::decoder::schema_id::SchemaId;

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How often in a row the registry must deny an id. This takes 3 s, in which a replica can catch up.
const DENIALS: u32 = 6;
/// How long a denial or a refusal is remembered after its first use.
const DENIAL_LIFETIME: Duration = Duration::from_secs(10);
/// How long an unused denial or refusal is remembered. A slow handler can delay a partition's next turn.
const UNUSED_DENIAL_LIFETIME: Duration = Duration::from_secs(600);
const CONCURRENT_LOOKUPS: usize = 8;

/// A client of a schema registry, with a cache of its schemas. Clones are cheap and share both.
///
/// Concurrent lookups of one schema are merged. They run on a thread of their own, so a handler that blocks
/// its stream delays no other stream's schema. The thread ends when the last clone and the last decoder are
/// dropped.
///
/// Up to 8 lookups run at a time. One that fails is retried after 0.1 to 5 s, or after the seconds in
/// `Retry-After`, up to 20. An id counts as unknown once the registry has denied it six times in a row, which
/// takes 3 s. The cache holds `max.schemas.per.subject` schemas, and each stream of each decoder keeps up to
/// as many of its own.
///
/// With a decoder's `unknown_schemas_are_undecodable`, each distinct unknown id delays its partition by those
/// 3 s.
///
/// A schema with its references may take up to 4 MiB. It may have 256 references, of which 32 may form a
/// chain. A defect of a schema stops a partition only if it is in a part that the decoder needs.
#[derive(Clone)]
pub struct Registry(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) client: RegistryClient,
    pub(super) capacity: usize,
    cache: Mutex<Cache>,
    permits: Semaphore,
    pub(super) warnings: Warnings,
    /// The thread's runtime, and the sender whose drop ends it. Without a thread, lookups use the caller's
    /// runtime.
    thread: Option<(Handle, oneshot::Sender<()>)>,
}

#[derive(Default)]
struct Cache {
    entries: BTreeMap<Key, Entry>,
    /// The keys of `entries`, oldest first.
    order: VecDeque<Key>,
    lookups: BTreeMap<Key, Weak<Lookup>>,
}

/// Identifies a lookup, and its place in the cache.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    query: Query,
    /// The [`ParsedSchema`] that is wanted. A decoder never parses a schema of another format, so a Protobuf
    /// schema that is invalid makes a record undecodable for an Avro decoder, and does not stop its
    /// partition.
    parsed_as: TypeId,
}

enum Entry {
    /// A value of the key's `parsed_as`.
    Parsed(Fetched<dyn Any + Send + Sync>),
    /// A schema of another format.
    Foreign(String),
    /// The lookup has ended in this state.
    Failed { state: State, why: String, expires: Instant },
}

/// What a decoder gets of a schema.
pub(super) struct Fetched<S: ?Sized> {
    pub(super) parsed: Arc<S>,
    pub(super) caveats: Caveats,
}

/// Why the records of a schema may not be what that schema says.
#[derive(Clone)]
pub(super) struct Caveats {
    pub(super) encryption: Option<EncryptionRule>,
    /// Describes a name for which its references have two versions.
    pub(super) conflict: Option<String>,
}

/// Which failures of a lookup make its records undecodable. The others stop their partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Blame {
    Nothing,
    UnknownId,
    /// Also a schema that is invalid or past a limit.
    UnusableSchema,
}

impl Blame {
    fn covers(self, state: State) -> bool {
        match state {
            State::Unknown => self >= Self::UnknownId,
            State::Refused => self >= Self::UnusableSchema,
            State::Trying | State::Cached => false,
        }
    }
}

/// A lookup that is running.
struct Lookup {
    progress: watch::Sender<Progress>,
    /// Completes when the lookup's task ends. `progress` would wake its waiters in a random order, and a
    /// simulation's story would then not be repeatable.
    ended: future::Shared<oneshot::Receiver<()>>,
}

/// The state of a lookup, with its latest problem.
#[derive(Clone)]
struct Progress {
    state: State,
    why: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The registry has given no verdict yet.
    Trying,
    Cached,
    /// The registry does not know the id.
    Unknown,
    /// The schema cannot be used, for example because it is invalid, of another format or past a limit.
    Refused,
}

/// What one attempt of a lookup has achieved.
struct Attempt {
    progress: Progress,
    /// What to cache. It is `None` while the state is [`State::Trying`].
    entry: Option<Entry>,
}

impl Attempt {
    /// An attempt that ends the lookup without a schema.
    fn failed(state: State, why: String) -> Self {
        let expires = Instant::now() + UNUSED_DENIAL_LIFETIME;
        let entry = Entry::Failed { state, why: why.clone(), expires };
        Self { progress: Progress { state, why }, entry: Some(entry) }
    }
}

impl Registry {
    /// Creates a client from `schema.registry.url` and the other properties of Confluent's clients. It sends
    /// no request yet.
    ///
    /// Each of the other properties may also have the prefix `schema.registry.`, which those for TLS need.
    /// The client follows no redirect. A token endpoint that is inherited from the brokers' login uses
    /// `troupe.sasl.oauthbearer.proxy`, and not the registry's `proxy`.
    ///
    /// # Errors
    /// [`RegistryError::Config`] if the URL is missing, or if one of the registry's properties is invalid.
    /// Building the configuration does not fail for those.
    pub fn from_config(config: &ConsumerConfig) -> Result<Self, RegistryError> {
        let config = config.registry().map_err(|error| RegistryError::Config(error.to_string()))?;
        let client = RegistryClient::new(config).map_err(RegistryError::Config)?;

        let (stop, stopped) = oneshot::channel();
        let handle = start_thread(stopped).map_err(|error| {
            RegistryError::Unavailable(format!("cannot start the schema registry's thread: {error}"))
        })?;
        Ok(Self::new(client, config.capacity, Some((handle, stop))))
    }

    /// Like [`from_config`](Self::from_config), with the configuration of a producer.
    ///
    /// # Errors
    /// [`RegistryError::Config`] if the URL is missing, or if one of the registry's properties is invalid.
    pub fn from_producer_config(config: &ProducerConfig) -> Result<Self, RegistryError> {
        Self::from_config(config.client())
    }

    pub(crate) fn new(
        client: RegistryClient,
        capacity: usize,
        thread: Option<(Handle, oneshot::Sender<()>)>,
    ) -> Self {
        Self(Arc::new(Shared {
            client,
            capacity,
            cache: Mutex::default(),
            permits: Semaphore::new(CONCURRENT_LOOKUPS),
            warnings: Warnings::default(),
            thread,
        }))
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = match &self.0.thread {
            Some((handle, _)) => handle.clone(),
            None => Handle::current(),
        };
        runtime.spawn(task)
    }

    /// Returns a cached schema, or starts or joins its lookup and returns [`NotReady`].
    pub(super) fn schema<S: ParsedSchema>(&self, query: Query, blame: Blame) -> Decoded<Fetched<S>> {
        let blame = if query.is_doubtful { blame.max(Blame::UnknownId) } else { blame };
        let key = Key { query, parsed_as: TypeId::of::<S>() };

        let mut cache = lock(&self.0.cache);
        match cache.entries.get_mut(&key) {
            Some(Entry::Parsed(Fetched { parsed, caveats })) => {
                let parsed = Arc::clone(parsed).downcast().expect("the key names the type of its entry");
                return Ok(Fetched { parsed, caveats: caveats.clone() });
            }
            Some(Entry::Foreign(why)) => return Err(why.as_str().into()),
            Some(Entry::Failed { state, why, expires }) if blame.covers(*state) => {
                let now = Instant::now();
                *expires = (now + DENIAL_LIFETIME).min(*expires);
                if now < *expires {
                    return Err(why.as_str().into());
                }
            }
            _ => {}
        }

        let lookup = match cache.lookups.get(&key).and_then(Weak::upgrade) {
            Some(running) => running,
            None => {
                let started = self.start_lookup::<S>(key.clone());
                cache.lookups.insert(key, Arc::downgrade(&started));
                started
            }
        };

        // The lookup checks for receivers under the cache's lock, so it cannot miss this one.
        let progress = lookup.progress.subscribe();
        let ended = lookup.ended.clone();

        let why = Latest(progress.clone());
        Err(Box::new(NotReady::until(why, async move {
            let _ = ended.await;
            match &*progress.borrow() {
                Progress { state, .. } if blame.covers(*state) => Ok(()),
                Progress { state: State::Unknown | State::Refused, why } => Err(why.clone()),
                _ => Ok(()),
            }
        })))
    }

    fn start_lookup<S: ParsedSchema>(&self, key: Key) -> Arc<Lookup> {
        let why = self.0.cannot_fetch(key.query.id, "no response yet");
        let progress = watch::Sender::new(Progress { state: State::Trying, why });
        let (is_running, ended) = oneshot::channel();
        let lookup = Arc::new(Lookup { progress, ended: ended.shared() });

        let task = Arc::clone(&self.0).look_up::<S>(key, Arc::clone(&lookup));
        self.spawn(task.map(|()| drop(is_running)));
        lookup
    }
}

/// Starts the thread of the lookups, and returns its runtime. The thread runs until `stopped` completes.
fn start_thread(stopped: oneshot::Receiver<()>) -> io::Result<Handle> {
    let (report_start, started) = std::sync::mpsc::channel();

    // An async caller must not drop a runtime, so the thread creates its own.
    let run = move || match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _ = report_start.send(Ok(runtime.handle().clone()));
            let _ = runtime.block_on(stopped);
        }
        Err(error) => {
            let _ = report_start.send(Err(error));
        }
    };
    std::thread::Builder::new().name("troupe-schemas".to_owned()).spawn(run)?;

    started.recv().map_err(io::Error::other)?
}

impl Shared {
    /// Asks for a schema until the registry gives a verdict, or until nobody waits.
    async fn look_up<S: ParsedSchema>(self: Arc<Self>, key: Key, lookup: Arc<Lookup>) {
        let query = &key.query;
        let mut denials = 0;

        for attempts in 1_u32.. {
            let fetched = AssertUnwindSafe(self.fetch::<S>(query, denials)).catch_unwind().await;
            let fetched = fetched.unwrap_or_else(|_| Err(Problem::Refused("the lookup panicked".to_owned())));
            denials = if matches!(fetched, Err(Problem::NotFound(_))) { denials + 1 } else { 0 };
            let requested_pause =
                if let Err(Problem::Busy(_, pause)) = fetched { pause } else { Duration::ZERO };

            let Attempt { progress: Progress { state, why }, entry } = self.judge(query, fetched, denials);

            let is_new_outage = state == State::Trying && denials == 0 && lookup.progress.borrow().why != why;
            if is_new_outage {
                tracing::warn!(
                    why,
                    "a schema is unavailable; its partitions wait, and the lookup is retried"
                );
            } else if state == State::Cached && attempts > 1 {
                tracing::info!(id = %query.id, failures = attempts - 1, "the schema is available again");
            }

            // Decoders subscribe under the same lock, so none can join a lookup that is about to end.
            {
                let mut cache = lock(&self.cache);
                if let Some(entry) = entry {
                    cache.insert(&key, entry, self.capacity);
                }
                lookup.progress.send_replace(Progress { state, why });
                if state != State::Trying || lookup.progress.is_closed() {
                    cache.lookups.remove(&key);
                    return;
                }
            }

            sleep(backoff(FIRST_BACKOFF, attempts, MAX_BACKOFF).max(requested_pause)).await;
        }
    }

    /// Decides whether a result ends the lookup. `denials` counts the denials in a row, including this one.
    fn judge(&self, query: &Query, fetched: Result<Entry, Problem>, denials: u32) -> Attempt {
        let id = query.id;
        match fetched {
            Ok(entry) => {
                let why = format!("{id} has arrived");
                Attempt { progress: Progress { state: State::Cached, why }, entry: Some(entry) }
            }
            Err(Problem::NotFound(_)) if denials >= DENIALS || query.is_doubtful => {
                let why = format!(
                    "{id} is unknown to the registry at {}; check that schema.registry.url names the \
                     producer's registry",
                    self.client
                );
                Attempt::failed(State::Unknown, why)
            }
            Err(Problem::Refused(why)) => {
                Attempt::failed(State::Refused, format!("cannot use {id} from {}: {why}", self.client))
            }
            Err(problem) => {
                let why = self.cannot_fetch(id, problem);
                Attempt { progress: Progress { state: State::Trying, why }, entry: None }
            }
        }
    }

    async fn fetch<S: ParsedSchema>(&self, query: &Query, denials: u32) -> Result<Entry, Problem> {
        let _permit = self.permits.acquire().await;
        let schema = query.ask(&self.client, denials).await?;

        if let Err(other_format) = Format::of(&schema, S::FORMAT) {
            let why = format!("{} in the registry at {} is {other_format}", query.id, self.client);
            return Ok(Entry::Foreign(why));
        }

        let sources = sources::needed_by::<S>(&self.client, &schema).await?;
        let caveats = Caveats { encryption: EncryptionRule::of(&schema), conflict: sources.conflict.clone() };

        let parsed: S = sources::parse(sources)?;
        Ok(Entry::Parsed(Fetched { parsed: Arc::new(parsed), caveats }))
    }

    fn cannot_fetch(&self, id: SchemaId, why: impl fmt::Display) -> String {
        format!("cannot fetch {id} from {}: {why}", self.client)
    }
}

impl Cache {
    fn insert(&mut self, key: &Key, entry: Entry, capacity: usize) {
        if self.entries.insert(key.clone(), entry).is_none() {
            self.order.push_back(key.clone());
        }

        if self.order.len() > capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.entries.remove(&oldest);
        }
    }
}

/// Shows the latest problem of a lookup.
struct Latest(watch::Receiver<Progress>);

impl fmt::Display for Latest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.borrow().why)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registry({})", self.0.client)
    }
}
