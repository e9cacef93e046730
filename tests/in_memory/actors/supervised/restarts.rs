//! The address and the waiting messages outlast each instance, and health reports one that cannot start.

use futures_util::future::join_all;

use super::*;

#[test]
fn an_end_fails_no_waiting_message_and_keeps_their_order() {
    for end in [fatal_message, || message(ActorContext::stop), || message(ActorContext::terminate)] {
        run(async |_| {
            let books = Books::default();
            let address = books.ledger().address();
            let (handled, sink) = Recorder::pair();

            // More wait than are kept of those that arrive during a restart.
            address.do_send(Query(secs(1)));
            address.do_send(end());
            for number in 0..12_000 {
                let sink = sink.clone();
                address.do_send(message(move |_| sink.push(number)));
            }

            let began = Instant::now();
            address.send(Query(Duration::ZERO)).await.unwrap();
            assert_eq!(handled.all(), Vec::from_iter(0..12_000));
            assert!(began.elapsed() < millis(1_050), "{:?}", began.elapsed());
            assert_eq!(books.events.all().iter().filter(|event| **event == "started").count(), 2);
        });
    }
}

#[test]
fn the_addresses_of_the_factory_and_the_context_reach_later_instances() {
    run(async |_| {
        let (addresses, sink) = Recorder::pair();
        let of_factory = sink.clone();
        let ledger = SharedActor::start(async move |address| {
            of_factory.push(address);
            anyhow::Ok(Ledger(Books::default()))
        });
        ledger.address().send(message(move |ctx| sink.push(ctx.address()))).await.unwrap();

        for address in addresses.take(2).await {
            address.send(fatal_message()).await.unwrap_err();
            assert!(address.connected());
            address.send(Query(Duration::ZERO)).await.unwrap();
        }
    });
}

/// How a start goes while the actor's database is down.
#[derive(Clone, Copy, Debug)]
enum Start {
    Fails,
    Panics,
    Hangs,
}

#[test]
fn health_names_an_actor_that_cannot_start_and_it_recovers_by_itself() {
    for (start_goes, kind, cause) in [
        (Start::Fails, Group::ZooKeeper, "connection refused"),
        (Start::Fails, Group::Share, "connection refused"),
        (Start::Panics, Group::Consumer, "its factory panicked: no connection"),
        (Start::Hangs, Group::Cooperative, "has waited for its factory"),
    ] {
        run_with(kind, 1, async |cluster| {
            let books = Books::default();
            let actor = Ledger(books.clone());
            let repaired = Instant::now() + secs(60);
            let ledger = SharedActor::start(async move |_| {
                match start_goes {
                    _ if Instant::now() >= repaired => {}
                    Start::Fails => anyhow::bail!("connection refused"),
                    Start::Panics => panic!("no connection"),
                    Start::Hangs => tokio::time::sleep_until(repaired).await,
                }
                Ok(actor.clone())
            });

            produce(cluster, &["0", "1", "2"]);
            let orders = topic().on_failure(dead_letters(0));
            let member = start(cluster, &[], orders.handle_shared(&ledger)).await;
            assert_mentions(&fault_with(&member, cause).await, &["Ledger"]);

            ledger.address().send(Query(Duration::ZERO)).await.unwrap();
            assert!(repaired.elapsed() < millis(5_100), "{:?}", repaired.elapsed());
            assert_eq!(books.stored.take(3).await, ["0", "1", "2"]);
            recovers(&member).await;
            assert_eq!(letters(cluster), [0; 0]);
        });
    }
}

#[test]
fn a_panic_in_started_backs_off_and_counts_against_no_record() {
    run_with(Group::ZooKeeper, 1, async |cluster| {
        let (starts, sink) = Recorder::pair();
        let (seen, make) = recording();
        let repaired = Instant::now() + secs(60);
        let make = on_start(make, move |_| {
            sink.push(());
            assert!(Instant::now() >= repaired, "no connection");
        });
        let actor = SharedActor::start(async move |_| anyhow::Ok(make()));

        produce(cluster, &["0", "1"]);
        let member = start(cluster, &[], topic().on_failure(dead_letters(0)).handle_shared(&actor)).await;
        assert_mentions(&fault_with(&member, "has failed to start").await, &["no connection"]);

        tokio::time::sleep_until(repaired).await;
        assert_eq!(seen.take(2).await, ["0", "1"]);
        recovers(&member).await;
        assert!((12..30).contains(&starts.count()), "{} starts", starts.count());
        assert_eq!(letters(cluster), [0; 0]);
    });
}

