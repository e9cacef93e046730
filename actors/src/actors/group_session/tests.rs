//! The actor alone, against in-memory brokers. Broker 0 is the group coordinator, and the topic has four partitions.

use std::sync::Mutex;

use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{Instant, sleep};

use super::*;
use crate::actors::broker_fetcher::test_claims::Sink;
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::clients::broker_connection::{ConnectOptions, Transport};
use crate::clients::brokers::Cluster;
use crate::testkit::{Fate, Generation, MemoryBrokers, clock};

const CLASSIC: &str = "group.protocol=classic";
const CONSUMER: &str = "group.protocol=consumer";
const MOMENT: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// A member that revokes at once.
#[derive(Default)]
struct Member {
    session: Slot<GroupSession>,
    lease: Arc<Lease>,
    membership: Arc<Membership>,
    events: Arc<Mutex<Vec<MembershipEvent>>>,
}

impl Member {
    fn start(self, brokers: &MemoryBrokers, name: &str, properties: &str) -> Self {
        let text = format!(
            "bootstrap.servers=broker-0:9092,broker-1:9092\ngroup.id=g\nclient.id={name}\n{properties}"
        );
        let config = ConsumerConfig::builder().properties(&text).build().unwrap();
        let mut connect = ConnectOptions::from(&config);
        connect.transport = Transport::Memory { brokers: brokers.clone(), client: name.to_owned() };
        let (session, events) = (self.session.clone(), Arc::clone(&self.events));
        let cluster = Cluster::with_seeds(BrokerAddress::seeds(config.bootstrap_servers.addresses()));
        let parts = GroupSessionParts {
            config: Arc::new(config),
            client: ClusterClient::new(&cluster, connect),
            lease: Arc::clone(&self.lease),
            membership: Arc::clone(&self.membership),
            needs_commits: false,
            fed_topics: Default::default(),
            events: Arc::new(move |event| {
                if let MembershipEvent::Granted { session: epoch, grant } = &event {
                    session.do_send(Revoked { session: *epoch, grant: grant.number });
                }
                lock(&events).push(event);
            }),
            guard: ExitGuard::new("group-session", 1, Sink.start().recipient()),
        };
        self.session.set(GroupSession::new(parts).start());
        self.join();
        self
    }

    fn join(&self) {
        self.session.do_send(Join { topics: ["t".into()].into() });
    }

    /// Waits for a live grant of `count` partitions, and returns how long that took.
    async fn holds(&self, count: usize) -> Duration {
        let start = Instant::now();
        let size = |event: &MembershipEvent| match event {
            MembershipEvent::Granted { session, grant } if self.lease.is_live_in(*session) => {
                Some(grant.partitions.len())
            }
            _ => None,
        };
        while lock(&self.events).iter().rev().find_map(size) != Some(count) {
            assert!(start.elapsed() < 400 * SECOND, "{:?}", self.events);
            sleep(MOMENT).await;
        }
        start.elapsed()
    }

    async fn status(&self) -> MembershipStatus {
        self.session.send(DescribeMembership).await.unwrap()
    }
}

fn with_brokers(test: impl AsyncFnOnce(&MemoryBrokers)) {
    clock::on_paused_clock(async {
        let brokers = MemoryBrokers::new(2);
        brokers.create_topic("t", 4);
        brokers.set_coordinator(Some(0), Duration::ZERO);
        test(&brokers).await;
    });
}

#[test]
fn a_join_waits_only_for_the_next_heartbeat_of_the_other_member() {
    for (properties, limit) in
        [(CLASSIC, 3100), ("partition.assignment.strategy=range", 3000), (CONSUMER, 6250)]
    {
        with_brokers(async |brokers| {
            let a = Member::default().start(brokers, "a", properties);
            assert_eq!(a.holds(4).await, MOMENT);
            sleep(60 * SECOND).await;
            let b = Member::default().start(brokers, "b", properties);
            assert!(b.holds(2).await + a.holds(2).await <= limit * MOMENT, "{properties}");
            sleep(600 * SECOND).await;
            assert!(brokers.dials() <= 4, "{properties}: {} connections", brokers.dials());
        });
    }
}

