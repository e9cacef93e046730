//! Tables of the compacted topic `orders`.

mod changes;
mod deposed;
mod failures;
mod groupless;
mod jobs;
mod quotas;
mod storms;

use kafka_troupe::decoder::{Json, Utf8};
use kafka_troupe::error::TableProblem;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe::{Table, TableBuilder};

use crate::harness::*;

type Texts = Table<String, String>;

/// The topic's `delete.retention.ms`.
const RETENTION: Duration = secs(120);

fn with_topic(test: impl AsyncFnOnce(&TestCluster)) {
    let cluster = || TestCluster::without_zookeeper(1).property(LARGEST.0, LARGEST.1);
    run_on(cluster, async |cluster| {
        cluster.brokers().set_generation(0, Generation::Kafka4);
        cluster.brokers().set_cleanup_policy("orders", "compact");
        cluster.brokers().set_topic_config(
            "orders",
            "delete.retention.ms",
            &RETENTION.as_millis().to_string(),
        );
        test(cluster).await;
    });
}

/// A table with the configuration of a group's member.
fn table(cluster: &TestCluster) -> TableBuilder<String, String> {
    cluster.table(Table::builder(cluster.config("g").build().unwrap(), "orders", (Utf8, Utf8)))
}

/// Appends `key=value`, or a tombstone for `key`, for each word.
fn write_at(cluster: &TestCluster, partition: i32, timestamp: i64, words: &str) {
    for word in words.split(' ') {
        let record = word
            .split_once('=')
            .map_or(TestRecord::tombstone(word), |(key, value)| TestRecord::value(value).key(key));
        cluster.produce("orders", record.partition(partition).timestamp(timestamp));
    }
}

fn write(cluster: &TestCluster, words: &str) {
    write_at(cluster, 0, 0, words);
}

fn rows(table: &Texts) -> String {
    let mut rows = Vec::new();
    table.for_each(|key, value| rows.push(format!("{key}={value}"))).unwrap();
    rows.sort();
    rows.join(" ")
}

async fn current(table: &Texts) -> String {
    let outcome = timeout(PATIENCE, table.caught_up()).await;
    outcome.unwrap_or_else(|_| panic!("the table has not caught up: {:?}", table.status())).unwrap();
    rows(table)
}

#[test]
fn a_table_loads_from_the_beginning_follows_its_topic_and_answers_other_threads() {
    with_topic(async |cluster| {
        let (log, _guard) = Log::begin();
        write(cluster, "a=1 b=2 c=3 a=4 b never");
        let table = table(cluster).start().await.unwrap();
        assert_eq!(rows(&table), "a=4 c=3");
        write(cluster, "c b=5");
        assert_eq!(current(&table).await, "a=4 b=5");
        let clone = table.clone();
        let answers =
            std::thread::spawn(move || (clone.get("c").unwrap(), clone.read("b", String::len).unwrap()));
        assert_eq!(answers.join().unwrap(), (None, Some(1)));
        sleep(RETENTION * 2).await;
        let status = table.member().status().await.unwrap().table.unwrap();
        assert_eq!((status.keys, status.loads, status.waiting_for), (2, 1, None));
        assert!(table.staleness().unwrap() < secs(4));
        assert_eq!((table.member().health().await, log.warnings()), (Health::Healthy, vec![]));
        assert_eq!((group(cluster).members(), committed(cluster, 0)), (vec![], None));
    });
}

#[test]
fn a_decoder_of_values_reads_keys_and_a_record_without_a_key_is_reported() {
    with_topic(async |cluster| {
        let (log, _guard) = Log::begin();
        write(cluster, "7=[1,2]");
        produce(cluster, &["no key", "no key"]);
        let decoders = (Json::<u32>::new(), Json::<Vec<u8>>::new());
        let table = Table::builder(cluster.config("g").build().unwrap(), "orders", decoders);
        assert_eq!(cluster.table(table).start().await.unwrap().get(&7).unwrap(), Some(vec![1, 2]));
        let [warning] = &log.warnings()[..] else { panic!("{:?}", log.warnings()) };
        assert_mentions(warning, &["without a key", "offset=1"]);
    });
}

