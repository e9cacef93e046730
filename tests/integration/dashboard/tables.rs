//! The page of a table, whose member has no group.

use kafka_troupe::Table;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::testkit::{TestCluster, TestRecord};
use kafka_troupe::web::Dashboard;

use crate::dashboard::browser::Browser;
use crate::dashboard::fixture::Fixture;
use crate::dashboard::server::Server;

#[actix::test]
async fn the_page_of_a_table_shows_its_keys_and_no_group_beside_the_page_of_a_group() {
    let cluster = TestCluster::without_zookeeper(1).topic("prices", 3);
    for key in 0..137 {
        cluster.produce("prices", TestRecord::value("3").key(key.to_string()));
    }
    let table = Table::builder(cluster.config("g").build().unwrap(), "prices", (Utf8, Utf8));
    let table = cluster.table(table).start().await.unwrap();
    let group = Fixture::new("billing", &[("orders", 4)], &["billing_a"]).source();
    let server = Server::start(Dashboard::new([table.member().clone().into(), group]), None);
    let browser = Browser::visit(&server).await;
    browser.until_text("#tiles", &["Keys of the table", "137"]).await;
    browser.until_text("#member-table", &["without a group"]).await;
    browser.shoot("table").await;

    browser.until_text("#group", &["table prices", "billing"]).await;
    browser.tab_to("#group").await;
    browser.type_keys("\u{e015}").await;
    browser.until_text("#tiles", &["Members", "4 of 4"]).await;
    browser.end(server).await;
}
