//! Denied operations, and the least ACLs that members and tools need.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::Health;
use kafka_troupe::{ConsumerSystem, FailurePolicy, Record, Subscription, Then, TopicFilter};
use troupe_cluster::secure::Resource::{self, Group, Topic};
use troupe_cluster::secure::{Listener, PASSWORD, SecureCluster, login};
use troupe_cluster::{KafkaVersion, ProduceRecord, Running, until, until_async};

use crate::security::observe::{fails_with, offsets, tool, tool_command};
use crate::security::support::{RECORDS, config, start, topic};

const END: i64 = RECORDS as i64;

/// Creates a topic. Returns the client file of a user without rights to it, or to the group of the same name.
fn set_up(cluster: &SecureCluster, name: &str) -> String {
    topic(cluster, name);
    let login = login("PLAIN", "bob", PASSWORD);
    let file = cluster.client_file(Listener::SaslPlaintext);
    format!("{file}{login}group.id={name}\nmetadata.max.age.ms=500\nrebalance.backoff.ms=200\n")
}

fn advice(operation: &str, resource: Resource<'_>) -> String {
    match resource {
        Topic(name) => format!("grant {operation} on topic {name} "),
        Group(name) => format!("grant {operation} on group {name} "),
        Resource::Cluster => format!("grant {operation} on the cluster "),
        Resource::TransactionalId(id) => format!("grant {operation} on the transactional id {id}"),
    }
}

async fn check_member(cluster: &SecureCluster) {
    let (name, dead) = ("least", "least-dead");
    let file = set_up(cluster, name)
        + "offsets.storage=kafka\ndual.commit.enabled=false\nauto.commit.interval.ms=200\n";
    cluster.create_topic(dead, 1, 1).unwrap();
    cluster.client().commit_offset(name, name, 0, END - 3).unwrap();
    let policy = FailurePolicy::retry(0).then(Then::DeadLetter(dead.into()));
    let handler = async |_: Record| Err(anyhow::anyhow!("on purpose"));
    let subscription = Subscription::topic(name).on_failure(policy).handle_async(handler);
    let member = ConsumerSystem::builder(config(cluster, name, &file))
        .subscription(subscription)
        .start()
        .await
        .unwrap();
    for (operation, resource) in [("Describe", Topic(name)), ("Describe", Group(name))] {
        fails_with(&member, &advice(operation, resource)).await;
        cluster.grant("bob", operation, resource);
    }
    for (operation, resource) in [("Read", Group(name)), ("Read", Topic(name))] {
        let advice = advice(operation, resource);
        until_async(&advice, async || format!("{:?}", member.status().await).contains(&advice)).await;
        cluster.grant("bob", operation, resource);
        // Read implies Describe
        cluster.revoke("bob", "Describe", resource);
    }
    fails_with(&member, &format!("grant Write (and Describe) on topic {dead}")).await;
    cluster.grant("bob", "Write", Topic(dead));
    until_async("the commit", async || cluster.client().committed_offsets(name, name).unwrap()[&0] == END)
        .await;
    assert_eq!(
        cluster.client().log_end_offsets(dead).unwrap(),
        [3],
        "the member resumed at the stored offset"
    );
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
    member.shutdown().await;
}

#[actix::test]
async fn a_member_names_each_missing_acl_and_continues_when_it_is_granted() {
    check_member(SecureCluster::shared()).await;
}

/// Write on the target is enough. On [`Listener::Reauth`], the output also outlasts a SASL session without a failure.
async fn check_output(cluster: &SecureCluster, listener: Listener) {
    let (name, target) = (topic(cluster, "emitting"), "emitting-copy");
    cluster.create_topic(target, 1, 1).unwrap();
    // not bob: Write on the topic of another test would grant a producer id
    cluster.add_scram_user(name, PASSWORD);
    cluster.grant(name, "Read", Topic(name));
    cluster.grant(name, "Read", Group(name));
    let file = cluster.client_file(listener)
        + &login("SCRAM-SHA-512", name, PASSWORD)
        + "offsets.storage=kafka\nauto.commit.interval.ms=100\n";
    let builder = ConsumerSystem::builder(config(cluster, name, &file));
    let (output, sender) = (builder.output(), builder.output());
    let handler = async move |it: Record| output.emit(&it, Outgoing::to(target).value(it.value()));
    let member = builder.subscription(Subscription::topic(name).handle_async(handler)).start().await.unwrap();
    for part in [target, "grant Write (and Describe)"] {
        fails_with(&member, part).await;
    }
    let committed = || cluster.client().committed_offsets(name, name).unwrap().values().sum::<i64>();
    assert_eq!(committed(), 0);
    cluster.grant(name, "Write", Topic(target));
    until_async("the commit", async || committed() == END).await;
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;

    let status = async || member.status().await.unwrap().output.unwrap();
    let before = status().await;
    let sends = (0..500).map(async |number| {
        tokio::time::sleep(Duration::from_millis(5 * number)).await;
        sender.send(Outgoing::to(target).value("later")).await.unwrap().offset.unwrap()
    });
    assert_eq!(BTreeSet::from_iter(join_all(sends).await), (END..END + 500).collect());
    let after = status().await;
    // before Kafka 2.8, a producer id needs IdempotentWrite on the cluster
    let is_idempotent = cluster.oldest() >= Some(KafkaVersion::V2_8_2);
    assert_eq!((after.failures, after.is_idempotent), (before.failures, Some(is_idempotent)));
    member.shutdown().await;
}

