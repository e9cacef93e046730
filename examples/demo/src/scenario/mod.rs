//! The scenario: member `a` starts, `b` joins and is killed, `c` joins, and the result is audited.

mod moving;

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_troupe::ConsumerHandle;
use tokio::time::sleep;

use crate::Result;
use crate::audit::{Audit, Kill, MemberLog, TakenOver};
use crate::board::{Board, State};
use crate::dashboard::DashboardServer;
use crate::handled_log::{self, now_micros};
use crate::live::Live;
use crate::observer::Observer;
use crate::producing::{PARTITIONS, Producing, records_in_partition};
use crate::report::{Commits, Report};
use crate::servers::{Coordination, Peer, ServerKind, Servers};

/// When each step happens, as a fraction of the records produced.
const B_JOINS: f64 = 0.15;
const B_DIES: f64 = 0.4;
const C_JOINS: f64 = 0.75;

/// What each of two members owns.
const HALF_OF_PARTITIONS: usize = PARTITIONS as usize / 2;

/// How long the last automatic commits may take.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of each other wait.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The running demo.
pub struct Scenario<'a> {
    servers: &'a Servers,
    records: u64,
    board: Arc<Board>,
    live: Live,
    observer: Observer,
    /// The coordination with which the next member starts.
    coordination: Coordination,
    /// The member in this process.
    local: ConsumerHandle,
    local_name: &'static str,
    producing: Producing,
    dashboard: DashboardServer,
    /// The other running members.
    peers: Vec<Peer>,
}

impl<'a> Scenario<'a> {
    /// Starts member `a`, its dashboard and the producer.
    pub async fn start(servers: &'a Servers, coordination: Coordination, records: u64) -> Result<Self> {
        let observer = servers.observer(coordination).await?;
        let board = Arc::new(Board::default());
        let live = Live::new(Arc::clone(&board), records);

        live.say("member a joins with 4 streams");
        let local = servers.start_member("a", coordination, &board).await?;

        let dashboard = DashboardServer::start(local.clone(), servers.peer_dashboard())?;
        live.say(&format!("the dashboard is at {}", dashboard.url()));

        let producing = servers.start_producer(records);
        Ok(Self {
            servers,
            records,
            board,
            live,
            observer,
            coordination,
            local,
            local_name: "a",
            producing,
            dashboard,
            peers: Vec::new(),
        })
    }

    /// Runs the scenario and returns the report.
    pub async fn play(&mut self) -> Result<Report> {
        self.until_produced(B_JOINS).await?;
        self.join("b").await?;
        self.until("b to own half of the partitions", |demo| demo.owns_half("b")).await?;

        self.until_produced(B_DIES).await?;
        // otherwise the kill would cause no redelivery
        self.until("b to have handled more than is committed", |demo| demo.board.is_ahead_of_commits("b"))
            .await?;
        let kill = self.kill_b().await?;

        self.until_produced(C_JOINS).await?;
        self.join("c").await?;
        self.until("c to own half of the partitions", |demo| demo.owns_half("c")).await?;

        self.audit(kill).await
    }

    fn owns_half(&self, name: &str) -> bool {
        self.board.owned_by(name) == HALF_OF_PARTITIONS
    }

    /// Waits until all records are handled and committed, and checks the handlers' logs.
    async fn audit(&mut self, kill: Kill) -> Result<Report> {
        self.until("the producer to end", |demo| demo.producing.produced() == demo.records).await?;
        self.until("all records to be handled", |demo| demo.board.acked() >= demo.records).await?;
        self.live.say("all records are handled");

        let commits = self.commits().await?;
        self.live.end();

        let members = self.board.members();
        let mut logs = Vec::new();
        for member in &members {
            let entries = handled_log::read(&self.servers.log_folder(), &member.name)?;
            logs.push(MemberLog { member: &member.name, entries });
        }

        let audit = Audit::of(&logs, self.records, &kill);
        let session_timeout = self.coordination.session_timeout();
        Ok(Report { records: self.records, session_timeout, audit, kill, commits, members })
    }

    /// The dashboard's URL.
    pub fn dashboard(&self) -> String {
        self.dashboard.url()
    }

    /// Keeps the group running until Ctrl-C.
    pub async fn keep(&mut self) -> Result<()> {
        let mut end = std::pin::pin!(tokio::signal::ctrl_c());
        self.live.resume();

        loop {
            tokio::select! {
                ended = &mut end => return Ok(ended?),
                () = sleep(POLL_INTERVAL) => {}
            }

            // The user may kill a member now. That is no error, and the call only shows it on the board.
            for peer in &mut self.peers {
                peer.died();
            }
            if self.live.draws() {
                self.live.draw(self.producing.produced());
            }
        }
    }

