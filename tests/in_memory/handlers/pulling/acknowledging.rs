//! Pulled streams with `enable.auto.offset.store=false`.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::pull::AckToken;

use crate::harness::*;

const EXPLICIT: Property = ("enable.auto.offset.store", "false");
const OFTEN: Property = ("auto.commit.interval.ms", "100");
const TWENTY: Property = ("troupe.pull.max.open.records", "20");

async fn committed_soon(cluster: &TestCluster) -> i64 {
    sleep(secs(1)).await;
    committed(cluster, 0).unwrap()
}

async fn next_token(stream: &mut KafkaStream) -> AckToken {
    next_record(stream).await.ack_token().unwrap()
}

#[test]
fn a_loop_that_stores_in_batches_commits_only_what_it_has_stored() {
    run_in(Group::Cooperative, async |cluster| {
        produce_batch(cluster, &["x"; 150]);
        let (member, mut stream) = pull(cluster, &[EXPLICIT]).await;
        take(&mut stream, 100).await;
        stream.ack();
        take(&mut stream, 50).await;
        let (outcome, _) = tokio::join!(timeout(secs(2), member.shutdown()), stream.next());
        assert_eq!((committed(cluster, 0), outcome.unwrap().is_complete()), (Some(100), true));
    });
}

#[test]
fn commits_stop_at_the_first_open_record_and_a_shutdown_waits_for_its_token() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 6]);
        let (member, mut stream) = pull(cluster, &[EXPLICIT, OFTEN]).await;
        let (first, second) = (next_token(&mut stream).await, next_token(&mut stream).await);
        stream.next_batch(4).await.unwrap().unwrap().ack_token().unwrap().ack();
        assert_eq!(committed_soon(cluster).await, 0);
        first.ack();
        assert_eq!((committed_soon(cluster).await, status(&member).await.partitions[0].lag), (1, Some(5)));
        drop(stream);
        tokio::spawn(async move {
            sleep(secs(2)).await;
            second.ack();
        });
        assert_eq!(shut_down(cluster, &member).await, Some(6));
    });
}

#[test]
fn a_pull_waits_at_the_limit_and_health_says_why() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 50]);
        let (member, mut stream) = pull(cluster, &[EXPLICIT, TWENTY]).await;
        stream.ack();
        let batch = stream.next_batch(500).await.unwrap().unwrap();
        assert!(batch.len() == 20 && timeout(secs(40), stream.next()).await.is_err());
        assert_mentions(&format!("{:?}", member.health().await), &["offset 0", TWENTY.0]);
        let (token, began) = (batch.records().nth(7).unwrap().ack_token().unwrap(), Instant::now());
        tokio::spawn(async move { token.ack() });
        assert_eq!((next_record(&mut stream).await.offset(), began.elapsed()), (20, secs(0)));
        assert!(timeout(secs(1), stream.next()).await.is_err());
    });
}

#[test]
fn a_dropped_token_is_reported_and_a_token_from_before_a_skip_acknowledges_nothing() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 2]);
        let (member, mut stream) = pull(cluster, &[EXPLICIT, OFTEN]).await;
        drop(next_token(&mut stream).await);
        let stale = next_token(&mut stream).await;
        sleep(secs(31)).await;
        assert_mentions(&format!("{:?}", member.health().await), &["offset 0", "token"]);
        assert_kinds(&member, &[FaultKind::Unacknowledged]).await;
        member.skip("orders", 0, 0).await.unwrap();
        let current = next_token(&mut stream).await;
        stale.ack();
        assert_eq!(committed_soon(cluster).await, 1);
        current.ack();
        assert_eq!((committed_soon(cluster).await, member.health().await), (2, Health::Healthy));
    });
}

#[test]
fn neither_the_limit_nor_a_seek_acknowledges_for_a_loop_that_has_not_acknowledged_yet() {
    run_in(Group::Cooperative, async |cluster| {
        produce_batch(cluster, &["x"; 50]);
        let (member, mut stream) = pull(cluster, &[EXPLICIT, OFTEN, TWENTY]).await;
        take(&mut stream, 20).await;
        assert!(timeout(secs(40), stream.next()).await.is_err());
        assert_mentions(&faults(&member).await, &["offset 0", TWENTY.0]);

        member.seek("orders", 0, 0).await.unwrap();
        assert_eq!((next_record(&mut stream).await.offset(), committed_soon(cluster).await), (0, 0));
    });
}

#[test]
fn a_commit_of_a_record_acknowledges_it_and_commit_after_counts_acknowledgements() {
    run(async |cluster| {
        produce_batch(cluster, &["x"; 30]);
        let builder = builder(cluster, "a", &[EXPLICIT, TWENTY, DAILY_COMMIT]).commit_after(5);
        let (member, mut stream) = pull_from(builder, "orders").await;
        take(&mut stream, 19).await;
        member.offsets().commit_record(&next_record(&mut stream).await).await.unwrap();
        take(&mut stream, 10).await;
        assert_eq!(committed_soon(cluster).await, 20);
        stream.ack();
        assert_eq!(committed_soon(cluster).await, 30);
    });
}

#[test]
fn an_undecodable_record_is_never_acknowledged_and_its_skip_keeps_the_open_ones() {
    run(async |cluster| {
        for value in [b"a", b"\xff", b"c"] {
            cluster.produce("orders", kafka_troupe::testkit::TestRecord::value(value));
        }
        let member = start(cluster, &[EXPLICIT, OFTEN], topic().decoder(Utf8).pull()).await;
        let mut stream = member.decoded_streams::<String>("orders").unwrap().remove(0);
        stream.next().await.unwrap().unwrap();
        let error = stream.next().await.unwrap().unwrap_err();
        member.seek("orders", 0, error.resume_at).await.unwrap();
        for value in ["a", "c"] {
            assert_eq!(stream.next().await.unwrap().unwrap().decoded(), value);
        }
        assert_eq!(committed_soon(cluster).await, 0);
        stream.ack();
        assert_eq!(committed_soon(cluster).await, 3);
    });
}

#[test]
fn a_record_that_a_pull_acknowledges_has_no_token() {
    run(async |cluster| {
        produce(cluster, &["x"]);
        let (_member, mut stream) = pull(cluster, &[]).await;
        assert_mentions(
            &next_record(&mut stream).await.ack_token().unwrap_err().to_string(),
            &["pull_with_acks"],
        );
    });
}
