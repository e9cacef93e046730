//! Which records an end of the actor counts against.

use kafka_troupe::Gather;

use super::*;

#[test]
fn eight_bad_records_become_letters_within_five_seconds_and_fail_no_request() {
    for kind in groups() {
        run_with(kind, 8, async |cluster| {
            for partition in 0..8 {
                produce_to(cluster, partition, &["good", "bad"]);
                cluster.brokers().append(&orders(partition), &["good"; 98]);
            }

            let books = Books::with_slow_records(millis(5));
            let ledger = books.ledger();
            let orders = topic().streams(8).on_failure(dead_letters(3));
            let member = start(cluster, &[], orders.handle_shared(&ledger)).await;
            books.called.reaches(1).await;

            let began = Instant::now();
            while letters(cluster).len() < 8 {
                ledger.address().send(Query(millis(1))).await.unwrap();
                assert!(began.elapsed() < secs(5), "{:?}", letters(cluster));
            }

            books.stored.reaches(8 * 99).await;
            assert_eq!(books.stored.settled().await.len(), 8 * 99);
            assert_eq!((letters(cluster), member.health().await), (vec![1; 8], Health::Healthy));
        });
    }
}

type Subscribe = fn(Subscription, &SharedActor<Ledger>) -> Subscribed;

fn each_driver() -> impl Iterator<Item = (Group, Subscribe)> {
    let one: Subscribe = |orders, ledger| orders.handle_shared(ledger);
    let window: Subscribe = |orders, ledger| orders.in_flight(InFlight::window(4)).handle_shared(ledger);
    let by_partition: Subscribe =
        |orders, ledger| orders.in_flight(InFlight::by_partition(4)).handle_shared(ledger);
    let gathered: Subscribe = |orders, ledger| orders.handle_gathered_shared(Gather::records(4), ledger);

    let in_zookeeper = [one, window, by_partition, gathered].map(|subscribe| (Group::ZooKeeper, subscribe));
    in_zookeeper.into_iter().chain([(Group::Share, one)])
}

#[test]
fn an_error_keeps_its_mark_if_its_call_also_stops_the_actor() {
    for (kind, subscribe) in each_driver() {
        run_with(kind, 1, async |cluster| {
            produce_batch(cluster, &["0", "1", "invalid", "3"]);
            let books = Books::default();
            books.is_down.store(true, SeqCst);

            let orders = topic().on_failure(dead_letters(0));
            let member = start(cluster, &[], subscribe(orders, &books.ledger())).await;
            fault_with(&member, "the connection is lost").await;
            assert_eq!(letters(cluster), [0; 0]);
            assert!(books.called.count() < 100, "{} calls, so the backoff is lost", books.called.count());

            books.is_down.store(false, SeqCst);
            books.stored.reaches(3).await;
            assert_eq!((books.stored.settled().await.len(), letters(cluster)), (3, vec![2]));
        });
    }
}

/// Each fatal message waits during a record's call, and so comes right after its answer.
#[test]
fn a_fatal_message_neither_blames_nor_repeats_a_record_that_has_answered() {
    for (kind, subscribe) in each_driver() {
        run_with(kind, 1, async |cluster| {
            let books = Books::with_slow_records(millis(200));
            let ledger = books.ledger();
            let _member = start(cluster, &[], subscribe(topic().on_failure(dead_letters(0)), &ledger)).await;

            for value in ["0", "1", "2"] {
                produce(cluster, &[value]);
                assert_eq!(books.called.next().await, value);
                ledger.address().send(fatal_message()).await.unwrap_err();
            }

            assert_eq!(books.stored.settled().await, ["0", "1", "2"]);
            assert_eq!(letters(cluster), [0; 0]);
        });
    }
}

#[test]
fn two_subscriptions_share_an_actor_and_a_panic_of_one_costs_the_other_nothing() {
    run_with(Group::Cooperative, 1, async |cluster| {
        cluster.create_topic("refunds", 1);
        produce(cluster, &["bad", "order"]);
        for _ in 0..50 {
            cluster.produce("refunds", "refund");
        }

        let books = Books::with_slow_records(millis(100));
        let ledger = books.ledger();
        let refunds = Subscription::topic("refunds").on_failure(dead_letters(0));
        let _member = builder(cluster, "a", &[EXACTLY_ONCE])
            .subscription(topic().on_failure(dead_letters(3)).handle_shared(&ledger))
            .subscription(refunds.handle_gathered_shared(Gather::records(2), &ledger))
            .start()
            .await
            .unwrap();

        group(cluster).until_committed("refunds").await;
        group(cluster).until_committed("orders").await;
        assert_eq!((books.stored.count(), letters(cluster)), (51, vec![0]));
    });
}
