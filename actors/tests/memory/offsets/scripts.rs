//! Scripts for [`MemoryBrokers`] that record requests and inject faults.

use kafka_troupe_actors::testkit::ScriptedRequest;
use kafka_troupe_proto::kafka::list_offsets::LATEST;

use super::*;

/// Two brokers with topic `t`. Their offset requests are numbered from 1 since the last `begin`.
#[derive(Clone)]
pub struct ScriptedBrokers {
    pub cluster: MemoryBrokers,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    seen: Vec<String>,
    fates: BTreeMap<usize, Fate>,
    acts: BTreeMap<usize, Box<dyn FnOnce() + Send>>,
    refused: BTreeMap<&'static str, Fate>,
    silent: Option<i32>,
    ignored_commits: Vec<(i32, i64)>,
}

impl Script {
    fn decide(&mut self, request: &ScriptedRequest) -> Fate {
        let mut offsets = Vec::new();
        let (kind, partitions): (_, Vec<_>) = if self.silent == Some(request.broker) {
            return Fate::Ignore;
        } else if let Some(commit) = decode::<wire::OffsetCommitRequest>(request) {
            let sender = (commit.generation_id_or_member_epoch, &*commit.member_id);
            assert_eq!((sender, commit.retention_time_ms), ((-1, ""), -1));
            for it in commit.topics.iter().flat_map(|it| &it.partitions) {
                assert_eq!(it.committed_metadata.as_deref(), Some(""));
                offsets.push((it.partition_index, it.committed_offset));
            }
            ("commit", offsets.iter().map(|(partition, offset)| format!(" {partition}={offset}")).collect())
        } else if let Some(fetch) = decode::<wire::OffsetFetchRequest>(request) {
            let partitions = fetch.topics.into_iter().flatten().flat_map(|it| it.partition_indexes);
            ("fetch", partitions.map(|it| format!(" {it}")).collect())
        } else if decode::<wire::FindCoordinatorRequest>(request).is_some() {
            ("find", Vec::new())
        } else {
            return Fate::Respond;
        };
        self.seen.push(format!("{kind}{}", partitions.concat()));
        self.acts.remove(&self.seen.len()).into_iter().for_each(|act| act());
        let fate = self.fates.get(&self.seen.len()).filter(|_| kind != "find").or(self.refused.get(kind));
        if fate == Some(&Fate::Ignore) {
            self.ignored_commits.extend(offsets);
        }
        fate.copied().unwrap_or(Fate::Respond)
    }
}

impl ScriptedBrokers {
    pub fn new() -> Self {
        let brokers = Self { cluster: brokers_with(2, "t", 1000), script: Arc::default() };
        let script = brokers.script.clone();
        brokers.cluster.set_script(move |request| script.lock().unwrap().decide(request));
        brokers
    }

    pub fn addresses(&self) -> Vec<BrokerAddress> {
        self.cluster.addresses()
    }

    /// Moves the group coordinator.
    pub fn move_to(&self, broker: i32) {
        self.cluster.set_coordinator(Some(broker), Duration::ZERO);
    }

    pub fn silence(&self, broker: i32) {
        self.script.lock().unwrap().silent = Some(broker);
    }

    pub fn stored(&self, partition: i32) -> Option<i64> {
        self.cluster.stored_offset("g", &key("t", partition))
    }

    pub fn store(&self, partition: i32, offset: i64) {
        self.cluster.store_offset("g", &key("t", partition), offset);
    }

    /// Restarts the numbering and clears all faults.
    pub fn begin(&self) {
        let mut script = self.script.lock().unwrap();
        *script = Script { ignored_commits: script.ignored_commits.clone(), ..Script::default() };
    }

    /// The requests so far, such as `find`, `fetch 0` or `commit 0=20`.
    pub fn seen(&self) -> Vec<String> {
        self.script.lock().unwrap().seen.clone()
    }

    /// Sets the fate of request number `step`, unless that is a `find`.
    pub fn fate(&self, step: usize, fate: Fate) {
        self.script.lock().unwrap().fates.insert(step, fate);
    }

    /// Runs `act` before request number `step` is handled.
    pub fn before(&self, step: usize, act: impl FnOnce() + Send + 'static) {
        self.script.lock().unwrap().acts.insert(step, Box::new(act));
    }

    /// Fails every `find`, `fetch` or `commit` that has no fate of its own.
    pub fn refuse(&self, kind: &'static str, code: i16) {
        self.script.lock().unwrap().refused.insert(kind, Fate::Refuse(code));
    }

    /// Applies the ignored commits, as if the network had delayed them.
    pub fn apply_late(&self) {
        self.script.lock().unwrap().ignored_commits.drain(..).for_each(|it| self.store(it.0, it.1));
    }
}

/// A partition with the offsets `3..100`. Fetches get no response, so that no record moves the position.
#[derive(Clone)]
pub struct Log {
    pub brokers: MemoryBrokers,
    pub settings: FetchSettings,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Default)]
struct Seen {
    first_fetch: Option<(i64, Option<i64>)>,
    end_lookups: usize,
}

impl Log {
    pub fn new(other: &Other) -> Self {
        let brokers = brokers_with(1, "t", 1);
        let log = Self { settings: brokers.settings(OffsetReset::Largest), brokers, seen: Arc::default() };
        log.grow_to(3);
        log.brokers.delete_before(&partition(), 3);
        log.grow_to(100);
        let (seen, other) = (log.seen.clone(), other.clone());
        log.brokers.set_script(move |request| {
            let mut seen = seen.lock().unwrap();
            if let Some(list) = decode::<wire::ListOffsetsRequest>(request) {
                seen.end_lookups += usize::from(list.topics[0].partitions[0].timestamp == LATEST);
            }
            let Some(fetch) = decode::<wire::FetchRequest>(request) else { return Fate::Respond };
            seen.first_fetch.get_or_insert((fetch.topics[0].partitions[0].fetch_offset, other.offset()));
            Fate::Ignore
        });
        log
    }

    pub fn grow_to(&self, end: i64) {
        let missing = end - self.brokers.range(&partition()).unwrap().1;
        self.brokers.append(&partition(), &vec![""; missing as usize]);
    }

    /// Waits for the first fetch. Returns its offset, and the offset that ZooKeeper had at that moment.
    pub async fn first_fetch(&self) -> (i64, Option<i64>) {
        until_async("a fetch", async || self.seen.lock().unwrap().first_fetch).await
    }

    pub fn has_been_fetched(&self) -> bool {
        self.seen.lock().unwrap().first_fetch.is_some()
    }

    pub fn forget_fetches(&self) {
        self.seen.lock().unwrap().first_fetch = None;
    }

    pub fn end_lookups(&self) -> usize {
        self.seen.lock().unwrap().end_lookups
    }
}
