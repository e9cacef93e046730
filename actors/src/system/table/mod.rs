//! A compacted topic as a map in memory: a member without a group, whose handler fills a `DashMap`.
//!
//! | Module | Job |
//! |---|---|
//! | `rows` | which record of a key a map keeps, and its bytes |
//! | `coverage` | whether a map has seen every record |
//! | `retention` | how long a map may be behind |
//! | `loading` | applies records, and replaces a map that may have missed some |
//! | `following` | the handler, which finds out when the map has caught up |
//! | `served` | what lookups and the status see |

mod builder;
mod coverage;
mod error;
mod following;
mod loading;
mod retention;
mod rows;
mod served;

use std::borrow::Borrow;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ConsumerConfig;
use tokio::sync::{Notify, watch};

use crate::data::lease::BootInstant;
use crate::data::record::decoder::Decoder;
use crate::system::consumer_system::{ConsumerHandle, Shutdown, TableStatus};
pub use builder::TableBuilder;
pub use error::{TableError, TableProblem};
use rows::Map;
use served::Served;

/// The latest value of each key of a compacted topic, in memory. The table follows its topic, and answers
/// lookups from any thread. Clones share the table, which stops when the last of them is dropped.
///
/// ```no_run
/// use kafka_troupe::Table;
/// use kafka_troupe::decoder::Utf8;
/// # async fn run(config: kafka_troupe::ConsumerConfig) -> anyhow::Result<()> {
/// let prices = Table::follow(config, "prices", (Utf8, Utf8)).await?;
/// println!("{:?}", prices.get("apple")?);
/// # Ok(())
/// # }
/// ```
///
/// A tombstone deletes its key. After a recreation, a truncation, or an outage that may have outlasted
/// tombstones, the table loads a new map, and answers from the old one until the new one has caught up. An
/// outage counts if the table was behind for longer than `delete.retention.ms`, and the log has gaps. The
/// table also loads again if retention deletes records that it has not read. Detecting a quick recreation
/// needs Kafka 2.8, and a truncation Kafka 2.4, unless the new log is shorter than the old one.
///
/// - A record without a key is ignored, with one warning.
/// - The records of a transaction are applied one by one, so a lookup can see a part of them.
/// - If a key is in two partitions, as after partitions were added, the record with the later timestamp wins.
/// - A key whose record is deleted by retention stays until the next load.
pub struct Table<K, V>(Arc<Running<K, V>>);

/// What all clones of a table share. It is dropped with the last of them, which shuts the member down.
struct Running<K, V> {
    member: ConsumerHandle,
    served: watch::Receiver<Served<K, V>>,
    /// Makes the follower begin its next check at once.
    check_now: Arc<Notify>,
}

impl<K, V> Drop for Running<K, V> {
    fn drop(&mut self) {
        self.member.address().do_send(Shutdown { within: None, why: "the table was dropped" });
    }
}

impl<K: Eq + Hash + Send + Sync + 'static, V: Send + Sync + 'static> Table<K, V> {
    /// Loads a topic with the defaults of [`builder`](Self::builder), and returns once the table has caught
    /// up.
    ///
    /// # Errors
    /// See [`TableBuilder::start`].
    pub async fn follow(
        config: ConsumerConfig,
        topic: &str,
        decoders: (impl Decoder<Output = K>, impl Decoder<Output = V>),
    ) -> Result<Self, TableError> {
        Self::builder(config, topic, decoders).start().await
    }

    /// Returns a builder for a table with these decoders of keys and values. The first one sees the key as
    /// the record's value too, so every decoder works for keys. The second one never sees a tombstone.
    ///
    /// `config` needs `bootstrap.servers`, and may be that of a group's member. Whatever it says, the table
    /// joins no group, starts at the beginning, and omits the records of aborted transactions.
    pub fn builder(
        config: ConsumerConfig,
        topic: &str,
        decoders: (impl Decoder<Output = K>, impl Decoder<Output = V>),
    ) -> TableBuilder<K, V> {
        TableBuilder::new(config, topic, decoders)
    }

    /// Returns a clone of a key's value, or `None` if the topic has no such key.
    ///
    /// # Errors
    /// Fails while the answer could be wrong; [`TableProblem`] lists the causes. A handler that passes the
    /// error on is retried until the table answers.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Result<Option<V>, TableError>
    where
        K: Borrow<Q>,
        V: Clone,
    {
        self.read(key, V::clone)
    }

    /// Calls `read` with a key's value, without cloning it. The call delays updates of the table, so keep it
    /// brief.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn read<Q: Eq + Hash + ?Sized, T>(
        &self,
        key: &Q,
        read: impl FnOnce(&V) -> T,
    ) -> Result<Option<T>, TableError>
    where
        K: Borrow<Q>,
    {
        Ok(self.map()?.get(key).map(|row| read(&row.value)))
    }

    /// Calls `each` with every key and its value, in no order. The calls delay updates of the table, and can
    /// see some of those that arrive meanwhile.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn for_each(&self, mut each: impl FnMut(&K, &V)) -> Result<(), TableError> {
        let map = self.map()?;
        for row in map.iter() {
            each(row.key(), &row.value);
        }
        Ok(())
    }

    fn map(&self) -> Result<Arc<Map<K, V>>, TableError> {
        let served = self.served();
        if !self.0.member.address().connected() {
            let why = "its member has ended; start the table again";
            return Err(served.settings.error(TableProblem::Ended, why));
        }

        served.map().cloned()
    }

    fn served(&self) -> watch::Ref<'_, Served<K, V>> {
        self.0.served.borrow()
    }

    /// The time since the table last had every record of its topic; `None` until it has loaded. This is an
    /// upper bound: records are applied as they arrive, but the table checks the topic's end only once a
    /// second.
    pub fn staleness(&self) -> Option<Duration> {
        self.served().staleness()
    }

    /// The table's size and staleness, and what it waits for.
    pub fn status(&self) -> TableStatus {
        self.served().status()
    }

    /// Waits until the table has every record that its topic holds now, for example to read a write that was
    /// just acknowledged. The wait outlasts outages and open transactions.
    ///
    /// # Errors
    /// [`TableProblem::Blocked`], [`TableProblem::Full`] or [`TableProblem::Ended`].
    pub async fn caught_up(&self) -> Result<(), TableError> {
        let now = BootInstant::now();
        self.0.check_now.notify_one();

        self.until(|served| served.loaded.as_ref().is_some_and(|loaded| loaded.complete_as_of > now)).await
    }

    /// Waits until `condition` holds. Fails if the table has a failure by then, or its member has ended.
    async fn until(&self, condition: impl Fn(&Served<K, V>) -> bool) -> Result<(), TableError> {
        let mut updates = self.0.served.clone();
        let decided = async {
            let served = updates.wait_for(|served| served.failure.is_some() || condition(served)).await;
            served.map(|served| served.failure.clone())
        };

        tokio::select! {
            biased;
            why = self.0.member.why_ended() => Err(self.served().settings.error(TableProblem::Ended, why)),
            Ok(failure) = decided => match failure {
                Some(error) => Err(error),
                None => Ok(()),
            },
        }
    }

    /// The member that reads the topic. Add it to the application's probes, metrics and dashboard: it is
    /// ready only while lookups succeed.
    pub fn member(&self) -> &ConsumerHandle {
        &self.0.member
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("topic", &self.0.served.borrow().settings.topic).finish_non_exhaustive()
    }
}
