//! An application that stores offsets itself never passes a letter that a crash can still lose.

mod buffers;
mod declarations;
mod output;

use std::collections::BTreeMap;
use std::sync::Mutex;

use kafka_troupe::{Flush, Gather, PartitionClaim};
use kafka_troupe_actors::consumer_system::actions::Action as Click;

use crate::harness::*;

/// Only a request can end a transaction within a test.
const RARE_TRANSACTIONS: [Property; 3] =
    [EXACTLY_ONCE, ("troupe.transaction.interval.ms", "3600000"), ("transaction.timeout.ms", "7200000")];

/// Stores each row together with the next offset of its key, and ignores repeats.
#[derive(Clone, Default)]
struct Database {
    rows: Recorder<i64>,
    next: Arc<Mutex<BTreeMap<Vec<u8>, i64>>>,
}

impl Database {
    fn store(&self, record: &Record) -> HandlerResult {
        let mut positions = self.next.lock().unwrap();
        let next = positions.entry(record.key().unwrap_or_default().to_vec()).or_default();
        if record.offset() < *next {
            return Ok(());
        }
        if record.text() == "bad" {
            return Err(HandlerError::permanent("a bad record"));
        }

        *next = record.offset() + 1;
        self.rows.push(record.offset());
        Ok(())
    }

    fn subscribe(&self, way: Way) -> Subscribed {
        self.subscribe_with(way, lettering())
    }

    fn subscribe_with(&self, way: Way, policy: FailurePolicy) -> Subscribed {
        let topic = topic().on_failure(policy);
        let database = self.clone();

        if way.takes_batches() {
            let handler = SyncWay { gather: Gather::records(1), ..SyncWay::new(way) };
            return handler.subscribe(topic, Arc::new(move |record| database.store(record)));
        }

        let store: troupe_ways::Work = Arc::new(move |records| {
            let database = database.clone();
            Box::pin(async move {
                if records[0].text() == "slow" {
                    sleep(secs(4)).await;
                }
                database.store(&records[0])
            })
        });
        Consumer::new(way, store).subscribe(topic)
    }
}

fn letters_are_delayed(cluster: &TestCluster, are_delayed: bool) {
    cluster.brokers().refuse_produce(DEAD, are_delayed.then_some(ErrorCode::NotEnoughReplicas));
}

/// Record 10 of 30 is bad.
fn produce_one_bad_record(cluster: &TestCluster) {
    let mut records = [(Some("k"), "good"); 30];
    records[10].1 = "bad";
    cluster.brokers().append_keyed(&orders(0), &records);
}

/// Starts a member whose later records wait for a letter even with transactions.
async fn start_waiting(builder: Builder, way: Way, subscribed: Subscribed) -> ConsumerHandle {
    // `stores_offsets` refuses `by_key`, whose keys wait without it.
    let builder = match way.concurrency() {
        Concurrency::ByKey => builder,
        _ => builder.stores_offsets(),
    };
    builder.subscription(subscribed).start().await.unwrap()
}

