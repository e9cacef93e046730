//! Every public future is `Send`, so that it compiles in `tokio::spawn` and in an axum route.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;

use kafka_troupe::avro::Registry;
use kafka_troupe::config::ProducerConfig;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::pull::DecodedStream;
use kafka_troupe::{ConsumerConfig, Flush, Table, TableBuilder, metrics};
use kafka_troupe_actors::admin::{
    GroupMove, KafkaAdmin, NewTopic, PartitionReadOptions, PartitionReader, StartAt, ZooKeeperAdmin,
};
use kafka_troupe_actors::broker_connection::ConnectOptions;
use kafka_troupe_actors::consumer_system::actions::Action;
use kafka_troupe_actors::zookeeper::ZkConnector;

use crate::harness::*;

/// The folders whose `pub async fn` the application can call.
const SOURCES: [&str; 8] = [
    "actors/src/actors/stream_queue/delivery/pull",
    "actors/src/services/admin",
    "actors/src/services/avro",
    "actors/src/services/json_schema",
    "actors/src/services/protobuf",
    "actors/src/system",
    "src/metrics",
    "src/web",
];

/// Stands for an argument in a future that is compiled and never polled.
fn any<T>() -> T {
    unreachable!("the future is never polled")
}

/// Awaits each call inside a future that must be `Send`. Asking that of the call's own future would be weaker, because the
/// compiler forgets lifetimes across an `await`.
macro_rules! sendable {
    ($($call:expr;)+) => {$({
        let future = async { drop($call.await) };
        let _: &dyn Send = &future;
    })+};
}

#[expect(dead_code, reason = "the compiler is the test")]
#[allow(dropping_copy_types, reason = "the macro drops every kind of result")]
mod calls {
    use super::*;

    fn of_a_member(member: &ConsumerHandle, record: &Record, actor: Addr<Idle>) {
        sendable! {
            any::<Builder>().start();
            any::<Builder>().spawn();
            member.joined();
            member.status();
            member.health();
            member.group();
            member.output();
            member.commit();
            member.commit_offsets([(orders(0), 1)]);
            member.offsets().commit();
            member.offsets().commit_offsets([(orders(0), 1)]);
            member.offsets().commit_record(record);
            member.offsets().flush_and_commit(|| async { anyhow::Ok(()) });
            member.seek("orders", 0, 1);
            member.seek_exactly("orders", 0, 1);
            member.seek_to_time("orders", 0, SystemTime::now());
            member.seek_to_beginning("orders", 0);
            member.seek_to_end("orders", 0);
            member.skip("orders", 0, 1);
            member.discard_output("orders", 0, 1);
            member.skip_timer("orders", 0, 1);
            member.give_up_held("orders", 0, 1);
            member.pause([orders(0)]);
            member.resume([orders(0)]);
            member.pause_topic("orders");
            member.resume_topic("orders");
            member.act(orders(0), Action::Pause);
            member.blocking_record(orders(0), 1);
            member.ask_key::<Idle>("orders", "key").send(any::<Flush>());
            member.replace_actor("orders", actor.clone());
            member.replace_recipient("orders", actor.clone().recipient::<Record>());
            member.caught_up();
            member.partition_caught_up("orders", 0);
            member.run_to_end();
            member.job().run();
            member.run_until_terminated();
            member.ended();
            any::<kafka_troupe::SharedActor<Idle>>().stop();
            member.shutdown();
            member.shutdown_within(secs(1));
            metrics::scrape([member]);
            metrics::scrape_with_producers([member], &[]);
        }
    }

    fn of_streams(stream: &mut KafkaStream, decoded: &mut DecodedStream<String>) {
        sendable! {
            stream.next();
            stream.next_batch(1);
            stream.seek("orders", 0, 1);
            stream.seek_to_time("orders", 0, SystemTime::now());
            stream.seek_to_beginning("orders", 0);
            stream.seek_to_end("orders", 0);
            decoded.next();
            decoded.seek("orders", 0, 1);
            decoded.seek_to_time("orders", 0, SystemTime::now());
            decoded.seek_to_beginning("orders", 0);
            decoded.seek_to_end("orders", 0);
        }
    }

