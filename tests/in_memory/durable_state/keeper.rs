//! An actor that does with its state what its input says.

use std::time::UNIX_EPOCH;

use kafka_troupe::decoder::Utf8;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, Timer};

use super::OUT;
use crate::harness::*;

/// While it is off, the command `flaky` and the timers `flaky` and `panic` fail.
pub type Switch = Arc<AtomicBool>;

/// The response of an actor's calls.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Style {
    Sync,
    /// The call awaits a sleep after each command, while the actor handles other messages.
    Async,
    Atomic,
}

impl Style {
    pub const ALL: [Self; 3] = [Self::Sync, Self::Async, Self::Atomic];

    pub fn subscribe(self, subscription: Subscription, changelog: Changelog, switch: &Switch) -> Subscribed {
        let changelog = super::storage::in_this_run(changelog);
        let switch = Arc::clone(switch);
        let load = move |state| Keeper::new(state, &switch);

        match self {
            Self::Sync => subscription.handle_state(changelog, async move |state| load(state)),
            Self::Async => {
                subscription.handle_state(changelog, async move |state| load(state).map(AsyncKeeper))
            }
            Self::Atomic => {
                subscription.handle_state(changelog, async move |state| load(state).map(AtomicKeeper))
            }
        }
    }
}

#[derive(Clone)]
pub struct Keeper {
    state: State,
    counts: Map<String, String>,
    switch: Switch,
}

impl Keeper {
    pub fn new(state: State, switch: &Switch) -> anyhow::Result<Self> {
        let counts = state.map("counts", Utf8)?;
        Ok(Self { state, counts, switch: Arc::clone(switch) })
    }

    fn count(&self, key: &str) -> anyhow::Result<u64> {
        Ok(self.counts.get(key)?.map_or(Ok(0), |count| count.parse())?)
    }

    fn obey(&self, command: &str) -> anyhow::Result<()> {
        match Vec::from_iter(command.split_whitespace())[..] {
            ["add", key] => self.counts.put(key, &(self.count(key)? + 1).to_string())?,
            ["delete", key] => self.counts.delete(key)?,
            ["keep", key, seconds] => self.counts.put_for(key, &"1".to_owned(), secs(seconds.parse()?))?,
            ["keep", key, "until", second] => {
                self.counts.put_until(key, &"1".to_owned(), UNIX_EPOCH + secs(second.parse()?))?;
            }
            ["list"] => {
                let counts: Result<Vec<_>, _> = self.counts.scan("").collect();
                self.state.emit(Outgoing::to(OUT).value(listed(counts?)))?;
            }
            ["read", key] => self.obey(&format!("emit {key}={}", self.count(key)?))?,
            ["now"] => {
                self.obey(&format!("emit now={}", self.state.now().duration_since(UNIX_EPOCH)?.as_secs()))?;
            }
            ["fill", key, bytes] => self.counts.put(key, &"0".repeat(bytes.parse()?))?,
            ["insist", key, bytes] => self.counts.put(key, &"0".repeat(bytes.parse()?)).unwrap(),
            ["wake", key, seconds] => self.state.wake_after("alarm", key, secs(seconds.parse()?))?,
            ["wake", key, "at", second] => {
                self.state.wake_at("alarm", key, UNIX_EPOCH + secs(second.parse()?))?;
            }
            ["cancel", key] => self.state.cancel("alarm", key)?,
            ["emit", text] => self.state.emit(Outgoing::to(OUT).value(text))?,
            ["shout", bytes] => self.state.emit(Outgoing::to(OUT).value(incompressible(bytes.parse()?)))?,
            ["ignore", verb, key] => drop(self.obey(&format!("{verb} {key}"))),
            ["unwrap", verb, key] => self.obey(&format!("{verb} {key}")).unwrap(),
            ["sleep", _] => {}
            ["flaky"] => anyhow::ensure!(self.switch.load(SeqCst), "the switch is off"),
            ["panic"] => panic!("as commanded"),
            _ => anyhow::bail!("unknown command {command}"),
        }
        Ok(())
    }

