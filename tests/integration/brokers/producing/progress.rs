//! A seek past a record whose output a broker rejects inside a transaction. `tests/in_memory/producing/progress.rs` has
//! the other ways to consume and to give up.

use kafka_troupe::{HandlerResult, Output, Subscription};

use super::*;

const TARGET: &str = "seek-in-batch-out";

/// Emits the record's offset as a key. The topic rejects the output of offset 100.
fn emit(out: &Output, record: &Record) -> HandlerResult {
    let mut value = vec![0; if record.offset() == 100 { 30_000 } else { 1 }];
    fastrand::Rng::with_seed(1).fill(&mut value);
    Ok(out.emit(record, Outgoing::to(TARGET).key(record.offset().to_string()).value(value))?)
}

#[test]
fn a_seek_past_rejected_output_keeps_the_rest_of_its_batch() {
    let settings = ["troupe.exactly.once=true"];
    let group = Group::shared(V3_9_1, "seek-in-batch", 1).on_brokers(&settings).with_records(121);
    group.cluster.create_topic_with(TARGET, 1, 1, &[("max.message.bytes", "20000")]).unwrap();

    let builder = group.builder("m", &[]);
    let (out, topic) = (builder.output(), Subscription::topic(&*group.topic));
    let emitting =
        topic.handle_batches_async(500, async move |batch| batch.try_for_each(|it| emit(&out, it)));
    let member = builder.subscription(emitting).started();

    until_value("a named record", || format!("{:?}", member.health().wait()), |it| it.contains("offset 100"));
    member.seek(&group.topic, 0, 101).wait().unwrap();
    group.wait_for_ends(Group::in_kafka);
    member.0.shutdown().wait();

    let output = group.cluster.java_consume(TARGET, &[("isolation.level", "read_committed")]).unwrap();
    let offset = |record: JavaRecord| String::from_utf8(record.key.unwrap()).unwrap().parse::<i64>().unwrap();
    assert_eq!(Vec::from_iter(output.into_iter().map(offset)), Vec::from_iter((0..100).chain(101..121)));
}
