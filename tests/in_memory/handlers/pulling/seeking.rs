//! A pulling loop that seeks while it holds a record.

use futures_util::FutureExt as _;
use kafka_troupe::{SeekError, Utf8};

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
fn nothing_waits_for_a_held_record_that_is_committed() {
    in_each(owning_groups(), async |cluster| {
        produce_batch(cluster, &VALUES);
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;

        member.offsets().commit_record(&next_record(&mut stream).await).await.unwrap();
        timeout(secs(1), member.seek_exactly("orders", 0, 3)).await.unwrap().unwrap();

        let record = next_record(&mut stream).await;
        assert_eq!(record.offset(), 3);
        member.offsets().commit_record(&record).await.unwrap();
        timeout(secs(1), member.shutdown()).await.unwrap().into_result().unwrap();
        assert_eq!(committed(cluster, 0), Some(4));
    });
}
