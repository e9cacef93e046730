//! A pulling loop that seeks while it holds a record.

use futures_util::FutureExt as _;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::error::SeekError;

use crate::harness::*;

const MANUAL_STORE: Property = ("enable.auto.offset.store", "false");
const VALUES: [&str; 5] = ["0", "1", "2", "3", "4"];

#[test]
fn a_seek_back_to_the_held_record_waits_for_nothing_and_commits_nothing_of_it() {
    for properties in [&[QUICK_COMMIT][..], &[QUICK_COMMIT, MANUAL_STORE]] {
        in_each(owning_groups(), async |cluster| {
            produce_batch(cluster, &VALUES);
            let (_member, mut stream) = pull(cluster, properties).await;
            take(&mut stream, 2).await;
            stream.ack();
            next(&mut stream).await;

            for _ in 0..3 {
                timeout(secs(1), stream.seek("orders", 0, 2)).await.unwrap().unwrap();
                stream.ack();
                sleep(secs(1)).await;

                assert_eq!(committed(cluster, 0), Some(2));
                assert_eq!(next(&mut stream).await, "2");
            }
            assert_eq!(take(&mut stream, 2).await, ["3", "4"]);
        });
    }
}

#[test]
fn a_seek_that_fails_or_is_dropped_delivers_the_held_record_again() {
    for properties in [&[QUICK_COMMIT][..], &[QUICK_COMMIT, MANUAL_STORE]] {
        in_each(owning_groups(), async |cluster| {
            produce_batch(cluster, &VALUES);
            let (_member, mut stream) = pull(cluster, properties).await;
            next(&mut stream).await;
            stream.ack();
            next(&mut stream).await;

            assert!(matches!(stream.seek("orders", 0, -1).await, Err(SeekError::Negative { .. })));
            assert_eq!(next(&mut stream).await, "1");

            assert!(stream.seek("orders", 0, 1).now_or_never().is_none());
            assert_eq!(next(&mut stream).await, "1");

            sleep(secs(1)).await;
            assert_eq!(committed(cluster, 0), Some(1));
        });
    }
}

#[test]
fn a_seek_during_a_revocation_leaves_the_failed_record_to_the_next_owner() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &VALUES);
        let (member, mut stream) = pull(cluster, &[]).await;
        take(&mut stream, 3).await;

        let retrying = async {
            sleep(secs(1)).await;
            let _ = stream.seek("orders", 0, 2).await;
            assert!(stream.next().await.is_none());
        };
        let both = async { tokio::join!(member.shutdown(), retrying) };
        timeout(secs(3), both).await.unwrap();

        assert_eq!(committed(cluster, 0), Some(2));
    });
}

#[test]
fn a_seek_in_another_partition_keeps_the_held_record_as_it_is() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        produce_to(cluster, 1, &["other"]);
        let (_member, mut stream) = pull(cluster, &[QUICK_COMMIT]).await;
        assert_eq!(next(&mut stream).await, "other");
        assert_delivered(cluster, &mut stream, "held").await;

        timeout(secs(1), stream.seek("orders", 1, 0)).await.unwrap().unwrap();
        sleep(secs(1)).await;
        assert_eq!(committed(cluster, 0).unwrap_or(0), 0);

        assert_eq!(next(&mut stream).await, "other");
        sleep(secs(1)).await;
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn a_seek_never_passes_an_earlier_record_whose_token_is_open() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &VALUES);
        let (_member, mut stream) = pull(cluster, &[QUICK_COMMIT, MANUAL_STORE]).await;
        let _unfinished = next_record(&mut stream).await.ack_token().unwrap();
        next(&mut stream).await;

        let refused = stream.seek("orders", 0, 1).await;
        assert!(matches!(refused, Err(SeekError::NotAcknowledged { .. })), "{refused:?}");
        assert_eq!(committed(cluster, 0).unwrap_or(0), 0);

        // a token that is acknowledged in time lets the seek succeed
        let token = next_record(&mut stream).await.ack_token().unwrap();
        assert_eq!(next(&mut stream).await, "1");
        actix::spawn(sleep(secs(2)).map(|()| token.ack()));

        timeout(secs(3), stream.seek("orders", 0, 1)).await.unwrap().unwrap();
        assert_eq!(next(&mut stream).await, "1");
    });
}

