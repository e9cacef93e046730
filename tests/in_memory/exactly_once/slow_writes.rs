//! Transactions against brokers that store slowly. All times are those of the test's clock.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::TransactionStatus;
use kafka_troupe::{Gather, Output};
use kafka_troupe_actors::testkit::Quota;

use crate::exactly_once::transactions::{ON, run_exactly_once, transactions};
use crate::harness::*;
use crate::producing::progress::actors;
use crate::producing::{problems, start_with};

const KIB: usize = 1 << 10;
static VALUE: [u8; 32 * KIB] = [0; _];

/// What limits the bytes per second of each of the two brokers.
#[derive(Clone, Copy, Debug)]
enum Limit {
    Quota(usize),
    Link(usize),
}

fn limit(cluster: &TestCluster, limit: Limit) {
    let (Limit::Quota(rate) | Limit::Link(rate)) = limit;
    let quotas = [(); 2].map(|()| Quota::new(rate));
    cluster.brokers().set_script(move |request| match limit {
        _ if request.api != ApiKey::Produce.code() => Fate::Respond,
        Limit::Quota(_) => quotas[request.broker as usize].charge(request),
        Limit::Link(_) => Fate::ApplyLate(Duration::from_secs_f64(request.body.len() as f64 / rate as f64)),
    });
}

/// Emits as many records as the input's value says.
fn multiply(out: &Output, record: &Record) -> HandlerResult {
    Ok((0..record.text().parse()?)
        .try_for_each(|_: usize| out.emit(record, Outgoing::to(OUT).value(VALUE.as_slice())))?)
}

fn multiplying(out: Output) -> Subscribed {
    topic().handle_async(async move |record| multiply(&out, &record))
}

async fn until_committed(cluster: &TestCluster, partition: i32, end: usize) {
    let began = Instant::now();
    while committed(cluster, partition) < Some(end as i64) {
        assert!(
            began.elapsed() < secs(200),
            "only {:?} of {end} are committed",
            committed(cluster, partition)
        );
        sleep(millis(100)).await;
    }
}

/// The time that a backlog of 30 s takes, and its transactions.
fn drain(slow: Limit, partitions: usize, properties: &[Property]) -> (Duration, Option<TransactionStatus>) {
    let (Limit::Quota(rate) | Limit::Link(rate)) = slow;
    let (count, mut result) = (30 * rate * partitions.min(2) / VALUE.len(), None);
    run_exactly_once(async |cluster| {
        cluster.create_topic(OUT, partitions);
        cluster.brokers().set_pace(Arc::new(|| millis(5)));
        limit(cluster, slow);
        produce_batch(cluster, &vec!["1"; count]);
        let ((member, _), began) = (start_with(cluster, properties, multiplying).await, Instant::now());
        until_committed(cluster, 0, count).await;
        let status = member.status().await.unwrap().output.unwrap();
        result = Some((began.elapsed(), status.transactions));
    });
    result.unwrap()
}

fn assert_keeps_up(slow: Limit, partitions: usize) {
    let ((plain, _), (once, status)) =
        (drain(slow, partitions, &[QUICK_COMMIT]), drain(slow, partitions, &[ON]));
    println!("{slow:?}, {partitions} partitions: {once:?} against {plain:?}");
    assert_eq!(status.unwrap().last_abort, None, "{slow:?}, {partitions} partitions");
    // without transactions, a few huge requests overdraw a quota and end before they have paid for that
    assert!(
        once.mul_f64(0.8) <= plain.max(secs(25)),
        "{slow:?}, {partitions} partitions: {once:?} against {plain:?}"
    );
}

#[test]
fn a_backlog_drains_at_the_rate_of_the_brokers_without_an_abort() {
    assert_keeps_up(Limit::Quota(256 * KIB), 8);
    assert_keeps_up(Limit::Link(256 * KIB), 1);
}

#[test]
#[ignore = "long run: more sizes"]
fn larger_backlogs_drain_at_the_rate_of_the_brokers() {
    for rate in [256 * KIB, 1_000 * KIB, 3_000 * KIB, 10_240 * KIB] {
        for partitions in [1, 8] {
            assert_keeps_up(Limit::Quota(rate), partitions);
            assert_keeps_up(Limit::Link(rate), partitions);
        }
    }
}

