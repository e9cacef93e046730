//! The dashboard of a service whose replicas share one address.

mod service;

use std::collections::BTreeSet;

use serde_json::Value;
use troupe_cluster::{until, until_async};

use crate::dashboard::actions::{click, unlock};
use crate::dashboard::browser::Browser;
use service::{ACTION_TOKEN, PARTITIONS, Service, request};

/// A value with markup, and with a character that reverses the text after it.
const HOSTILE: &str = "bad <b>\u{202e}order</b>";
const HOSTILE_ERROR: &str = r"no customer in bad <b>\u{202e}order</b>";

async fn browser() -> Browser {
    let browser = Browser::start().await;
    browser.screen(1280, 900, false).await;
    browser
}

/// Loads the page 20 times, and returns the rows of the members that have served it.
async fn load_20_times(service: &Service, browser: &Browser, offset: i64) -> BTreeSet<String> {
    let stop = format!("{} 0 has failed and is stopped at offset {offset}", service.name);
    let mut servers = BTreeSet::new();
    let mut owners = BTreeSet::new();

    for load in 0..20 {
        // a constant number of requests for each load could lead round robin to one replica
        if load % 2 == 1 {
            request(&service.front, "GET livez", "");
        }

        browser.open(&service.page()).await;
        browser.until_text("#attention", &[&stop, HOSTILE_ERROR, "use Retry in the dashboard"]).await;
        browser.until_text("#tiles", &["failing", "1 down"]).await;

        let server = "return [...document.querySelectorAll('#member-table tbody tr')]
            .find(row => row.innerText.includes('this process')).dataset.key";
        servers.insert(browser.eval(server).await.to_string());
        owners.insert(browser.eval("return document.querySelector('.cell').ariaLabel").await.to_string());
    }

    assert_eq!(owners.len(), 1, "every page gives the owner the same letter and name: {owners:?}");
    servers
}

/// Previews a record and carries out each action through the dashboard at `address`, as a script would.
async fn act_through(service: &Service, address: &str) {
    let send = |method: &str, action: &str, offset: i64| {
        let line = format!("{method} actions/{action}?topic={}&partition=0&offset={offset}", service.name);
        request(address, &line, ACTION_TOKEN)
    };
    let act = |action: &str, offset: i64| {
        let (status, body) = send("POST", action, offset);
        assert_eq!((status, &body["done"]), (200, &action.into()), "{address}: {body}");
    };
    let held = |offset: i64, field: &str| -> Value {
        until("the record holds up its partition", || {
            let (_, body) = send("GET", "record", offset);
            if body[field] == true { Ok(body) } else { Err(body.to_string()) }
        })
    };

    for action in ["retry", "skip", "dead-letter"] {
        let value = format!("bad {action} {address} {}", service.replicas.len());
        let offset = service.produce(0, &value).await;
        assert_eq!(held(offset, "stopped")["value"]["text"], value);

        if action == "retry" {
            service.repair(&value);
        }
        act(action, offset);
    }

    let offset = service.produce(0, "total").await;
    held(offset, "total");
    act("discard-output", offset);

    act("pause", 0);
    act("resume", 0);
    until_committed(service, offset + 1);
}

fn until_committed(service: &Service, offset: i64) {
    let committed = || service.cluster.client().committed_offsets(service.name, service.name).unwrap();
    until("the commit", || committed().get(&0) == Some(&offset));
}

