//! `flush`, `close`, and the drop of the last handle.

use super::*;

#[test]
fn flush_counts_once_the_failures_that_nobody_has_seen() {
    run(async |cluster| {
        let producer = cluster.producer().await;
        let missing = || Outgoing::to("missing").value("a");
        drop(producer.enqueue(missing()).await.unwrap());
        let dropped_after_its_failure = producer.enqueue(missing()).await.unwrap();
        producer.send(missing()).await.unwrap_err();
        drop(dropped_after_its_failure);
        let undelivered = producer.flush().await.unwrap_err();
        assert_eq!((undelivered.not_stored, undelivered.in_doubt), (2, 0));
        assert_mentions(&undelivered.to_string(), &["missing"]);
        producer.flush().await.unwrap();
        assert_eq!(producer.status().not_stored, 3);
    });
}

#[test]
fn flush_does_not_wait_for_later_records() {
    run(async |cluster| {
        cluster.create_topic("leaderless", 1);
        cluster.brokers().set_leader(&TopicPartition::new("leaderless", 0), None);
        on_produce(cluster, Fate::ApplyLate(secs(1)));
        let producer = cluster.producer().await;
        drop(enqueue(&producer, "a").await);
        let later = producer.enqueue(Outgoing::to("leaderless").value("b"));
        let (flushed, _later) = tokio::join!(timeout(secs(5), producer.flush()), later);
        flushed.unwrap().unwrap();
        assert_eq!(stored(cluster), ["a"]);
    });
}

#[test]
fn close_outlasts_a_short_outage_and_ends_every_handle() {
    run(async |cluster| {
        let producer = cluster.producer().await;
        let other = producer.clone();
        cluster.stop_broker(0);
        drop(enqueue(&producer, "a").await);
        let recover = async {
            sleep(secs(3)).await;
            cluster.start_broker(0);
        };
        tokio::join!(timeout(secs(10), producer.close(Duration::MAX)), recover).0.unwrap().unwrap();
        assert!(!other.send(order("late")).await.unwrap_err().may_be_stored());
        other.close(secs(1)).await.unwrap();
        assert_eq!((stored(cluster), other.health()), (vec!["a".to_owned()], Health::Ended));
        until("the connections are closed", || cluster.brokers().open_connections() == 0).await;
    });
}

#[test]
fn close_keeps_its_limit_and_counts_what_is_left() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        cluster.brokers().set_leader(&orders(1), None);
        on_produce(cluster, Fate::Ignore);
        let producer = cluster.producer().await;
        for partition in [0, 1, 1] {
            drop(producer.enqueue(order("a").partition(partition)).await.unwrap());
        }
        let began = Instant::now();
        let undelivered = producer.close(secs(3)).await.unwrap_err();
        assert_eq!((began.elapsed().as_secs(), undelivered.not_stored, undelivered.in_doubt), (3, 2, 1));
        on_produce(cluster, Fate::Respond);
        cluster.brokers().elect();
        sleep(secs(60)).await;
        assert!(stored(cluster).is_empty());
    });
}

#[test]
fn dropping_the_last_handle_stores_what_is_enqueued() {
    run(async |cluster| {
        let producer = producer(cluster, &[("linger.ms", "60000")]).await;
        drop(enqueue(&producer, "a").await);
        drop(producer);
        sleep(secs(1)).await;
        assert_eq!(stored(cluster), ["a"]);
        assert_eq!(cluster.brokers().open_connections(), 0);
    });
}

#[test]
fn dropping_the_last_handle_in_an_outage_logs_the_loss() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        let producer = producer(cluster, &[("troupe.shutdown.timeout.ms", "3000")]).await;
        cluster.stop_broker(0);
        drop(enqueue(&producer, "a").await);
        let kept = enqueue(&producer, "b").await;
        drop(producer);
        assert!(!timeout(secs(4), kept).await.unwrap().unwrap_err().may_be_stored());
        sleep(secs(1)).await;
        assert_mentions(&log.lines().collect::<String>(), &["ERROR", "not delivered"]);
    });
}

#[test]
fn a_new_clone_closes_with_earlier_failures_and_those_that_nobody_polls() {
    run(async |cluster| {
        let producer = cluster.producer().await;
        drop(producer.enqueue(Outgoing::to("missing")).await.unwrap());
        sleep(secs(5)).await;
        let clone = producer.clone();
        clone.flush().await.unwrap();
        cluster.brokers().set_leader(&orders(0), None);
        let _held = enqueue(&producer, "a").await;
        assert_eq!(clone.close(secs(1)).await.unwrap_err().not_stored, 2);
    });
}

#[test]
fn close_returns_once_each_failure_whose_delivery_is_held_unread() {
    run(async |cluster| {
        let producer = cluster.producer().await;
        let mut deliveries = Vec::new();
        for topic in ["missing", "orders", "missing", "missing", "missing"] {
            deliveries.push(producer.enqueue(Outgoing::to(topic).value("a")).await.unwrap());
        }
        producer.flush().await.unwrap();

        // one failure is seen in its delivery, and one in a flush
        deliveries.pop().unwrap().await.unwrap_err();
        drop(deliveries.pop());
        assert_eq!(producer.flush().await.unwrap_err().not_stored, 1);

        let undelivered = producer.close(secs(1)).await.unwrap_err();
        assert_eq!((undelivered.not_stored, undelivered.in_doubt), (2, 0));
        assert_mentions(&undelivered.last_error, &["missing"]);

        deliveries.pop().unwrap().await.unwrap_err();
        drop(deliveries);
        producer.close(secs(1)).await.unwrap();
    });
}

#[test]
fn a_failure_whose_delivery_outlives_the_producer_unread_is_logged() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        let producer = cluster.producer().await;
        let held = producer.enqueue(Outgoing::to("missing")).await.unwrap();
        producer.flush().await.unwrap();

        drop(producer);
        sleep(secs(60)).await;
        drop(held);
        assert_mentions(&log.warnings().concat(), &["not delivered", "missing"]);
    });
}
