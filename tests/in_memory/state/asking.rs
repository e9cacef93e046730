//! Questions to the actor that holds a partition or a key.

use kafka_troupe::error::AskError;
use kafka_troupe::messages::Ask;
use kafka_troupe::producer::Partitioner;
use kafka_troupe::testkit::TestRecord;

use super::*;

fn ask(member: &ConsumerHandle, partition: i32) -> Ask<Counter> {
    member.ask_partition("orders", partition)
}

#[test]
fn only_the_owner_of_a_key_answers_and_the_others_name_it() {
    in_each(owning_groups(), async |cluster| {
        let store = Store::default();
        cluster.create_topic("orders", 4);
        let a = counting(cluster, &store).await;
        let b = builder(cluster, "b", &[("client.id", "g_b")])
            .subscription(store.subscribe(topic()))
            .start()
            .await
            .unwrap();
        settled(cluster, 2).await;
        sleep(secs(1)).await;
        for key in ["k1", "k2", "k3", "k4", "k5", "k6"] {
            let (partition, offset) = cluster.produce("orders", TestRecord::value("slow").key(key));
            let owns = status(&a).await.partitions.iter().any(|it| it.partition == partition);
            let (owner, other, name) = if owns { (&a, &b, "g_a") } else { (&b, &a, "g_b") };
            let answer = owner.ask_key::<Counter>("orders", key).after(offset).send(Count).await;
            assert_eq!(answer, Ok((partition, offset as u64 + 1)));
            let error = other.ask_key::<Counter>("orders", key).send(Count).await.unwrap_err();
            let AskError::NotOwner { owner: Some(owner), client_id, .. } = error else { panic!("{error}") };
            assert_eq!(client_id.unwrap_or(owner), name);
        }
    });
}

#[test]
fn a_member_that_is_cut_off_stops_answering_before_its_successor_starts() {
    in_each(protocols(), async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 3]);
        let a = counting(cluster, &store).await;
        assert_eq!(ask(&a, 0).caught_up().send(Count).await, Ok((0, 3)));
        cluster.brokers().set_script(|it| if &*it.process == "g_a" { Fate::Ignore } else { Fate::Respond });
        // this answer is computed under the lease, and returned after it
        store.set("ask", Action::Sleep(secs(44)));
        let late = actix::spawn(ask(&a, 0).within(secs(120)).send(Count));
        sleep(secs(1)).await;
        store.set("ask", Action::Succeed);
        let _b = builder(cluster, "b", &[]).subscription(store.subscribe(topic())).spawn().await.unwrap();
        while ask(&a, 0).send(Count).await.is_ok() {
            sleep(millis(100)).await;
        }
        let waiting = ask(&a, 0).after(3).within(Duration::ZERO).send(Count).await;
        assert!(matches!(waiting, Err(AskError::NotOwner { .. })), "{waiting:?}");
        assert!(
            !store.events.all().contains(&"stop 0".to_owned()),
            "the lease alone must refuse the question"
        );
        assert_eq!(store.count("load 0"), 1);
        assert!(matches!(late.await.unwrap(), Err(AskError::NotOwner { .. })));
    });
}

#[test]
fn a_recreated_actor_answers_once_it_has_caught_up() {
    run(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["slow"; 20]);
        let member = counting(cluster, &store).await;
        assert_eq!(ask(&member, 0).after(19).send(Count).await, Ok((0, 20)));
        store.set("ask", Action::Panic);
        assert_eq!(ask(&member, 0).send(Count).await, Err(AskError::ActorEnded(orders(0))));
        store.set("ask", Action::Succeed);
        assert_eq!(ask(&member, 0).send(Count).await, Ok((0, 0)));
        assert_eq!(ask(&member, 0).caught_up().send(Count).await, Ok((0, 20)));
    });
}