#[actix::test]
async fn output_waits_for_its_acl_and_continues_through_reauthentication() {
    check_output(SecureCluster::shared(), Listener::Reauth).await;
}

#[actix::test]
async fn transactions_need_write_on_their_id_and_on_the_target() {
    let cluster = SecureCluster::shared();
    let (name, target) = (topic(cluster, "transacting"), "transacting-copy");
    cluster.create_topic(target, 1, 1).unwrap();
    cluster.add_scram_user(name, PASSWORD);
    for (operation, resource) in [("Read", Topic(name)), ("Read", Group(name)), ("Describe", Topic(target))] {
        cluster.grant(name, operation, resource);
    }
    let file = cluster.client_file(Listener::SaslSsl)
        + &login("SCRAM-SHA-512", name, PASSWORD)
        + "troupe.coordination=kafka\ntroupe.exactly.once=true\ngroup.instance.id=0\n";
    let start = async || {
        let builder = ConsumerSystem::builder(config(cluster, name, &file));
        let output = builder.output();
        let handler = async move |it: Record| output.emit(&it, Outgoing::to(target).value(it.value()));
        builder.subscription(Subscription::topic(name).handle_async(handler)).start().await
    };
    let error = start().await.unwrap_err().to_string();
    let id = Resource::TransactionalId("transacting-0");
    assert!(error.contains(&advice("Write", id)), "{error}");
    cluster.grant(name, "Write", id);
    let member = start().await.unwrap();
    fails_with(&member, "grant Write (and Describe)").await;
    cluster.grant(name, "Write", Topic(target));
    let committed = || cluster.client().committed_offsets(name, name).unwrap().values().sum::<i64>();
    until_async("the commit", async || committed() == END).await;
    member.shutdown().await;
}

/// Offsets are stored in ZooKeeper, so the member needs no ACL on the group.
async fn check_revocation(cluster: &SecureCluster, name: &str, has_bootstrap_servers: bool) {
    let file = set_up(cluster, name) + "auto.commit.interval.ms=3600000\n";
    let file = if has_bootstrap_servers { file } else { file.replace("bootstrap.servers", "#") };
    cluster.grant("bob", "Read", Topic(name));
    let member = start(cluster, name, &file).await.unwrap();
    let mut stream = member.streams(name).remove(0);
    offsets(&mut stream, RECORDS).await;
    let (next, ()) = tokio::join!(offsets(&mut stream, 1), async {
        cluster.revoke("bob", "Read", Topic(name));
        fails_with(&member, &advice("Describe", Topic(name))).await;
        if has_bootstrap_servers {
            final_commit(cluster, name).await;
        }
        cluster.produce(name, [ProduceRecord::value("later")]).unwrap();
        cluster.grant("bob", "Read", Topic(name));
    });
    assert_eq!(next, [END]);
    until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
    member.shutdown().await;
}

#[actix::test]
async fn a_topic_that_an_acl_hides_does_not_count_as_deleted() {
    check_revocation(SecureCluster::shared(), "revoked", true).await;
}

#[actix::test]
async fn a_member_without_bootstrap_servers_resumes_after_a_denial() {
    check_revocation(SecureCluster::shared(), "revoked-zookeeper", false).await;
}