async fn assert_crash_loses_no_letter(cluster: &TestCluster, way: Way, properties: &[Property<'_>]) {
    let database = Database::default();
    produce_one_bad_record(cluster);
    letters_are_delayed(cluster, true);

    let join = async |id| {
        let builder = builder(cluster, id, properties);
        if properties.contains(&EXACTLY_ONCE) {
            start_waiting(builder, way, database.subscribe(way)).await
        } else {
            builder.subscription(database.subscribe(way)).start().await.unwrap()
        }
    };

    let first = join("a").await;
    sleep(secs(5)).await;
    cluster.kill(&first).await;
    letters_are_delayed(cluster, false);

    let _second = join("b").await;
    sleep(secs(60)).await;
    group(cluster).until_committed("orders").await;
    assert_eq!((database.rows.count(), letters(cluster)), (29, vec![10]), "{way:?}, {properties:?}");
}

/// The ways that keep the order of a key, without which a handler cannot store offsets.
fn ordered_ways() -> impl Iterator<Item = Way> {
    handler_ways().filter(|way| keeps_order(*way))
}

fn lettering() -> FailurePolicy {
    retry(0).then(Then::DeadLetter(DEAD.into()))
}

#[test]
fn a_crash_loses_no_letter_of_a_handler_that_stores_offsets() {
    for way in ordered_ways() {
        // The wait for a letter is in the driver. One way of each driver runs in every kind of group.
        let is_everywhere = matches!(way, Way::Closure | Way::ByKey | Way::Batches | Way::GatheredClosure);
        let kinds = owning_groups().filter(|kind| is_everywhere || *kind == Group::ZooKeeper);

        for kind in kinds.filter(|kind| way.works_in(*kind)) {
            run_way_in(kind, way, async |cluster| assert_crash_loses_no_letter(cluster, way, &[]).await);
        }
        run_way_in(Group::Cooperative, way, async |cluster| {
            assert_crash_loses_no_letter(cluster, way, &[EXACTLY_ONCE]).await;
        });
    }
}

#[test]
fn with_transactions_later_records_also_wait_for_the_letter_of_an_operator() {
    for way in ordered_ways() {
        run_way_in(Group::Cooperative, way, async |cluster| {
            let database = Database::default();
            let stopping = retry(0).undecodable(Then::DeadLetter(DEAD.into())).then(Then::StopPartition);
            produce_one_bad_record(cluster);
            let member = start_waiting(
                builder(cluster, "a", &[EXACTLY_ONCE]),
                way,
                database.subscribe_with(way, stopping),
            )
            .await;
            fault_with(&member, "offset 10").await;

            letters_are_delayed(cluster, true);
            member.act(orders(0), Click::DeadLetter(10)).await.unwrap();
            sleep(secs(5)).await;
            assert_eq!(database.rows.count(), 10, "{way:?}");

            letters_are_delayed(cluster, false);
            group(cluster).until_committed("orders").await;
            assert_eq!((database.rows.count(), letters(cluster)), (29, vec![10]), "{way:?}");
        });
    }
}

#[test]
fn with_transactions_a_partition_asks_for_a_commit_only_if_it_waits() {
    /// A listener has no offset to seek to in a partition's first run.
    fn listening(builder: Builder) -> Builder {
        builder.rebalance_listener(listener(|_| async {}))
    }
    fn rewinding(builder: Builder) -> Builder {
        builder.only_rewinds().on_assigned(async |_| anyhow::Ok(vec![(orders(0), 0)]))
    }

    type Declare = fn(Builder) -> Builder;
    let programs: [(&str, Declare, bool); 5] = [
        ("plain", |builder| builder, false),
        ("declared", Builder::stores_offsets, true),
        ("a start offset", rewinding, true),
        ("a listener", listening, true),
        ("a listener that only rewinds", |builder| listening(builder).only_rewinds(), false),
    ];

    for (name, declare, is_awaited) in programs {
        on_brokers(async |cluster| {
            let database = Database::default();
            let builder = declare(builder(cluster, "a", &RARE_TRANSACTIONS));
            let _member = builder.subscription(database.subscribe(Way::Closure)).start().await.unwrap();
            sleep(secs(5)).await;

            produce_one_bad_record(cluster);
            sleep(secs(2)).await;

            let expected = if is_awaited { (vec![10], Some(11)) } else { (vec![], Some(0)) };
            assert_eq!(database.rows.count(), 29, "{name}");
            assert_eq!((letters(cluster), committed(cluster, 0)), expected, "{name}");
        });
    }
}

#[test]
fn with_transactions_an_added_member_inherits_the_wait() {
    on_brokers(async |cluster| {
        cluster.create_topic("more", 1);
        let idle = Subscription::topic("more").handle(recording().1);
        let first = start_waiting(builder(cluster, "a", &[EXACTLY_ONCE]), Way::Closure, idle).await;

        let database = Database::default();
        letters_are_delayed(cluster, true);
        produce_one_bad_record(cluster);
        let _added = first.subscribe().subscription(database.subscribe(Way::Closure)).start().await.unwrap();

        database.rows.reaches(10).await;
        sleep(secs(2)).await;
        assert_eq!(database.rows.count(), 10);
    });
}

#[test]
fn other_keys_and_partitions_continue_while_a_letter_waits() {
    for properties in [&[][..], &[EXACTLY_ONCE]] {
        on_brokers(async |cluster| {
            cluster.create_topic("orders", 2);
            let (database, records) =
                (Database::default(), [(Some("a"), "bad"), (Some("a"), "x"), (Some("b"), "x")]);
            let _member =
                start_waiting(builder(cluster, "a", properties), Way::ByKey, database.subscribe(Way::ByKey))
                    .await;
            sleep(secs(5)).await;

            letters_are_delayed(cluster, true);
            cluster.brokers().append_keyed(&orders(0), &records);
            assert_eq!(database.rows.next().await, 2);
            cluster.brokers().append_keyed(&orders(0), &[(Some("c"), "x")]);
            assert_eq!(database.rows.next().await, 3);
            cluster.brokers().append_keyed(&orders(1), &[(Some("d"), "x")]);
            assert_eq!(database.rows.next().await, 0);

            sleep(secs(2)).await;
            assert_eq!(database.rows.count(), 3);
            letters_are_delayed(cluster, false);
            assert_eq!((database.rows.next().await, letters(cluster)), (1, vec![0]));
        });
    }
}

/// With transactions, the letter cannot even be written before the slow record has finished.
#[test]
fn a_key_keeps_waiting_for_its_letter_after_a_pause() {
    for properties in [&[][..], &[EXACTLY_ONCE]] {
        on_brokers(async |cluster| {
            let database = Database::default();
            let member =
                start_waiting(builder(cluster, "a", properties), Way::ByKey, database.subscribe(Way::ByKey))
                    .await;
            sleep(secs(5)).await;

            letters_are_delayed(cluster, true);
            let records = [(Some("s"), "slow"), (Some("s"), "slow"), (Some("a"), "bad"), (Some("a"), "x")];
            cluster.brokers().append_keyed(&orders(0), &records);
            sleep(secs(2)).await;
            member.pause([orders(0)]).await.unwrap();
            member.resume([orders(0)]).await.unwrap();

            sleep(secs(10)).await;
            assert!(!database.rows.all().contains(&3), "{properties:?}");
            letters_are_delayed(cluster, false);
            group(cluster).until_committed("orders").await;
            assert_eq!((database.rows.count(), letters(cluster)), (3, vec![2]));
        });
    }
}

/// Defers each good record, and counts its flushes.
struct Deferring {
    claim: PartitionClaim,
    database: Database,
    flushes: Recorder<()>,
}

impl Actor for Deferring {
    type Context = Context<Self>;
}

impl Handler<Record> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.claim.defer(&record);
        self.database.store(&record)
    }
}

