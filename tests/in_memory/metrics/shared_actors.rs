//! The series of a supervised actor, and health and the figures of actors as JSON.

use kafka_troupe::SharedActor;
use serde_json::{json, to_value};

use crate::harness::*;

struct Ledger;

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Record> for Ledger {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

/// Keeps the actor to itself for that long.
#[derive(Message)]
#[rtype(result = "()")]
struct Query(Duration);

impl Handler<Query> for Ledger {
    type Result = AtomicResponse<Self, ()>;

    fn handle(&mut self, Query(time): Query, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(sleep(time).into_actor(self)))
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Panic;

impl Handler<Panic> for Ledger {
    type Result = ();

    fn handle(&mut self, _: Panic, _: &mut Context<Self>) {
        panic!("the books do not balance");
    }
}

/// The value of a series of the shared actor, which must have exactly one sample.
async fn series(member: &ConsumerHandle, name: &str) -> f64 {
    let text = kafka_troupe::metrics::scrape([member]).await;
    let start = format!(r#"troupe_shared_actor_{name}{{group="g",consumer_id="g_a",actor="actor/orders"}} "#);

    let values = Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix(&start)));
    assert_eq!(values.len(), 1, "{name}:\n{text}");
    values[0].parse().unwrap()
}

#[test]
fn own_messages_and_restarts_are_counted_once_for_all_streams() {
    run(async |cluster| {
        let ledger = SharedActor::start(async |_| anyhow::Ok(Ledger));
        let member = start(cluster, &[], topic().streams(4).handle_shared(&ledger)).await;

        for _ in 0..2 {
            ledger.address().send(Panic).await.unwrap_err();
            ledger.address().send(Query(millis(750))).await.unwrap();
        }

        assert_eq!(series(&member, "restarts_total").await, 2.0);
        assert_eq!(series(&member, "messages_total").await, 4.0);
        assert_eq!(series(&member, "dropped_total").await, 0.0);
        for name in ["messages_spent_seconds", "busy_spent_seconds"] {
            let seconds = series(&member, name).await;
            assert!((1.45..1.55).contains(&seconds), "{name} is {seconds}");
        }
    });
}

#[test]
fn messages_beyond_the_bound_count_as_dropped() {
    run(async |cluster| {
        let is_down = Arc::new(AtomicBool::new(false));
        let is_database_down = Arc::clone(&is_down);
        let ledger = SharedActor::start(async move |_| {
            anyhow::ensure!(!is_database_down.load(SeqCst), "the database is down");
            Ok(Ledger)
        });
        let member = start(cluster, &[], topic().handle_shared(&ledger)).await;
        ledger.address().send(Query(Duration::ZERO)).await.unwrap();

        is_down.store(true, SeqCst);
        ledger.address().send(Panic).await.unwrap_err();
        for _ in 0..10_007 {
            ledger.address().do_send(Query(Duration::ZERO));
        }
        sleep(secs(1)).await;

        assert_eq!(series(&member, "dropped_total").await, 7.0);
    });
}

#[test]
fn each_panic_of_the_factory_counts_as_a_restart() {
    run(async |cluster| {
        let ledger = SharedActor::start(async |_| -> anyhow::Result<Ledger> { panic!("no books") });
        let member = start(cluster, &[], topic().handle_shared(&ledger)).await;
        sleep(secs(30)).await;

        assert!(series(&member, "restarts_total").await > 5.0);
        assert_mentions(&status(&member).await.health.unwrap().why.concat(), &["no books"]);
    });
}

#[test]
fn health_has_the_same_fields_in_each_state() {
    let failing = Health::Failing { why: vec!["no broker".into(), "no session".into()] };
    assert_eq!(to_value(failing).unwrap(), json!({ "state": "failing", "why": ["no broker", "no session"] }));

    for (health, state) in
        [(Health::Healthy, "healthy"), (Health::Leaving, "leaving"), (Health::Ended, "ended")]
    {
        assert_eq!(to_value(health).unwrap(), json!({ "state": state, "why": [] }));
    }
}

#[test]
fn the_figures_of_actors_serialize_with_all_their_parts() {
    run(async |cluster| {
        let ledger = SharedActor::start(async |_| anyhow::Ok(Ledger));
        let member = start(cluster, &[], topic().handle_shared(&ledger)).await;
        ledger.address().send(Panic).await.unwrap_err();
        ledger.address().send(Query(Duration::ZERO)).await.unwrap();

        let actors = to_value(member.status().await.unwrap().actor_metrics).unwrap();
        let handler = actors.as_array().unwrap().iter().find(|actor| actor["name"] == "handler/orders-0");
        let shared = &handler.unwrap()["shared"];

        assert_eq!((&shared["name"], &shared["restarts"]), (&json!("actor/orders"), &json!(1)));
        assert_eq!(shared["own_messages"]["handled"], 2);
        assert_eq!(shared["busy_time"]["secs"], 0);
        assert_mentions(shared["last_panic"]["message"].as_str().unwrap(), &["the books do not balance"]);
    });
}
