//! Tables that cannot answer, and the advice of their errors.

use kafka_troupe::decoder::Decoder;

use super::*;

#[test]
fn a_table_fails_at_its_limit_and_deleted_keys_do_not_count() {
    with_topic(async |cluster| {
        let running = table(cluster).max_bytes(1_000).start().await.unwrap();
        for key in 0..30 {
            write(cluster, &format!("{key}=1 {key}=22 {key}"));
            assert_eq!(current(&running).await, "");
        }
        sleep(secs(10)).await;
        assert_eq!(running.status().bytes, 0);
        write(cluster, &format!("a=1 large={} b=2", "x".repeat(1_000)));
        let error = running.caught_up().await.unwrap_err().to_string();
        assert_mentions(
            &error,
            &["table orders", "1000 bytes", "offset 91", "raise TableBuilder::max_bytes"],
        );
        sleep(secs(60)).await;
        assert_eq!(running.get("a").unwrap_err().problem(), TableProblem::Full);
        assert_eq!(faults(running.member()).await, error);
        assert_eq!(table(cluster).max_bytes(1_000).start().await.unwrap_err().problem(), TableProblem::Full);
        assert_eq!(table(cluster).max_bytes(10_000).start().await.unwrap().status().keys, 3);
    });
}

#[test]
fn lookups_fail_while_the_table_is_staler_than_its_limit() {
    with_topic(async |cluster| {
        assert_mentions(
            &table(cluster).max_staleness(secs(1)).spawn().await.unwrap_err().to_string(),
            &["at least 5s"],
        );
        let table = table(cluster).max_staleness(secs(5)).start().await.unwrap();
        for _ in 0..300 {
            sleep(millis(100)).await;
            assert_eq!(table.get("a").unwrap(), None);
        }
        cluster.stop_broker(0);
        sleep(secs(6)).await;
        assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Stale);
        assert_mentions(&faults(table.member()).await, &["max_staleness of 5s"]);
        assert_kinds(table.member(), &[FaultKind::TableUnavailable]).await;
        write(cluster, "a=1");
        cluster.start_broker(0);
        assert_eq!(current(&table).await, "a=1");
    });
}

#[test]
fn an_undecodable_record_blocks_the_table_until_it_is_skipped() {
    with_topic(async |cluster| {
        let running = table(cluster).start().await.unwrap();
        write(cluster, "a=1");
        cluster.produce("orders", TestRecord::value([0xff]).key("bad"));
        write(cluster, "b=2");
        let error = running.caught_up().await.unwrap_err().to_string();
        assert_mentions(&error, &["orders-0 is stopped at offset 1", "utf-8"]);
        assert_eq!(running.get("a").unwrap_err().problem(), TableProblem::Blocked);
        assert_mentions(&faults(running.member()).await, &[r#"skip("orders", 0, 1)"#]);
        running.member().skip("orders", 0, 1).await.unwrap();
        until_promptly("the table answers", || running.get("b").is_ok()).await;
        assert_eq!((&*current(&running).await, running.status().loads), ("a=1 b=2", 1));

        assert_eq!(table(cluster).start().await.unwrap_err().problem(), TableProblem::Blocked);
        let lenient = Table::builder(cluster.config("g").build().unwrap(), "orders", (Utf8, Utf8.as_value()));
        let lenient = cluster.table(lenient).start().await.unwrap();
        assert_eq!(lenient.get("bad").unwrap().unwrap().unwrap_err().offset, 1);
    });
}

#[test]
fn a_decoder_that_panics_once_loses_nothing() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b=2 a=3");
        let has_panicked = AtomicBool::new(false);
        let values = move |record: &Record| {
            assert!(record.offset() != 1 || has_panicked.swap(true, SeqCst), "an injected panic");
            Utf8.decode(record)
        };
        let table =
            cluster.table(Table::builder(cluster.config("g").build().unwrap(), "orders", (Utf8, values)));
        assert_eq!(rows(&timeout(PATIENCE, table.start()).await.unwrap().unwrap()), "a=3 b=2");
    });
}

#[test]
fn a_table_whose_topic_is_deleted_is_blocked_even_if_missing_topics_are_allowed() {
    for allows_missing in ["false", "true"] {
        with_topic(async |cluster| {
            write(cluster, "a=1");
            let configured = cluster.clone().property("troupe.allow.missing.topics", allows_missing);
            let table = table(&configured).start().await.unwrap();

            cluster.create_topic("other", 1);
            cluster.delete_topic("orders");
            for _ in 0..600 {
                sleep(millis(100)).await;
                assert!(!matches!(table.get("a"), Ok(None)), "the table denies its key");
            }
            assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Blocked);
            assert_mentions(&faults(table.member()).await, &["topic orders does not exist"]);

            cluster.create_topic("orders", 1);
            write(cluster, "b=2");
            until_promptly("the table answers", || table.get("b").is_ok()).await;
            assert_eq!(rows(&table), "b=2");
        });
    }
}

