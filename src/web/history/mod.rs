//! # History: samples the systems and publishes changes to open pages
//!
//! - *Mailbox*: requests `Follow`, `Samples`, `GetReport`, `GetPeers`, `Close`.
//! - *State*: each system's last observation, a bounded history per group, the peers' last reports, and the
//!   state last sent to pages.
//! - *Supervision*: none; consuming does not depend on this actor.
//! - *Thread*: its own, because a handler may block any thread of the application.
//! - *Talks to*: the systems, every 2 s until they shut down; the peers' dashboards, every 2 s while a page
//!   is open; pages, by a broadcast. A page that falls behind gets the full state again.

mod actors;
mod commits;
mod lags;
mod memory;
mod peers;
mod rates;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::patch::diff;
use super::peers::{PeerClient, Reached};
use super::picture::{Keys, Observed, Picture, Report, picture, problems, with_other_processes};
use super::redaction::Texts;
use super::source::{Observation, Source, Wanted};
use memory::Memory;
use peers::PeerWatch;

/// The sampling interval.
pub(super) const EVERY: Duration = Duration::from_secs(2);
/// The timeout of a sample: more than twice a system's timeout for one of its actors.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(2500);
/// A sample that is older than this, or has taken this long, is from before the process was frozen.
const OUTDATED_SAMPLE: Duration = Duration::from_secs(7);
/// A group view is outdated once the samples have asked in vain for a newer one for this long.
const OUTDATED_VIEW: Duration = Duration::from_secs(10);
/// Without an open page or a rebalance, the group is read once in this many samples.
const SAMPLES_PER_GROUP_READ: u64 = 15;
/// How many events a page may fall behind.
const MAX_PENDING_EVENTS: usize = 8;
/// The responses of peers within this time reach the pages in one event.
const GATHERING: Duration = Duration::from_millis(250);

/// Requests the full state and subscribes to changes.
#[derive(Message)]
#[rtype(result = "Following")]
pub(super) struct Follow {
    /// Set if the page shows peers.
    pub(super) peers: Option<PeerClient>,
}

/// The answer to [`Follow`].
#[derive(MessageResponse)]
pub(super) struct Following {
    pub(super) picture: Bytes,
    /// The picture must not be shown as current. The next change follows a new sample.
    pub(super) is_outdated: bool,
    /// None when there will be no changes.
    pub(super) changes: Option<broadcast::Receiver<Bytes>>,
}

/// Requests the history of a group's totals, or of one partition's lag.
#[derive(Message)]
#[rtype(result = "Option<Value>")]
pub(super) struct Samples {
    pub(super) key: String,
    pub(super) partition: Option<(String, i32)>,
}

/// Requests the JSON of this process's [`Report`], as of the last sample. `None` once the dashboard is
/// closed, and while that sample is outdated.
#[derive(Message)]
#[rtype(result = "Option<Bytes>")]
pub(super) struct GetReport;

/// Requests the reports that other processes have sent for the open pages.
#[derive(Message)]
#[rtype(result = "Vec<Reached>")]
pub(super) struct GetPeers;

/// Disconnects all pages and stops sampling.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Close;

/// The result of sampling one system.
enum Answer {
    Ended,
    /// It has not responded within [`SAMPLE_TIMEOUT`].
    Silent,
    Observed(Box<Observation>),
}

/// A system and its latest observation.
struct Watched {
    source: Source,
    last: Option<Observation>,
    /// When the system was found to have shut down, in epoch milliseconds.
    ended: Option<i64>,
    /// Whether the last sample timed out.
    silent: bool,
    /// Since when each read of the group has failed or hung.
    unread_since: Option<Instant>,
}

/// The source of the samples' times.
enum Clock {
    Wall,
    /// A test's paused clock, which continues from the wall clock's time `began_ms`. By the wall clock,
    /// hours of samples would fall into one window of a few seconds, which would keep them all.
    Paused {
        began: Instant,
        began_ms: i64,
    },
}

