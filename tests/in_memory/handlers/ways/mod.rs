//! The manual's table of ways to consume, in one thread.

mod table;

use table::{Cell, INPUT, RECORDS};

use crate::harness::*;

#[test]
fn each_mode_has_the_features_that_the_manual_lists() {
    for cell in table::cells() {
        kafka_troupe::testkit::run(async {
            let cluster = TestCluster::without_zookeeper(1).topic(INPUT, 1);
            if cell.has_retry_topic() {
                cluster.create_topic(&cell.name, 1);
            }
            if let Some(changelog) = cell.changelog() {
                cluster.clone().compacted_topic(&changelog, 1);
            }
            (0..RECORDS).for_each(|_| _ = cluster.produce(INPUT, "order"));
            let coordination = if cell.has_share_group() { "share" } else { "kafka" };
            let config = cluster.config(&cell.name).property("troupe.coordination", coordination);
            let config = config.exactly_once(cell.has_transactions());
            let Some(member) = cell.start(cluster.builder(config.build().unwrap())).await else { return };
            until(&cell.to_string(), || cell.has_handled_all()).await;
            cluster.group(&cell.name).until_handled(INPUT).await;
            member.shutdown().await;
            assert!(cell.has_handled_all(), "{cell}");
            let committed = (!cell.has_share_group()).then_some(RECORDS as i64);
            assert_eq!(cluster.group(&cell.name).committed(INPUT, 0), committed, "{cell}");
        });
    }
}

#[test]
fn each_mode_runs_to_the_end_without_a_group() {
    let needs_group =
        |cell: &Cell| cell.has_retry_topic() || cell.has_transactions() || cell.has_share_group();
    for cell in table::cells().into_iter().filter(|cell| !needs_group(cell)) {
        run_in(Group::None, async |cluster| {
            cluster.create_topic(INPUT, 1);
            (0..RECORDS).for_each(|_| _ = cluster.produce(INPUT, "order"));
            let Some(member) = cell.start(builder(cluster, "a", &[])).await else { return };
            timeout(PATIENCE, member.run_to_end()).await.unwrap().unwrap();
            assert!(cell.has_handled_all(), "{cell}");
        });
    }
}

#[test]
fn each_way_gets_a_record_at_once_after_idling_with_the_default_fetch_wait() {
    for way in Way::ALL {
        let cluster = || prepared_for(way, Group::Cooperative.cluster(1), 1);

        run_timed_on(cluster, async |cluster| {
            let (calls, sink) = Recorder::pair();
            let work: Work = Arc::new(move |_| {
                sink.push(Instant::now());
                Ok(())
            });
            let handler = SyncWay::new(way);
            let member = start(cluster, &[], handler.subscribe(topic(), Arc::clone(&work))).await;
            handler.pull_from(&member, work);
            sleep(millis(1_030)).await;

            let produced = Instant::now();
            produce(cluster, &["order"]);
            let latency = calls.next().await - produced;
            assert!(latency < millis(50), "{latency:?}");

            group(cluster).until_handled("orders").await;
            assert_eq!(shut_down(cluster, &member).await, Some(1));
        });
    }
}
