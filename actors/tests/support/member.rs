//! A member's session and committer, which a test drives in place of the rebalance coordinator.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use kafka_troupe_actors::chaos::Crash;
use kafka_troupe_actors::lease::{BootInstant, Lease};
use kafka_troupe_actors::offset_committer::{
    ChannelSettings, CommitNow, CommitOutcome, CommitReset, CommitSeek, CommitterSetup, FlushGeneration,
    Inherited, OffsetCommitter, ReadPosition, Stored, ToCommit,
};
use kafka_troupe_actors::registry::{Claim, Position, TopicRegistry};
use kafka_troupe_actors::supervise::{ChildExited, ExitGuard, Slot};
use kafka_troupe_actors::zk_session::{self, ClientHolder};
use kafka_troupe_proto::group::{Generation, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use kafka_troupe_proto::zk::paths::GroupPaths;

use super::*;

pub fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// Panics when a child exits, unless the flag is set.
#[derive(Clone, Default)]
struct Parent(Arc<AtomicBool>);

impl Actor for Parent {
    type Context = Context<Self>;
}

impl Handler<ChildExited> for Parent {
    type Result = ();

    fn handle(&mut self, exited: ChildExited, _: &mut Context<Self>) {
        assert!(self.0.load(Relaxed), "{exited:?}");
    }
}

pub fn acknowledge(claimed: &OwnedPartition, offset: i64) {
    claimed.positions.advance_delivered(offset);
    claimed.positions.ack(offset);
}

pub fn guard() -> ExitGuard {
    ExitGuard::new("child", 1, Parent::default().start().recipient())
}

/// One of our members: consumer id `g_<name>`, thread 0.
#[derive(Clone)]
pub struct Member {
    pub zk: ScriptedZooKeeper,
    pub other: Other,
    pub session: Addr<ZkSession>,
    pub committer: Addr<OffsetCommitter>,
    lease: Arc<Lease>,
    registered: Registered,
    registry: Arc<TopicRegistry>,
    thread: ConsumerThreadId,
    /// Starts or restarts the committer.
    make: Rc<dyn Fn() -> Addr<OffsetCommitter>>,
    /// Whether the committer is expected to crash.
    crashes: Arc<AtomicBool>,
}

/// Options for a claim. The default claims partition 0.
#[derive(Default)]
pub struct Claiming {
    pub number: i32,
    /// Where to check whether the topic is newer than the stored offset.
    pub topics: Option<TopicNodes>,
    /// Replaces the member's lease.
    pub lease: Option<Arc<Lease>>,
    /// Whether the partition was added while the group ran.
    pub appeared: bool,
    /// Whether the stored offset belongs to a deleted topic of the same name.
    pub earlier_topic: bool,
    /// The credit of a stream that has other partitions too.
    pub credit: Option<Arc<Credit>>,
}

impl Member {
    /// Registers in a new session. With `kafka`, offsets are stored in Kafka.
    pub async fn join(other: &Other, name: &str, automatic: bool, kafka: Option<ChannelSettings>) -> Self {
        let (zk, lease) = (ScriptedZooKeeper::over(&other.ensemble), Arc::new(Lease::new()));
        let mut config = config("memory");
        // the session ends only when a test expires it
        config.session_timeout = Duration::from_secs(600);
        let holder = ClientHolder::new(lease.clone());
        let session = ZkSession::start(&Arbiter::current(), config, Arc::new(zk.clone()), holder, None);
        asked(session.send(WaitConnected)).await.unwrap();
        let registered = asked(session.send(register(&format!("/consumers/g/ids/g_{name}")))).await.unwrap();
        let (slot, registry) = (Slot::default(), Arc::new(TopicRegistry::default()));
        slot.set(session.clone());
        let shared = registry.clone();
        let crashes = Arc::<AtomicBool>::default();
        let parent = Parent(crashes.clone());
        let inherited = Arc::<Inherited>::default();
        let make = move || {
            let parts = CommitterSetup {
                paths: GroupPaths::new("g"),
                registry: shared.clone(),
                session: slot.clone(),
                kafka: kafka.clone(),
                member: None,
                transactions: None,
                lost: Arc::new(|_| {}),
                interval: automatic.then_some(Duration::from_secs(3600)),
                automatic,
                inherited: inherited.clone(),
                guard: ExitGuard::new("committer", 1, parent.clone().start().recipient()),
            };
            OffsetCommitter::new(parts).start()
        };
        let thread = ConsumerThreadId::new(&format!("g_{name}"), 0);
        let (other, committer, make) = (other.clone(), make(), Rc::new(make));
        Self { zk, other, session, committer, lease, registered, registry, thread, make, crashes }
    }

    pub fn id(&self) -> i64 {
        self.registered.id
    }

    /// Lets another client act just before our ZooKeeper operation number `step`.
    pub fn before(&self, step: usize, act: impl FnOnce(Other) + Send + 'static) {
        let other = self.other.clone();
        self.zk.before(step, move || act(other));
    }

    /// Applies `fault` to our session just before our ZooKeeper operation number `step`.
    pub fn fail_at(&self, step: usize, fault: fn(&MemoryZooKeeper, i64)) {
        let id = self.id();
        self.before(step, move |other| fault(&other.ensemble, id));
    }

    pub fn reconnect(&self) {
        self.other.ensemble.reconnect(self.id());
    }

    pub async fn wait_for_next_session(&self) {
        let next = SessionEpoch(self.registered.session.0 + 1);
        until_async("a new session", async || self.lease.is_live_in(next)).await;
    }

    /// Claims partition 0 at its offset in ZooKeeper, and restarts the script's numbering.
    pub async fn claim(&self) -> Arc<OwnedPartition> {
        self.claim_scripted(Claiming::default()).await
    }

    pub async fn claim_scripted(&self, claiming: Claiming) -> Arc<OwnedPartition> {
        let claimed = self.claim_by(claiming).await;
        assert_eq!(self.zk.steps(), ["create owner", "read offset"], "a claim writes no offset");
        self.zk.begin();
        claimed
    }

    pub async fn claim_number(&self, number: i32) -> Arc<OwnedPartition> {
        self.claim_by(Claiming { number, ..Claiming::default() }).await
    }

    pub async fn claim_by(&self, claiming: Claiming) -> Arc<OwnedPartition> {
        let Claiming { number, topics, lease, appeared, earlier_topic, credit } = claiming;
        let session = self.registered.session;
        let path = self.other.path("owners", number);
        let create = CreateEphemeral { session, path, data: self.thread.as_str().into() };
        let created = asked(self.session.send(create)).await.unwrap();
        assert_eq!(created, zk_session::Claim::Created { owner: self.id() });
        let mut position = self.read_number(number, topics).await.unwrap();
        position.earlier_topic |= earlier_topic;
        let claim = Claim {
            topic_partition: TopicPartition::new(self.other.topic, number),
            generation: Generation(1),
            session: SessionNumber(self.id()),
            epoch: session,
            thread: self.thread.clone(),
            appeared,
            position,
        };
        let lease = lease.unwrap_or_else(|| self.lease.clone());
        let credit = credit.unwrap_or_else(|| Arc::new(Credit::new(2, 1 << 20)));
        let claimed = Arc::new(OwnedPartition::new(claim, credit, Arc::default(), lease));
        self.registry.insert(claimed.clone());
        claimed
    }

    /// A lease of our session that ends after `time`.
    pub fn lease_of(&self, time: Duration) -> Arc<Lease> {
        let lease = Arc::new(Lease::new());
        assert!(lease.extend_to(self.registered.session, BootInstant::now() + time));
        lease
    }

    pub async fn read_number(
        &self,
        number: i32,
        topics: Option<TopicNodes>,
    ) -> Result<Position, CommitError> {
        let read = ReadPosition { partition: TopicPartition::new(self.other.topic, number), topics };
        asked(self.committer.send(read)).await.map(|stored| stored.position)
    }

    /// Crashes the committer and starts another, without sending it the broker list.
    pub async fn restart_committer(&mut self) {
        self.crashes.store(true, Relaxed);
        self.committer.do_send(Crash);
        until_async("the committer stops", async || !self.committer.connected()).await;
        self.committer = (self.make)();
    }

    /// Reads the position and the transaction that created the topic.
    pub async fn read_stored(&self, topics: TopicNodes) -> Stored {
        let read = ReadPosition { partition: partition(), topics: Some(topics) };
        asked(self.committer.send(read)).await.unwrap()
    }

    /// Acknowledges up to an offset, and commits.
    pub async fn commit(&self, claimed: &OwnedPartition, acked: i64) -> Result<usize, CommitError> {
        acknowledge(claimed, acked);
        self.commit_again().await
    }

    pub async fn commit_again(&self) -> Result<usize, CommitError> {
        self.commit_what(ToCommit::Acknowledged).await.all()
    }

    pub async fn commit_offset(&self, offset: i64) -> CommitOutcome {
        self.commit_what(ToCommit::Offsets(BTreeMap::from([(partition(), offset)]))).await
    }

    pub async fn commit_what(&self, what: ToCommit) -> CommitOutcome {
        asked(self.committer.send(CommitNow { what, why: "test" })).await
    }

    pub async fn reset(&self, claimed: &Arc<OwnedPartition>, offset: i64) -> Result<i64, CommitError> {
        self.reset_from(claimed, claimed.positions.fetched(), offset).await
    }

    pub fn reset_from(
        &self,
        claimed: &Arc<OwnedPartition>,
        instead_of: i64,
        offset: i64,
    ) -> impl Future<Output = Result<i64, CommitError>> + use<> {
        let (partition, topic) = (claimed.clone(), claimed.commits.incarnation.number());
        asked(self.committer.send(CommitReset { partition, instead_of, topic, offset }))
    }

    /// Returns the renewed claim, or `None` if `claimed` was already superseded.
    pub async fn seek(
        &self,
        claimed: &Arc<OwnedPartition>,
        offset: i64,
    ) -> Result<Option<Arc<OwnedPartition>>, CommitError> {
        claimed.gate.close();
        asked(self.committer.send(CommitSeek { claim: claimed.clone(), offset })).await
    }

    /// Renews a claim at its current position.
    pub fn renew(&self, claimed: &Arc<OwnedPartition>) -> Arc<OwnedPartition> {
        let renewed = Arc::new(claimed.renewed());
        assert!(self.registry.renew(claimed, renewed.clone()));
        renewed
    }

    pub fn retire(&self, claimed: &Arc<OwnedPartition>) {
        claimed.gate.close();
        self.registry.retire(&claimed.topic_partition);
    }

    /// Returns the claims that need a final commit.
    pub fn settle(&self, claimed: &Arc<OwnedPartition>) -> Vec<Arc<OwnedPartition>> {
        self.registry.settle(vec![claimed.clone()])
    }

    /// Returns an action that marks the partition as lost.
    pub fn losing(&self, claimed: &Arc<OwnedPartition>) -> impl FnOnce() + Send + use<> {
        let (registry, claimed) = (self.registry.clone(), claimed.clone());
        move || {
            claimed.gate.close();
            registry.retire(&claimed.topic_partition);
            registry.forget(&claimed.topic_partition);
        }
    }

    /// Returns an action that revokes partition 0.
    pub fn retiring(&self) -> impl FnOnce() + Send + use<> {
        let registry = self.registry.clone();
        move || drop(registry.retire(&partition()))
    }

    /// Returns an action that replaces the claim, as the restart of its stream does.
    pub fn renewing(&self, claimed: &Arc<OwnedPartition>) -> impl FnOnce() + Send + use<> {
        let (registry, claimed) = (self.registry.clone(), claimed.clone());
        move || assert!(registry.renew(&claimed, Arc::new(claimed.renewed())))
    }

    /// Returns an action that marks the topic of partition 0 as recreated.
    pub fn recreating(&self) -> impl FnOnce() + Send + use<> {
        let registry = self.registry.clone();
        move || registry.topic_remade(&partition())
    }

    /// Revokes a claim and makes its final commit, which may be retried for `time`.
    pub async fn revoke(&self, claimed: &Arc<OwnedPartition>, time: Duration) {
        self.retire(claimed);
        self.flush_until(vec![claimed.clone()], Instant::now() + time).await;
    }

    pub async fn flush(&self, retired: Vec<Arc<OwnedPartition>>) {
        self.flush_until(retired, Instant::now()).await;
    }

    pub async fn flush_until(&self, partitions: Vec<Arc<OwnedPartition>>, until: Instant) {
        asked(self.committer.send(FlushGeneration { partitions, until })).await;
    }
}

async fn asked<T>(answer: impl Future<Output = Result<T, MailboxError>>) -> T {
    timeout(PATIENCE, answer).await.expect("an answer in time").expect("the actor runs")
}