pub(super) struct History {
    clock: Clock,
    texts: Texts,
    systems: Vec<Watched>,
    /// The history of each group, by its key in the picture.
    memory: BTreeMap<String, Memory>,
    keys: Keys,
    process: Arc<str>,
    /// The groups as this process's own systems report them, without the peers' reports.
    picture: Picture,
    /// The report on `picture`, once a peer has asked for it.
    report: Option<Bytes>,
    peers: PeerWatch,
    /// Whether an event with the peers' responses is due.
    is_gathering: bool,
    /// The JSON that pages hold; `None` while no page is open.
    shown: Option<Value>,
    /// `None` once sampling has stopped.
    changes: Option<broadcast::Sender<Bytes>>,
    /// Whether a sample is in flight.
    is_sampling: bool,
    /// When the last sample completed.
    sampled_at: Option<Instant>,
    /// The number of rebalances so far. A change triggers a read of the group.
    rebalances: u64,
    has_rebalanced: bool,
    /// The number of samples so far.
    sample_count: u64,
}

impl History {
    pub(super) fn new(sources: Vec<Source>, process: Arc<str>, texts: Texts) -> Self {
        let watched = |source| Watched { source, last: None, ended: None, silent: false, unread_since: None };
        Self {
            clock: Clock::Wall,
            texts,
            systems: sources.into_iter().map(watched).collect(),
            memory: BTreeMap::new(),
            keys: Keys::new(),
            process,
            picture: Picture::new(),
            report: None,
            peers: PeerWatch::default(),
            is_gathering: false,
            shown: None,
            changes: Some(broadcast::channel(MAX_PENDING_EVENTS).0),
            is_sampling: false,
            sampled_at: None,
            rebalances: 0,
            has_rebalanced: false,
            sample_count: 0,
        }
    }

    /// Starts the actor on a thread of its own. If a test has paused the calling thread's clock, the actor
    /// runs on that thread instead, because a paused clock would not wait for another one.
    pub(super) fn spawn(mut self) -> Addr<Self> {
        if System::is_registered() && is_clock_paused() {
            self.clock = Clock::Paused { began: Instant::now(), began_ms: wall_clock_ms() };
            return self.start();
        }

        let (sender, mailbox) = dev::channel::channel(0);
        let run = move || System::new().block_on(self.run_until_dropped(Context::with_receiver(mailbox)));
        let thread = std::thread::Builder::new().name("troupe-history".to_owned()).spawn(run);
        thread.expect("the dashboard's thread cannot be started");
        Addr::new(sender)
    }

    /// Runs the actor until the last `Dashboard` is dropped. Closing the mailbox wakes this future, so the
    /// thread ends without waiting for the next tick.
    async fn run_until_dropped(self, ctx: Context<Self>) {
        let mut actor = ctx.into_future(self);

        std::future::poll_fn(|task| {
            if !actor.ctx().connected() {
                actor.ctx().stop();
            }
            std::pin::Pin::new(&mut actor).poll(task)
        })
        .await;
    }

    /// Samples all running systems.
    fn ask(&self, wanted: Wanted) -> impl Future<Output = Vec<Answer>> + use<> {
        join_all(self.systems.iter().map(|system| {
            let answer = system.source.observe(wanted, self.texts);
            async move {
                match actix::clock::timeout(SAMPLE_TIMEOUT, answer).await {
                    Ok(Some(observation)) => Answer::Observed(Box::new(observation)),
                    Ok(None) => Answer::Ended,
                    Err(_) => Answer::Silent,
                }
            }
        }))
    }

    fn sample(&mut self, ctx: &mut Context<Self>) {
        if self.is_sampling || self.changes.is_none() {
            return;
        }
        self.is_sampling = true;

        let needs_group = self.has_open_page()
            || self.has_rebalanced
            || self.sample_count.is_multiple_of(SAMPLES_PER_GROUP_READ);
        let wanted = if needs_group { Wanted::Group } else { Wanted::Status };
        self.sample_count += 1;

        let began = Instant::now();
        let noted = self.ask(wanted).into_actor(self).map(move |answers, history, _| {
            history.is_sampling = false;
            if began.elapsed() < OUTDATED_SAMPLE {
                history.note(answers, wanted);
            }
        });
        noted.spawn(ctx);
    }

