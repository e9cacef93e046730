//! The network between the processes and the servers: its latency, and the processes that it cuts off.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use kafka_troupe_proto::kafka::frame::ApiKey;

use super::chance::hash_of;
use super::fault::Fault;
use super::requests::RequestFaults;
use super::stage::Stage;

/// The longest time that a message to or from ZooKeeper, or a broker's response, takes.
const MAX_LATENCY_MS: u64 = 4;

/// The names under which the servers know a process.
#[derive(Clone, Debug)]
pub(super) struct Host {
    /// The name in the story and at ZooKeeper, such as `member-1`.
    pub(super) name: String,
    /// The member's consumer id, such as `billing_member-1`.
    pub(super) at_brokers: String,
}

type TestScript = Rc<dyn Fn(&ScriptedRequest) -> Fate>;

pub(super) struct Network {
    stage: Rc<Stage>,
    requests: RequestFaults,
    /// Decides the fate of the requests that no fault has hit.
    script: RefCell<Option<TestScript>>,
    /// The ZooKeeper sessions of each isolated process. ZooKeeper no longer lists those that have expired.
    suspended: RefCell<BTreeMap<String, BTreeSet<i64>>>,
    killed: RefCell<BTreeSet<String>>,
}

thread_local! {
    /// The brokers take only a script that is `Send`, so it finds the network here.
    static NETWORK: RefCell<Weak<Network>> = const { RefCell::new(Weak::new()) };
}

impl Network {
    pub(super) fn new(stage: &Rc<Stage>) -> Rc<Self> {
        Rc::new(Self {
            stage: Rc::clone(stage),
            requests: RequestFaults::default(),
            script: RefCell::default(),
            suspended: RefCell::default(),
            killed: RefCell::default(),
        })
    }

    /// Puts this network in front of the stage's cluster.
    pub(super) fn connect(self: &Rc<Self>) {
        let cluster = self.stage.cluster();
        let seed = self.stage.seed;
        let trace = self.stage.trace.clone();

        // A latency depends on the time, and not on the messages before it. So removing an input changes few
        // others. None is zero, because the responses in that instant would be followed by requests with the
        // same latency.
        cluster.zookeeper().set_pace(Arc::new(move || {
            let millisecond = trace.elapsed().as_millis() as u64;
            Duration::from_millis(1 + hash_of(seed ^ millisecond, "latency") % MAX_LATENCY_MS)
        }));

        NETWORK.set(Rc::downgrade(self));
        cluster.brokers().set_script(|request| match NETWORK.with_borrow(Weak::upgrade) {
            Some(network) => network.fate(request),
            None => Fate::Respond,
        });
    }

    pub(super) fn set_script(&self, script: Option<TestScript>) {
        self.script.replace(script);
    }

    fn fate(&self, request: &ScriptedRequest) -> Fate {
        match self.fault_of(request) {
            Fate::Respond => Fate::RespondLate(self.latency(request)),
            fate => fate,
        }
    }

    /// Differs between the requests of one instant, so that their responses arrive in any order.
    fn latency(&self, request: &ScriptedRequest) -> Duration {
        let ScriptedRequest { process, broker, api, .. } = request;
        let purpose = format!("{process} {broker} {api} {:?}", self.stage.trace.elapsed());

        self.stage.duration(&purpose, 0, MAX_LATENCY_MS)
    }

    fn fault_of(&self, request: &ScriptedRequest) -> Fate {
        let Some(fate) = self.requests.fate(request) else {
            let script = self.script.borrow().clone();
            return script.map_or(Fate::Respond, |script| script(request));
        };

        if fate == Fate::LoseResponse {
            // the name follows the group's, and has no underscore itself
            let name = request.process.rsplit('_').next().unwrap_or_default();
            let sentence = format!("{name} commits, but the response is lost.");
            self.stage.note_fault(Fault::LostCommitResponse, Some(name), sentence);
        }
        fate
    }

    /// Loses the response to the next request of a kind that commits.
    pub(super) fn lose_response(&self, api: ApiKey) {
        self.requests.spoil_next(api, Fate::LoseResponse);
    }

    /// Cuts a process off from all servers. Call it again now and then, in case the process opens a new
    /// session.
    pub(super) fn isolate(&self, host: &Host) {
        self.requests.cut_off(&host.at_brokers, None);

        let zookeeper = self.stage.cluster().zookeeper();
        for session in zookeeper.sessions_of(&host.name) {
            zookeeper.suspend(session);
            self.suspended.borrow_mut().entry(host.name.clone()).or_default().insert(session);
        }
    }

    /// Ends the isolation of a process.
    pub(super) fn reconnect(&self, host: &Host) {
        if self.killed.borrow().contains(&host.name) {
            return;
        }

        // A connection whose requests were dropped cannot continue.
        let cluster = self.stage.cluster();
        self.requests.reconnect(&host.at_brokers);
        cluster.brokers().disconnect(&host.at_brokers);

        let sessions = self.suspended.borrow_mut().remove(&host.name);
        for session in sessions.unwrap_or_default() {
            cluster.zookeeper().reconnect(session);
        }
    }

    /// Ends the connections of a process for good, without a word to any server.
    pub(super) fn unplug(&self, host: &Host) {
        self.killed.borrow_mut().insert(host.name.clone());
        self.requests.cut_off(&host.at_brokers, None);

        let cluster = self.stage.cluster();
        cluster.brokers().vanish(&host.at_brokers);
        cluster.zookeeper().vanish(&host.name);
    }
}
