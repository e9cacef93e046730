//! What the dashboard shows of durable state, and the action for a failing timer.

use actix::prelude::{Actor, Context, Handler};
use kafka_troupe_proto::kafka::records::NewRecord;

use super::actions::{ACT, send};
use super::*;
use crate::state::{Changelog, State, Timer};
use crate::testkit::{TestCluster, run, until_async};
use crate::{HandlerResult, Record, Subscription, TopicPartition};

/// Sets a timer for each record, whose call then fails.
struct Alarm(State);

impl Actor for Alarm {
    type Context = Context<Self>;
}

impl Handler<Record> for Alarm {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.wake_after("alarm", "key", Duration::ZERO)?)
    }
}

impl Handler<Timer> for Alarm {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Err("no such customer".into())
    }
}

#[core::prelude::v1::test]
fn the_page_shows_a_restore_and_then_a_failing_timer_that_an_operator_skips() {
    run(async {
        let cluster = TestCluster::without_zookeeper(1).topic("orders", 1).compacted_topic("state", 1);
        let changelog = TopicPartition::new("state", 0);
        cluster.brokers().append_in_transaction(&changelog, &NewRecord::default());
        cluster.produce("orders", "first");

        let load = async |state| anyhow::Ok(Alarm(state));
        let builder = cluster.builder(cluster.config("g").exactly_once(true).build().unwrap());
        let subscribed =
            Subscription::topic("orders").handle_state(Changelog::topic("state").wall_clock(), load);
        let member = builder.subscription(subscribed).start().await.unwrap();

        let dashboard = || Dashboard::new([member.clone()]).with_actions("act").unwrap();
        let shown = async || {
            let app = app!(Server::ActixWeb, "", dashboard());
            first_groups(get!(app, "/events").into_body()).await["0"]["topics"]["orders"]["0"].take()
        };
        let request = async |line: String| send(Server::ActixWeb, &dashboard(), &line, &[ACT]).await;

        tokio::time::sleep(Duration::from_secs(10)).await;
        let partition = shown().await;
        assert_eq!([&partition["state"], &partition["fault"]], ["waiting", "state_restoring"]);
        assert!(partition["why"].as_str().unwrap().contains("with 1 offsets left"), "{partition}");
        assert_eq!(partition["durable"]["remaining"], 1);

        cluster.brokers().append_marker(&changelog, false);
        tokio::time::sleep(Duration::from_secs(20)).await;
        let partition = shown().await;
        assert_eq!([&partition["state"], &partition["fault"]], ["stuck", "timer_failed"]);

        let durable = &partition["durable"];
        assert_eq!([&durable["timer"], &durable["waits_for"]], ["timer alarm", "retry"]);
        assert_eq!([&durable["entries"], &durable["max_bytes"]], [1, 256 << 20]);
        assert!(
            durable["bytes"].as_u64() > Some(100) && durable["member_bytes"] == durable["bytes"],
            "{durable}"
        );

        let place = format!("topic=orders&partition=0&offset={}", partition["stands_at"]);
        let timer = request(format!("GET actions/record?{place}")).await.1["timer"].take();
        assert_eq!(request(format!("POST actions/skip-timer?{place}")).await.0, 400);
        assert_eq!(request(format!("POST actions/skip-timer?{place}&timer={timer}")).await.0, 200);
        assert_eq!(request(format!("POST actions/skip-timer?{place}&timer={timer}")).await.0, 409);

        until_async("the member is ready", async || member.health().await.is_ready()).await;
    });
}