#[test]
fn only_the_requests_beyond_the_bound_fail_and_the_log_says_so() {
    run(async |_| {
        let (log, _guard) = Log::begin();
        let ledger = SharedActor::start(async |_| {
            sleep(secs(10)).await;
            anyhow::Ok(Ledger(Books::default()))
        });

        let address = ledger.address();
        (0..9_998).for_each(|_| address.do_send(Query(Duration::ZERO)));
        sleep(secs(1)).await;

        let replies = join_all((0..4).map(|_| address.send(Query(Duration::ZERO)))).await;
        assert_eq!(Vec::from_iter(replies.iter().map(Result::is_ok)), [true, true, false, false]);
        assert_eq!(log.count("dropping messages"), 1);
    });
}

/// The factory's own messages stand for those that arrive while it blocks its thread.
#[test]
fn the_bound_also_holds_for_a_factory_that_never_awaits() {
    run(async |_| {
        let (handled, sink) = Recorder::pair();
        let mut failures = 0..3;
        let ledger = SharedActor::start(async move |address: Addr<Ledger>| {
            if failures.next().is_none() {
                return Ok(Ledger(Books::default()));
            }

            for _ in 0..6_000 {
                let sink = sink.clone();
                address.do_send(message(move |_| sink.push(())));
            }
            anyhow::bail!("connection refused")
        });

        sleep(secs(5)).await;
        ledger.address().send(Query(Duration::ZERO)).await.unwrap();
        assert_eq!(handled.count(), 10_000);
    });
}

#[test]
fn an_actor_that_sends_itself_a_fatal_message_slows_down_and_health_names_it() {
    for kind in [Group::ZooKeeper, Group::Share] {
        run_with(kind, 1, async |cluster| {
            let books = Books::default();
            books.is_down.store(true, SeqCst);
            let of_factory = books.clone();
            let ledger = SharedActor::start(async move |address: Addr<Ledger>| {
                // Without a delay, the paused clock would never advance.
                if of_factory.is_down.load(SeqCst) && of_factory.events.count() < 4_000 {
                    address.do_send(message(ActorContext::stop));
                }
                anyhow::Ok(Ledger(of_factory.clone()))
            });

            produce(cluster, &["0"]);
            let member = start(cluster, &[], topic().handle_shared(&ledger)).await;
            fault_with(&member, "ended soon after its start").await;
            sleep(secs(20)).await;
            assert_kinds(&member, &[FaultKind::HandlerNotStarted]).await;

            books.is_down.store(false, SeqCst);
            assert_eq!(books.stored.next().await, "0");
            recovers(&member).await;
        });
    }
}

#[test]
fn a_thousand_fatal_messages_do_not_delay_the_request_behind_them() {
    run(async |_| {
        let address = Books::default().ledger().address();
        (0..1_000).for_each(|_| address.do_send(message(ActorContext::stop)));

        let began = Instant::now();
        address.send(Query(Duration::ZERO)).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
    });
}

#[test]
fn each_replacement_of_an_attached_actor_counts_once_for_all_streams() {
    run_with(Group::ZooKeeper, 4, async |cluster| {
        let mut address = Ledger(Books::default()).start();
        let member = start(cluster, &[], topic().streams(4).attach_to(address.clone())).await;

        for _ in 0..2 {
            sleep(secs(5)).await;
            address.send(message(ActorContext::stop)).await.unwrap();
            sleep(secs(5)).await;
            address = Ledger(Books::default()).start();
            member.replace_actor("orders", address.clone()).await.unwrap();
        }

        let streams = status(&member).await.streams;
        assert_eq!(streams.iter().map(|stream| stream.handler_restarts).sum::<u64>(), 2);
    });
}
