//! Records that fail, and what their errors say.

use super::*;

#[test]
fn a_record_that_times_out_in_an_outage_never_appears() {
    type Outage = fn(&TestCluster, bool);
    let outages: [Outage; 2] = [
        |it, on| if on { it.stop_broker(0) } else { it.start_broker(0) },
        |it, on| it.brokers().refuse_produce("orders", on.then_some(ErrorCode::NotEnoughReplicas)),
    ];
    for outage in outages {
        run(async |cluster| {
            let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
            producer.send(order("before")).await.unwrap();
            outage(cluster, true);
            sleep(secs(1)).await;
            let began = Instant::now();
            let error = producer.send(order("lost")).await.unwrap_err();
            assert_eq!((began.elapsed().as_secs(), error.may_be_stored()), (5, false), "{error}");
            assert_mentions(&error.to_string(), &["orders", "delivery.timeout.ms"]);
            outage(cluster, false);
            producer.send(order("after")).await.unwrap();
            sleep(secs(60)).await;
            assert_eq!(stored(cluster), ["before", "after"]);
            let status = producer.status();
            assert_eq!((status.not_stored, status.in_doubt, status.buffered_bytes), (1, 0, 0));
        });
    }
}

#[test]
fn each_record_has_its_own_delivery_timeout() {
    run(async |cluster| {
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        cluster.stop_broker(0);
        let old = enqueue(&producer, "old").await;
        sleep(secs(4)).await;
        let young = enqueue(&producer, "young").await;
        assert!(!old.await.unwrap_err().may_be_stored());
        cluster.start_broker(0);
        young.await.unwrap();
        assert_eq!(stored(cluster), ["young"]);
    });
}

#[test]
fn a_record_without_a_response_may_be_stored_and_the_next_is_not_mistaken_for_it() {
    for (fate, expected) in [(Fate::LoseResponse, &["doubt", "next"][..]), (Fate::Ignore, &["next"])] {
        run(async |cluster| {
            let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
            on_produce(cluster, fate);
            let error = timeout(secs(6), producer.send(order("doubt"))).await.unwrap().unwrap_err();
            assert!(error.may_be_stored(), "{error}");
            on_produce(cluster, Fate::Respond);
            // the unanswered request occupies its connection until request.timeout.ms
            sleep(secs(40)).await;
            producer.send(order("next")).await.unwrap();
            assert_eq!(stored(cluster), expected);
            assert_eq!((producer.status().not_stored, producer.status().in_doubt), (0, 1));
        });
    }
}

#[test]
fn a_refusal_after_a_lost_response_leaves_the_doubt() {
    run(async |cluster| {
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        on_produce(cluster, Fate::LoseResponse);
        let delivery = enqueue(&producer, "a").await;
        until("the record is stored", || stored(cluster) == ["a"]).await;
        cluster.brokers().refuse_produce("orders", Some(ErrorCode::TopicAuthorizationFailed));
        on_produce(cluster, Fate::Respond);
        assert!(delivery.await.unwrap_err().may_be_stored());
    });
}

#[test]
fn a_rejected_record_fails_alone() {
    run(async |cluster| {
        let mut random = fastrand::Rng::with_seed(1);
        let incompressible: String = (0..1000).map(|_| random.alphanumeric()).collect();
        cluster.brokers().set_max_message_bytes("orders", 300);
        let producer = producer(cluster, &[("max.request.size", "2000")]).await;
        let before = enqueue(&producer, "before").await;
        let rejected = enqueue(&producer, &incompressible).await;
        let after = enqueue(&producer, "after").await;
        let error = timeout(secs(5), rejected).await.unwrap().unwrap_err();
        assert!(matches!(error.problem, OutputProblem::TooLarge { .. }) && !error.may_be_stored(), "{error}");
        assert_eq!((before.await.unwrap().offset, after.await.unwrap().offset), (Some(0), Some(1)));

        cluster.brokers().set_max_message_bytes("orders", 9000);
        let error = producer.send(order(&incompressible.repeat(3))).await.unwrap_err();
        assert!(matches!(error.problem, OutputProblem::AboveLimit { limit: 2000, .. }), "{error}");
        producer.send(order(&incompressible)).await.unwrap();
        assert_eq!(stored(cluster), ["before", "after", &incompressible]);
    });
}

#[test]
fn a_missing_topic_or_partition_fails_promptly_until_it_is_created() {
    for (topic, advice) in [("missing", "create it"), ("orders", "add partitions")] {
        run(async |cluster| {
            let producer = cluster.producer().await;
            let record = || Outgoing::to(topic).partition(1).value("a");
            let missing = producer.enqueue(record()).await.unwrap();
            timeout(secs(5), producer.send(order("other"))).await.unwrap().unwrap();
            let error = timeout(secs(5), missing).await.unwrap().unwrap_err();
            assert_mentions(&error.to_string(), &[topic, advice]);
            assert!(!error.may_be_stored());
            cluster.create_topic(topic, 2);
            assert_eq!(producer.send(record()).await.unwrap().offset, Some(0));
        });
    }
}

#[test]
fn one_broker_that_seems_old_does_not_end_idempotence_for_the_others() {
    run_on(
        || TestCluster::without_zookeeper(2),
        async |cluster| {
            cluster.brokers().set_leader(&orders(0), Some(0));
            let dropped = (1, ApiKey::ApiVersions.code());
            cluster.brokers().set_script(move |it| {
                if (it.broker, it.api) == dropped { Fate::Close } else { Fate::Respond }
            });
            // any broker may be asked for the producer id
            for _ in 0..8 {
                let producer = cluster.producer().await;
                producer.send(order("a")).await.unwrap();
                assert_eq!(producer.status().output.is_idempotent, Some(true));
            }
        },
    );
}

#[test]
fn the_rest_of_a_batch_is_stored_whole_after_its_first_records_have_expired() {
    run(async |cluster| {
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        producer.send(order("before")).await.unwrap();
        cluster.brokers().set_leader(&orders(0), None);

        let mut deliveries = Vec::new();
        for number in 0..60 {
            deliveries.push(enqueue(&producer, &number.to_string()).await);
            sleep(millis(100)).await;
        }
        cluster.brokers().elect();

        let results = futures_util::future::join_all(deliveries).await;
        let expired = results.iter().take_while(|result| result.is_err()).count();
        assert!((10..40).contains(&expired), "{expired}");

        let offsets =
            Vec::from_iter(results[expired..].iter().map(|result| result.as_ref().unwrap().offset.unwrap()));
        assert_eq!(offsets, Vec::from_iter(1..=60 - expired as i64));
        assert_eq!(stored(cluster)[1..], Vec::from_iter((expired..60).map(|number| number.to_string())));
    });
}

/// A process that is not ready gets no requests, so it must not need a record to recover.
#[test]
fn a_producer_whose_records_keep_timing_out_fails_and_recovers_without_a_record() {
    run(async |cluster| {
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        producer.send(order("a")).await.unwrap();
        cluster.stop_broker(0);
        for _ in 0..5 {
            producer.send(order("b")).await.unwrap_err();
        }
        assert_eq!(producer.health().as_str(), "failing");
        cluster.start_broker(0);
        until("the producer is healthy", || producer.health() == Health::Healthy).await;
    });
}
