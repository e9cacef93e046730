//! Handlers on their real threads: failures, panics, blocking calls and dead letters.

use std::sync::atomic::{AtomicBool, Ordering};

use kafka_troupe::{
    DeadLetter, FailurePolicy, HandlerResult, Json, Protobuf, RecordBatch, Subscription, Then,
};

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    a_record_is_redelivered_in_order_after_an_error_or_a_panic,
    the_panic_of_any_actor_loses_nothing,
    a_blocked_handler_delays_neither_other_streams_nor_a_rebalance,
    a_blocked_handler_is_reported_as_stuck_until_it_continues,
    undecodable_records_in_json_batches_are_dead_lettered,
);

fn dead_letter_after(retries: u32, topic: &str) -> FailurePolicy {
    let backoff = Duration::from_millis(10);
    FailurePolicy::retry(retries).backoff(backoff, backoff).then(Then::DeadLetter(topic.into()))
}

fn a_record_is_redelivered_in_order_after_an_error_or_a_panic(version: KafkaVersion) {
    let (group, seen) = (Group::shared(version, "retried", 2).with_records(200), Mutex::new(BTreeSet::new()));
    let handler = group.handler("m", move |record| {
        let is_first = seen.lock().unwrap().insert((record.partition(), record.offset()));
        match record.offset() {
            33 if is_first => Err("not now".into()),
            50 if is_first => panic!("an intended panic"),
            _ => Ok(()),
        }
    });
    let member = group.builder("m", &[]).handle("retried", 2, handler).started();
    let (history, expected) = (group.wait_for_all(), Vec::from_iter((0..=33).chain(33..=50).chain(50..100)));
    (0..2).for_each(|partition| assert_eq!(history.offsets(partition), expected));
    member.wait_for("one restart each", |status| status.streams.iter().all(|it| it.handler_restarts == 1));
    group.finish_at_least_once([member]);
}

fn the_panic_of_any_actor_loses_nothing(version: KafkaVersion) {
    let group = Group::shared(version, "crashed", 4).with_records(4_000).with_load();
    let member = group.builder("m", &[]).handle("crashed", 2, group.slow_handler("m", 1)).started();
    group.wait_for_flow(0..4);
    let actors = "zk-session rebalance-coordinator fetcher-manager broker-fetchers stream-queue/crashed-0 \
                  stream-queue/crashed-1 offset-committer";
    for actor in actors.split(' ') {
        let restarts = || member.restarts(&actor.replace("fetchers", "fetcher/"));
        // the backlog flows even before a restarted manager has started its fetcher
        member.wait_for("a fetcher", |status| {
            status.brokers.iter().any(|it| it.connected && it.partitions == 4)
        });
        let before = restarts();
        member.crash(actor);
        until(actor, || restarts() > before);
        group.wait_for_flow(0..4);
    }
    let duplicates = group.finish_at_least_once([member]);
    assert!(duplicates <= 4, "{duplicates} duplicates");
    assert_eq!(group.in_zookeeper(), group.ends());
    group.check_empty();
}

fn a_blocked_handler_delays_neither_other_streams_nor_a_rebalance(version: KafkaVersion) {
    let group = Group::shared(version, "blocked", 2);
    let (flowing, (block, blocker)) = (group.on("flowing").create(1), blocks_at(1, 4));
    group.produce_to(1, 10);
    let one = group.builder("m1", &["troupe.drain.timeout.ms=500"]);
    let one = one.handle("blocked", 1, group.handler("m1", block));
    let one = one.handle("flowing", 1, group.recorder("m1")).started();
    group.wait_for_partition(1, 5);
    flowing.with_records(100).wait_for_all();

    let (begun, two) = (now_ms(), group.start("m2", 1, &[]));
    let history = within_ms(6000, || group.wait_for_all());
    let moved = group.tenures(1)[1].from.0 - begun;
    assert!((500..5500).contains(&moved), "moved after {moved} ms");
    assert_eq!(history.of(1).find(|it| it.member == "m2").unwrap().offset, 4, "the unfinished record");
    drop(blocker);
    group.produce(10);
    assert_eq!(group.finish_at_least_once([one, two]), 1);
}

