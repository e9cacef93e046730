//! An operator's way from a stopped partition to a drained lag, on a real broker and in both web servers.

use std::io::Write;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use fantoccini::Locator;
use kafka_troupe::web::{Dashboard, router};
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, Record, Subscription, Then,
};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, debian_program, until_async};

use crate::dashboard::browser::Browser;
use crate::dashboard::server::Server;

const TOKEN: &str = "s3cret";
/// The offsets of the records that fail, in a partition of 2,000.
const BAD: [i64; 4] = [100, 200, 300, 400];
const MARKUP: &str = r#"{"customer":"<img src=x onerror=alert(1)>","total":-1}"#;

/// A member whose handler rejects the bad records.
struct Service {
    /// The name of the topic and of the group.
    name: &'static str,
    cluster: &'static Cluster,
    member: ConsumerHandle,
    /// The first bad record succeeds from now on.
    is_repaired: Arc<AtomicBool>,
    log: Log,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Service {
    async fn start(name: &'static str) -> Self {
        let cluster = Cluster::shared(KafkaVersion::V4_1_1);
        let letters = format!("{name}.dead");
        for topic in [name, &letters] {
            cluster.create_topic(topic, 1, 1).unwrap();
        }
        let record = |offset| ProduceRecord {
            key: Some(format!("order-{offset}").into()),
            ..ProduceRecord::value(if BAD.contains(&offset) { MARKUP } else { "{}" })
        };
        cluster.produce(name, (0..2_000).map(record)).unwrap();
        let config = ConsumerConfig::builder()
            .bootstrap_servers(cluster.bootstrap().as_str())
            .group_id(name)
            .property("troupe.actions.dead.letter.topic", &letters);
        let (is_repaired, log) = (Arc::<AtomicBool>::default(), Log::default());
        let (repaired, sink) = (Arc::clone(&is_repaired), log.clone());
        let bill = async move |record: Record| {
            if record.offset() == 0 {
                // a stream logs on its handler's thread, which ends with the member
                let sink = sink.clone();
                let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || sink.clone());
                std::mem::forget(tracing::subscriber::set_default(subscriber.finish()));
                tracing::callsite::rebuild_interest_cache();
            }
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            let is_bad = record.text() == MARKUP && !(record.offset() == BAD[0] && repaired.load(SeqCst));
            if is_bad { Err("the total of <b>this order</b> is negative") } else { Ok(()) }
        };
        let orders = Subscription::topic(name)
            .on_failure(FailurePolicy::retry(2).then(Then::StopPartition))
            .handle_async(bill);
        let member =
            ConsumerSystem::builder(config.build().unwrap()).subscription(orders).start().await.unwrap();
        Self { name, cluster, member, is_repaired, log }
    }

    fn dashboard(&self) -> Dashboard {
        Dashboard::new([self.member.clone()]).with_token("reader").unwrap().with_actions(TOKEN).unwrap()
    }

    /// The command in the log line of the stop at `offset`.
    fn advised_command(&self, offset: i64) -> Option<String> {
        let log = String::from_utf8_lossy(&self.log.0.lock().unwrap()).into_owned();
        let line = log
            .lines()
            .find(|it| it.contains("the partition is stopped") && it.contains(&format!("@{offset},")))?;
        Some(line[line.find("curl ")?..].to_owned())
    }
}

/// Waits for an element, and clicks it. A button has its `data-action` only while it is offered.
pub async fn click(browser: &Browser, selector: &str) {
    let find = async || browser.client.find(Locator::Css(selector)).await.map_err(|error| error.to_string());
    until_async(selector, find).await.click().await.unwrap();
}

pub async fn unlock(browser: &Browser, token: &str) {
    browser
        .eval("const input = document.querySelector('#action-token'); input.value = ''; input.focus()")
        .await;
    browser.type_keys(&format!("{token}\u{e007}")).await;
}