#[test]
fn errors_say_why_there_is_no_answer() {
    run(async |cluster| {
        let store = Store::default();
        cluster.create_topic("added", 1000);
        let member = counting(cluster, &store).await;
        let text = |error: AskError| error.to_string();
        let behind = ask(&member, 0).after(7).send(Count).await.map_err(text).unwrap_err();
        assert_eq!(
            behind,
            "ask orders-0: timed out, because the partition's actor has only come to offset 0"
        );
        let wrong = member.ask_partition::<Other>("orders", 0).send(Count).await.map_err(text).unwrap_err();
        assert_mentions(&wrong, &["orders-0", "Other"]);
        let added = || member.ask_key::<Counter>("added", "123456789").partitioner(Partitioner::Crc32);
        assert_eq!(added().send(Count).await, Err(AskError::UnknownTopic("added".to_owned())));
        member.subscribe().subscription(store.subscribe(Subscription::topic("added"))).start().await.unwrap();
        group(cluster).until_owned("added").await;
        sleep(secs(1)).await;
        assert_eq!(added().send(Count).await, Ok((262, 0)));
    });
}

struct Other;

impl Actor for Other {
    type Context = Context<Self>;
}

impl Handler<Count> for Other {
    type Result = MessageResult<Count>;

    fn handle(&mut self, _: Count, _: &mut Context<Self>) -> Self::Result {
        MessageResult((0, 0))
    }
}

#[test]
fn a_question_that_waits_for_a_stopped_partition_names_the_stop() {
    run(async |cluster| {
        let store = Store::default();
        store.set("poison", Action::Fail);
        produce_batch(cluster, &["x", "poison"]);
        let member = start(cluster, &[], store.subscribe(topic().on_failure(retry(0)))).await;
        store.handled.reaches(1).await;
        let error = ask(&member, 0).caught_up().send(Count).await.unwrap_err().to_string();
        assert_mentions(&error, &["the partition is stopped at offset 1: poison is bad"]);
        assert_mentions(&format!("{:?}", member.health().await), &["which failed once: poison is bad"]);
    });
}

#[test]
fn a_key_is_mapped_by_the_partitioner_of_the_configuration() {
    run_on(
        || TestCluster::new().property("partitioner", "consistent_random"),
        async |cluster| {
            cluster.create_topic("orders", 7);
            let (member, producer) = (counting(cluster, &Store::default()).await, cluster.producer().await);
            group(cluster).until_owned("orders").await;
            for key in (0..20).map(|number| format!("key {number}")) {
                let written =
                    producer.send(kafka_troupe::producer::Outgoing::to("orders").key(&key)).await.unwrap();
                let answer = member.ask_key::<Counter>("orders", &key).send(Count).await;
                assert_eq!(answer.unwrap().0, written.partition);
            }
        },
    );
    run_on(
        || TestCluster::new().property("partitioner", "fnv1a"),
        async |cluster| {
            let member = counting(cluster, &Store::default()).await;
            let ask = || member.ask_key::<Counter>("orders", "key");
            assert_eq!(ask().send(Count).await, Err(AskError::UnknownPartitioner("fnv1a".to_owned())));
            assert_eq!(ask().partitioner(Partitioner::Crc32).send(Count).await, Ok((0, 0)));
        },
    );
}

#[test]
fn an_answer_that_has_caught_up_with_the_leader_covers_every_acknowledged_write() {
    in_each(owning_groups(), async |cluster| {
        let member = counting(cluster, &Store::default()).await;
        let late = Fate::RespondLate(millis(300));
        cluster
            .brokers()
            .set_script(move |it| if it.api == ApiKey::Fetch.code() { late } else { Fate::Respond });
        for count in 1..=20 {
            produce(cluster, &["slow"]);
            assert_eq!(ask(&member, 0).caught_up_with_leader().send(Count).await, Ok((0, count)));
        }
        cluster.brokers().set_leader(&orders(0), None);
        let answer = ask(&member, 0).caught_up_with_leader().within(secs(2)).send(Count);
        let error = timeout(secs(3), answer).await.unwrap().unwrap_err();
        assert_mentions(&error.to_string(), &["orders-0", "the end of the log is unknown"]);
    });
}

#[test]
fn catching_up_with_the_leader_covers_a_write_behind_an_open_transaction() {
    run_on(
        || TestCluster::without_zookeeper(1).property("isolation.level", "read_committed"),
        async |cluster| {
            let member = counting(cluster, &Store::default()).await;
            transact(cluster, "k", "aborted");
            produce(cluster, &["acknowledged"]);
            let abort = async {
                sleep(secs(3)).await;
                cluster.brokers().append_marker(&orders(0), false);
            };
            assert_eq!(
                tokio::join!(ask(&member, 0).caught_up_with_leader().send(Count), abort).0,
                Ok((0, 1))
            );
        },
    );
}
