//! Several gathered batches in flight. All times are those of the test's clock.

use super::*;

const FOUR: Gather = Gather::records(10).in_flight(4);

/// The pairs of calls that were running at the same time and shared a partition.
fn overlaps(sink: &Sink) -> usize {
    let calls = sink.calls();
    let shares =
        |a: &Call, b: &Call| a.records.iter().any(|it| b.records.iter().any(|other| other.0 == it.0));
    let pairs =
        calls.iter().enumerate().flat_map(|(at, first)| calls[at + 1..].iter().map(move |it| (first, it)));
    pairs.filter(|(first, second)| second.at < first.at + millis(10) && shares(first, second)).count()
}

/// Returns how long a backlog of 1,600 records takes.
fn drain(gather: Gather, partitions: i32) -> Duration {
    let (sink, each) = (Sink::default(), 1_600 / partitions);
    run(async |cluster| {
        cluster.create_topic("orders", partitions as usize);
        (0..partitions).for_each(|partition| produce_keyed(cluster, partition, each as _, 1));
        let _member = start(cluster, &[], sink.accepting(gather)).await;
        group(cluster).until_handled("orders").await;
    });
    assert!((0..partitions).all(|partition| sink.stored(partition) == upto(each.into())), "{gather:?}");
    assert_eq!(overlaps(&sink) > 0, gather.allows_reordering(), "{gather:?}");
    let calls = sink.calls();
    assert!(
        calls.windows(gather.most_in_flight() + 1).all(|it| it[0].at + millis(10) <= it[it.len() - 1].at)
    );
    calls[calls.len() - 1].at + millis(10) - calls[0].at
}

#[test]
fn four_batches_give_four_times_the_rate_and_share_a_partition_only_on_request() {
    let one = drain(Gather::records(10), 4);
    for (gather, partitions) in [(FOUR, 4), (FOUR, 5), (FOUR, 64), (FOUR.allow_reordering(), 1)] {
        let four = drain(gather, partitions);
        assert!(four.mul_f64(3.5) <= one, "{four:?} against {one:?} with {partitions} partitions");
    }
    assert_eq!(drain(FOUR, 1), one);
}

/// The first batches have records of every partition, and so run one at a time.
#[test]
fn a_member_keeps_up_with_live_traffic_that_one_batch_at_a_time_could_not_store() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 12);
        let sink = Sink::default();
        let _member = start(cluster, &[], sink.accepting(FOUR)).await;
        for _ in 0..250 {
            (0..12).for_each(|partition| produce_to(cluster, partition, &["order"]));
            sleep(millis(4)).await;
        }
        sleep(millis(200)).await;
        assert!((0..12).all(|partition| sink.stored(partition) == upto(250)), "{:?}", sink.sizes());
        assert_eq!(overlaps(&sink), 0);
    });
}

#[test]
fn a_hung_batch_holds_back_only_its_own_commit_and_bounds_what_gathers_behind_it() {
    for gather in [FOUR, FOUR.allow_reordering()] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            (0..2).for_each(|partition| produce_keyed(cluster, partition, 100, 1));
            let sink = Sink::default();
            let store = sink.handler(|_| Ok(()));
            let subscribed = topic().handle_gathered_async(gather, async move |batch| {
                let hangs = batch.iter().any(|it| (it.partition(), it.offset()) == (0, 10));
                if hangs { std::future::pending().await } else { store(batch).await }
            });
            let member = start(cluster, &[OFTEN], subscribed).await;
            sleep(secs(5)).await;
            assert_eq!([0, 1].map(|it| committed(cluster, it)), [Some(10), Some(100)]);
            let seen = (sink.stored(0).len(), status(&member).await.partitions[0].delivered);
            assert_eq!(seen, if gather.allows_reordering() { (90, 100) } else { (10, 30) });
        });
    }
}

#[test]
fn only_the_bad_record_is_skipped_and_an_outage_loses_nothing() {
    for gather in [FOUR, FOUR.allow_reordering()] {
        run(async |cluster| {
            cluster.create_topic("orders", 3);
            (0..3).for_each(|partition| produce_keyed(cluster, partition, 45, 1));
            let (sink, recovery) = (Sink::default(), Instant::now() + secs(3));
            let handler = sink.handler(move |batch: &Gathered| match () {
                () if Instant::now() < recovery => Err(HandlerError::transient("the database is down")),
                () if batch.iter().any(|it| it.offset() == 17) => Err("a row is invalid".into()),
                () => Ok(()),
            });
            let policy = retry(1).then(Then::Skip).give_up_at_once();
            let subscribed = topic().on_failure(policy).handle_gathered_async(gather, handler);
            let member = start(cluster, &[], subscribed).await;
            group(cluster).until_handled("orders").await;
            for partition in 0..3 {
                let mut stored = sink.stored(partition);
                assert!(stored.is_sorted() || gather.allows_reordering());
                stored.sort_unstable();
                assert_eq!(stored, Vec::from_iter((0..45).filter(|offset| *offset != 17)));
                let in_order = |call: &Call| call.records.iter().filter(|it| it.0 == partition).is_sorted();
                assert!(sink.calls().iter().all(in_order));
            }
            assert!(sink.calls().iter().filter(|call| call.at + millis(10) < recovery).count() <= 4 * 7);
            assert_eq!((skipped(&member).await, member.health().await), ((3, 17, 2), Health::Healthy));
        });
    }
}

#[test]
fn a_shutdown_delivers_what_has_gathered_behind_a_batch_in_flight() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 15, 1);
        let slow = async |_| {
            sleep(secs(1)).await;
            anyhow::Ok(())
        };
        let member = start(cluster, &[], topic().handle_gathered_async(FOUR.wait(HOUR), slow)).await;
        until_delivered(&member, 15).await;
        assert_eq!(shut_down(cluster, &member).await, Some(15));
    });
}

#[test]
fn a_batch_in_flight_does_not_let_another_of_its_partition_pass_an_expired_lease() {
    run_timed(async |cluster| {
        produce_keyed(cluster, 0, 15, 1);
        let (sizes, sink) = Recorder::pair();
        let gather = FOUR.allow_reordering().wait(secs(5));
        let subscribed = topic().handle_gathered_async(gather, async move |batch| {
            sink.push(batch.len());
            std::future::pending::<HandlerResult>().await
        });
        let member = start(cluster, &[], subscribed).await;
        until_delivered(&member, 15).await;
        let session = cluster.zookeeper().sessions()[0];
        cluster.zookeeper().cut_off(session);
        sleep(millis(5_500)).await;
        assert_eq!(sizes.all(), [10]);
        cluster.zookeeper().catch_up(session);
        assert_eq!(sizes.take(2).await, [10, 5]);
    });
}
