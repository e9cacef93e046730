//! Features that meet in one partition's progress: skips, start offsets and panics.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use actix::{Actor, Context, Handler};
use kafka_troupe::error::SkipError;
use kafka_troupe::{
    FailurePolicy, Flush, HandlerError, HandlerResult, InFlight, Output, PartitionClaim, Subscription, Then,
};
use tokio::time::sleep;

use super::*;

const EXACTLY_ONCE: &str = "troupe.exactly.once=true";

/// A group whose topic has one partition, with an output topic of the same name and `-out`.
fn pipeline(name: &str, settings: &[&str]) -> Group<'static> {
    let group = Group::shared(V3_9_1, name, 1).on_brokers(settings);
    let target = format!("{}-out", group.topic);
    group.cluster.create_topic_with(&target, 1, 1, &[("max.message.bytes", "20000")]).unwrap();
    group
}

/// Emits the record's offset as a key. The topic rejects the output of a record with the key `bad`.
fn emit(out: &Output, record: &Record) -> HandlerResult {
    let mut value = vec![0; if record.key() == Some(b"bad") { 30_000 } else { 1 }];
    fastrand::Rng::with_seed(1).fill(&mut value);
    let target = format!("{}-out", record.topic());
    Ok(out.emit(record, Outgoing::to(target.as_str()).key(record.offset().to_string()).value(value))?)
}

/// Stops the member when it has committed all inputs, and returns the output topic.
fn output(group: &Group<'_>, member: &Local) -> Vec<JavaRecord> {
    group.wait_for_ends(Group::in_kafka);
    member.0.shutdown().wait();
    group
        .cluster
        .java_consume(&format!("{}-out", group.topic), &[("isolation.level", "read_committed")])
        .unwrap()
}

fn offsets(output: Vec<JavaRecord>) -> Vec<i64> {
    output.into_iter().map(|it| String::from_utf8(it.key.unwrap()).unwrap().parse().unwrap()).collect()
}

struct Deferring(Output, PartitionClaim);

impl Actor for Deferring {
    type Context = Context<Self>;
}

impl Handler<Record> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.1.defer(&record);
        emit(&self.0, &record)
    }
}

impl Handler<Flush> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

fn deferring(group: &Group<'_>, start: Option<i64>) -> Local {
    let builder = group.builder("m", &[]);
    let (out, topic) = (builder.output(), Subscription::topic(&*group.topic));
    let subscribed = topic.flush_after(Duration::from_millis(300)).handle_partitions(async move |claim| {
        sleep(Duration::from_millis(700)).await;
        start.inspect(|offset| claim.start_at(*offset));
        anyhow::Ok(Deferring(out.clone(), claim))
    });
    builder.subscription(subscribed).started()
}

