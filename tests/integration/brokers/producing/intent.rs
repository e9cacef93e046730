//! With transactions, an application that keeps its own offsets, or emits totals, loses no record to a late letter or a
//! rejected total. `tests/in_memory/{database,state}` has the other cases.

use actix::prelude::*;
use kafka_troupe::{
    FailurePolicy, Flush, HandlerError, HandlerResult, Output, PartitionClaim, Subscription, Then,
};
use troupe_ways::Ledger;

use super::*;

const EXACTLY_ONCE: &str = "troupe.exactly.once=true";

type Database = Arc<Mutex<Ledger>>;

fn rows(database: &Database) -> usize {
    database.lock().unwrap().rows.len()
}

fn read_committed(group: &Group<'_>, topic: &str) -> Vec<JavaRecord> {
    group.cluster.java_consume(topic, &[("isolation.level", "read_committed")]).unwrap()
}

/// The letter cannot be written before the restart, because its topic is missing.
#[test]
fn a_restart_loses_no_letter_of_a_handler_that_stores_offsets() {
    let name = "own-offsets";
    let group = Group::shared(V3_9_1, name, 1).on_brokers(&[EXACTLY_ONCE]).with_records(30);
    let (database, dead) = (Database::default(), format!("{name}-dead"));

    let start = |member: &str| {
        let database = database.clone();
        let policy = FailurePolicy::retry(0).then(Then::DeadLetter(dead.as_str().into()));
        let topic = Subscription::topic(&*group.topic).on_failure(policy);
        let validate = |record: &Record| match record.offset() {
            10 => Err(HandlerError::permanent("a bad record")),
            _ => Ok(()),
        };
        let storing =
            topic.handle_async(async move |record| database.lock().unwrap().store(&[record], &validate));
        group.builder(member, &[]).stores_offsets().subscription(storing).started()
    };

    let first = start("first");
    let is_blocked = |health: &String| health.contains("offset 10") || rows(&database) > 10;
    until_value("the letter is late", || format!("{:?}", first.health().wait()), is_blocked);
    first.leave();

    group.cluster.create_topic(&dead, 1, 1).unwrap();
    let second = start("second");
    group.wait_for_ends(Group::in_kafka);
    second.leave();
    assert_eq!((rows(&database), read_committed(&group, &dead).len()), (29, 1));
}

/// Emits a count for each key at each flush.
struct Counts {
    claim: PartitionClaim,
    output: Output,
    counts: BTreeMap<Option<Vec<u8>>, u64>,
}

impl Actor for Counts {
    type Context = Context<Self>;
}

impl Handler<Record> for Counts {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        *self.counts.entry(record.key().map(Vec::from)).or_default() += 1;
        self.claim.defer(&record);
        Ok(())
    }
}

impl Handler<Flush> for Counts {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        let topic = format!("{}-out", self.claim.topic());

        for (key, count) in std::mem::take(&mut self.counts) {
            let total = Outgoing::to(topic.as_str()).key(key.as_deref()).value(count.to_string());
            self.claim.emit(&self.output, total)?;
        }
        Ok(())
    }
}

/// A compacted topic rejects the total of input 3, which has no key.
#[test]
fn a_transaction_commits_without_a_discarded_total() {
    let name = "rejected-total";
    let group = Group::shared(V3_9_1, name, 1).on_brokers(&[EXACTLY_ONCE]);
    let (out, dead) = (format!("{name}-out"), format!("{name}-dead"));
    group.cluster.create_topic_with(&out, 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    group.cluster.create_topic(&dead, 1, 1).unwrap();

    let key = |offset: u8| (offset != 3).then(|| vec![b'a' + offset % 4]);
    let records = (0..40).map(|offset| ProduceRecord { key: key(offset), ..ProduceRecord::value("x") });
    group.cluster.produce(&group.topic, records).unwrap();

    let builder = group.builder("m", &[]);
    let output = builder.output();
    let policy = FailurePolicy::retry(0).rejected_output(Then::DeadLetter(dead.as_str().into()));
    let topic = Subscription::topic(&*group.topic).on_failure(policy).flush_after(Duration::from_millis(300));
    let counting = topic.handle_partitions(async move |claim| {
        anyhow::Ok(Counts { claim, output: output.clone(), counts: BTreeMap::new() })
    });
    let member = builder.subscription(counting).started();

    let advice = format!("discard_output({name:?}, 0, 0)");
    let status = member.wait_for("the total is rejected", |status| {
        status.streams[0].dead_letters > 0 || status.retried.iter().any(|it| it.why.contains(&advice))
    });
    assert_eq!(status.streams[0].dead_letters, 0, "a good input has become a letter");

    // an attempt to store the total may just be running
    until("the total is discarded", || member.discard_output(name, 0, 0).wait().is_ok());
    group.wait_for_ends(Group::in_kafka);
    member.leave();

    let count = |total: JavaRecord| String::from_utf8(total.value.unwrap()).unwrap().parse::<u64>().unwrap();
    assert_eq!(read_committed(&group, &out).into_iter().map(count).sum::<u64>(), 39);
    assert_eq!(group.cluster.log_end_offsets(&dead).unwrap(), [0]);
}
