//! Share groups in the tools and in a member's view, beside `kafka-share-groups.sh`.

use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, InFlight, Record, Subscription};
use tokio::sync::watch;

use super::*;

/// The name of the topic and of the group.
const NAME: &str = "tools-share";

/// Starts a member that finishes offset 3 only when the sender of `held` is dropped.
async fn member(cluster: &Cluster, held: watch::Receiver<()>) -> ConsumerHandle {
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(NAME);
    let config = config.property("troupe.coordination", "share").build().unwrap();
    let jobs =
        Subscription::topic(NAME).in_flight(InFlight::window(16)).handle_async(async move |job: Record| {
            if job.offset() == 3 {
                held.clone().changed().await.unwrap_err();
            }
            anyhow::Ok(())
        });
    ConsumerSystem::builder(config).subscription(jobs).spawn().await.unwrap()
}

fn describe(cluster: &Cluster, view: &str) -> Vec<Value> {
    ours(cluster, Of::Kafka, "describe", &["--group", NAME, view]).rows()
}

fn pick(row: &Value, keys: &str) -> Value {
    keys.split(' ').map(|key| row[key].clone()).collect()
}

#[tokio::test]
async fn a_share_group_is_shown_with_its_readers_and_its_unfinished_records() {
    let cluster = on_4_4_0();
    topic(cluster, NAME, 1, 3);
    cluster.set_group_config(NAME, &[("share.auto.offset.reset", "earliest")]).unwrap();
    let (hold, held) = watch::channel(());
    let (members, mut ids) = ([member(cluster, held.clone()).await, member(cluster, held).await], Vec::new());
    for member in &members {
        member.joined().await.unwrap();
        ids.extend(member.status().await.unwrap().share.unwrap().member_ids);
    }
    let own_id = ids[0].clone();
    ids.sort();
    // an acknowledgement stores the start offset from before it, so the first records are finished separately
    until_eq(Some(json!(0)), || Some(describe(cluster, "--offsets").first()?["lag"].clone()));
    cluster.produce(NAME, ["later"; 7].map(ProduceRecord::value)).unwrap();
    // seven records follow the start offset, and only one of them is unfinished
    until_eq(Some(json!([3, "share", 10, 1, ids, null, null])), || {
        Some(pick(
            describe(cluster, "--offsets").first()?,
            "committed offset_store log_end lag shared_by owner note",
        ))
    });
    every_view_shows_the_group(cluster, &ids);
    the_tables_agree_with_kafkas_tool(cluster);

    let view = members[0].group().await.unwrap();
    let shown = Vec::from_iter(view.members.iter().map(|it| (&it.id, it.is_own, it.owned)));
    assert_eq!(shown, Vec::from_iter(ids.iter().map(|id| (id, *id == own_id, 1))));
    let [partition] = &view.partitions[..] else { panic!("{view:?}") };
    assert_eq!((partition.committed(), partition.lag, partition.log_end), (Some(3), Some(1), Some(10)));
    assert_eq!(partition.owner_thread, Some(ids.join(",")));
    assert!(partition.is_own && partition.problems().count() == 0 && view.errors.is_empty(), "{view:?}");

    drop(hold);
    for member in members {
        assert!(member.shutdown().await.is_complete());
    }
    other_commands_name_a_remedy(cluster);
    assert_eq!(pick(&describe(cluster, "--offsets")[0], "lag shared_by"), json!([0, []]));
}

fn every_view_shows_the_group(cluster: &Cluster, ids: &[String]) {
    let listed = ours(cluster, Of::Kafka, "list", &["--type", "share"]).rows();
    let listed = listed.iter().find(|row| row["group"] == NAME).unwrap();
    assert_eq!(pick(listed, "type state members"), json!(["share", "Stable", 2]));
    let state = pick(&describe(cluster, "--state")[0], "type state assignor members partitions lag note");
    assert_eq!(state, json!(["share", "Stable", "simple", 2, 1, 1, null]));
    let members =
        Vec::from_iter(describe(cluster, "--members").iter().map(|row| pick(row, "member partitions")));
    assert_eq!(
        members,
        Vec::from_iter(ids.iter().map(|id| json!([id, [{ "topic": NAME, "partitions": [0] }]])))
    );
    let watched = ours(cluster, Of::Kafka, "watch", &["--group", NAME, "--iterations", "1"]).printed();
    let watched: Value = serde_json::from_str(&watched[0]).unwrap();
    assert_eq!(pick(&watched["partitions"][0], "committed lag note"), json!([3, 1, null]));
}