#[test]
fn transactions_shrink_after_a_timeout_even_if_one_call_releases_the_output_of_many() {
    run_exactly_once(async |cluster| {
        limit(cluster, Limit::Link(16 * KIB));
        produce_batch(cluster, &["1"; 20]);
        let subscribe = |out| {
            topic().in_flight(InFlight::window(20)).handle_async(async move |record| {
                sleep(millis(100 - record.offset() as u64)).await;
                multiply(&out, &record)
            })
        };
        let (member, _) = start_with(cluster, &[ON], subscribe).await;
        until_committed(cluster, 0, 20).await;
        assert_eq!((cluster.records(OUT).len(), transactions(&member).await.aborted), (20, 1));
    });
}

#[test]
fn an_input_whose_output_cannot_fit_names_the_timeout_and_holds_up_only_its_partition() {
    run_exactly_once(async |cluster| {
        cluster.create_topic("orders", 2);
        limit(cluster, Limit::Link(128 * KIB));
        produce_batch(cluster, &["1", "64", "1"]);
        produce_to(cluster, 1, &["1"; 5]);
        let (member, _) = start_with(cluster, &[ON], multiplying).await;
        until_committed(cluster, 1, 5).await;
        assert_mentions(&problems(&member).await, &["orders-0", "offset 1", "raise transaction.timeout.ms"]);
        assert_eq!(shut_down(cluster, &member).await, Some(1));
        let _member = start_with(cluster, &[ON, ("transaction.timeout.ms", "30000")], multiplying).await;
        until_committed(cluster, 0, 3).await;
        assert_eq!(cluster.records(OUT).len(), 71);
    });
}

#[test]
fn batches_and_windows_shrink_until_their_output_fits() {
    let check = |way, subscribe: &dyn Fn(Output) -> Subscribed| {
        run_way_in(Group::Cooperative, way, async |cluster| {
            limit(cluster, Limit::Link(128 * KIB));
            produce_batch(cluster, &["1"; 60]);
            let (member, _) = start_with(cluster, &[ON], subscribe).await;

            until_committed(cluster, 0, 60).await;
            assert_eq!((cluster.records(OUT).len(), transactions(&member).await.aborted), (60, 1));
        });
    };

    for way in handler_ways().filter(|way| way.takes_batches() && way.supports_exactly_once()) {
        let handler = SyncWay { batch_size: 100, gather: Gather::records(100), ..SyncWay::new(way) };
        check(way, &|out| handler.subscribe(topic(), Arc::new(move |record| multiply(&out, record))));
    }
    check(Way::PartitionActor, &|out| {
        actors(
            topic(),
            |_| None,
            move |claim, record| {
                claim.defer(record);
                multiply(&out, record)
            },
        )
    });
}

#[test]
fn the_output_behind_a_late_token_is_divided_among_transactions() {
    run_exactly_once(async |cluster| {
        limit(cluster, Limit::Link(128 * KIB));
        produce_batch(cluster, &["1"; 60]);
        let (member, out) =
            start_with(cluster, &[ON, ("enable.auto.offset.store", "false")], |_| topic().pull()).await;
        actix::spawn(member.streams("orders").remove(0).for_each_concurrent(None, move |record| {
            let (record, out) = (record.unwrap(), out.clone());
            let token = record.ack_token().unwrap();
            async move {
                sleep(millis(100 - record.offset() as u64)).await;
                multiply(&out, &record).unwrap();
                token.ack();
            }
        }));
        until_committed(cluster, 0, 60).await;
        assert_eq!((cluster.records(OUT).len(), transactions(&member).await.aborted), (60, 0));
    });
}

#[test]
fn slow_output_is_not_blamed_on_the_group_coordinator() {
    let (log, _guard) = Log::begin();

    run_exactly_once(async |cluster| {
        limit(cluster, Limit::Link(32 * KIB));
        produce_batch(cluster, &["25"]);
        let _member = start_with(cluster, &[ON, ("transaction.timeout.ms", "60000")], multiplying).await;
        until_committed(cluster, 0, 1).await;
    });

    let warnings = log.warnings().join("\n");
    assert!(!warnings.contains("group coordinator"), "{warnings}");
    assert_mentions(&warnings, &["waits until its output is stored", OUT]);
}
