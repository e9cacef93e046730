//! Exchanges dead letters with Spring Kafka.

use std::time::Duration;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{FailurePolicy, LetterFormat, Subscription, Then};
use kafka_troupe_proto::letters::with_origin;

use super::{DeadLetter, run};
use crate::support::{Group, Leave, Start, Wait};
use crate::tools::support::*;

test_on!(each_reads_the_letters_of_the_other: on_4_1_1; long on_3_9_1);

fn each_reads_the_letters_of_the_other(cluster: &Cluster) {
    let group = Group::new(cluster, "spring", 2).on_brokers(&[]);
    for name in ["spring-dlt", "spring-retry", "spring-troupe", "spring-soon"] {
        topic(cluster, name, 2, 0);
    }
    let mut spring = cluster.spring(&[&cluster.bootstrap(), "spring"]).unwrap();
    let policy = FailurePolicy::retry(0).retry_topics([("spring-soon", Duration::from_millis(1))]);
    let policy = policy.then(Then::DeadLetter("spring-troupe".into())).letters(LetterFormat::Spring);
    let policy = policy.give_up_at_once();
    let failing = group.handler("m1", |_| Err("no stock".into()));
    let builder = group
        .builder("m1", &[])
        .subscription(Subscription::topic("spring").on_failure(policy).handle(failing));
    let (out, member, time) = (builder.output(), builder.started(), crate::support::now_ms());
    for key in ["k0", "k1"] {
        let order = Outgoing::to("spring").key(key).value("order").header("tenant", "a");
        out.send(order.timestamp(time).partition(1)).wait().unwrap();
    }
    until("Spring to read two letters and to write four", || {
        let read = cluster.client().committed_offsets("spring-reader", "spring-troupe").unwrap();
        let is_done =
            read.values().sum::<i64>() == 2 && cluster.log_end_offsets("spring-dlt").unwrap() == [0, 4];
        if is_done { Ok(()) } else { Err(std::fs::read_to_string(spring.log()).unwrap()) }
    });
    spring.wait().unwrap();
    let read = std::io::read_to_string(spring.stdout.take().unwrap()).unwrap();
    let expected = [0, 1].map(|n| format!("k{n} order a spring-1@{n} {time} CreateTime spring no stock"));
    assert_eq!(sorted(read.lines().map(str::to_owned).collect()), expected);

    // the member's own letters name its retry topic, where they fail again
    run(cluster, "redrive --topic spring-troupe --group spring --execute").assert(0, "redriven: 2 of 2");
    until_eq(4, || cluster.log_end_offsets("spring-troupe").unwrap().iter().sum::<i64>());
    let without_group = DeadLetter { topic: "spring".to_owned(), ..Default::default() };
    out.send(with_origin(&without_group, "spring-troupe")).wait().unwrap();
    run(cluster, "redrive --topic spring-troupe --group spring --to spring").assert(0, "to redrive: 3");
    member.leave();

    let headers = json!([{ "key": "tenant", "value": "a" }]);
    for group in ["spring-plain", "spring-retrying"] {
        let rows = run(cluster, &format!("list --topic spring-dlt --group {group} --output json")).rows();
        let [_, row] = &rows[..] else { panic!("{rows:#?}") };
        assert_eq!(
            row["origin"],
            json!({ "topic": "spring", "partition": 1, "offset": 1, "timestamp": time })
        );
        assert_eq!([&row["format"], &row["group"], &row["key"]], ["spring", group, "k1"]);
        assert!(row["headers"] == headers && row["reason"].as_str().unwrap().ends_with("no stock"), "{row}");
        assert!(group == "spring-plain" || row["attempts"] == 2, "{row}");
        run(cluster, &format!("redrive --topic spring-dlt --group {group} --to spring --execute"))
            .assert(0, "2 of 2");
    }
    let records = super::consume(cluster, "spring", 1);
    let records = records.iter().map(|it| json!([it["key"], it["value"], it["headers"]]));
    assert_eq!(
        Vec::from_iter(records),
        Vec::from_iter((0..6).map(|n| json!([format!("k{}", n % 2), "order", headers])))
    );
}