fn the_tables_agree_with_kafkas_tool(cluster: &Cluster) {
    let line = format!("--bootstrap-server {} --describe --group {NAME}", cluster.bootstrap());
    // this tool ends its JVM
    let command = format!("org.apache.kafka.tools.consumer.group.ShareGroupCommand {line} --timeout 60000");
    let java = Scala::start(cluster, V4_4_0, &words(&command)).end();
    let expected = cells(&java, "GROUP", [1, 2, 3, 4]);
    let table = our_table(cluster, Of::Kafka, "describe", &["--group", NAME]);
    assert_eq!(cells(&table, "GROUP", [2, 3, 4, 7]), expected, "{java:#?}");
    assert!(table.lines[1].contains("2 members"), "{table:#?}");
    let script = Troupe::shell(cluster, &format!("mkdir {NAME} && ln -s \"$TROUPE\" {NAME}/kafka-consumer-groups.sh && exec {NAME}/kafka-consumer-groups.sh {line}")).end();
    let (words, columns) = (script.words(), ["CURRENT-OFFSET", "LAG"]);
    let shown = columns.map(|name| words[1][words[0].iter().position(|it| *it == name).unwrap()]);
    assert_eq!(shown, ["3", "1"]);
}

fn other_commands_name_a_remedy(cluster: &Cluster) {
    let copy =
        format!("offsets copy --from kafka --to zookeeper --zookeeper {}", cluster.zookeeper_connect());
    for (command, code, remedy) in [
        ("groups reset --all-topics --to-earliest --execute", 1, "use kafka-share-groups.sh"),
        ("groups delete", 1, "use kafka-share-groups.sh"),
        (&copy, 1, "use kafka-share-groups.sh"),
        ("offsets export", 2, "troupe groups describe"),
        ("verify", 2, "troupe groups describe"),
    ] {
        let ended =
            troupe_line(&format!("{command} --bootstrap-server {} --group {NAME}", cluster.bootstrap()));
        assert!(ended.code == code && (ended.lines.concat() + &ended.errors).contains(remedy), "{ended:#?}");
    }
}

#[test]
fn the_file_of_a_share_member_is_checked_and_reads_its_topic_only_outside_the_group() {
    let (cluster, name) = (on_4_4_0(), "tools-share-file");
    topic(cluster, name, 1, 2);
    let text =
        format!("bootstrap.servers={}\ngroup.id={name}\ntroupe.coordination=share\n", cluster.bootstrap());
    let check = |line: &str| {
        let file = write_file(cluster, "checked-share.properties", &format!("{text}{line}\n"));
        let ended = troupe(&["config", "check", &file, "--output", "json"]);
        json!([ended.code, ended.rows()[3]["treatment"]])
    };
    assert_eq!(check("session.timeout.ms=9000"), json!([0, "not_needed"]));
    assert_eq!(check("auto.commit.interval.ms=100"), json!([0, "not_needed"]));
    assert_eq!(check("troupe.exactly.once=true"), json!([1, "refused"]));

    let file = write_file(cluster, name, &text);
    let consume =
        format!("consume --topic {name} --consumer.config {file} --from-beginning --max-messages 2");
    let remedy = "--consumer-property troupe.coordination=none";
    troupe_line(&format!("{consume} --group {name}")).assert(2, remedy).and_no_output();
    assert_eq!(troupe_line(&consume).printed(), ["record 0", "record 1"]);
    assert_eq!(troupe_line(&format!("{consume} {remedy}")).printed(), ["record 0", "record 1"]);
    ours(cluster, Of::Kafka, "describe", &["--group", name]).assert(1, "does not exist");
}
