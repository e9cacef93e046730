//! The bound on memory, and the wait for room.

use super::*;

const SMALL_BUFFER: Property = ("buffer.memory", "10000");

fn sized(value: &str, bytes: usize) -> Outgoing<'static> {
    order(value).key(vec![0; bytes])
}

/// Returns a producer whose broker is stopped, and whose buffer is filled by the record `first`.
async fn full(cluster: &TestCluster, max_block: &str) -> Producer {
    let producer = producer(cluster, &[SMALL_BUFFER, ("max.block.ms", max_block)]).await;
    cluster.stop_broker(0);
    drop(producer.enqueue(sized("first", 9_900)).await.unwrap());
    producer
}

#[test]
fn waiters_are_admitted_in_order_and_within_the_bound() {
    run(async |cluster| {
        let producer = full(cluster, "60000").await;
        let values = Vec::from_iter((0..20).map(|it| it.to_string()));
        for (value, bytes) in values.iter().zip([6_000, 10].repeat(10)) {
            let (producer, record) = (producer.clone(), sized(value, bytes));
            tokio::spawn(async move { producer.send(record).await });
            sleep(millis(10)).await;
        }
        on_produce(cluster, Fate::RespondLate(millis(50)));
        cluster.start_broker(0);
        until_promptly("all records are stored", || {
            assert!(producer.status().buffered_bytes <= 10_000);
            producer.status().output.records == 21
        })
        .await;
        assert_eq!(stored(cluster)[1..], values);
        assert_eq!(producer.status().buffered_bytes, 0);
    });
}

#[test]
fn a_record_without_room_fails_after_max_block_and_is_never_stored() {
    for seconds in [0, 3] {
        run(async |cluster| {
            let producer = full(cluster, &(seconds * 1000).to_string()).await;
            let began = Instant::now();
            let error = producer.send(sized("refused", 6_000)).await.unwrap_err();
            assert_eq!((began.elapsed().as_secs(), error.may_be_stored()), (seconds, false));
            assert_mentions(&error.to_string(), &["max.block.ms"]);
            cluster.start_broker(0);
            producer.flush().await.unwrap();
            assert_eq!(stored(cluster), ["first"]);
        });
    }
}

#[test]
fn a_cancelled_send_is_stored_only_if_it_had_room() {
    run(async |cluster| {
        let producer = full(cluster, "60000").await;
        timeout(secs(1), producer.flush()).await.unwrap_err();
        let cancel = async {
            timeout(secs(1), producer.send(order("waiting"))).await.unwrap_err();
            cluster.start_broker(0);
        };
        tokio::join!(cancel, producer.send(order("behind"))).1.unwrap();
        assert!(producer.send(order("admitted")).now_or_never().is_none());
        producer.flush().await.unwrap();
        assert_eq!(stored(cluster), ["first", "behind", "admitted"]);
        assert_eq!(producer.status().buffered_bytes, 0);
    });
}

#[test]
fn a_record_larger_than_the_buffer_is_stored() {
    run(async |cluster| {
        let producer = producer(cluster, &[SMALL_BUFFER]).await;
        producer.send(sized("large", 20_000)).await.unwrap();
        producer.send(sized("next", 8_000)).await.unwrap();
        assert_eq!(stored(cluster), ["large", "next"]);
    });
}

#[test]
fn closing_fails_those_who_wait_for_room() {
    run(async |cluster| {
        let producer = full(cluster, "60000").await;
        let waiting = timeout(secs(3), producer.send(sized("waiting", 6_000)));
        let (waiting, closed) = tokio::join!(waiting, producer.close(secs(1)));
        assert!(!waiting.unwrap().unwrap_err().may_be_stored());
        assert_eq!(closed.unwrap_err().not_stored, 1);
    });
}

#[test]
fn a_caller_that_stops_polling_delays_no_other() {
    run(async |cluster| {
        let producer = cluster.producer().await;
        let mut neglected = enqueue(&producer, "first").await;
        assert!(futures_util::FutureExt::now_or_never(&mut neglected).is_none());
        let others = futures_util::future::try_join_all((0..100).map(|_| producer.send(order("later"))));
        assert_eq!(timeout(millis(100), others).await.unwrap().unwrap().len(), 100);
    });
}