/// Uses each button of the page behind nginx. Partition 0 is stopped at the hostile record.
async fn click_through(service: &Service, browser: &Browser, hostile: i64) {
    let card = async |offset: i64, button: &str| {
        browser.until_text("#held > li:not(.finished)", &[&format!("at offset {offset} "), button]).await;
    };

    unlock(browser, ACTION_TOKEN).await;
    browser.until_text("#held", &[HOSTILE_ERROR, "trace-id: 7f3a", "Retry"]).await;
    assert_eq!(browser.eval("return document.querySelectorAll('#held b, #attention b').length").await, 0);
    browser.shoot(&format!("replicas-{}", service.replicas.len())).await;

    click(browser, "[data-action=retry]").await;
    browser.until_text("#held", &["was retried, and has failed again"]).await;
    card(hostile, "Skip").await;
    click(browser, "[data-action=skip]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#held", &["is skipped"]).await;

    let offset = service.produce(0, "bad for now").await;
    card(offset, "Dead-letter").await;
    click(browser, "[data-action=dead-letter]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#held", &["is dead-lettered"]).await;

    let offset = service.produce(0, "total").await;
    card(offset, "Discard output").await;
    click(browser, "[data-action=discard-output]").await;
    browser.client.accept_alert().await.unwrap();
    browser.until_text("#held", &["is discarded"]).await;

    click(browser, ".cell").await;
    click(browser, "[data-action=pause]").await;
    browser.until_text("#detail", &["paused", "Resume"]).await;
    click(browser, "[data-action=resume]").await;
    browser.until_text("#detail", &["active", "Pause"]).await;
    until_committed(service, offset + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long run: rare set-up"]
async fn every_replica_shows_the_stopped_record_and_carries_out_each_action_also_with_one_killed() {
    let browser = browser().await;
    let mut service = Service::start("replicas", true).await;

    let hostile = service.produce(0, HOSTILE).await;
    assert!(load_20_times(&service, &browser, hostile).await.len() > 1);
    browser.until_text("#tiles", &["1 in this process", "2 on peers"]).await;
    browser.until_once(HOSTILE_ERROR).await;
    browser
        .eval("document.querySelectorAll('#actor-tables details').forEach(member => { member.open = true; })")
        .await;
    until_async("the actors of all members", async || {
        browser
            .eval("return document.querySelectorAll('.diagram [data-name=consumer-system].actor').length")
            .await
            == 3
    })
    .await;

    Box::pin(click_through(&service, &browser, hostile)).await;
    // from now on, the page may ask for a record that a script has just cleared, which the console reports
    browser.check_requests().await;
    for replica in &service.replicas {
        act_through(&service, &replica.address).await;
    }

    // a replica dies that does not own the stopped partition
    let hostile = service.produce(0, HOSTILE).await;
    let killed = (service.owner_of(0) + 1) % 3;
    service.kill(killed);

    assert_eq!(load_20_times(&service, &browser, hostile).await.len(), 2);
    browser.until_text("#attention", &["The peer at 127.0.0.", "is unknown"]).await;
    Box::pin(click_through(&service, &browser, hostile)).await;
    for replica in &service.replicas {
        act_through(&service, &replica.address).await;
    }

    service.until_settled();
    assert_eq!(service.cluster.log_end_offsets("replicas.dead").unwrap(), [2 + 3 + 2]);
    browser.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long run: rare set-up"]
async fn without_peers_the_page_flags_the_stopped_partition_of_another_member_and_names_its_owner() {
    let browser = browser().await;
    let service = Service::start("strangers", false).await;
    let owner = service.owner_of(0);

    // the page is opened at a replica that does not own the partition
    let other = &service.replicas[(owner + 1) % 3].address;
    browser.open(&format!("http://any:reader@{other}/troupe/")).await;
    browser
        .until_text(
            "#attention",
            &["No fault in this process", "2 other members and of 4 partitions is unknown"],
        )
        .await;
    browser.until_text("#tiles", &["Health of this process", "4 unknown"]).await;
    browser.shoot("strangers-calm").await;

    // the page learns how often the owner commits
    for _ in 0..16 {
        for partition in 0..PARTITIONS {
            service.produce(partition, "good").await;
        }
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }

    let offset = service.produce(0, "bad").await;
    let flag = format!("strangers 0 stands still at offset {offset}");
    let attention =
        browser.until_text("#attention", &[&flag, "check its owner", &format!("billing-{owner}")]).await;
    assert_eq!(attention.matches("stands still").count(), 1, "{attention}");
    browser.shoot("strangers-standstill").await;

    let letters = "return ['#member-table', '#actor-tables'].map(id => document.querySelector(`${id} .chip`).title + document.querySelector(`${id} .chip`).innerText)";
    let letters = browser.eval(letters).await;
    assert_eq!(letters[0], letters[1], "both sections begin with this process's member");

    let page = browser.text("body").await;
    assert!(!page.contains("No problems") && !page.contains("all active"), "{page}");
    browser.close().await;
}