#[actix::test]
async fn a_filter_commits_and_skips_a_hidden_topic_without_failing() {
    let (cluster, name) = (SecureCluster::shared(), "filtered");
    let config = config(cluster, name, &(set_up(cluster, name) + "auto.commit.interval.ms=3600000\n"));
    cluster.grant("bob", "Read", Topic(name));
    let member = ConsumerSystem::builder(config)
        .subscription(Subscription::matching(TopicFilter::white_list(name).unwrap()).pull())
        .start()
        .await
        .unwrap();
    let mut stream = member.matching_streams().remove(0);
    offsets(&mut stream, RECORDS).await;
    let (next, ()) = tokio::join!(offsets(&mut stream, 1), async {
        cluster.revoke("bob", "Read", Topic(name));
        final_commit(cluster, name).await;
        until_async("the member is healthy", async || member.health().await == Health::Healthy).await;
        cluster.produce(name, [ProduceRecord::value("later")]).unwrap();
        cluster.grant("bob", "Read", Topic(name));
    });
    assert_eq!(next, [END]);
    member.shutdown().await;
}

/// Waits for the commit of a revoked partition, which a deleted topic does not get.
async fn final_commit(cluster: &SecureCluster, name: &str) {
    let zookeeper = Running::at(&cluster.zookeeper_connect()).unwrap();
    until_async("the final commit", async || zookeeper.zookeeper_offsets(name, name).unwrap()[&0] == END)
        .await;
}

/// Each command must name the listed ACLs one after another, and then succeed with only those.
fn check_tools(cluster: &SecureCluster) {
    let name = "tools-acl";
    let file = set_up(cluster, name).replace("group.id", "#");
    cluster.client().commit_offset(name, name, 0, 7).unwrap();
    // tools wait for a while if they see no topic at all
    cluster.grant("bob", "Describe", Topic(topic(cluster, "tools-visible")));
    let (topic, group, log) = (Topic(name), Group(name), Topic("__consumer_offsets"));
    let copy =
        format!("offsets copy --zookeeper {} --group {name} --topic {name}", cluster.zookeeper_connect());
    let reset = format!("groups reset --group {name} --topic {name} --to-offset 3 --execute");
    let commit = [("Describe", group), ("Describe", topic), ("Read", group), ("Read", topic)];
    for (command, acls) in [
        (format!("offsets get --topic {name}"), &[("Describe", topic)][..]),
        (format!("groups describe --group {name}"), &commit[..1]),
        (format!("{copy} --from kafka --to zookeeper"), &commit[..2]),
        (reset, &commit),
        (format!("{copy} --from zookeeper --to kafka"), &commit),
        (format!("offsets partition --group {name}"), &[("Describe", log)]),
        (format!("groups delete --group {name}"), &[("Describe", group), ("Delete", group)]),
    ] {
        for &(operation, resource) in acls {
            let error = tool(&file, &command).expect_err(&command);
            assert!(error.contains(&advice(operation, resource)), "{command}: {error}");
            cluster.grant("bob", operation, resource);
        }
        tool(&file, &command).expect(&command);
        acls.iter().for_each(|&(operation, resource)| cluster.revoke("bob", operation, resource));
    }
    // tools that read records report a denied fetch, and keep retrying
    for (command, resource) in [
        ("consume --topic tools-acl --from-beginning --max-messages 1", topic),
        ("offsets dump --group tools-acl", log),
    ] {
        let error = tool(&file, command).expect_err(command);
        assert!(error.contains(&advice("Describe", resource)), "{command}: {error}");
        cluster.grant("bob", "Describe", resource);
        let errors = tempfile::NamedTempFile::new().unwrap();
        let mut reader = tool_command(&file, command)
            .stdout(Stdio::null())
            .stderr(errors.reopen().unwrap())
            .spawn()
            .unwrap();
        until(command, || std::fs::read_to_string(&errors).unwrap().contains(&advice("Read", resource)));
        cluster.grant("bob", "Read", resource);
        assert!(reader.wait().unwrap().success(), "{command}");
    }
}

#[test]
fn tools_name_each_missing_acl() {
    check_tools(SecureCluster::shared());
}

#[actix::test]
#[ignore = "long run: more versions"]
async fn other_kafka_versions_need_the_same_acls() {
    for version in [KafkaVersion::V1_1_1, KafkaVersion::V4_1_1] {
        let cluster = SecureCluster::start(version, |builder| builder).unwrap();
        check_member(&cluster).await;
        check_tools(&cluster);
        check_output(&cluster, if version.is_kraft() { Listener::Reauth } else { Listener::SaslSsl }).await;
    }
}
