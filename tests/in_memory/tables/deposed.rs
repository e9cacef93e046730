//! Tables, jobs and `caught_up` beside broker 0, which is deposed and keeps answering from its old state. It is
//! the bootstrap server, and has led partition 0.

use kafka_troupe::admin::LATEST;

use super::*;

/// Whether the brokers report leader epochs.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Epochs {
    Reported,
    Missing,
}

fn with_brokers(count: i32, epochs: Epochs, test: impl AsyncFnOnce(&TestCluster)) {
    eprintln!("{count} brokers, epochs: {epochs:?}");
    let cluster = || TestCluster::without_zookeeper(count).property(EARLIEST.0, EARLIEST.1);

    run_on(cluster, async |cluster| {
        cluster.brokers().set_coordinator(Some(1), Duration::ZERO);
        if epochs == Epochs::Reported {
            cluster.brokers().set_leader_epoch(&orders(0), 0);
        }
        write(cluster, "a=old");
        test(cluster).await;
    });
}

/// Runs a test on each cluster in which a client can tell which broker is deposed.
fn in_each_cluster(test: impl AsyncFn(&TestCluster)) {
    for (count, epochs) in [(2, Epochs::Reported), (3, Epochs::Reported), (3, Epochs::Missing)] {
        with_brokers(count, epochs, &test);
    }
}

fn depose(cluster: &TestCluster) {
    cluster.brokers().depose(0, 1);
    write(cluster, "a=new");
}

/// The values that a job handles.
async fn job(cluster: &TestCluster, subscription: Subscription) -> Vec<String> {
    let (handled, handler) = recording();
    let member = builder(cluster, "a", &[]).subscription(subscription.handle(handler)).spawn().await.unwrap();

    timeout(secs(300), member.run_to_end()).await.unwrap().unwrap();
    handled.all()
}

#[test]
fn a_table_starts_and_catches_up_with_the_new_leaders_records() {
    in_each_cluster(async |cluster| {
        let running = table(cluster).start().await.unwrap();
        depose(cluster);

        for value in 0..4 {
            write(cluster, &format!("b={value}"));
            assert_eq!(current(&running).await, format!("a=new b={value}"));
        }
        assert_eq!(rows(&table(cluster).start().await.unwrap()), "a=new b=3");
    });
}

#[test]
fn a_job_reads_the_records_and_the_partitions_that_the_deposed_broker_lacks() {
    in_each_cluster(async |cluster| {
        depose(cluster);
        cluster.create_topic("orders", 2);
        write_at(cluster, 1, 0, "b=added");

        let mut handled = job(cluster, topic()).await;
        handled.sort();
        assert_eq!(handled, ["added", "new", "old"]);
    });
}

#[test]
fn a_job_of_a_zookeeper_group_reads_the_new_leaders_records() {
    for new_cluster in [cluster_in, bootstrapped] {
        run_on(
            || new_cluster(Group::ZooKeeper, 3),
            async |cluster| {
                cluster.brokers().set_leader_epoch(&orders(0), 0);
                write(cluster, "a=old");
                depose(cluster);

                assert_eq!(job(cluster, topic()).await, ["old", "new"]);
            },
        );
    }
}

#[test]
fn a_job_with_a_filter_reads_a_topic_that_the_deposed_broker_lacks() {
    in_each_cluster(async |cluster| {
        depose(cluster);
        cluster.create_topic("feed-1", 1);
        cluster.produce("feed-1", "news");

        let filter = TopicFilter::white_list("feed-.*").unwrap();
        assert_eq!(job(cluster, Subscription::matching(filter)).await, ["news"]);
    });
}

#[test]
fn a_job_whose_filter_matches_nothing_succeeds_and_says_so() {
    with_brokers(2, Epochs::Reported, async |cluster| {
        let (log, _guard) = Log::begin();
        let filter = TopicFilter::white_list("feed-.*").unwrap();

        assert_eq!(job(cluster, Subscription::matching(filter)).await, [""; 0]);
        assert_mentions(log.warnings().last().unwrap(), &["the job has found no topic", "feed-.*"]);
        assert_eq!(log.count("waiting"), 0, "{:?}", log.warnings());
    });
}