    /// Whether sampling continues, but has had a gap since the last sample.
    fn is_outdated(&self) -> bool {
        self.changes.is_some() && self.sampled_at.is_some_and(|at| at.elapsed() >= OUTDATED_SAMPLE)
    }

    /// Takes in one sample's answer from each system.
    fn note(&mut self, answers: Vec<Answer>, wanted: Wanted) {
        self.sampled_at = Some(Instant::now());
        let now = self.clock.now_ms();

        for (system, answer) in self.systems.iter_mut().zip(answers) {
            system.silent = matches!(answer, Answer::Silent);
            match answer {
                Answer::Observed(observation) => system.keep(*observation, wanted),
                Answer::Ended => system.ended = system.ended.or(Some(now)),
                Answer::Silent => {}
            }
        }

        let observed = Vec::from_iter(self.systems.iter().map(Watched::observed));
        let unheard = self.systems.iter().filter(|system| system.silent && system.last.is_none()).count();

        self.picture = picture(now, &observed, &mut self.keys);
        for (key, group) in &mut self.picture {
            group.unheard = unheard;

            let running =
                observed.iter().flatten().filter(|system| system.is_in(group) && system.ended.is_none());
            let problems = running.flat_map(|system| problems(system.observation)).collect();
            self.memory.entry(key.clone()).or_default().note(group, problems);
        }

        let rebalances = count_rebalances(&observed);
        self.has_rebalanced = rebalances != self.rebalances;
        self.rebalances = rebalances;

        self.report = None;
        self.publish();

        if self.systems.iter().all(|system| system.ended.is_some()) {
            self.end("ended");
        }
    }

    /// The JSON for the pages: this process's picture, completed by the peers' reports.
    fn whole_picture(&mut self) -> Value {
        let picture = with_other_processes(self.picture.clone(), &self.process, self.peers.answers());

        for (key, group) in &picture {
            if let Some(memory) = self.memory.get_mut(key) {
                memory.amend_last(group);
            }
        }
        // serializing strings and numbers cannot fail
        serde_json::to_value(picture).unwrap_or_default()
    }

    /// Sends open pages a patch and each group's latest totals.
    fn publish(&mut self) {
        let Some(before) = self.shown.take().filter(|_| self.has_open_page()) else { return };
        let now = self.whole_picture();

        let samples: BTreeMap<_, _> =
            self.memory.iter().filter_map(|(key, memory)| Some((key, memory.last()?))).collect();
        let patch = diff(&before, &now).unwrap_or_else(|| json!({}));
        self.send(&event("change", &json!({ "patch": patch, "samples": samples })));
        self.shown = Some(now);
    }

    /// Publishes what the peers answer within [`GATHERING`].
    fn publish_soon(&mut self, ctx: &mut Context<Self>) {
        if self.is_gathering {
            return;
        }

        self.is_gathering = true;
        ctx.run_later(GATHERING, |history, _| {
            history.is_gathering = false;
            if !history.is_outdated() {
                history.publish();
            }
        });
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        // the timer would keep the actor, and any thread of its own, after the last `Dashboard` is dropped
        if !ctx.connected() {
            return ctx.stop();
        }

        self.sample(ctx);
        if self.has_open_page() {
            self.peers.ask_all(ctx);
        } else {
            self.peers.stop_watching();
            self.shown = None;
        }
    }

    fn has_open_page(&self) -> bool {
        self.changes.as_ref().is_some_and(|changes| changes.receiver_count() > 0)
    }

    fn send(&self, event: &Bytes) {
        if let Some(changes) = &self.changes {
            // sending fails if no page is open
            let _ = changes.send(event.clone());
        }
    }

    /// Sends a final event with the name `why`, and stops sampling.
    fn end(&mut self, why: &str) {
        self.send(&event(why, &json!({})));
        self.changes = None;
    }
}

impl Actor for History {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.sample(ctx);
        ctx.run_interval(EVERY, Self::tick);
    }
}

