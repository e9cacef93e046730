//! Dead letters, output and their faults. A record counts as handled only once its letter or output is stored.

use std::rc::Rc;

use kafka_troupe_actors::testkit::MemoryBrokers;
use kafka_troupe_actors::{Output, Record};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::{Outgoing, TopicPartition};
use prost::Message as _;

use super::faults::Fault;
use super::history::History;
use super::plan::Plan;
use super::world::World;

/// The topic of dead letters and output. No member subscribes to it.
pub const TOPIC: &str = "dead-letters";
const PARTITIONS: i32 = 2;

/// The errors with which a broker temporarily rejects dead letters.
const REFUSALS: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::RequestTimedOut,
    ErrorCode::TopicAuthorizationFailed,
];

const TROUBLE: [Fault; 3] = [refuse, move_leader, end_writer];

/// The dead-letter faults that apply to `plan`.
pub fn faults(plan: &Plan) -> &'static [Fault] {
    if plan.writes_letters() && !plan.calm { &TROUBLE } else { &[] }
}

/// Creates the dead-letter topic and records each letter in `history`.
pub fn prepare(brokers: &MemoryBrokers, history: &History) {
    brokers.create_topic(TOPIC, PARTITIONS as usize);
    let (read, history) = (brokers.clone(), history.clone());
    brokers.observe_produced(move |partition, _| {
        let records = read.records(partition).unwrap_or_default();
        read.delete_before(partition, i64::MAX);
        for record in records {
            match DeadLetter::decode(record.value.unwrap_or_default()) {
                Ok(it) => {
                    let value = String::from_utf8_lossy(it.value());
                    let input = TopicPartition::new(&*it.topic, it.partition);
                    history.add("outputs", (it.attempts == 0).into());
                    match it.attempts {
                        0 => history.done("a broker", &input, it.offset, &value),
                        _ => history.dead_lettered(&input, it.offset, &value),
                    }
                }
                Err(error) => {
                    history.violated(format!("{partition} contains an invalid dead letter: {error}"));
                }
            }
        }
    });
}

/// Emits a record as a letter without a failed attempt.
pub fn emit(output: &Output, record: &Record) {
    let (topic, partition, offset) = (record.topic().to_owned(), record.partition(), record.offset());
    let copy = DeadLetter { topic, partition, offset, value: record.value_bytes(), ..DeadLetter::default() };
    // after an error the record is not handled, which the history notices if a commit passes it
    let _ = output.emit(record, Outgoing::to(TOPIC).key(offset.to_be_bytes()).value(copy.encode_to_vec()));
}

/// Makes the brokers accept dead letters again.
pub fn heal(brokers: &MemoryBrokers) {
    brokers.refuse_produce(TOPIC, None);
}

fn refuse(world: &Rc<World>) {
    let Some(error) = world.chance.one_of(&REFUSALS) else { return };
    let time = world.chance.millis(10, 8_000);
    world.log(format_args!("dead letters are refused with {error:?} for {time:?}"));
    world.history.count("refusals of dead letters");
    world.brokers.refuse_produce(TOPIC, Some(error));
    world.after(time, |world| heal(&world.brokers));
}

fn move_leader(world: &Rc<World>) {
    let partition = TopicPartition::new(TOPIC, world.chance.draw(|rng| rng.i32(..PARTITIONS)));
    let Some(broker) = world.chance.one_of(&world.brokers.up()) else { return };
    world.log(format_args!("broker {broker} leads {partition}"));
    world.brokers.set_leader(&partition, Some(broker));
}

fn end_writer(world: &Rc<World>) {
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    world.crash(&member, "dead-letter-writer");
}