impl Handler<Flush> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        self.flushes.push(());
        Ok(())
    }
}

fn deferring(database: &Database, flushes: &Recorder<()>) -> Subscribed {
    let shared = (database.clone(), flushes.clone());

    topic().on_failure(lettering()).handle_partitions(async move |claim| {
        anyhow::Ok(Deferring { claim, database: shared.0.clone(), flushes: shared.1.clone() })
    })
}

#[test]
fn a_letter_behind_deferred_records_forces_a_flush_so_that_a_crash_cannot_lose_it() {
    on_brokers(async |cluster| {
        let (database, flushes) = (Database::default(), Recorder::default());
        let declared = builder(cluster, "a", &RARE_TRANSACTIONS).stores_offsets();
        let _member = declared.subscription(deferring(&database, &flushes)).start().await.unwrap();
        sleep(secs(5)).await;

        letters_are_delayed(cluster, true);
        produce_one_bad_record(cluster);
        sleep(secs(2)).await;
        assert_eq!((database.rows.count(), flushes.count()), (10, 1));

        letters_are_delayed(cluster, false);
        sleep(secs(5)).await;
        assert_eq!((database.rows.count(), flushes.count(), letters(cluster)), (29, 1, vec![10]));
    });
}

#[test]
fn without_the_declaration_a_letter_neither_closes_a_window_nor_waits_behind_it() {
    on_brokers(async |cluster| {
        let (database, flushes) = (Database::default(), Recorder::default());
        produce_one_bad_record(cluster);
        let builder = builder(cluster, "a", &[EXACTLY_ONCE]).rebalance_listener(listener(|notice| {
            if let Notice::Start(start) = notice {
                start.seek(&orders(0), 0).unwrap();
            }
            async {}
        }));
        let _member = builder.subscription(deferring(&database, &flushes)).start().await.unwrap();

        sleep(secs(20)).await;
        assert_eq!((database.rows.count(), flushes.count(), letters(cluster)), (29, 0, vec![]));

        flushes.reaches(1).await;
        sleep(secs(1)).await;
        assert_eq!((letters(cluster), committed(cluster, 0)), (vec![10], Some(30)));
    });
}

#[test]
fn a_letter_is_logged_only_when_its_transaction_has_committed() {
    on_brokers(async |cluster| {
        let (log, _guard) = Log::begin();
        let written = || log.lines().filter(|line| line.contains("dead letter written")).count();
        produce(cluster, &["bad"]);
        let member = start(cluster, &RARE_TRANSACTIONS, Database::default().subscribe(Way::Closure)).await;

        sleep(secs(5)).await;
        assert_eq!((member.status().await.unwrap().output.unwrap().records, written()), (1, 0));

        member.commit().await.unwrap().all().unwrap();
        assert_eq!(written(), 1);
    });
}