#[test]
fn a_restarted_session_replaces_its_predecessor_at_once() {
    for properties in [CLASSIC, CONSUMER] {
        with_brokers(async |brokers| {
            let a = Member::default().start(brokers, "a", properties);
            a.holds(4).await;
            a.session.do_send(Stop);
            sleep(MOMENT).await;
            assert!(!a.lease.is_live() && a.membership.identity().is_none());
            let a = a.start(brokers, "a", properties);
            assert_eq!(a.holds(4).await, MOMENT);
            assert_eq!(a.membership.identity().unwrap().session, SessionEpoch(2));
        });
    }
}

#[test]
fn a_repeated_join_repeats_the_state_and_a_join_after_leaving_starts_a_session() {
    for properties in [CLASSIC, CONSUMER] {
        with_brokers(async |brokers| {
            let a = Member::default().start(brokers, "a", properties);
            a.holds(4).await;
            let first = std::mem::take(&mut *lock(&a.events));
            a.join();
            a.session.send(Leave).await.unwrap();
            assert_eq!(*lock(&a.events), first);
            assert!(!a.lease.is_live() && brokers.group("g").members.is_empty());
            a.join();
            a.holds(4).await;
            let status = a.status().await;
            assert_eq!((status.state, status.sessions, status.losses), (MembershipState::Stable, 2, 0));
        });
    }
}

#[test]
fn a_join_that_hangs_at_a_former_coordinator_moves_to_the_new_one() {
    with_brokers(async |brokers| {
        let hangs = (0, ApiKey::JoinGroup.code());
        brokers.set_script(move |it| if (it.broker, it.api) == hangs { Fate::Ignore } else { Fate::Respond });
        let a = Member::default().start(brokers, "a", CLASSIC);
        sleep(SECOND).await;
        brokers.set_coordinator(Some(1), Duration::ZERO);
        assert!(a.holds(4).await < 10 * SECOND);
        assert_eq!(a.status().await.coordinator.map(|it| it.id), Some(1));
    });
}

#[test]
fn a_join_that_hangs_at_a_former_address_of_the_coordinator_moves_to_the_new_one() {
    with_brokers(async |brokers| {
        brokers
            .set_script(|it| if it.api == ApiKey::JoinGroup.code() { Fate::Ignore } else { Fate::Respond });
        let a = Member::default().start(brokers, "a", CLASSIC);
        sleep(SECOND).await;
        brokers.set_script(|_| Fate::Respond);
        brokers.advertise(0, "replaced");
        assert!(a.holds(4).await < 10 * SECOND);
    });
}

#[test]
fn a_denied_lookup_is_reported_until_the_acl_is_granted() {
    with_brokers(async |brokers| {
        brokers.set_script(|it| {
            if it.api == ApiKey::FindCoordinator.code() { Fate::Refuse(30) } else { Fate::Respond }
        });
        let a = Member::default().start(brokers, "a", CLASSIC);
        sleep(MOMENT).await;
        assert!(a.status().await.failing.unwrap().contains("grant Read on group g"));
        brokers.set_script(|_| Fate::Respond);
        a.holds(4).await;
        assert_eq!(a.status().await.failing, None);
    });
}

#[test]
fn the_session_timeout_comes_from_the_broker_unless_the_member_chooses_it() {
    for (generation, properties, seconds) in [
        (Generation::Kafka0_9, CLASSIC, 30),
        (Generation::Kafka4, CLASSIC, 45),
        (Generation::Kafka4, CONSUMER, 9),
    ] {
        with_brokers(async |brokers| {
            brokers.set_generation(0, generation);
            brokers.set_consumer_session(9 * SECOND, SECOND);
            let a = Member::default().start(brokers, "a", properties);
            a.holds(4).await;
            assert_eq!(a.membership.identity().unwrap().session_timeout, seconds * SECOND);
        });
    }
}

#[test]
fn an_old_broker_refuses_the_setting_that_it_cannot_honour() {
    for (generation, properties, setting) in [
        (Generation::Kafka0_8_2, CLASSIC, "zookeeper.connect"),
        (Generation::Kafka1_1, "group.instance.id=i", "group.instance.id"),
        (Generation::Kafka2_4, CONSUMER, CONSUMER),
    ] {
        with_brokers(async |brokers| {
            brokers.set_generation(0, generation);
            let a = Member::default().start(brokers, "a", properties);
            sleep(SECOND).await;
            let events = lock(&a.events);
            assert!(
                matches!(&events[..], [MembershipEvent::Refused(why)] if why.contains(setting)),
                "{events:?}"
            );
        });
    }
}
