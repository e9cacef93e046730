//! A program for the API of the fifth release. `.ci/release` builds it against that and each later release, and
//! the current tree.
//!
//! `keeper BROKERS TOPIC CHANGELOG` applies each record to its durable state and prints it, until it is
//! terminated. Its group has the topic's name. A record is one of these commands:
//!
//! - `put NUMBER NAME` stores the name under the number, and the number under the name;
//! - `lend NUMBER NAME SECONDS` stores the name under the number for that long;
//! - `delete NUMBER`;
//! - `wake NAME SECONDS` sets a timer, which prints itself and both maps;
//! - `cancel NAME`.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::{Json, Utf8};
use kafka_troupe::state::{Changelog, Map, State, Timer};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

/// Stands in for `Changelog::wall_clock` in the releases whose default that clock is. Where `Changelog` has
/// the method itself, Rust calls that one.
#[allow(dead_code, reason = "only older releases need it")]
trait WallClockByDefault: Sized {
    fn wall_clock(self) -> Self {
        self
    }
}

impl WallClockByDefault for Changelog {}

struct Keeper {
    state: State,
    names: Map<i64, String>,
    numbers: Map<String, i64>,
}

impl Actor for Keeper {
    type Context = Context<Self>;
}

impl Handler<Record> for Keeper {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let command = record.text();

        match Vec::from_iter(command.split(' '))[..] {
            ["put", number, name] => {
                let number: i64 = number.parse()?;
                self.names.put(&number, &name.to_owned())?;
                self.numbers.put(name, &number)?;
            }
            ["lend", number, name, seconds] => {
                let lifetime = Duration::from_secs(seconds.parse()?);
                self.names.put_for(&number.parse::<i64>()?, &name.to_owned(), lifetime)?;
            }
            ["delete", number] => self.names.delete(&number.parse::<i64>()?)?,
            ["wake", name, seconds] => {
                let delay = Duration::from_secs(seconds.parse()?);
                self.state.wake_after("alarm", name, delay)?;
            }
            ["cancel", name] => self.state.cancel("alarm", name)?,
            _ => return Err(format!("unknown command {command:?}").into()),
        }

        println!("{command}");
        Ok(())
    }
}

impl Handler<Timer> for Keeper {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        let key: String = timer.key()?;
        let names = self.names.scan("").collect::<Result<Vec<_>, _>>()?;
        let numbers = self.numbers.scan("").collect::<Result<Vec<_>, _>>()?;

        println!("{} {key}: {names:?} {numbers:?}", timer.name());
        Ok(())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, topic, changelog] = arguments.as_slice() else {
        anyhow::bail!("usage: keeper BROKERS TOPIC CHANGELOG");
    };

    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers.as_str())
        .group_id(topic.as_str())
        .property("auto.offset.reset", "earliest")
        .exactly_once(true)
        .build()?;

    let changelog = Changelog::topic(changelog.as_str()).wall_clock();
    let subscription = Subscription::topic(topic).handle_state(changelog, async |state: State| {
        let names = state.map("names", Utf8)?;
        let numbers = state.map("numbers", Json::new())?;
        anyhow::Ok(Keeper { state, names, numbers })
    });

    ConsumerSystem::builder(config).subscription(subscription).spawn().await?.run_until_terminated().await?;
    Ok(())
}
