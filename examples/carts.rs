//! Keeps shopping carts that survive `kill -9` and follow their partitions, without a database. It serves them over HTTP, and
//! emits one reminder for a cart that has not changed for `REMIND_AFTER` seconds (default 3,600).
//!
//! The topic `carts` has the customer as its key, and `{"add":"tea"}`, `{"remove":"tea"}` or `"checkout"` as its value.
//! `GET /carts/alice` returns her cart, or 421 with the owner's name if another process holds it. The dashboard is at `/troupe/`.
//!
//! Create the topics `carts` and `carts-reminders`, and `carts-state` with `cleanup.policy=compact` and the partitions of `carts`.
//! Run: `BROKERS=host:9092 PORT=8081 cargo run --example carts`, and again with another port. `TOPIC` replaces `carts` in all names.
//! Dependencies: kafka-troupe (features `axum` and `state`), actix, anyhow, axum, serde, serde_json, tokio, tracing-subscriber.

use std::collections::BTreeMap;
use std::env;
use std::time::Duration;

use actix::prelude::*;
use anyhow::Context as _;
use axum::http::StatusCode;
use axum::{Router, extract, routing};
use kafka_troupe::decoder::Json;
use kafka_troupe::error::AskError;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::web::{self, Dashboard};
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription};
use serde::Deserialize;

/// A cart is forgotten this long after its last change.
const CART_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3_600);

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Event {
    Add(String),
    Remove(String),
    Checkout,
}

/// The quantity of each item.
type Cart = BTreeMap<String, u32>;

#[derive(Clone)]
struct Reminders {
    topic: String,
    after: Duration,
}

/// The carts of one partition.
struct Carts {
    state: State,
    carts: Map<String, Cart>,
    reminders: Reminders,
}

impl Actor for Carts {
    type Context = Context<Self>;
}

impl Handler<Record<Event>> for Carts {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Event>, _: &mut Context<Self>) -> HandlerResult {
        let customer = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
        let mut cart = self.carts.get(&customer)?.unwrap_or_default();

        match record.into_decoded() {
            Event::Add(item) => *cart.entry(item).or_default() += 1,
            Event::Remove(item) => _ = cart.remove(&item),
            Event::Checkout => cart.clear(),
        }

        if cart.is_empty() {
            self.carts.delete(&customer)?;
            self.state.cancel("remind", &customer)?;
        } else {
            self.carts.put_for(&customer, &cart, CART_LIFETIME)?;
            self.state.wake_after("remind", &customer, self.reminders.after)?;
        }
        Ok(())
    }
}

impl Handler<Timer> for Carts {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        let customer: String = timer.key()?;
        let Some(cart) = self.carts.get(&customer)? else { return Ok(()) };

        let reminder = Outgoing::to(&self.reminders.topic).key(&customer).value(serde_json::to_vec(&cart)?);
        Ok(self.state.emit(reminder)?)
    }
}

#[derive(Message)]
#[rtype(result = "Result<Option<Cart>, StateError>")]
struct CartOf(String);

impl Handler<CartOf> for Carts {
    type Result = Result<Option<Cart>, StateError>;

    fn handle(&mut self, CartOf(customer): CartOf, _: &mut Context<Self>) -> Self::Result {
        self.carts.get(&customer)
    }
}

/// What the route needs to find a customer's actor.
#[derive(Clone)]
struct Service {
    member: ConsumerHandle,
    topic: String,
}

async fn cart(
    extract::State(service): extract::State<Service>,
    extract::Path(customer): extract::Path<String>,
) -> (StatusCode, String) {
    // The answer includes every event that exists now, and no crash can undo it.
    let ask = service.member.ask_key::<Carts>(&service.topic, &customer).caught_up_with_leader().committed();

    match ask.send(CartOf(customer)).await {
        Ok(Ok(cart)) => (StatusCode::OK, format!("{}\n", serde_json::json!(cart.unwrap_or_default()))),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        Err(error @ AskError::NotOwner { .. }) => (StatusCode::MISDIRECTED_REQUEST, format!("{error}\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

fn number_from_env(name: &str, default: u16) -> anyhow::Result<u16> {
    match env::var(name) {
        Ok(text) => text.parse().with_context(|| format!("{name} must be a number up to 65535")),
        Err(_) => Ok(default),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let listener = tokio::net::TcpListener::bind(("127.0.0.1", number_from_env("PORT", 8080)?)).await?;
    let topic = env::var("TOPIC").unwrap_or_else(|_| "carts".to_owned());
    let reminders = Reminders {
        topic: format!("{topic}-reminders"),
        after: Duration::from_secs(number_from_env("REMIND_AFTER", 3_600)?.into()),
    };

    let config = ConsumerConfig::builder()
        .bootstrap_servers(env::var("BROKERS").context("set BROKERS")?)
        .group_id(&topic)
        .exactly_once(true)
        // The error of a former owner names the new one, so the name says where to ask.
        .property("client.id", &format!("port-{}", listener.local_addr()?.port()))
        .property("session.timeout.ms", "10000")
        .build()?;

    let changelog = Changelog::topic(format!("{topic}-state")).wall_clock();
    let carts = Subscription::topic(&topic).decoder(Json::<Event>::new()).handle_state(
        changelog,
        async move |state: State| {
            let carts = state.map("carts", Json::new())?;
            anyhow::Ok(Carts { state, carts, reminders: reminders.clone() })
        },
    );
    let member = ConsumerSystem::builder(config).subscription(carts).spawn().await?;

    let dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    let app = Router::new()
        .route("/carts/{customer}", routing::get(cart))
        .with_state(Service { member: member.clone(), topic })
        .merge(web::router("/troupe", &dashboard));

    println!("http://{}/carts/alice", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());

    member.run_until_terminated().await?;
    Ok(())
}
