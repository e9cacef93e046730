//! A supervised actor on the page, while it is busy and while it cannot start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::TestCluster;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{HandlerResult, Record, SharedActor, Subscription, TopicPartition};
use serde_json::json;
use tokio::task::JoinHandle;
use troupe_cluster::until_async;

use crate::dashboard::bottlenecks::{SCREENS, assert_fits};
use crate::dashboard::browser::Browser;
use crate::dashboard::diagram::until_marked;
use crate::dashboard::server::Server;

const OWN_ARROW: &str = ".diagram .arrow[data-name=application]";
const CALL: Duration = Duration::from_millis(20);

struct Ledger;

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Record> for Ledger {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        std::thread::sleep(CALL);
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "()")]
enum Request {
    Slow,
    Quick,
    Fatal,
}

impl Handler<Request> for Ledger {
    type Result = ();

    fn handle(&mut self, request: Request, _: &mut Context<Self>) {
        match request {
            Request::Slow => std::thread::sleep(CALL),
            Request::Quick => {}
            Request::Fatal => panic!("card 4111 is unknown"),
        }
    }
}

/// Checks on each screen that the arrows of the records and of the messages both end at the actor's box.
async fn assert_both_arrows_reach_the_actor(browser: &Browser) {
    let script = "const place = selector => document.querySelector(`.diagram ${selector}`).getBoundingClientRect();
                  const box = place('.actor[data-name=\"actor/orders\"]');
                  const [records, own] = ['actor/orders', 'application'].map(name => place(`.arrow[data-name=\"${name}\"]`));
                  const reaches = arrow => Math.abs(arrow.right - box.left) < 1 && arrow.top > box.top - 1 && arrow.bottom < box.bottom + 1;
                  return [reaches(records), reaches(own), records.bottom <= own.top]";

    for screen in SCREENS {
        browser.screen(screen.width, screen.height, screen.width < 500).await;
        assert_eq!(browser.eval(script).await, json!([true, true, true]), "{}", screen.name);
    }
}

#[actix::test]
async fn own_messages_have_their_arrow_and_no_advice_asks_for_a_replacement() {
    let browser = Browser::start().await;
    let cluster = TestCluster::without_zookeeper(1).topic("orders", 4);
    for partition in 0..4 {
        cluster.brokers().append(&TopicPartition::new("orders", partition), &["order"; 3_000]);
    }

    let is_down = Arc::new(AtomicBool::new(false));
    let is_database_down = Arc::clone(&is_down);
    let ledger = SharedActor::start(async move |_| {
        anyhow::ensure!(!is_database_down.load(SeqCst), "the database is down");
        Ok(Ledger)
    });
    let orders = Subscription::topic("orders").streams(4).handle_shared(&ledger);
    let config = cluster.config("billing").consumer_id("one").build().unwrap();
    let member = cluster.builder(config).subscription(orders).start().await.unwrap();

    let clients = [(); 12].map(|()| {
        let address = ledger.address();
        actix::spawn(async move { while address.send(Request::Slow).await.is_ok() {} })
    });

    let server = Server::start(Dashboard::new([member.clone()]), None);
    browser.open(&server.page()).await;
    until_marked(&browser, &["actor/orders saturated"]).await;
    until_async("the messages take about half of the actor's time", async || {
        let arrow = browser.text(OWN_ARROW).await;
        let is_shown = |percent| arrow.contains(&format!("{percent}% of its time"));
        if arrow.contains("own messages/s") && (25..75).any(is_shown) { Ok(()) } else { Err(arrow) }
    })
    .await;
    browser.until_text("#attention", &["actor/orders of billing_one is saturated", "own messages"]).await;
    assert_fits(&browser, "supervised").await;
    assert_both_arrows_reach_the_actor(&browser).await;
    browser.screen(1280, 800, false).await;

    clients.iter().for_each(JoinHandle::abort);
    is_down.store(true, SeqCst);
    ledger.address().send(Request::Fatal).await.unwrap_err();
    until_marked(&browser, &["actor/orders restarting"]).await;
    for _ in 0..10_005 {
        ledger.address().do_send(Request::Quick);
    }

    let lines = ["the database is down", "Troupe starts it again", "dropping the application's messages"];
    browser.until_text("#attention", &lines).await;
    browser.until_text("#actor-tables", &["5 messages dropped", "card 4111 is unknown"]).await;
    browser.until_text("#error-list", &["card 4111 is unknown", "actor/orders"]).await;
    let page = browser.text("body").await;
    assert!(!page.to_lowercase().contains("replace"), "{page}");
    browser.shoot("supervised-down").await;
    browser.check_requests().await;

    let open = Server::without_login(Dashboard::new([member.clone()]));
    browser.open(&open.page()).await;
    browser.until_text("#actor-tables", &["the text is hidden"]).await;
    let page = browser.text("body").await;
    assert!(!page.contains("card 4111"), "{page}");

    is_down.store(false, SeqCst);
    browser.end(open).await;
    server.stop().await;
    ledger.stop().await;
}