    fn ring(&self, timer: &Timer) -> anyhow::Result<()> {
        let key: String = timer.key()?;
        assert_eq!(timer.name(), "alarm");

        // These two are timers of a changelog without a clock.
        if !["stored", "dated"].contains(&&*key) {
            assert!(timer.time() <= self.state.now());
        }

        self.obey(&format!("add rang-{key}"))?;
        self.obey(&format!("emit {key}"))?;
        if key.starts_with("loud") {
            self.obey("shout 5000")?;
        }
        if key.starts_with("blocking") {
            // The first poll moves the clock, and no other task runs meanwhile.
            futures_util::FutureExt::now_or_never(tokio::time::advance(millis(10)));
        }
        if key.starts_with("clock") {
            self.obey("now")?;
        }
        if let Some(seconds) = key.strip_prefix("slow-every-") {
            self.obey(&format!("wake {key} {seconds}"))?;
        }
        if ["flaky", "panic"].contains(&&*key) && !self.switch.load(SeqCst) {
            self.obey(&key)?;
        }
        Ok(())
    }

    async fn obey_slowly(self, record: Record) -> HandlerResult {
        for command in record.text().split("; ") {
            self.obey(command)?;

            let pause = command.strip_prefix("sleep ").map_or(1, |millis| millis.parse().unwrap());
            sleep(millis(pause)).await;
        }
        Ok(())
    }

    async fn ring_slowly(self, timer: Timer) -> HandlerResult {
        let is_slow = timer.key::<String>()?.starts_with("slow");
        sleep(millis(if is_slow { 500 } else { 1 })).await;
        Ok(self.ring(&timer)?)
    }
}

impl Actor for Keeper {
    type Context = Context<Self>;
}

impl Handler<Record> for Keeper {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(record.text().split("; ").try_for_each(|command| self.obey(command))?)
    }
}

impl Handler<Timer> for Keeper {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.ring(&timer)?)
    }
}

pub struct AsyncKeeper(Keeper);

impl Actor for AsyncKeeper {
    type Context = Context<Self>;
}

impl Handler<Record> for AsyncKeeper {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.0.clone().obey_slowly(record))
    }
}

impl Handler<Timer> for AsyncKeeper {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.0.clone().ring_slowly(timer))
    }
}

struct AtomicKeeper(Keeper);

impl Actor for AtomicKeeper {
    type Context = Context<Self>;
}

impl Handler<Record> for AtomicKeeper {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(self.0.clone().obey_slowly(record).into_actor(self)))
    }
}

impl Handler<Timer> for AtomicKeeper {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(self.0.clone().ring_slowly(timer).into_actor(self)))
    }
}

/// Asks for all counts.
#[derive(Message)]
#[rtype(result = "String")]
pub struct Counts;

impl Handler<Counts> for Keeper {
    type Result = String;

    fn handle(&mut self, _: Counts, _: &mut Context<Self>) -> String {
        listed(self.counts.scan("").map(Result::unwrap))
    }
}

impl Handler<Counts> for AsyncKeeper {
    type Result = String;

    fn handle(&mut self, _: Counts, _: &mut Context<Self>) -> String {
        listed(self.0.counts.scan("").map(Result::unwrap))
    }
}

/// Tries a command outside the call of a record.
#[derive(Message)]
#[rtype(result = "anyhow::Result<()>")]
pub struct Try(pub &'static str);

impl Handler<Try> for AsyncKeeper {
    type Result = anyhow::Result<()>;

    fn handle(&mut self, Try(command): Try, _: &mut Context<Self>) -> Self::Result {
        self.0.obey(command)
    }
}

pub fn listed(counts: impl IntoIterator<Item = (String, String)>) -> String {
    Vec::from_iter(counts.into_iter().map(|(key, count)| format!("{key}={count}"))).join(" ")
}

fn incompressible(bytes: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(1);
    (0..bytes).map(|_| random.u8(..)).collect()
}