#[test]
fn a_topic_that_has_never_existed_is_an_error_unless_it_is_allowed() {
    with_topic(async |cluster| {
        let (log, _guard) = Log::begin();
        cluster.create_topic("other", 1);
        cluster.delete_topic("orders");

        let allowing = cluster.clone().property("troupe.allow.missing.topics", "true");
        for strict in [table(cluster), table(&allowing).require_topic()] {
            assert_mentions(&strict.start().await.unwrap_err().to_string(), &["topic orders does not exist"]);
        }

        let lenient = table(&allowing).start().await.unwrap();
        sleep(secs(60)).await;
        assert_eq!((lenient.get("a").unwrap(), lenient.member().health().await), (None, Health::Healthy));
        assert_eq!(
            log.warnings().iter().filter(|line| line.contains("TableBuilder::require_topic")).count(),
            1
        );

        cluster.create_topic("orders", 1);
        write(cluster, "b=2");
        assert_eq!(current(&lenient).await, "b=2");
    });
}

#[test]
fn a_table_that_fits_while_it_runs_loads_again_and_no_deleted_key_returns() {
    with_topic(async |cluster| {
        cluster.create_topic("orders", 2);
        let running = table(cluster).max_bytes(2_000).start().await.unwrap();

        // a load of the second partition alone has all 300 values
        for key in 0..300 {
            write_at(cluster, 1, 2 * key, &format!("{key}=gone"));
            write_at(cluster, 0, 2 * key + 1, &key.to_string());
            if key % 10 == 0 {
                sleep(secs(4)).await;
            }
        }
        write(cluster, "a=1 b=2");
        assert_eq!(current(&running).await, "a=1 b=2");

        for late in 0..2 {
            cluster.fail_fetches("orders", late, ErrorCode::NotLeaderOrFollower, 5);
            let restarted = table(cluster).max_bytes(2_000).start().await.unwrap();
            assert_eq!((&*rows(&restarted), restarted.status().bytes), ("a=1 b=2", running.status().bytes));
        }

        let error = table(cluster).max_bytes(2_000).max_load_bytes(5_000).start().await.unwrap_err();
        assert_eq!(error.problem(), TableProblem::Full);
        assert_mentions(&error.to_string(), &["5000 bytes", "TableBuilder::max_load_bytes"]);
        table(cluster).max_bytes(2_000).max_load_bytes(50_000).start().await.unwrap();
    });
}

#[test]
fn a_table_finds_its_brokers_in_zookeeper_and_keeps_no_session() {
    run(async |cluster| {
        write(cluster, "a=1");
        assert_eq!(rows(&table(cluster).start().await.unwrap()), "a=1");
        assert_eq!(cluster.zookeeper().sessions_of("member-1"), [0; 0]);
    });

    run_on(
        || TestCluster::kraft(1),
        async |cluster| {
            let config =
                kafka_troupe::ConsumerConfig::builder().zookeeper_connect("zookeeper:2181").group_id("g");
            let table = Table::builder(config.build().unwrap(), "orders", (Utf8, Utf8));
            let refused = cluster.table(table).start().await.unwrap_err();
            assert_mentions(
                &refused.to_string(),
                &["zookeeper.connect", "none is registered in /brokers/ids"],
            );
        },
    );
}

#[test]
fn loads_that_outlast_the_tombstones_fail_until_the_retention_is_raised() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b=2 b=3");
        cluster.brokers().clean(&orders(0), [1]);
        let slow = |record: &Record| {
            kafka_troupe_actors::testkit::clock::suspend(RETENTION);
            Utf8.decode(record)
        };
        let table =
            cluster.table(Table::builder(cluster.config("g").build().unwrap(), "orders", (Utf8, slow)));
        let table = table.spawn().await.unwrap();
        let error = timeout(PATIENCE, table.caught_up()).await.unwrap().unwrap_err();
        assert_mentions(&error.to_string(), &["raise the topic's delete.retention.ms"]);
        cluster.brokers().set_topic_config("orders", "delete.retention.ms", "86400000");
        until_promptly("the table answers", || table.get("b").is_ok()).await;
        assert_eq!(rows(&table), "a=1 b=3");
    });
}
