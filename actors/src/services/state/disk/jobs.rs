//! The queue of a subscription's work on its disk. One thread runs the jobs in their order.

use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::sleep;

use super::port::Disk;

type Job = Box<dyn FnOnce() + Send>;

/// Adds jobs. The queue needs no limit, because delivery waits when the checkpoints hold too much.
#[derive(Clone)]
pub(super) struct Jobs(UnboundedSender<Job>);

impl Jobs {
    pub(super) fn new(disk: Arc<dyn Disk>) -> (Self, JobRunner) {
        let (sender, queue) = unbounded_channel();
        (Self(sender), JobRunner { disk, queue, delayed: None })
    }

    /// A job that comes after the member's end is dropped.
    pub(super) fn add(&self, job: impl FnOnce() + Send + 'static) {
        let _ = self.0.send(Box::new(job));
    }
}

/// Runs the jobs. Dropping it runs those that are left, so that a shutdown writes its last checkpoints.
pub(crate) struct JobRunner {
    disk: Arc<dyn Disk>,
    queue: UnboundedReceiver<Job>,
    /// The job that waits for [`Disk::delay`].
    delayed: Option<Job>,
}

impl JobRunner {
    pub(crate) async fn run(&mut self) {
        while let Some(job) = self.queue.recv().await {
            self.delayed = Some(job);

            let delay = self.disk.delay();
            if !delay.is_zero() {
                sleep(delay).await;
            }

            if let Some(job) = self.delayed.take() {
                job();
            }
        }
    }
}

impl Drop for JobRunner {
    fn drop(&mut self) {
        while let Some(job) = self.delayed.take().or_else(|| self.queue.try_recv().ok()) {
            job();
        }
    }
}
