//! Records and the application's messages share the time of a busy actor.

use super::*;

/// Starts twelve clients, each of which sends its next query at the reply. Returns one item for each reply.
fn keep_busy(address: &Addr<Ledger>, query_time: Duration) -> Recorder<()> {
    let replies = Recorder::default();

    for _ in 0..12 {
        let (address, replies) = (address.clone(), replies.clone());
        actix::spawn(async move {
            while address.send(Query(query_time)).await.is_ok() {
                replies.push(());
            }
        });
    }
    replies
}

#[test]
fn records_and_queries_each_get_a_third_of_a_busy_actor() {
    for (kind, record_time, query_time) in [
        (Group::ZooKeeper, millis(10), millis(150)),
        (Group::ZooKeeper, millis(150), millis(10)),
        (Group::Share, millis(10), millis(150)),
    ] {
        run_with(kind, 4, async |cluster| {
            for partition in 0..4 {
                cluster.brokers().append(&orders(partition), &["order"; 600]);
            }

            let books = Books::with_slow_records(record_time);
            let ledger = books.ledger();
            let _member = start(cluster, &[], topic().streams(4).handle_shared(&ledger)).await;
            let replies = keep_busy(&ledger.address(), query_time);
            books.stored.reaches(1).await;

            let before = replies.count();
            sleep(secs(15)).await;
            let of_records = record_time * books.stored.count() as u32;
            let of_queries = query_time * (replies.count() - before) as u32;
            assert!(of_records.min(of_queries) > secs(5), "{of_records:?} and {of_queries:?}");
        });
    }
}

#[test]
fn a_side_that_was_idle_has_saved_up_no_time() {
    run_with(Group::ZooKeeper, 1, async |cluster| {
        produce_batch(cluster, &["order"; 2_000]);
        let books = Books::with_slow_records(millis(10));
        let ledger = books.ledger();
        let _member = start(cluster, &[], topic().handle_shared(&ledger)).await;
        books.stored.reaches(1).await;

        sleep(secs(10)).await;
        let alone = books.stored.count();
        assert!(alone > 850, "{alone} records");

        keep_busy(&ledger.address(), millis(150));
        sleep(secs(1)).await;
        assert!(books.stored.count() > alone + 30, "{} records", books.stored.count() - alone);
    });
}

#[test]
fn health_blames_the_busy_mailbox_of_an_attached_actor_and_advises_a_supervised_one() {
    for kind in [Group::ZooKeeper, Group::Share] {
        run_with(kind, 1, async |cluster| {
            let address = Ledger(Books::default()).start();
            let member = start(cluster, &[], topic().attach_to(address.clone())).await;
            sleep(secs(10)).await;

            // No call can block on the paused clock, so one long query stands for many.
            address.do_send(Query(secs(3_600)));
            sleep(secs(1)).await;
            produce(cluster, &["order"; 12]);
            assert_mentions(&fault_with(&member, "too busy").await, &["SharedActor", "handle_shared"]);
        });
    }
}
