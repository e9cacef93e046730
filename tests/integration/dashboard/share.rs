//! The page of a share group on a real broker.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, Record, Subscription, Then,
};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

use crate::dashboard::actions::{click, unlock};
use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

/// The name of the topic and of the group.
const NAME: &str = "page-jobs";
static IS_REPAIRED: AtomicBool = AtomicBool::new(false);

async fn member(cluster: &Cluster) -> ConsumerHandle {
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap().as_str()).group_id(NAME);
    let config = config.property("troupe.coordination", "share").build().unwrap();
    let jobs = Subscription::topic(NAME)
        .on_failure(FailurePolicy::retry(0).then(Then::StopPartition))
        .handle_async(async |job: Record| match &*job.text() {
            "good" => Ok(()),
            "repairable" if IS_REPAIRED.load(SeqCst) => Ok(()),
            _ => Err("the job is invalid"),
        });
    ConsumerSystem::builder(config).subscription(jobs).start().await.unwrap()
}

#[actix::test]
async fn an_operator_sees_the_locks_of_a_share_group_and_clears_its_stopped_records() {
    let cluster = Cluster::shared(KafkaVersion::V4_4_0);
    let produce =
        |values: &[&str]| cluster.produce(NAME, values.iter().copied().map(ProduceRecord::value)).unwrap();
    cluster.create_topic(NAME, 1, 1).unwrap();
    cluster.set_group_config(NAME, &[("share.auto.offset.reset", "earliest")]).unwrap();
    // both members read the partition, and an action must reach the one that holds the record
    let members = [member(cluster).await, member(cluster).await];
    produce(&["good", "good", "repairable"]);
    let server = Server::start(Dashboard::new(members.clone()).with_actions("s3cret").unwrap(), None);
    let browser = Browser::visit(&server).await;
    unlock(&browser, "s3cret").await;
    browser.until_text("#held", &["at offset 2 failed", "repairable", "the job is invalid"]).await;

    let other = member(cluster).await;
    // members, lag, locked, accepted, rejected, released, redelivered, lost, last deliveries and returned
    browser.until_text("#laggards", &["3\t1\t1\t2\t0\t0\t0\t0\t0\t0"]).await;
    browser.until_text("#tiles", &["failing", "1 down", "1 of 1 assigned", "2 in this process"]).await;
    browser.until_text("#share-settings", &["Lock duration: 30 s", "Delivery limit: 5"]).await;
    browser.until_text("#attention", &["is stopped at offset 2", "no dead-letter topic"]).await;
    browser.until_text("#member-table", &["connected", "in another process"]).await;
    click(&browser, ".cell").await;
    browser.until_text("#detail", &["A, B, C", "Start offset"]).await;
    browser.shoot("share-stopped").await;
    let page = browser.text("body").await.to_lowercase();
    for word in ["owner", "owned", "commit", " lease", "rebalanc", "no response", "undefined"] {
        assert!(!page.contains(word), "{word}: {page}");
    }
    assert!(other.shutdown().await.is_complete());

    click(&browser, "[data-action=retry]").await;
    browser.until_text("#held", &["at offset 2 was retried, and has failed again"]).await;

    IS_REPAIRED.store(true, SeqCst);
    click(&browser, "[data-action=retry]").await;
    browser.until_text("#held", &["at offset 2 no longer holds up"]).await;
    produce(&["hopeless"]);
    browser.until_text("#held", &["at offset 3 failed", "hopeless"]).await;
    click(&browser, "[data-action=skip]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#laggards", &["2\t0\t0\t3\t1\t0"]).await;
    browser.until_text("#tiles", &["healthy"]).await;

    click(&browser, "[data-action=pause]").await;
    browser.until_text("#detail", &["paused", "Resume"]).await;
    browser.screen(390, 800, true).await;
    browser.shoot("share-paused-phone").await;
    browser.check_requests().await;
    browser.end(server).await;
    for member in members {
        assert!(member.shutdown().await.is_complete());
    }
}
