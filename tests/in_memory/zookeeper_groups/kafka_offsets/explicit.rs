//! Explicit commits with a silent group coordinator or a committer that panics.

use super::*;

/// Six attempts of four seconds exceed the time that a commit waits for a restarting committer.
#[test]
fn a_commit_to_a_silent_coordinator_reports_the_cause_however_long_it_takes() {
    run_with(Generation::Latest, 1, async |cluster| {
        let (handle, mut stream) = member(cluster, "a", false, &[NO_AUTO_COMMIT]).await;
        assert_eq!([next_offset(&mut stream).await, next_offset(&mut stream).await], [0, 1]);
        (0..6).for_each(|_| cluster.brokers().spoil_offsets(OffsetsFault::CommitUnanswered));
        let began = Instant::now();
        let Err(CommitError::Store { why, .. }) = commit(&handle).await else { panic!("it was not stored") };
        assert!(why.contains("commit to"), "{why}");
        assert!(began.elapsed() > secs(12), "{:?}", began.elapsed());
        cluster.brokers().heal_offsets();
        assert_eq!(commit(&handle).await, Ok(1));
        handle.shutdown().await;
    });
}

#[test]
fn a_pending_commit_by_count_is_not_requested_again() {
    run_with(Generation::Latest, 1, async |cluster| {
        let properties = [NO_AUTO_COMMIT, ("offsets.storage", "kafka"), ("dual.commit.enabled", "false")];
        let builder = builder(cluster, "a", &properties).commit_after(1);
        let (handle, mut stream) = pull_from(builder, "orders").await;
        next_offset(&mut stream).await;
        (0..6).for_each(|_| cluster.brokers().spoil_offsets(OffsetsFault::CommitUnanswered));
        next_offset(&mut stream).await;
        sleep(secs(1)).await;
        // the pending commit does not cover this record
        next_offset(&mut stream).await;
        let messages = async || actor(&handle, "offset-committer").await.handled;
        let before = messages().await;
        sleep(secs(11)).await;
        assert_eq!(messages().await, before);
        handle.shutdown().await;
        assert_eq!(in_kafka(cluster, 0), Some(2));
    });
}

/// The connection closes with the committer, so the pending commit gets no response.
#[test]
fn a_commit_to_kafka_survives_a_committer_panic() {
    for explicit in [false, true] {
        run_with(Generation::Latest, 2, async |cluster| {
            let (handle, mut stream) = member(cluster, "a", false, &[NO_AUTO_COMMIT]).await;
            take(&mut stream, 300).await;
            stream.ack();
            cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(1)));
            let (outcome, ()) = tokio::join!(
                async {
                    match explicit {
                        true => handle.commit_offsets([(orders(0), 5), (orders(1), -1)]).await,
                        false => handle.commit().await,
                    }
                },
                async {
                    sleep(millis(500)).await;
                    crash(&handle, "offset-committer");
                }
            );
            let outcome = outcome.unwrap();
            let of = |partition| outcome.of("orders", partition).unwrap().clone();
            let stored = if explicit { 5 } else { 150 };
            assert_eq!(of(0).map(|it| it.offset), Ok(stored));
            assert_eq!(of(1).is_ok(), !explicit);
            assert_eq!(in_kafka(cluster, 0), Some(stored));
            handle.shutdown().await;
        });
    }
}