impl Handler<Follow> for History {
    type Result = Following;

    fn handle(&mut self, Follow { peers }: Follow, ctx: &mut Self::Context) -> Following {
        if let Some(client) = peers.filter(|_| self.changes.is_some()) {
            self.peers.watch(client, ctx);
        }

        let shown = self.shown.take().unwrap_or_else(|| self.whole_picture());
        let picture = event("picture", &shown);
        self.shown = Some(shown);

        let changes = self.changes.as_ref().map(broadcast::Sender::subscribe);
        // refresh a possibly stale group, unless the last sample is too recent to give a meaningful rate
        if self.sampled_at.is_none_or(|at| at.elapsed() >= EVERY / 2) {
            self.sample(ctx);
        }
        Following { picture, is_outdated: self.is_outdated(), changes }
    }
}

impl Handler<Samples> for History {
    type Result = MessageResult<Samples>;

    fn handle(&mut self, asked: Samples, _: &mut Self::Context) -> Self::Result {
        let memory = self.memory.get(&asked.key);
        MessageResult(memory.map(|memory| match &asked.partition {
            Some(partition) => memory.lag_of(partition),
            None => memory.totals(),
        }))
    }
}

impl Handler<GetReport> for History {
    type Result = Option<Bytes>;

    fn handle(&mut self, _: GetReport, _: &mut Self::Context) -> Self::Result {
        // without sampling, the picture would stay as it is
        if self.changes.is_none() || self.is_outdated() {
            return None;
        }

        let new_report = || Report::of(&self.process, &self.picture, self.texts).into_json();
        let report = self.report.get_or_insert_with(new_report);
        Some(report.clone())
    }
}

impl Handler<GetPeers> for History {
    type Result = Vec<Reached>;

    fn handle(&mut self, _: GetPeers, _: &mut Self::Context) -> Self::Result {
        self.peers.reached(&self.process)
    }
}

impl Handler<Close> for History {
    type Result = ();

    fn handle(&mut self, _: Close, _: &mut Self::Context) {
        self.end("closing");
    }
}

impl Watched {
    /// Stores an observation, keeping the previous group view if it has none.
    fn keep(&mut self, mut observation: Observation, wanted: Wanted) {
        let previous_view = self.last.take().and_then(|last| last.group);

        let is_new = observation.group.is_some() && observation.group != previous_view;
        if is_new {
            self.unread_since = None;
        } else if wanted == Wanted::Group {
            self.unread_since.get_or_insert_with(Instant::now);
        }

        observation.group = observation.group.or(previous_view);
        self.last = Some(observation);
    }

    fn observed(&self) -> Option<Observed<'_>> {
        Some(Observed {
            cluster: &self.source.cluster,
            observation: self.last.as_ref()?,
            ended: self.ended,
            silent: self.silent,
            is_view_outdated: self.unread_since.is_some_and(|since| since.elapsed() >= OUTDATED_VIEW),
        })
    }
}

impl Clock {
    /// The time in epoch milliseconds.
    fn now_ms(&self) -> i64 {
        match self {
            Self::Wall => wall_clock_ms(),
            Self::Paused { began, began_ms } => began_ms + began.elapsed().as_millis() as i64,
        }
    }
}

/// Whether tokio's clock stands still on this thread while the real one advances.
fn is_clock_paused() -> bool {
    let before = Instant::now();

    let real = std::time::Instant::now();
    while real.elapsed().is_zero() {
        std::hint::spin_loop();
    }

    Instant::now() == before
}

fn count_rebalances(systems: &[Option<Observed<'_>>]) -> u64 {
    let statuses = systems.iter().flatten().map(|system| &system.observation.status);
    statuses.flat_map(|status| &status.rebalances).map(|rebalances| rebalances.count).sum()
}

/// Formats a server-sent event. Compact JSON contains no raw newlines.
pub(super) fn event(name: &str, data: &Value) -> Bytes {
    format!("event: {name}\ndata: {data}\n\n").into()
}

fn wall_clock_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
