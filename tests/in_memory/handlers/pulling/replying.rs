//! A pulled stream whose replies meet the failure policy.

use kafka_troupe::decoder::Utf8;
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

#[test]
fn a_loop_gets_retries_and_dead_letters_and_ends_with_the_member() {
    in_each(owning_groups(), async |cluster| {
        ["retries", "dead"].into_iter().for_each(|topic| cluster.create_topic(topic, 1));
        cluster.produce("orders", TestRecord::value([0xff]));
        produce(cluster, &["bad", "good"]);
        let policy = retry(1).retry_topics([("retries", secs(5))]).then(Then::DeadLetter("dead".into()));
        let (subscribed, mut stream) = topic().decoder(Utf8).on_failure(policy).pull_with_replies();
        let (member, seen) = (start(cluster, &[], subscribed).await, Recorder::default());
        let pulling = async {
            while let Some((record, reply)) = stream.next().await {
                seen.push(record.decoded().clone());
                reply.send(if record.decoded() == "bad" { Err("refused") } else { Ok(()) });
            }
        };
        let stopping = async {
            assert_eq!(seen.settled().await, ["bad", "bad", "good", "bad", "bad"]);
            assert_eq!(shut_down(cluster, &member).await, Some(3));
        };
        tokio::join!(timeout(PATIENCE, pulling), stopping).0.unwrap();
        assert_eq!(cluster.records("dead").len(), 2);
    });
}

#[test]
fn a_dropped_reply_or_stream_gives_up_no_record() {
    run(async |cluster| {
        produce(cluster, &["0", "1"]);
        let (subscribed, mut stream) = topic().on_failure(retry(0).then(Then::Skip)).pull_with_replies();
        let member = start(cluster, &[], subscribed).await;
        drop(stream.next().await);
        stream.next().await.unwrap().1.send(anyhow::Ok(()));
        drop(stream);
        sleep(secs(10)).await;
        assert_eq!(shut_down(cluster, &member).await, Some(1));
    });
}

#[test]
fn a_record_whose_partition_has_moved_is_not_pulled() {
    run(async |cluster| {
        produce(cluster, &["0"]);
        let (subscribed, mut stream) = topic().pull_with_replies();
        start(cluster, &[], subscribed).await;
        sleep(secs(1)).await;
        // this member sorts first, so it gets the partition
        let (_successor, mut its) = pull_from(builder(cluster, "0", &[]), "orders").await;
        assert_eq!(next(&mut its).await, "0");
        assert!(timeout(secs(5), stream.next()).await.is_err());
    });
}

#[test]
fn the_start_refuses_a_timeout() {
    run(async |cluster| {
        let member = builder(cluster, "a", &[]).subscription(topic().timeout(secs(1)).pull_with_replies().0);
        assert_mentions(&member.start().await.unwrap_err().to_string(), &["remove timeout"]);
    });
}
