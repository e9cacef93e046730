//! The assignments, pauses and addresses of members.

use kafka_troupe::ConsumerConfig;
use kafka_troupe_actors::consumer_system::actions::Action as Operation;

use crate::harness::*;

#[test]
fn the_end_of_an_operators_pause_is_reported() {
    let ended_by = |cause: &'static str| {
        in_each(owning_groups(), async |cluster| {
            let (log, _guard) = Log::begin();
            let subscribed = || topic().handle(recording().1);
            cluster.create_topic("orders", 2);
            let member = start(cluster, &[], subscribed()).await;
            group(cluster).until_owned("orders").await;
            sleep(secs(1)).await;
            for partition in [0, 1] {
                member.act(orders(partition), Operation::Pause).await.unwrap();
            }

            if cause == "session" {
                cluster.expire_session(&member).await;
            } else {
                builder(cluster, "b", &[]).subscription(subscribed()).start().await.unwrap();
            }
            sleep(secs(30)).await;

            let now = member.status().await.unwrap();
            let warnings =
                log.warnings().iter().filter(|line| line.contains("an operator's pause has ended")).count();
            assert!(warnings > 0 && warnings + now.halted.len() == 2, "{warnings}, {:?}", now.halted);
            assert_eq!(now.ended_pauses.len(), warnings);
            now.ended_pauses
                .values()
                .for_each(|warning| assert_mentions(warning, &[cause, "pause it again"]));
        });
    };

    ended_by("session");
    ended_by("rebalance");
}

#[test]
fn the_manual_shows_the_assignments_of_range_and_round_robin() {
    for strategy in ["range", "roundrobin"] {
        run(async |cluster| {
            let topics = ["orders", "refunds"];
            topics.iter().for_each(|topic| cluster.create_topic(topic, 3));
            for id in ["a", "b"] {
                let builder = builder(cluster, id, &[("partition.assignment.strategy", strategy)]);
                builder
                    .subscription(Subscription::topics(topics).handle(recording().1))
                    .start()
                    .await
                    .unwrap();
            }
            sleep(secs(10)).await;

            let read_by = |id: &str| {
                let all =
                    topics.into_iter().flat_map(|topic| (0..3).map(move |partition| (topic, partition)));
                let own =
                    all.filter(|(topic, number)| group(cluster).owner(topic, *number).unwrap().contains(id));
                Vec::from_iter(own.map(|(topic, partition)| format!("`{topic}` {partition}"))).join(", ")
            };
            let row = format!("| `{strategy}` | {} | {} |", read_by("a"), read_by("b"));
            assert!(include_str!("../../../docs/zookeeper-groups.md").contains(&row), "{row}");
        });
    }
}

#[test]
fn addresses_can_be_borrowed_strings() {
    let (zookeeper, brokers) = ("zookeeper:2181".to_owned(), "broker:9092".to_owned());
    let config = ConsumerConfig::builder().zookeeper_connect(&zookeeper).bootstrap_servers(&brokers);

    let config = config.group_id(&zookeeper[..3]).build().unwrap();
    assert_eq!(
        (config.zookeeper_connect.to_string(), config.bootstrap_servers.to_string()),
        (zookeeper, brokers)
    );
}