fn a_blocked_handler_is_reported_as_stuck_until_it_continues(version: KafkaVersion) {
    let (group, (block, blocker)) = (Group::shared(version, "stuck", 2).with_records(40), blocks_at(1, 7));
    let member = group.builder("m", &["troupe.handler.stuck.ms=1500"]);
    let member = member.handle("stuck", 2, group.handler("m", block)).started();
    let status = member.wait_for("a stuck handler", |status| !status.stuck.is_empty());
    let [stuck] = &status.stuck[..] else { panic!("{status:?}") };
    assert_eq!((stuck.partition, stuck.offset, &*stuck.thread), (1, 7, "stuck_m-1"));
    assert!(status.taken_ms - stuck.since_ms >= 1_500, "{stuck:?}");
    let blocked = status.streams.iter().find(|stream| stream.name == "stuck-1").unwrap();
    assert_eq!(blocked.in_flight, 1, "the status needs no answer from that thread");
    drop(blocker);
    member.wait_for("no stuck handler", |status| status.stuck.is_empty());
    group.finish([member]);
}

#[test]
fn seven_backlogged_partitions_flow_beside_a_record_that_always_fails() {
    // a minute of work in each partition
    let group = Group::shared(V1_1_1, "eighth", 8).with_records(24_000);
    let handler = group.handler("m", |record| {
        std::thread::sleep(Duration::from_millis(20));
        if (record.partition(), record.offset()) == (0, 3) { Err("it is bad".into()) } else { Ok(()) }
    });
    let subscribed = Subscription::topic("eighth").on_failure(dead_letter_after(2, "eighth.missing"));
    // full queues: no fetch brings news of the log's end
    let member = group.builder("m", &["queued.max.message.chunks=1"]);
    let member = member.subscription(subscribed.handle(handler)).started();
    let flowing =
        |status: &StatusSnapshot, past| status.partitions.iter().filter(|it| it.acked > past).count();
    member.wait_for("seven partitions start", |status| flowing(status, 3) == 7);
    group.produce(8_000);
    let why = |status: &StatusSnapshot| status.health.clone().unwrap_or_default().why;
    let status = member.wait_for("seven flow, lag is right and health fails", |status| {
        let is_lag_right = status.partitions.iter().all(|it| it.lag == Some(4_000 - it.acked));
        flowing(status, 30) == 7 && is_lag_right && !why(status).is_empty()
    });
    let [why] = &why(&status)[..] else { panic!("{:?}", status.health) };
    assert!(why.starts_with("eighth-0 is blocked at offset 3: its dead letter"), "{why}");
    assert!(member.leave().is_complete());
    assert_eq!(group.history().duplicates(), 2, "only the retries");
    assert_eq!(group.in_zookeeper()[&0], 3);
}

fn undecodable_records_in_json_batches_are_dead_lettered(version: KafkaVersion) {
    let group = Group::shared(version, "json", 4);
    let dead = group.on("json.dead").create(2);
    let value = |number: i64| if number % 7 == 0 { "{".to_owned() } else { number.to_string() };
    group.cluster.produce("json", (0..2_000).map(value).map(ProduceRecord::value)).unwrap();
    let ((handle, handled), (keep, letters)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel());
    let fails = AtomicBool::new(true);
    let orders = Subscription::topic("json").streams(2).decoder(Json::<i64>::new());
    let orders = orders.on_failure(dead_letter_after(3, "json.dead"));
    let orders = orders.handle_batches_async(100, async move |batch: RecordBatch<i64>| {
        batch.try_for_each(|order| -> HandlerResult {
            match *order.decoded() {
                17 if fails.swap(false, Ordering::SeqCst) => Err("not now".into()),
                number => Ok(handle.send(number)?),
            }
        })
    });
    let reader = Subscription::topic("json.dead").decoder(Protobuf::<DeadLetter>::new());
    let reader = reader.handle_async(async move |letter| keep.send(Box::new(letter.into_decoded())));
    let member = group.builder("m", &[]).subscription(orders).subscription(reader).started();
    group.wait_for_ends(Group::in_zookeeper);
    dead.wait_for_ends(Group::in_zookeeper);
    member.leave();
    let (mut handled, letters) = (Vec::from_iter(handled.try_iter()), Vec::from_iter(letters.try_iter()));
    handled.sort_unstable();
    assert_eq!(handled, Vec::from_iter((0..2_000).filter(|number| number % 7 != 0)));
    assert_eq!(letters.len(), 2_000 - handled.len());
    for letter in letters {
        assert_eq!((letter.value.as_deref(), &*letter.topic, letter.attempts), (Some(&b"{"[..]), "json", 1));
        assert!(letter.reason.starts_with("cannot decode the value of json-"), "{letter:?}");
    }
}