fn assert_a_seek_loses_one_record(name: &str, start: fn(&Group<'_>) -> Local) {
    let group = pipeline(name, &[EXACTLY_ONCE]);
    let key = |offset| Some(if offset == 100 { b"bad".to_vec() } else { b"good".to_vec() });
    let records = (0..121).map(|offset| ProduceRecord { key: key(offset), ..ProduceRecord::value("x") });
    group.cluster.produce(&group.topic, records).unwrap();
    let member = start(&group);
    until_value("a named record", || format!("{:?}", member.health().wait()), |it| it.contains("offset 100"));
    member.seek(&group.topic, 0, 101).wait().unwrap();
    assert_eq!(offsets(output(&group, &member)), Vec::from_iter((0..100).chain(101..121)));
}

#[test]
fn a_seek_past_a_failed_record_keeps_those_that_wait_for_their_key() {
    assert_a_seek_loses_one_record("seek-by-key", |group| {
        let builder = group.builder("m", &[]);
        let (out, topic) = (builder.output(), Subscription::topic(&*group.topic));
        let subscribed = topic.in_flight(InFlight::by_key(16)).handle_async(async move |record| {
            match record.offset() {
                0 => sleep(Duration::from_millis(500)).await,
                100 => return Err(HandlerError::permanent("a bad record")),
                _ => {}
            }
            emit(&out, &record)
        });
        builder.subscription(subscribed).started()
    });
}

/// Record 0 is still being retried when record 1 has failed once and then succeeded.
#[test]
fn a_skip_of_a_record_that_has_overtaken_a_retry_fails_and_keeps_its_output() {
    let group = pipeline("skip-overtaker", &[EXACTLY_ONCE]);
    let keyed = |key: &str| ProduceRecord { key: Some(key.into()), ..ProduceRecord::value("x") };
    group.cluster.produce(&group.topic, ["a", "b"].map(keyed)).unwrap();

    let builder = group.builder("m", &[]);
    let out = builder.output();
    let is_repaired = Arc::new(AtomicBool::new(false));
    let has_failed = Arc::new(AtomicBool::new(false));

    let policy = FailurePolicy::retry(u32::MAX).backoff(Duration::from_millis(50), Duration::from_millis(50));
    let topic = Subscription::topic(&*group.topic).in_flight(InFlight::by_key(16)).on_failure(policy);
    let subscribed = topic.handle_async({
        let is_repaired = Arc::clone(&is_repaired);
        async move |record| {
            let may_succeed =
                if record.offset() == 0 { is_repaired.load(SeqCst) } else { has_failed.swap(true, SeqCst) };
            if may_succeed { emit(&out, &record) } else { Err("the customer is unknown".into()) }
        }
    });
    let member = builder.subscription(subscribed).started();
    member.wait_for("the success of record 1", |status| status.records == 1);

    let outcome = member.skip(&group.topic, 0, 1).wait();
    is_repaired.store(true, SeqCst);

    assert_eq!(offsets(output(&group, &member)), [0, 1]);
    assert!(matches!(outcome, Err(SkipError::NotBlocking { .. })), "{outcome:?}");
}

#[test]
fn a_seek_past_rejected_output_keeps_the_rest_of_its_batch() {
    assert_a_seek_loses_one_record("seek-in-batch", |group| {
        let builder = group.builder("m", &[]);
        let (out, topic) = (builder.output(), Subscription::topic(&*group.topic));
        let subscribed =
            topic.handle_batches_async(500, async move |it| it.try_for_each(|it| emit(&out, it)));
        builder.subscription(subscribed).started()
    });
}

#[test]
fn a_seek_past_rejected_output_keeps_the_deferred_records() {
    assert_a_seek_loses_one_record("seek-deferred", |group| deferring(group, None));
}

#[test]
fn a_slow_factory_chooses_the_first_offset_of_a_new_group() {
    let group = pipeline("start-new", &[EXACTLY_ONCE, "auto.offset.reset=latest"]).with_records(100);
    let member = deferring(&group, Some(0));
    member.wait_for("all records", |it| it.records >= 100);
    assert_eq!(offsets(output(&group, &member)), Vec::from_iter(0..100));
}

#[test]
fn a_replay_of_a_log_that_retention_has_shortened_repeats_no_output() {
    let group = pipeline("start-expired", &[EXACTLY_ONCE]).with_records(120);
    group.cluster.client().commit_offset(&group.name, &group.topic, 0, 100).unwrap();
    group.cluster.client().delete_before(&group.topic, 0, 10).unwrap();
    assert_eq!(offsets(output(&group, &deferring(&group, Some(0)))), Vec::from_iter(100..120));
}

#[test]
fn the_panic_of_a_closure_repeats_no_other_record_and_is_named_in_its_letter() {
    let (group, bookings) = (pipeline("one-panic", &[]).with_records(501), Arc::new(AtomicUsize::new(0)));
    let policy = FailurePolicy::retry(1).then(Then::DeadLetter(format!("{}-out", group.topic).into()));
    let topic = Subscription::topic(&*group.topic).in_flight(InFlight::window(16)).on_failure(policy);
    let counter = Arc::clone(&bookings);
    let subscribed = topic.handle_async(async move |record| {
        if record.offset() == 0 {
            sleep(Duration::from_millis(200)).await;
            panic!("no such customer");
        }
        counter.fetch_add(1, SeqCst);
        anyhow::Ok(())
    });
    let letters = output(&group, &group.builder("m", &[]).subscription(subscribed).started());
    assert_eq!((bookings.load(SeqCst), letters.len()), (500, 1));
    assert_contains(&String::from_utf8_lossy(letters[0].value.as_ref().unwrap()), &["no such customer"]);
}