    /// Shuts down all members.
    pub async fn end(mut self) -> Result<()> {
        for peer in self.peers.drain(..) {
            peer.leave(&self.board).await?;
        }
        self.leave().await;
        self.observer.close().await;
        Ok(())
    }

    /// Shuts down the member in this process.
    async fn leave(&self) {
        self.local.shutdown().await;
        self.board.set_state(self.local_name, State::Left);
    }

    async fn join(&mut self, name: &'static str) -> Result<()> {
        self.live.say(&format!("member {name} joins"));

        let peer = self.servers.start_peer(name, self.coordination, &self.board).await?;
        self.peers.push(peer);
        Ok(())
    }

    /// Kills member `b` and waits until its partitions have new owners.
    async fn kill_b(&mut self) -> Result<Kill> {
        let b = self.peers.pop().ok_or("member b is not running")?;

        let mut owned = Vec::new();
        for partition in 0..PARTITIONS {
            let owner = self.observer.owner(partition).await?;
            if owner.as_deref() == Some("b") {
                owned.push(partition);
            }
        }

        b.kill(&self.board).await?;
        let at_micros = now_micros();
        self.live.say(&format!("member b was killed; it owned partitions {owned:?}"));

        let partitions = self.until_taken_over(owned).await?;

        let last_takeover = partitions.iter().map(|taken| taken.at_micros).max().unwrap_or(at_micros);
        let took = (last_takeover - at_micros) as f64 / 1e6;
        self.live.say(&format!("the partitions of b have new owners, {took:.2} s after the kill"));

        Ok(Kill { member: "b".to_owned(), at_micros, partitions })
    }

    /// Waits until other members own the partitions that `b` has `owned`, and finds the last commit of `b` in each.
    async fn until_taken_over(&mut self, mut owned: Vec<i32>) -> Result<Vec<TakenOver>> {
        // nobody else commits these partitions until the session of b has timed out
        let mut last_commits = vec![0; PARTITIONS as usize];
        for &partition in &owned {
            last_commits[partition as usize] = self.observer.committed(partition).await?.unwrap_or(0);
        }

        let mut taken_over = Vec::new();
        let begun = Instant::now();

        while !owned.is_empty() {
            self.poll("others to own the partitions of b", begun).await?;

            for partition in owned.clone() {
                // read the offset first: if b is still the owner afterwards, no other member can have committed it
                let offset = self.observer.committed(partition).await?.unwrap_or(0);

                match self.observer.owner(partition).await? {
                    Some(owner) if owner == "b" => last_commits[partition as usize] = offset,
                    Some(by) => {
                        let committed = last_commits[partition as usize];
                        taken_over.push(TakenOver { partition, committed, by, at_micros: now_micros() });
                        owned.retain(|other| *other != partition);
                    }
                    None => {}
                }
            }
        }

        Ok(taken_over)
    }

    /// Waits up to 10 s for automatic commits to reach the end of every partition, and returns the offsets.
    async fn commits(&mut self) -> Result<Vec<Commits>> {
        let ends = self.servers.log_end_offsets()?;
        let begun = Instant::now();

        loop {
            let mut all = Vec::new();
            for (partition, end) in (0..).zip(&ends) {
                let owner = self.observer.owner(partition).await?;
                let committed = self.observer.committed(partition).await?;
                let produced = records_in_partition(self.records, partition);
                all.push(Commits { partition, produced, log_end: *end, committed, owner });
            }

            if all.iter().all(Commits::is_complete) || begun.elapsed() > COMMIT_TIMEOUT {
                return Ok(all);
            }
            self.poll("commits", begun).await?;
        }
    }

    async fn until_produced(&mut self, fraction: f64) -> Result<()> {
        let wanted = (self.records as f64 * fraction) as u64;
        self.until("the producer", |demo| demo.producing.produced() >= wanted).await
    }

    async fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) -> Result<()> {
        let begun = Instant::now();
        while !done(self) {
            self.poll(what, begun).await?;
        }
        Ok(())
    }

    /// One step of a wait: redraws, and fails on a timeout or if the producer or a member has stopped.
    async fn poll(&mut self, what: &str, begun: Instant) -> Result<()> {
        self.live.draw(self.producing.produced());

        self.producing.check()?;
        if let Some(name) = self.peers.iter_mut().find_map(Peer::died) {
            return Err(format!("member {name} exited unexpectedly; see {name}.stderr and {name}.log").into());
        }
        if begun.elapsed() > TIMEOUT {
            return Err(format!("timed out after {TIMEOUT:?} waiting for {what}").into());
        }

        sleep(POLL_INTERVAL).await;
        Ok(())
    }
}
