//! A group with slow handlers and a backlog, whose calls are recorded.

use kafka_troupe_proto::group::bridge::{MARKER_DATA, Marker, TAG, acknowledged};
use troupe_audit::Audit;

use super::*;

pub const MARKER: &str = "/consumers/g/ids/moved-to-kafka";
pub const PARTITIONS: i32 = 6;
pub const SESSION: Duration = secs(9);
pub const HANDLER: Duration = millis(100);

#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub member: &'static str,
    pub partition: i32,
    pub offset: i64,
    pub at: Instant,
}

pub struct Moving {
    pub cluster: TestCluster,
    pub calls: Recorder<Call>,
}

/// Runs a test, and then checks that no record was skipped.
pub fn moving(test: impl AsyncFnOnce(&Moving)) {
    kafka_troupe::testkit::run(async {
        let cluster = TestCluster::without_zookeeper(2).topic("orders", PARTITIONS as usize);
        for partition in 0..PARTITIONS {
            cluster.brokers().append(&orders(partition), &["x"; 3000]);
        }
        cluster.brokers().set_pace(Arc::new(|| millis(10)));
        cluster.zookeeper().set_pace(Arc::new(|| millis(2)));
        let it = Moving { cluster, calls: Recorder::default() };
        test(&it).await;
        let mut audit = Audit::default();
        it.calls
            .all()
            .iter()
            .try_for_each(|call| audit.handled_in_order(&call.partition, call.offset))
            .unwrap();
    });
}

impl Moving {
    pub fn member(&self, id: &'static str, coordination: &str, more: &[Property]) -> Builder {
        let mut properties =
            vec![("troupe.coordination", coordination), ("session.timeout.ms", "9000"), LONG_POLL];
        properties.push(("auto.commit.interval.ms", "1000"));
        if coordination != "kafka" {
            properties.push(("zookeeper.connect", "zookeeper:2181"));
        }
        let calls = self.calls.clone();
        let slow = topic().streams(2).handle_async(async move |it| {
            calls.push(Call {
                member: id,
                partition: it.partition(),
                offset: it.offset(),
                at: Instant::now(),
            });
            sleep(HANDLER).await;
            anyhow::Ok(())
        });
        builder(&self.cluster, id, &[&properties, more].concat()).subscription(slow)
    }

    pub async fn start(&self, id: &'static str, coordination: &str) -> ConsumerHandle {
        self.member(id, coordination, &[]).start().await.unwrap()
    }

    /// Starts the bridges `a` and `b`, and waits until the group is ready to move.
    pub async fn pair(&self) -> [ConsumerHandle; 2] {
        let pair = [self.start("a", "bridge").await, self.start("b", "bridge").await];
        self.read_by(&["a", "b"]).await;
        self.until_tagged().await;
        pair
    }

    /// Returns the bridges `a` and `b` and the outsider `x` of a moved group.
    pub async fn mixed(&self) -> [ConsumerHandle; 3] {
        let [a, b] = self.pair().await;
        self.to_kafka(&["a", "b"]).await;
        let x = self.start("x", "kafka").await;
        self.read_by(&["a", "b", "x"]).await;
        [a, b, x]
    }

    pub async fn until_tagged(&self) {
        let is_tagged = |it| self.cluster.brokers().stored_metadata("g", &orders(it)).as_deref() == Some(TAG);
        until_promptly("all offsets are tagged", || (0..PARTITIONS).all(is_tagged)).await;
    }

    pub fn mark(&self) {
        self.cluster.zookeeper().put(MARKER, MARKER_DATA.as_bytes());
    }

    pub fn acknowledged(&self, id: &str) -> Option<Marker> {
        acknowledged(&self.cluster.zookeeper().node(&format!("/consumers/g/bridges/g_{id}"))?.data)
    }

    pub async fn to_kafka(&self, bridges: &[&str]) {
        self.mark();
        let marker = self.cluster.zookeeper().node(MARKER).map(|node| Marker(node.stat.czxid));
        until_promptly("the bridges acknowledge", || {
            bridges.iter().all(|id| self.acknowledged(id) == marker)
        })
        .await;
    }

    pub async fn to_zookeeper(&self) {
        self.until_tagged().await;
        self.cluster.zookeeper().remove(MARKER);
        until_promptly("the broker group is empty", || self.cluster.brokers().group("g").members.is_empty())
            .await;
    }

    /// Waits for a period in which every partition flows, with one reader each, and exactly `members` read.
    pub async fn read_by(&self, members: &[&str]) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.calls.unread();
            sleep(secs(2)).await;
            let pairs: BTreeSet<_> = self.calls.unread().iter().map(|it| (it.partition, it.member)).collect();
            let readers: BTreeSet<_> = pairs.iter().map(|it| it.1).collect();
            if pairs.iter().map(|it| it.0).eq(0..PARTITIONS) && readers.iter().eq(members) {
                return;
            }
            assert!(Instant::now() < deadline, "expected {members:?}, but the readers are {pairs:?}");
        }
    }

    /// Asserts a condition for each two consecutive calls of a partition.
    #[track_caller]
    pub fn assert_each(&self, what: &str, holds: impl Fn(Call, Call) -> bool) {
        let mut last = [None; PARTITIONS as usize];
        for call in self.calls.all() {
            let before = last[call.partition as usize].replace(call);
            assert!(before.is_none_or(|before| holds(before, call)), "{what}: {before:?}, then {call:?}");
        }
    }

    #[track_caller]
    pub fn assert_one_reader(&self) {
        self.assert_each("two readers", |one, next| one.member == next.member || next.at >= one.at + HANDLER);
    }

    #[track_caller]
    pub fn assert_no_repeats(&self) {
        self.assert_one_reader();
        self.assert_each("repeated", |one, next| next.offset == one.offset + 1);
    }

    /// Closes a member's requests to the group coordinator. Its fetches still succeed.
    pub fn cut_from_coordinator(&self, id: &str) {
        let process = format!("g_{id}");
        let apis = [ApiKey::JoinGroup, ApiKey::Heartbeat, ApiKey::OffsetCommit, ApiKey::FindCoordinator];
        self.cluster.brokers().set_script(move |request| {
            let is_cut = *request.process == process && apis.iter().any(|api| api.code() == request.api);
            if is_cut { Fate::Close } else { Fate::Respond }
        });
    }

    pub fn heal(&self) {
        self.cluster.brokers().set_script(|_| Fate::Respond);
    }
}

/// Waits until the member reports a failure that mentions `part`.
pub async fn fails_with(member: &ConsumerHandle, part: &str) {
    until_async(part, async || status(member).await.failing.contains(part)).await;
}

pub async fn stops_failing(member: &ConsumerHandle) {
    until_async("the member reports no failure", async || status(member).await.failing.is_empty()).await;
}
