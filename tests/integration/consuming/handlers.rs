//! Handlers on their real threads.

use std::sync::mpsc;

use kafka_troupe::{Subscription, on_runtime};

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_blocked_handler_delays_neither_other_streams_nor_a_rebalance,
);

fn a_blocked_handler_delays_neither_other_streams_nor_a_rebalance(version: KafkaVersion) {
    let group = Group::shared(version, "blocked", 2);
    let (flowing, (block, blocker)) = (group.on("flowing").create(1), blocks_at(1, 4));
    group.produce_to(1, 10);
    let one = group.builder("m1", &["troupe.drain.timeout.ms=500", "troupe.handler.stuck.ms=1500"]);
    let one = one.subscription(Subscription::topic("blocked").handle(group.handler("m1", block)));
    let one = one.subscription(Subscription::topic("flowing").handle(group.recorder("m1"))).started();
    group.wait_for_partition(1, 5);
    flowing.with_records(100).wait_for_all();
    let status = one.wait_for("a stuck handler", |it| it.stuck.iter().any(|it| it.topic == "blocked"));
    let blocked = status.streams.iter().find(|stream| stream.name == "blocked-0").unwrap();
    assert_eq!(blocked.in_flight, 1, "the status needs no answer from that thread");

    let (begun, two) = (now_ms(), group.start("m2", 1, &[]));
    let history = group.wait_for_all();
    let moved = group.tenures(1)[1].from.0 - begun;
    assert!(moved >= 500, "moved after {moved} ms");
    assert_eq!(history.of(1).find(|it| it.member == "m2").unwrap().offset, 4, "the unfinished record");
    drop(blocker);
    group.produce(10);
    assert_eq!(group.finish_at_least_once([one, two]), 1);
}

#[test]
fn a_task_that_a_handler_spawns_outlives_the_member() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (name, is_on_runtime) in [("own-runtime", false), ("application-runtime", true)] {
        let (group, (opened, connections)) =
            (Group::shared(V1_1_1, name, 1).with_records(1), mpsc::channel());
        // like a pool that connects lazily
        let connect = move |_: Record| {
            let (client, mut requests) = tokio::sync::mpsc::channel::<()>(1);
            tokio::spawn(async move { requests.recv().await });
            std::future::ready(opened.send(client))
        };
        let subscribed = match is_on_runtime {
            true => Subscription::topic(name).handle_async(on_runtime(runtime.handle().clone(), connect)),
            false => Subscription::topic(name).handle_async(connect),
        };
        let member = group.builder("m", &[]).subscription(subscribed).started();
        let client = connections.recv_timeout(troupe_cluster::PATIENCE).unwrap();
        assert!(member.leave().is_complete());

        // the task ends once it has received a request
        client.try_send(()).expect("the connection is open");
        until("the connection has served the request", || client.is_closed());
    }
}