    fn of_the_kafka_admin(admin: &KafkaAdmin, reader: &mut PartitionReader, config: &ConsumerConfig) {
        let starts = || [(orders(0), any::<StartAt>())];

        sendable! {
            KafkaAdmin::connect(Vec::new(), any::<ConnectOptions>());
            KafkaAdmin::from_config(ConsumerConfig::builder());
            KafkaAdmin::of_client(config);
            any::<KafkaAdmin>().verified();
            admin.topics();
            admin.is_compacted("orders");
            admin.topics_including(["orders"]);
            admin.check_access(["orders"]);
            admin.topic_metadata();
            admin.topic_when_ready(&"orders".into());
            admin.describe_topic("orders");
            admin.create_topic(&NewTopic::new("orders"));
            admin.create_partitions("orders", 2);
            admin.delete_topic("orders");
            admin.log_offsets(&[], 0);
            admin.log_positions(&[], 0);
            admin.coordinator_of("g");
            admin.groups();
            admin.describe("g");
            admin.share_progress("g");
            admin.committed("g", None);
            admin.commit("g", &[]);
            admin.commit_with_metadata("g", &[]);
            admin.delete_group("g");
            admin.delete_group_topic("g", "orders");
            admin.read_topic("orders");
            admin.read_partitions(starts(), any::<PartitionReadOptions>());
            PartitionReader::start(Vec::new(), any(), starts(), any());
            reader.next();
        }
    }

    fn of_the_zookeeper_admin(admin: &ZooKeeperAdmin, kafka: &KafkaAdmin, connector: &dyn ZkConnector) {
        sendable! {
            ZooKeeperAdmin::connect(any(), secs(1));
            ZooKeeperAdmin::connect_with(any(), secs(1), any());
            ZooKeeperAdmin::over(connector, any(), secs(1));
            admin.groups();
            admin.group_exists("g");
            admin.members("g");
            admin.owners("g");
            admin.view("g", Some(kafka));
            admin.knows_brokers();
            admin.brokers(any());
            admin.partitions("orders");
            admin.offsets("g");
            admin.unrecognized_offset_nodes("g");
            admin.set_offset("g", &orders(0), 1, None);
            admin.put_offset("g", &orders(0), 1);
            admin.check_cluster("g", kafka);
            admin.plan_cluster("g", kafka);
            admin.set_cluster("g", kafka);
            admin.is_moved("g");
            admin.move_stage("g");
            admin.plan_move("g", kafka, any::<GroupMove>());
            admin.move_group("g", kafka, any::<GroupMove>(), |_| {});
            admin.delete_group("g");
            admin.delete_moved_group("g", kafka);
            admin.delete_group_topic("g", "orders");
            any::<ZooKeeperAdmin>().close();
        }
    }

    fn of_a_producer(producer: &Producer) {
        sendable! {
            Producer::start(any::<ProducerConfig>());
            Producer::spawn(any::<ProducerConfig>());
            Producer::in_memory(any::<ProducerConfig>(), any());
            producer.send(Outgoing::to("orders"));
            producer.enqueue(Outgoing::to("orders"));
            producer.try_enqueue(Outgoing::to("orders")).unwrap();
            producer.flush();
            producer.close(secs(1));
        }
    }

    fn of_a_table(table: &Table<String, String>) {
        sendable! {
            any::<TableBuilder<String, String>>().start();
            any::<TableBuilder<String, String>>().spawn();
            Table::follow(any(), "orders", (Utf8, Utf8));
            table.caught_up();
        }
    }

    fn of_the_schema_registry(registry: &Registry) {
        sendable! {
            registry.subject("orders-value").look_up("{}");
            registry.subject("orders-value").register("{}");
            registry.subject("orders-value").latest();
            registry.subject("orders-value").json().look_up("{}");
            registry.subject("orders-value").json().register("{}");
            registry.subject("orders-value").json().latest();
            registry.subject("money").register_import("");
            registry.subject("orders-value").protobuf::<String>().look_up("{}");
            registry.subject("orders-value").protobuf::<String>().register("{}");
            registry.subject("orders-value").protobuf::<String>().latest();
        }
    }
}

struct Idle;

impl Actor for Idle {
    type Context = Context<Self>;
}

impl Handler<Record> for Idle {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Flush> for Idle {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

fn async_functions_in(path: &Path) -> BTreeSet<String> {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .flat_map(|entry| async_functions_in(&entry.unwrap().path()))
            .collect();
    }

    let source = std::fs::read_to_string(path).unwrap_or_default();
    let declarations = source.split("pub async fn ").skip(1);
    declarations.map(|rest| rest.split(['(', '<']).next().unwrap().to_owned()).collect()
}

#[test]
fn the_calls_above_name_every_public_async_function() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut functions =
        Vec::from_iter(SOURCES.iter().flat_map(|folder| async_functions_in(&root.join(folder))));
    assert!(functions.len() > 80, "{functions:?}");

    let calls = include_str!("sendable.rs");
    functions.retain(|name| !calls.contains(&format!(".{name}(")) && !calls.contains(&format!("::{name}(")));
    assert_eq!(functions, [""; 0]);
}