/// `base` is the dashboard's path on the server, and `page` the path below it that a browser ends at.
async fn clear_the_records(service: &Service, browser: &Browser, base: &str, page: &str) {
    let Service { name, cluster, member, .. } = service;
    let card = async |offset: i64| {
        let parts = [
            &format!("{name} 0 at offset {offset} failed"),
            &format!("order-{offset}"),
            MARKUP,
            "Dead-letter to",
        ];
        browser.until_text("#held > li:not(.finished)", &parts).await;
    };
    // credentials in the URL answer the login dialog
    browser.open(&format!("{}{page}", base.replace("//", "//any:reader@"))).await;
    browser.until_text("#tiles", &["failing", "1 down"]).await;
    let locked = browser.until_text("#held", &["at offset 100", "Enter the action token"]).await;
    assert!(!locked.contains("order-100"), "{locked}");
    unlock(browser, "reader").await;
    browser.until_text("#unlock-outcome", &["was not accepted"]).await;
    browser.forget_log().await;
    unlock(browser, TOKEN).await;
    card(BAD[0]).await;
    browser.until_text("#held", &["the total of <b>this order</b> is negative"]).await;
    assert_eq!(browser.eval("return document.querySelectorAll('#held img, #held b').length").await, 0);
    browser.shoot(&format!("{name}-stopped")).await;

    browser.until_text("nav", &["Actions"]).await;
    browser.until_once("the total of <b>this order</b> is negative").await;

    service.is_repaired.store(true, SeqCst);
    click(browser, "[data-action=retry]").await;
    card(BAD[1]).await;
    click(browser, "[data-action=skip]").await;
    browser.client.dismiss_alert().await.unwrap();
    assert_eq!(member.status().await.unwrap().streams[0].skipped, 0, "the operator has not confirmed");
    click(browser, "[data-action=skip]").await;
    browser.client.accept_alert().await.unwrap();
    card(BAD[2]).await;
    click(browser, "[data-action=dead-letter]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#held", &["at offset 300 is dead-lettered"]).await;
    card(BAD[3]).await;

    click(browser, ".cell").await;
    click(browser, "[data-action=pause]").await;
    browser.until_text("#detail", &["Resume"]).await;
    let command =
        until_async("the log line", async || service.advised_command(BAD[3]).ok_or("no such line")).await;
    for answer in [r#"{"done":"skip"}"#, "does not hold up the partition"] {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &command])
            .env("DASHBOARD", base)
            .env("ACTION_TOKEN", TOKEN)
            .env("no_proxy", "127.0.0.1");
        let output = tokio::task::spawn_blocking(move || shell.output()).await.unwrap().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(answer), "{command}: {output:?}");
    }
    browser.until_text("#attention", &["is paused at offset 401"]).await;
    browser.screen(390, 800, true).await;
    browser.shoot(&format!("{name}-paused-phone")).await;
    browser.screen(1280, 900, false).await;
    click(browser, "[data-action=resume]").await;
    browser.until_text("#tiles", &["healthy", "0 here"]).await;
    browser.until_text("#laggards", &["No partition is behind"]).await;
    let cause = "The last cause: the total of <b>this order</b> is negative";
    browser.until_text("#attention", &["were dead-lettered in the last minute", "were skipped", cause]).await;
    browser.until_text("#error-list", &["dead-lettered records", "skipped records"]).await;
    for plot in ["calls", "errors", "letters"] {
        let label =
            browser.eval(&format!("return document.querySelector('#plot-{plot} svg').ariaLabel")).await;
        assert!(
            label.as_str().is_some_and(|it| it.contains("at most") && !it.contains("at most 0. ")),
            "{label}"
        );
    }
    browser.shoot(&format!("{name}-drained")).await;
    browser.check_requests().await;

    let stream = member.status().await.unwrap().snapshot.streams.remove(0);
    assert!(member.shutdown().await.is_complete());
    assert_eq!((stream.skipped, stream.dead_letters), (2, 1));
    assert_eq!(cluster.log_end_offsets(&format!("{name}.dead")).unwrap(), [1]);
    assert_eq!(cluster.client().committed_offsets(name, name).unwrap()[&0], 2_000);
}

async fn browser() -> Browser {
    debian_program("curl", "curl").unwrap();
    let browser = Browser::start().await;
    browser.screen(1280, 900, false).await;
    browser
}

#[actix::test]
async fn an_operator_clears_bad_records_in_actix_web() {
    let (browser, service) = (browser().await, Service::start("actions-actix").await);
    let server = Server::without_login(service.dashboard());
    Box::pin(clear_the_records(&service, &browser, &server.url("/ops/troupe"), "/")).await;
    browser.end(server).await;
}

/// Under `nest`, the page is `index.html`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_clears_bad_records_in_axum() {
    let (browser, service) = (browser().await, Service::start("actions-axum").await);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}/troupe", listener.local_addr().unwrap());
    let app = axum::Router::new().nest("/troupe", router("", &service.dashboard()));
    let server = tokio::spawn(axum::serve(listener, app).into_future());
    Box::pin(clear_the_records(&service, &browser, &base, "/index.html")).await;
    server.abort();
    browser.close().await;
}
