//! The actor ends after its members, and never because of them.

use futures_util::future::join_all;

use super::*;

#[test]
fn a_stop_drains_the_members_then_serves_the_waiting_messages_and_then_ends_the_actor() {
    for kind in [Group::ZooKeeper, Group::Consumer] {
        run_with(kind, 1, async |cluster| {
            produce(cluster, &["0", "1"]);
            let books = Books::with_slow_records(secs(1));
            let ledger = books.ledger();
            let member = start(cluster, &[DAILY_COMMIT], topic().handle_shared(&ledger)).await;
            books.called.reaches(1).await;

            let address = ledger.address();
            let queries = join_all((0..10).map(|_| address.send(Query(millis(500)))));
            let (replies, ()) = tokio::join!(queries, ledger.stop());
            assert_eq!(replies, [Ok(1); 10]);

            assert_eq!(books.events.all(), ["started", "stopped"]);
            assert!(member.ended().await.unwrap().is_complete());
            assert_eq!(committed(cluster, 0), Some(1));
            address.send(Query(Duration::ZERO)).await.unwrap_err();
        });
    }
}

#[test]
fn a_stop_waits_ten_seconds_for_a_message_that_hangs() {
    run(async |_| {
        let books = Books::default();
        let ledger = books.ledger();
        ledger.address().do_send(Query(secs(3_600)));

        let began = Instant::now();
        ledger.stop().await;
        assert_eq!((began.elapsed().as_secs(), books.events.all()), (10, vec!["started", "stopped"]));
    });
}

#[test]
fn the_start_refuses_a_stopped_actor() {
    run(async |cluster| {
        let ledger = Books::default().ledger();
        ledger.stop().await;

        let started = builder(cluster, "a", &[]).subscription(topic().handle_shared(&ledger)).start().await;
        assert_mentions(&started.unwrap_err().to_string(), &["orders", "has been stopped"]);
    });
}

#[test]
fn the_actor_outlasts_a_member_whose_call_hangs_and_serves_the_next() {
    run(async |cluster| {
        produce(cluster, &["stuck"]);
        let script = Script::on("stuck", Action::Block);
        let actor = troupe_ways::supervised(script.clone());
        let first = start(cluster, &[], topic().handle_shared(&actor)).await;
        script.seen.reaches(1).await;
        cluster.kill(&first).await;

        // The first member's call is gone, so it does not finish beside the second one's.
        sleep(secs(1)).await;
        script.unblock();
        let second = start(cluster, &[], topic().handle_shared(&actor)).await;
        assert_eq!(script.done.settled().await, ["stuck"]);
        assert_eq!(script.stopped.count(), 0);
        assert_eq!(shut_down(cluster, &second).await, Some(1));
    });
}

#[test]
fn a_kill_of_its_process_ends_the_actor_for_good() {
    run(async |cluster| {
        let books = Books::default();
        let in_process = books.clone();
        let config = cluster.config("g").build().unwrap();
        let service = async move |builder: Builder| {
            let ledger = in_process.ledger();
            (builder.subscription(topic().handle_shared(&ledger)).start().await.unwrap(), ledger.address())
        };
        let (member, address) = cluster.start_process(config, service).await;
        address.send(Query(Duration::ZERO)).await.unwrap();

        cluster.kill(&member).await;
        sleep(secs(10)).await;
        address.send(Query(Duration::ZERO)).await.unwrap_err();
        assert_eq!(books.events.all().iter().filter(|event| **event == "started").count(), 1);
    });
}

#[test]
fn a_stop_lets_the_atomic_response_of_a_waiting_message_finish() {
    run(async |_| {
        let books = Books::default();
        let ledger = books.ledger();
        ledger.address().do_send(Query(secs(2)));
        ledger.address().do_send(Query(secs(3)));

        let began = Instant::now();
        ledger.stop().await;
        assert_eq!(began.elapsed().as_secs(), 5);
    });
}
