//! A handler sees the number of its attempt.

use crate::harness::*;

#[test]
fn each_retry_adds_one_and_the_next_record_begins_anew() {
    let in_share_group = handler_ways().filter(|way| way.works_in(Group::Share));
    let cases = handler_ways().filter(|way| !way.takes_batches()).map(|way| (group_for(way), way));

    for (kind, way) in cases.chain(in_share_group.map(|way| (Group::Share, way))) {
        run_way_in(kind, way, async |cluster| {
            let (attempts, sink) = Recorder::pair();
            let work: Work = Arc::new(move |record| {
                sink.push(record.attempt());
                if record.attempt() < 3 { Err("busy".into()) } else { Ok(()) }
            });
            let _member =
                start(cluster, &[], SyncWay::new(way).subscribe(topic().on_failure(retry(5)), work)).await;

            for _ in 0..2 {
                produce(cluster, &["order"]);
                assert_eq!(attempts.take(3).await, [1, 2, 3]);
            }
        });
    }
}

#[test]
fn a_panic_counts_as_an_attempt() {
    for way in [Way::Closure, Way::Window, Way::Supervised, Way::PartitionActor] {
        run_way(way, async |cluster| {
            produce(cluster, &["order"]);
            let (attempts, sink) = Recorder::pair();
            let work: Work = Arc::new(move |record| {
                sink.push(record.attempt());
                panic!("no pool")
            });
            let _member =
                start(cluster, &[], SyncWay::new(way).subscribe(topic().on_failure(retry(2)), work)).await;

            assert_eq!(attempts.take(3).await, [1, 2, 3]);
        });
    }
}