#[test]
fn a_batch_and_a_decoded_record_are_retried_like_a_record() {
    run(async |cluster| {
        produce_batch(cluster, &VALUES);
        let (member, mut stream) = pull(cluster, &[]).await;
        assert_eq!(stream.next_batch(3).await.unwrap().unwrap().len(), 3);

        timeout(secs(1), stream.seek("orders", 0, 1)).await.unwrap().unwrap();
        assert_eq!(next(&mut stream).await, "1");
        drop(stream);
        member.shutdown().await;

        let member = start(cluster, &[], topic().decoder(Utf8).pull()).await;
        let mut decoded = member.decoded_streams::<String>("orders").unwrap().remove(0);
        for _ in 0..2 {
            assert_eq!(decoded.next().await.unwrap().unwrap().decoded(), "1");
            timeout(secs(1), decoded.seek("orders", 0, 1)).await.unwrap().unwrap();
        }
    });
}

#[test]
fn a_seek_does_not_wait_for_a_held_record_that_is_committed() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &VALUES);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;

        member.offsets().commit_record(&next_record(&mut stream).await).await.unwrap();
        timeout(secs(1), member.seek_exactly("orders", 0, 3)).await.unwrap().unwrap();

        assert_eq!(next_record(&mut stream).await.offset(), 3);
    });
}

/// What a loop does when it has finished the record that it has committed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Finish {
    Pull,
    Ack,
    Drop,
    Never,
}

#[test]
fn a_shutdown_waits_for_a_loop_that_commits_its_record_and_then_works() {
    for finish in [Finish::Pull, Finish::Ack, Finish::Drop, Finish::Never] {
        in_each(owning_groups(), async |cluster| {
            let (log, _guard) = Log::begin();
            produce_batch(cluster, &VALUES);
            let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
            member.offsets().commit_record(&next_record(&mut stream).await).await.unwrap();

            let shutdown = actix::spawn(async move { member.shutdown().await });
            sleep(secs(2)).await;
            assert!(!shutdown.is_finished(), "{finish:?}");

            match finish {
                Finish::Pull => assert!(stream.next().await.is_none()),
                Finish::Ack => stream.ack(),
                Finish::Drop => drop(stream),
                Finish::Never => sleep(secs(30)).await,
            }
            timeout(secs(1), shutdown).await.unwrap().unwrap().into_result().unwrap();

            let has_warned = log.count("still holds a record that it has committed") > 0;
            assert_eq!((has_warned, committed(cluster, 0)), (finish == Finish::Never, Some(1)));
        });
    }
}

#[test]
fn a_revocation_waits_for_a_loop_that_commits_its_record_and_then_works() {
    run_in(Group::Eager, async |cluster| {
        let (releases, sink) = Recorder::pair();
        let noting = builder(cluster, "a", &[NO_AUTO_COMMIT]).on_revoked(async move |_| {
            sink.push(());
            anyhow::Ok(())
        });
        produce_batch(cluster, &VALUES);
        let (member, mut stream) = pull_from(noting, "orders").await;
        member.offsets().commit_record(&next_record(&mut stream).await).await.unwrap();

        actix::spawn(builder(cluster, "b", &[NO_AUTO_COMMIT]).subscription(topic().pull()).start());
        sleep(secs(6)).await;
        assert_eq!(releases.count(), 0);

        stream.ack();
        timeout(secs(1), releases.reaches(1)).await.unwrap();
    });
}

#[test]
fn with_explicit_acknowledgements_a_shutdown_also_waits_for_a_committed_record() {
    for has_token in [false, true] {
        on_brokers(async |cluster| {
            produce_batch(cluster, &VALUES);
            let member = start(cluster, &[NO_AUTO_COMMIT], topic().pull_with_acks()).await;
            let mut stream = member.streams("orders").remove(0);

            let record = next_record(&mut stream).await;
            let token = has_token.then(|| record.ack_token().unwrap());
            member.offsets().commit_record(&record).await.unwrap();

            let shutdown = actix::spawn(async move { member.shutdown().await });
            sleep(secs(2)).await;
            assert!(!shutdown.is_finished(), "{has_token}");

            match token {
                Some(token) => token.ack(),
                None => stream.ack(),
            }
            timeout(secs(1), shutdown).await.unwrap().unwrap().into_result().unwrap();
        });
    }
}

#[test]
fn the_output_of_a_committed_record_is_written_before_a_seek_and_refused_after_it() {
    on_brokers(async |cluster| {
        produce_batch(cluster, &VALUES);
        let builder = builder(cluster, "a", &[]);
        let output = builder.output();
        let (member, mut stream) = pull_from(builder, "orders").await;

        let record = next_record(&mut stream).await;
        member.offsets().commit_record(&record).await.unwrap();
        output.emit(&record, kafka_troupe::producer::Outgoing::to(OUT).value("early")).unwrap();
        member.seek_exactly("orders", 0, 3).await.unwrap();
        assert_eq!(cluster.records(OUT).len(), 1);

        let error =
            output.emit(&record, kafka_troupe::producer::Outgoing::to(OUT).value("late")).unwrap_err();
        assert_mentions(&error.to_string(), &["emit before the commit"]);
    });
}
