//! A join of two topics by key, in members that set no assignor.

use std::sync::Mutex;

use kafka_troupe::Subscription;

use super::*;

on_versions!([V4_1_1], long [V4_4_0]: every_record_finds_its_partner);

fn every_record_finds_its_partner(version: KafkaVersion) {
    for (name, settings) in [("join-classic", &[][..]), ("join-consumer", &[KIP_848])] {
        let left = Group::shared(version, name, 3).on_brokers(settings);
        let right = Group::shared(version, &format!("{name}-right"), 3);
        let topics = [&*left.topic, &*right.topic];
        // how often each stream's thread has seen each key, for which the position stands
        let seen = Arc::new(Mutex::new(std::collections::HashMap::<_, usize>::new()));
        let members = ["a", "b"].map(|member| {
            let seen = Arc::clone(&seen);
            let joining = Subscription::topics(topics).streams(2).handle_async(async move |record| {
                let key = (std::thread::current().id(), record.partition(), record.offset());
                *seen.lock().unwrap().entry(key).or_default() += 1;
                anyhow::Ok(())
            });
            left.builder(member, &[]).subscription(joining).co_partitioned(topics).started()
        });
        until("the members share all partitions", || {
            let [a, b] = members.each_ref().map(|member| member.status().partitions.len());
            a.min(b) >= 2 && a + b == 6
        });
        for partition in 0..3 {
            left.produce_to(partition, 100);
            right.produce_to(partition, 100);
        }
        until("all records are handled", || seen.lock().unwrap().values().sum::<usize>() >= 600);
        assert_eq!(seen.lock().unwrap().values().filter(|count| **count == 2).count(), 300, "{name}");
        for member in members {
            member.leave();
        }
    }
}