#[test]
fn a_table_and_a_job_read_the_topic_that_was_recreated_behind_the_deposed_broker() {
    with_brokers(3, Epochs::Reported, async |cluster| {
        let table = table(cluster).start().await.unwrap();
        cluster.brokers().depose(0, 1);
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        cluster.brokers().set_leader_epoch(&orders(0), 0);
        write(cluster, "a=new");

        assert_eq!(current(&table).await, "a=new");
        assert_eq!(job(cluster, topic()).await.last().unwrap(), "new");
    });
}

#[test]
fn the_admin_client_lists_and_reads_up_to_the_new_leaders_end() {
    in_each_cluster(async |cluster| {
        depose(cluster);
        let admin = cluster.admin().await;

        for _ in 0..4 {
            assert_eq!(admin.log_offsets(&[orders(0)], LATEST).await[&orders(0)], Ok(Some(2)));
        }

        cluster.create_topic("orders", 2);
        write_at(cluster, 1, 0, "b=added");
        for _ in 0..4 {
            let mut reader = admin.read_topic("orders").await.unwrap();
            let mut count = 0;
            while let Some(record) = reader.next().await {
                count += record.map(|_| 1).unwrap();
            }
            assert_eq!(count, 3);
        }
    });
}

#[test]
fn without_epochs_a_table_waits_while_its_two_brokers_disagree() {
    with_brokers(2, Epochs::Missing, async |cluster| {
        let table = table(cluster).start().await.unwrap();
        // Both brokers are still listed.
        cluster.brokers().isolate(0);
        cluster.brokers().set_leader(&orders(0), Some(1));
        write(cluster, "a=new");

        let waited = timeout(secs(60), table.caught_up()).await;
        assert!(waited.is_err(), "{waited:?}");

        cluster.brokers().thaw(0);
        assert_eq!(current(&table).await, "a=new");
    });
}

#[test]
fn the_deposed_leader_alone_does_not_lower_an_end_that_its_successor_has_listed() {
    with_brokers(2, Epochs::Reported, async |cluster| {
        let (member, mut stream) = pull(cluster, &[("troupe.coordination", "none")]).await;
        assert_eq!(next(&mut stream).await, "old");
        stream.ack();
        depose(cluster);

        // The record `new` is not pulled, so this wait must not end.
        let silence_successor = async {
            sleep(secs(10)).await;
            cluster.brokers().set_script(|it| if it.broker == 1 { Fate::Ignore } else { Fate::Respond });
        };
        let (waited, ()) = tokio::join!(timeout(secs(120), member.caught_up()), silence_successor);
        assert!(waited.is_err(), "{waited:?}");
    });
}

#[test]
fn a_job_that_reaches_only_the_deposed_broker_waits_a_minute_for_another_and_then_warns() {
    for (silence, expected) in [(secs(30), &["old", "new"][..]), (secs(3_000), &["old"])] {
        with_brokers(3, Epochs::Reported, async |cluster| {
            let (log, _guard) = Log::begin();
            depose(cluster);
            let until = Instant::now() + silence;
            let is_silent = move |broker| broker != 0 && Instant::now() < until;
            cluster
                .brokers()
                .set_script(move |it| if is_silent(it.broker) { Fate::Close } else { Fate::Respond });

            let (handled, handler) = recording();
            let member = start(cluster, &[("troupe.coordination", "none")], topic().handle(handler)).await;
            member.run_to_end().await.unwrap();

            assert_eq!(handled.all(), expected);
            assert_eq!(log.count("may end before the newest records"), usize::from(expected.len() == 1));
        });
    }
}

#[test]
fn a_silent_second_broker_only_delays_a_table() {
    with_brokers(2, Epochs::Reported, async |cluster| {
        cluster.brokers().set_script(|it| if it.broker == 1 { Fate::Ignore } else { Fate::Respond });
        let table = timeout(secs(10), table(cluster).start()).await.unwrap().unwrap();

        write(cluster, "a=new");
        timeout(secs(10), table.caught_up()).await.unwrap().unwrap();
        assert_eq!(rows(&table), "a=new");
    });
}
