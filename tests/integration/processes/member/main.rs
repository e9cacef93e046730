//! A process with members or a producer that ends in a chosen way. With members, it prints each handled record, and
//! finally what has leaked.
//!
//! Arguments: how it ends (after `slow-` for handlers that block), the topic, KEY=VALUE properties.

mod left;
mod pooling;
mod producing;
mod ways;

use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::config::ConsumerConfigBuilder;
use kafka_troupe::error::StartError;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription};
use kafka_troupe_actors::zk_session::ZOOKEEPER_LOG_FILTER;
use tokio::sync::watch;
use tracing_subscriber::EnvFilter;

/// The number of records after which the process ends, unless it waits for a signal.
const ENOUGH: usize = 40;
/// The time to handle a record, long enough to keep a backlog.
const TAKES: Duration = Duration::from_millis(2);

/// The process's arguments and shared state.
#[derive(Clone)]
struct Told {
    topic: String,
    properties: Vec<(String, String)>,
    handled: Arc<AtomicUsize>,
    enough: watch::Sender<bool>,
    /// Handlers hang after [`ENOUGH`] records.
    hangs: bool,
    /// Handlers block for 20 ms a record, and for 2 s when they stop.
    blocks: bool,
}

impl Told {
    async fn start(&self, name: &str) -> Result<ConsumerHandle, StartError> {
        let builder = ConsumerSystem::builder(self.config(name));
        let (told, application) = (self.clone(), System::try_current().map(|system| system.id()));
        let worker = move || Worker { told: told.clone(), application };
        builder.subscription(Subscription::topic(self.topic.clone()).handle(worker)).start().await
    }

    async fn start_pulling(&self, name: &str) -> ConsumerHandle {
        let builder = ConsumerSystem::builder(self.config(name))
            .subscription(Subscription::topic(self.topic.clone()).pull());
        builder.start().await.expect("it starts")
    }

    fn config(&self, name: &str) -> ConsumerConfig {
        self.settings().property("consumer.id", name).build().expect("a good configuration")
    }

    fn settings(&self) -> ConsumerConfigBuilder {
        let all = self.properties.iter();
        all.fold(ConsumerConfig::builder(), |config, (key, value)| config.property(key, value))
    }

    fn handled(&self, record: &Record) {
        say(&format!("handled {} {}", record.partition(), record.offset()));
        if self.handled.fetch_add(1, Ordering::Relaxed) + 1 == ENOUGH {
            self.enough.send_replace(true);
        }
    }

    async fn wait_for_enough(&self) {
        // we hold the sender
        let _ = self.enough.subscribe().wait_for(|enough| *enough).await;
    }
}

/// Prints a whole line at once.
fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).expect("somebody reads");
}

struct Worker {
    told: Told,
    /// The `System` that it was started in.
    application: Option<usize>,
}

impl Actor for Worker {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        if self.told.blocks {
            std::thread::sleep(Duration::from_secs(2));
            say("flushed");
        }
    }
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        assert!(self.application.is_none_or(|application| application == System::current().id()));
        let told = self.told.clone();
        Box::pin(async move {
            if told.hangs && *told.enough.borrow() {
                say("hangs");
                std::future::pending::<()>().await;
            }
            if told.blocks {
                std::thread::sleep(Duration::from_millis(20));
            } else {
                tokio::time::sleep(TAKES).await;
            }
            told.handled(&record);
            Ok(())
        })
    }
}

fn main() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("error"));
    let filter = filter.add_directive(ZOOKEEPER_LOG_FILTER.parse().expect("a directive"));
    tracing_subscriber::fmt().with_env_filter(filter).without_time().with_ansi(false).init();
    let mut arguments = std::env::args().skip(1);
    let (how, topic) = (arguments.next().expect("how to end"), arguments.next().expect("a topic"));
    let property = |text: String| {
        let (key, value) = text.split_once('=').expect("KEY=VALUE");
        (key.to_owned(), value.to_owned())
    };
    let properties = arguments.map(property).collect();
    let enough = watch::Sender::new(false);
    let told = Told {
        topic,
        properties,
        handled: Arc::default(),
        enough,
        hangs: false,
        blocks: how.starts_with("slow-"),
    };
    ways::end(how.trim_start_matches("slow-"), &told);
    // the search for leaks waits, which would give a producer time that no application gives it
    if !how.contains("producer") {
        say(&left::describe());
    }
}