#[test]
fn readiness_and_handlers_wait_for_the_records_behind_an_open_transaction() {
    with_topic(async |cluster| {
        write(cluster, "a=old");
        transact(cluster, "b", "aborted");
        write(cluster, "a=new");
        cluster.create_topic("clicks", 1);
        cluster.produce("clicks", "a");
        let table = table(cluster).spawn().await.unwrap();
        let ((joined, sink), prices) = (Recorder::pair(), table.clone());
        let clicks = Subscription::topic("clicks").on_failure(retry(0).then(Then::Skip)).handle_async(
            async move |click| {
                sink.push(prices.get(&*click.text())?);
                anyhow::Ok(())
            },
        );
        let _member = start(cluster, &[("auto.offset.reset", "earliest")], clicks).await;
        sleep(secs(5)).await;
        assert_eq!((table.member().health().await, table.staleness()), (Health::Suspended, None));
        assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Loading);
        sleep(secs(15)).await;
        assert_mentions(&faults(table.member()).await, &["table orders", "open transaction at offset 1"]);
        cluster.brokers().append_marker(&orders(0), false);
        assert_eq!(joined.next().await.as_deref(), Some("new"));
        assert_eq!((&*rows(&table), table.member().health().await), ("a=new", Health::Healthy));
    });
}

#[test]
fn a_long_transaction_makes_a_loaded_table_stale_and_leaves_it_ready() {
    with_topic(async |cluster| {
        let table = table(cluster).start().await.unwrap();
        transact(cluster, "a", "1");
        sleep(secs(60)).await;
        assert!(table.staleness().unwrap() >= secs(60));
        assert_mentions(&table.status().waiting_for.unwrap(), &["open transaction at offset 0"]);
        assert_eq!((&*rows(&table), table.member().health().await), ("", Health::Healthy));
        cluster.brokers().append_marker(&orders(0), true);
        assert_eq!(current(&table).await, "a=1");
    });
}

#[test]
fn a_table_loads_a_log_that_begins_and_ends_with_a_gap() {
    with_topic(async |cluster| {
        write(cluster, "b=1 a=2 b");
        cluster.brokers().clean(&orders(0), [0, 2]);
        let table = timeout(PATIENCE, table(cluster).start()).await.unwrap().unwrap();
        assert_eq!(current(&table).await, "a=2");
    });
}

#[test]
fn a_gap_at_the_end_is_accepted_once_the_cleanup_policy_can_be_read() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b");
        cluster.brokers().clean(&orders(0), [1]);
        let is_hidden = |api| api == ApiKey::DescribeConfigs.code();
        cluster.brokers().set_script(move |it| if is_hidden(it.api) { Fate::Close } else { Fate::Respond });
        let table = table(cluster).spawn().await.unwrap();
        sleep(secs(60)).await;
        assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Loading);
        cluster.brokers().set_script(|_| Fate::Respond);
        assert_eq!(current(&table).await, "a=1");
        until_async("the stall has ended", async || table.member().health().await == Health::Healthy).await;
    });
}

#[test]
fn a_gap_at_the_end_is_accepted_although_it_has_grown_during_an_outage() {
    with_topic(async |cluster| {
        write(cluster, "a=1 b");
        cluster.brokers().clean(&orders(0), [1]);
        let table = table(cluster).start().await.unwrap();
        cluster.stop_broker(0);
        write(cluster, "c");
        sleep(RETENTION * 2).await;
        cluster.brokers().clean(&orders(0), [2]);
        cluster.start_broker(0);
        assert_eq!(current(&table).await, "a=1");
    });
}

#[test]
fn a_gap_at_the_end_is_accepted_although_a_recreation_has_shortened_it() {
    with_topic(async |cluster| {
        write(cluster, "a b");
        cluster.brokers().clean(&orders(0), [0, 1]);
        let table = table(cluster).start().await.unwrap();
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        write(cluster, "c");
        cluster.brokers().clean(&orders(0), [0]);
        sleep(secs(10)).await;
        assert_eq!(current(&table).await, "");
    });
}

#[test]
fn a_table_ends_with_its_last_clone_and_answers_nothing_after_its_member() {
    with_topic(async |cluster| {
        let member = table(cluster).start().await.unwrap().member().clone();
        until_async("the member has ended", async || member.health().await == Health::Ended).await;
        let table = table(cluster).start().await.unwrap();
        table.member().shutdown().await;
        assert_eq!(table.get("a").unwrap_err().problem(), TableProblem::Ended);
        assert_eq!(table.caught_up().await.unwrap_err().problem(), TableProblem::Ended);
    });
}
