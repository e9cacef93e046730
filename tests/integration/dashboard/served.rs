//! Path prefixes, proxies, and servers and systems that stop.

use std::sync::atomic::Ordering::SeqCst;

use crate::dashboard::browser::Browser;
use crate::dashboard::fixture::Fixture;
use crate::dashboard::server::{STRIPPED, Server, serve};
use kafka_troupe::web::Dashboard;

const MEMBERS: [&str; 2] = ["billing_a", "billing_b"];

fn fixture() -> Fixture {
    Fixture::new("billing", &[("orders", 8)], &MEMBERS).rebalanced(60, &["started"])
}

#[actix::test]
async fn it_works_under_a_prefix_and_behind_a_proxy_that_strips_one() {
    let server = serve([fixture()]);
    let browser = Browser::start().await;
    for path in [
        "/ops/troupe/",
        "/ops/troupe",
        &format!("{STRIPPED}/ops/troupe"),
        &format!("{STRIPPED}/ops/troupe/#partition=orders%2F7"),
    ] {
        browser.open(&server.url(path)).await;
        browser.until_text("#link", &["live"]).await;
        browser.until_text("#map", &["orders"]).await;
        let at = browser.client.current_url().await.unwrap();
        let page = path.split('#').next().unwrap().trim_end_matches('/');
        assert_eq!(at.path(), format!("{page}/"));
        for link in ["status", "group", "metrics", "healthz", "history"] {
            let status = browser.eval(&format!("return fetch('{link}').then(answer => answer.status)")).await;
            assert_eq!(status, 200, "{link} from {path}");
        }
        if path.contains('#') {
            browser.until_text("#detail", &["orders 7", "billing_b"]).await;
        }
    }
    browser.shoot("behind-a-proxy").await;
    browser.check_requests().await;
    browser.end(server).await;
}

#[actix::test]
async fn a_page_says_when_its_server_is_away_and_goes_on_when_it_is_back() {
    let server = serve([fixture()]);
    let port = server.port;
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["8 of 8"]).await;
    server.stop().await;
    browser.until_text("#link", &["reconnecting"]).await;
    browser.until_text("#banner", &["connection to the server was lost", "reconnecting"]).await;
    browser.until_text("#map", &["orders"]).await;
    browser.shoot("disconnected").await;
    let server = Server::start(Dashboard::new([fixture().source()]), Some(port));
    browser.until_text("#link", &["live"]).await;
    assert_eq!(browser.eval("return document.querySelector('#banner').hidden").await, true);
    browser.end(server).await;
}

#[actix::test]
async fn when_the_systems_have_shut_down_the_page_says_so_and_shows_how_they_stood() {
    let systems = fixture();
    let server = serve([systems.clone()]);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["8 of 8"]).await;
    systems.has_ended.store(true, SeqCst);
    browser.until_text("#link", &["ended"]).await;
    browser.until_text("#banner", &["have shut down at"]).await;
    browser.until_text("#map", &["orders"]).await;
    browser.shoot("ended").await;
    // a page opened later shows the same state
    browser.client.refresh().await.unwrap();
    browser.until_text("#banner", &["have shut down at"]).await;
    browser.until_text("#map", &["orders"]).await;
    let status = browser.eval("return fetch('readyz').then(answer => answer.status)").await;
    assert_eq!(status, 503);
    // a new process takes over the port
    let port = server.port;
    server.stop().await;
    let server = Server::start(Dashboard::new([fixture().source()]), Some(port));
    browser.until_text("#link", &["live"]).await;
    browser.end(server).await;
}

#[actix::test]
async fn a_browser_that_logs_in_with_the_token_gets_events_and_history() {
    let dashboard = Dashboard::new([fixture().source()]).with_token("hunter2").unwrap();
    let server = Server::without_login(dashboard.with_allowed_hosts(["127.0.0.1"]).unwrap());
    let browser = Browser::start().await;
    // credentials in the URL answer the login dialog, and the browser remembers them
    for url in [server.page().replace("//", "//any:hunter2@"), server.url("/ops/troupe")] {
        browser.open(&url).await;
        browser.until_text("#map", &["orders"]).await;
        let history =
            browser.eval("return import('./live.js').then(live => live.history({ group: 0 }))").await;
        assert!(history["totals"].is_array(), "{history}");
    }
    browser.end(server).await;
}

#[actix::test]
async fn a_page_that_the_next_process_refuses_says_why() {
    let open = || Dashboard::new([fixture().source()]);
    let with_token = open().with_token("another").unwrap();
    let for_other_host = open().with_allowed_hosts(["ops.example"]).unwrap();

    let browser = Browser::start().await;
    for (dashboard, cause) in
        [(for_other_host, "with_allowed_hosts"), (with_token, "no longer accepts your login")]
    {
        let server = Server::without_login(open());
        browser.open(&server.page()).await;
        browser.until_text("#link", &["live"]).await;

        let port = server.port;
        server.stop().await;
        let server = Server::listen(dashboard, Some(port), None);
        let banner = browser.until_text("#banner", &[cause]).await;
        assert!(!banner.contains("connection"), "{banner}");
        server.stop().await;
    }

    browser.forget_log().await;
    browser.close().await;
}
