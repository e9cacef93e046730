//! A topic that rejects many records among good ones, at a broker that is 20 ms away.

use super::*;

/// Sends 5,000 records, of which `record_of` spoils every tenth. Returns how long their outcomes take.
async fn send_with_every_tenth_bad(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    record_of: fn(Outgoing<'static>, bool) -> Outgoing<'static>,
) -> Duration {
    cluster.brokers().set_round_trip(millis(20));
    let producer = producer(cluster, properties).await;
    let is_bad = |number: &usize| number % 10 == 3;

    let began = Instant::now();
    let mut deliveries = Vec::new();
    for number in 0..5_000 {
        let record = record_of(order(&number.to_string()), is_bad(&number));
        deliveries.push(producer.enqueue(record).await.unwrap());
    }

    for (number, delivery) in deliveries.into_iter().enumerate() {
        match delivery.await {
            Ok(_) => assert!(!is_bad(&number), "{number}"),
            Err(error) => {
                let is_rejected =
                    matches!(error.problem, OutputProblem::Rejected { .. } | OutputProblem::TooLarge { .. });
                assert!(is_bad(&number) && is_rejected && !error.may_be_stored(), "{number}: {error}");
            }
        }
    }

    let good = (0..5_000).filter(|number| !is_bad(number));
    assert_eq!(stored(cluster), Vec::from_iter(good.map(|number| number.to_string())));
    println!("the outcomes took {:?}", began.elapsed());
    began.elapsed()
}

fn keyless_if_bad(record: Outgoing<'static>, is_bad: bool) -> Outgoing<'static> {
    record.key((!is_bad).then_some("key"))
}

#[test]
fn the_records_that_a_broker_names_fail_together() {
    run(async |cluster| {
        cluster.brokers().require_keys("orders");
        assert!(send_with_every_tenth_bad(cluster, &[], keyless_if_bad).await < millis(300));
    });
}

#[test]
fn without_their_names_each_record_that_lacks_a_key_costs_two_requests() {
    run(async |cluster| {
        cluster.brokers().set_generation(0, Generation::Kafka1_1);
        cluster.brokers().require_keys("orders");
        assert!(send_with_every_tenth_bad(cluster, &[], keyless_if_bad).await < secs(23));
    });
}

#[test]
fn no_good_record_times_out_while_the_bad_ones_before_it_are_sought() {
    run(async |cluster| {
        cluster.brokers().set_max_message_bytes("orders", 1_000);
        let large_if_bad =
            |record: Outgoing<'static>, is_bad| record.key(vec![0; if is_bad { 1_000 } else { 1 }]);
        assert!(send_with_every_tenth_bad(cluster, &[SHORT_TIMEOUT], large_if_bad).await > secs(5));
    });
}

#[test]
fn records_time_out_in_an_outage_that_follows_a_rejection() {
    run(async |cluster| {
        cluster.brokers().set_generation(0, Generation::Kafka1_1);
        cluster.brokers().require_keys("orders");
        cluster.brokers().set_round_trip(millis(500));
        let producer = producer(cluster, &[SHORT_TIMEOUT]).await;
        producer.send(order("before").key("key")).await.unwrap();

        cluster.brokers().refuse_produce("orders", Some(ErrorCode::NotEnoughReplicas));
        let bad = enqueue(&producer, "bad").await;
        let good = producer.enqueue(order("good").key("key")).await.unwrap();
        bad.await.unwrap_err();

        let began = Instant::now();
        assert_mentions(&good.await.unwrap_err().to_string(), &["delivery.timeout.ms"]);
        assert_eq!(began.elapsed().as_secs(), 5);
    });
}
