//! Topics that grow, are recreated, truncated or cleaned under a table.

use super::*;

#[test]
fn the_later_timestamp_wins_between_partitions_in_any_order_of_reading() {
    with_topic(async |cluster| {
        write_at(cluster, 0, 10, "moved=old deleted=old tied=old");
        let running = table(cluster).start().await.unwrap();
        cluster.create_topic("orders", 2);
        write_at(cluster, 1, 20, "moved=new deleted back=old revived skewed=old");
        write_at(cluster, 1, 10, "tied=new skewed=new");
        write_at(cluster, 0, 30, "back=new revived=new");
        let expected = "back=new moved=new revived=new skewed=new tied=new";
        assert_eq!((&*current(&running).await, running.status().loads), (expected, 1));
        running.member().shutdown().await;
        for late in 0..2 {
            cluster.fail_fetches("orders", late, ErrorCode::NotLeaderOrFollower, 5);
            assert_eq!(rows(&table(cluster).start().await.unwrap()), expected, "partition {late} is late");
        }
    });
}

#[test]
fn a_recreation_replaces_the_map_whatever_the_new_log_holds() {
    for words in ["", "x=1", "x=1 y=2", "x=1 y=2 z=3"] {
        with_topic(async |cluster| {
            cluster.create_topic("orders", 2);
            write(cluster, "a=1 b=2");
            write_at(cluster, 1, 0, "c=3");
            let table = table(cluster).start().await.unwrap();
            cluster.delete_topic("orders");
            cluster.create_topic("orders", 1);
            words.split_whitespace().for_each(|word| write(cluster, word));
            assert_eq!(current(&table).await, words);
        });
    }
}

#[test]
fn after_a_truncation_lookups_see_the_old_map_until_the_new_one_is_whole() {
    with_topic(async |cluster| {
        cluster.create_topic("orders", 2);
        cluster.brokers().set_leader_epoch(&orders(0), 1);
        write(cluster, "a=1 a=lost b=lost");
        write_at(cluster, 1, 0, "c=3");
        let table = table(cluster).start().await.unwrap();
        cluster.brokers().set_leader(&orders(1), None);
        cluster.brokers().truncate(&orders(0), 1);
        write(cluster, "x=1 y=2 z=3");
        sleep(secs(30)).await;
        assert_eq!(rows(&table), "a=lost b=lost c=3");
        cluster.brokers().elect();
        assert_eq!((&*current(&table).await, table.status().loads), ("a=1 c=3 x=1 y=2 z=3", 2));
    });
}

#[test]
fn an_outage_causes_a_load_only_if_it_can_have_hidden_a_tombstone() {
    for (outage, cleaned, loads) in [
        (RETENTION * 2, &[0, 2][..], 2),
        (RETENTION * 2, &[0, 2, 4], 2),
        (RETENTION * 2, &[], 1),
        (RETENTION / 2, &[0, 2], 1),
    ] {
        with_topic(async |cluster| {
            write(cluster, "a=1 b=2");
            let table = table(cluster).start().await.unwrap();
            cluster.stop_broker(0);
            write(cluster, "a c=3 a");
            sleep(outage).await;
            assert_eq!(rows(&table), "a=1 b=2");
            assert!(table.staleness().unwrap() >= outage);
            cluster.brokers().clean(&orders(0), cleaned.to_vec());
            cluster.start_broker(0);
            assert_eq!(
                (&*current(&table).await, table.status().loads),
                ("b=2 c=3", loads),
                "{outage:?} {cleaned:?}"
            );
        });
    }
}

#[test]
fn a_machine_that_has_slept_finds_a_tombstone_that_was_cleaned_from_the_end_of_the_log() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b=2");
        let table = table(cluster).start().await.unwrap();
        write(cluster, "a");
        cluster.brokers().clean(&orders(0), [0, 2]);
        kafka_troupe_actors::testkit::clock::suspend(RETENTION * 2);
        assert_eq!(current(&table).await, "b=2");
    });
}

#[test]
fn a_retention_that_the_brokers_hide_can_be_stated() {
    run_on(
        || TestCluster::without_zookeeper(1),
        async |cluster| {
            let (log, _guard) = Log::begin();
            cluster.brokers().set_generation(0, Generation::Kafka0_8_2);
            write(cluster, "a=1");
            table(cluster).start().await.unwrap();
            assert_mentions(&log.warnings().concat(), &["set TableBuilder::delete_retention"]);
            let table = table(cluster).delete_retention(RETENTION).start().await.unwrap();
            write(cluster, "a b=2");
            cluster.brokers().clean(&orders(0), [0, 1]);
            kafka_troupe_actors::testkit::clock::suspend(RETENTION * 2);
            assert_eq!(current(&table).await, "b=2");
        },
    );
}

#[test]
fn retention_that_overtakes_the_table_removes_the_keys_whose_tombstones_it_deleted() {
    with_topic(async |cluster| {
        write(cluster, "a=1");
        let table = table(cluster).start().await.unwrap();
        write(cluster, "a b=2");
        cluster.brokers().delete_before(&orders(0), 2);
        assert_eq!(current(&table).await, "b=2");
    });
}
