//! Starts, stops and tracks the fetchers.

use std::sync::Arc;
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::{ArbiterHandle, Context, Handler, Message};
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::IsolationLevel;

use super::mapping::{FetcherId, FetcherMapping};
use super::{BrokerAddress, BrokerStatus, FetchSettings, FetcherManager};
use crate::actors::broker_fetcher::{BrokerFetcher, Budget, FetcherStats, ManagerOutlets, Stop};
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Address;
use crate::base::supervise::{ChildExited, ExitGuard, RestartBudget};

/// The restart delay of a fetcher that has exhausted its restart budget.
const COOL_DOWN: Duration = Duration::from_secs(60);

/// All fetchers of one manager.
pub(super) struct Fetchers {
    settings: Arc<FetchSettings>,
    arbiter: ArbiterHandle,
    running: OrderedMap<FetcherId, Running>,
    /// The state of each fetcher that survives restarts.
    histories: OrderedMap<FetcherId, History>,
    /// The byte budgets by broker id.
    budgets: OrderedMap<i32, Arc<Budget>>,
    /// The `life` of the fetcher that was started last.
    last_life: u64,
}

/// A running fetcher. Dropping this value stops it.
struct Running {
    /// The address of the broker that the fetcher connects to.
    address: BrokerAddress,
    /// Tells this run of the fetcher from earlier ones, whose exit may be reported late.
    life: u64,
    mailbox: Address<BrokerFetcher>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.mailbox.do_send(Stop);
    }
}

/// What is kept of a fetcher across its restarts.
#[derive(Default)]
struct History {
    stats: Arc<FetcherStats>,
    meter: ActorMeter,
    restart_budget: RestartBudget,
    /// The broker's `host:port` when the fetcher was last started.
    address: String,
}

impl History {
    /// Continues the counts that the manager's earlier instances have for the fetcher with this name.
    fn of(fetcher: &str) -> Self {
        let meter = ActorMeter::current().child(fetcher);
        // The meter outlives the manager, and keeps one `FetcherStats`.
        Self { stats: meter.kept(), meter, ..Self::default() }
    }
}

/// A fetcher that has exited without being asked to.
pub(super) struct ExitedFetcher {
    pub(super) fetcher: FetcherId,
    pub(super) restart_delay: Duration,
}

impl Fetchers {
    pub(super) fn new(settings: Arc<FetchSettings>, arbiter: ArbiterHandle) -> Self {
        Self {
            settings,
            arbiter,
            running: OrderedMap::new(),
            histories: OrderedMap::new(),
            budgets: OrderedMap::new(),
            last_life: 0,
        }
    }

    pub(super) fn mapping(&self) -> FetcherMapping {
        let retry_topics = if self.settings.read_committed() { &[][..] } else { &self.settings.retry_topics };
        FetcherMapping { fetchers: self.settings.fetchers, retry_topics: retry_topics.into() }
    }

    /// Starts a fetcher for the broker at `address`, unless it is already running.
    pub(super) fn ensure(
        &mut self,
        fetcher: FetcherId,
        address: &BrokerAddress,
        manager: &Address<FetcherManager>,
    ) {
        if !self.running.contains_key(&fetcher) {
            let running = self.start(fetcher, address, manager);
            self.running.insert(fetcher, running);
        }
    }

    pub(super) fn runs(&self, fetcher: FetcherId) -> bool {
        self.running.contains_key(&fetcher)
    }

    fn start(
        &mut self,
        id: FetcherId,
        address: &BrokerAddress,
        manager: &Address<FetcherManager>,
    ) -> Running {
        self.last_life += 1;
        let life = self.last_life;
        let name = self.mapping().name_of(id);
        let guard = ExitGuard::reporting_to(manager.outlet(), &name, life);

        let (settings, budget) = if self.mapping().is_retry_fetcher(id.index) {
            let settings =
                FetchSettings { isolation: IsolationLevel::ReadCommitted, ..(*self.settings).clone() };
            (Arc::new(settings), Arc::new(Budget::new(1)))
        } else {
            let new_budget = || Arc::new(Budget::new(self.settings.fetchers));
            let budget = self.budgets.entry(id.broker).or_insert_with(new_budget);
            (Arc::clone(&self.settings), Arc::clone(budget))
        };

        let history = self.histories.entry(id).or_insert_with(|| History::of(&name));
        history.address = address.address().to_string();

        let stats = Arc::clone(&history.stats);
        let manager = ManagerOutlets { failed: manager.outlet(), moved: manager.outlet() };
        let fetcher = BrokerFetcher::new(address.clone(), id.index, settings, manager, guard, stats, budget);
        let mailbox = Address::start(&self.arbiter, history.meter.clone(), |_| fetcher);

        Running { address: address.clone(), life, mailbox }
    }

    /// Sends a message to a fetcher if it is running.
    pub(super) fn send<M>(&self, fetcher: FetcherId, message: M)
    where
        M: Message<Result = ()> + Send + 'static,
        BrokerFetcher: Handler<M>,
        Context<BrokerFetcher>: ToEnvelope<BrokerFetcher, M>,
    {
        if let Some(running) = self.running.get(&fetcher) {
            running.mailbox.do_send(message);
        }
    }

    /// Lists the running fetchers.
    #[cfg(feature = "chaos")]
    pub(super) fn all(&self) -> Vec<FetcherId> {
        self.running.keys().copied().collect()
    }

    /// Stops the fetchers that have no partitions.
    pub(super) fn stop_idle(&mut self, is_needed: impl Fn(FetcherId) -> bool) {
        self.running.retain(|fetcher, _| is_needed(*fetcher));
    }

    /// Stops a broker's fetchers that use an outdated address. Returns whether there were any.
    pub(super) fn drop_moved(&mut self, now_at: &BrokerAddress) -> bool {
        let before = self.running.len();
        self.running.retain(|fetcher, running| fetcher.broker != now_at.id || running.address == *now_at);
        self.running.len() < before
    }

    /// Notes an exit. Returns `None` if the fetcher was already stopped or replaced.
    pub(super) fn exited(&mut self, exited: &ChildExited) -> Option<ExitedFetcher> {
        let (&fetcher, _) = self.running.iter().find(|(_, running)| running.life == exited.life)?;
        self.running.remove(&fetcher);

        let history = self.histories.entry(fetcher).or_default();
        history.meter.count_restart();
        let restart_delay = history.restart_budget.next_delay().unwrap_or(COOL_DOWN);

        Some(ExitedFetcher { fetcher, restart_delay })
    }

    pub(super) fn describe(&self) -> Vec<BrokerStatus> {
        let status = |(&fetcher, history): (&FetcherId, &History)| BrokerStatus {
            broker: fetcher.broker,
            fetcher: fetcher.index,
            name: self.mapping().name_of(fetcher),
            address: history.address.clone(),
            connected: history.stats.connected(),
            partitions: history.stats.partitions(),
            requests: history.stats.requests(),
            bytes: history.stats.bytes(),
            errors: history.stats.errors(),
            waited: history.stats.waited(),
            restarts: history.meter.restarts(),
            last_error: history.stats.last_error(),
            is_throttled: history.stats.throttling.is_recent(),
        };
        self.histories.iter().map(status).collect()
    }
}
