//! The running processes of the application: one or two, each with its member and its operator.

use std::sync::Arc;

use actix::spawn;
use futures_util::future::join_all;
use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_actors::chaos::Vanish;
use tokio::task::JoinHandle;

use super::application::{Application, Process, pull};
use super::input::INPUT;
use super::operator::{self, Ending};
use super::scene::Scene;

pub struct Fleet {
    scene: Arc<Scene>,
    /// The oldest comes first.
    members: Vec<Member>,
    /// The shutdowns that were begun during the run.
    leaving: Vec<JoinHandle<()>>,
    started: usize,
}

struct Member {
    process: Arc<Process>,
    handle: ConsumerHandle,
    operator: JoinHandle<Ending>,
}

impl Fleet {
    /// Starts the first member.
    pub async fn start(scene: &Arc<Scene>) -> Result<Self, String> {
        let mut fleet =
            Self { scene: Arc::clone(scene), members: Vec::new(), leaving: Vec::new(), started: 0 };
        fleet.add().await?;
        Ok(fleet)
    }

    async fn add(&mut self) -> Result<(), String> {
        self.started += 1;
        let name = format!("m{}", self.started);
        self.scene.trace.log(format_args!("{name} starts"));

        let Application { process, builder } = Application::new(&self.scene, name)?;
        let started = builder.spawn().await;
        let handle = started.map_err(|error| format!("{} did not start: {error}", process.name))?;

        for stream in handle.streams(INPUT) {
            spawn(pull(Arc::clone(&process), stream));
        }

        let operator = spawn(operator::watch(Arc::clone(&self.scene), handle.clone()));
        self.members.push(Member { process, handle, operator });
        Ok(())
    }

    /// Begins to shut a member down.
    fn dismiss(&mut self, process: &Process, handle: ConsumerHandle) {
        self.scene.trace.log(format_args!("{} leaves", process.name));
        self.leaving.push(spawn(async move { _ = handle.shutdown().await }));
    }

    /// Adds a second member, or shuts the older of two down.
    pub async fn hand_over(&mut self) -> Result<(), String> {
        if self.members.len() == 1 {
            return self.add().await;
        }

        let Member { process, handle, .. } = self.members.remove(0);
        self.dismiss(&process, handle);
        Ok(())
    }

    /// Kills the oldest process without notifying any server, and starts another.
    pub async fn kill_and_replace(&mut self) -> Result<(), String> {
        let Member { process, handle, operator } = self.members.remove(0);
        self.scene.trace.log(format_args!("{} is killed", process.name));

        process.kill();
        operator.abort();
        self.scene.zookeeper.vanish(&process.name);
        // the member may end before it responds
        let _ = handle.address().send(Vanish).await;
        self.scene.brokers.vanish(&process.name);

        self.add().await
    }

    /// Restarts a process whose health has advised that. Fails if a member has ended by itself.
    pub async fn restart_where_advised(&mut self) -> Result<(), String> {
        let Some(index) = self.members.iter().position(|member| member.operator.is_finished()) else {
            return Ok(());
        };

        let Member { process, handle, operator } = self.members.remove(index);
        if !matches!(operator.await, Ok(Ending::RestartAdvised)) {
            return Err(format!("{} has ended by itself", process.name));
        }

        self.scene.count("advised restarts");
        self.dismiss(&process, handle);
        self.add().await
    }

    /// Commits the acknowledged records of each member.
    pub async fn commit(&self) {
        for Member { handle, .. } in &self.members {
            // the caller repeats the commit until the group's offsets are complete
            let _ = handle.commit().await;
        }
    }

    /// Describes each member that would fail a readiness probe.
    pub async fn unready(&self) -> Vec<String> {
        let mut unready = Vec::new();
        for Member { process, handle, .. } in &self.members {
            let health = handle.health().await;
            if !health.is_ready() {
                unready.push(format!("{} is {health:?}", process.name));
            }
        }

        unready
    }

    pub async fn shut_down(mut self) {
        while let Some(Member { process, handle, .. }) = self.members.pop() {
            self.dismiss(&process, handle);
        }

        join_all(self.leaving).await;
    }
}
