//! Carries the requests to cancel a call from an operator to a stream's driver.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::actors::share::StalledRecord;
use crate::actors::share::job::Job;
use crate::base::sync::lock;
use crate::data::record::locked::Lock as AcquisitionLock;

/// The records that are given up while the stream may have their calls.
#[derive(Default)]
pub(crate) struct CancelRequests {
    requests: Mutex<Vec<Request>>,
    /// Spares each poll of the driver the lock.
    has_any: AtomicBool,
}

struct Request {
    acquisition: Arc<AcquisitionLock>,
    offset: i64,
    /// Dropped when the stream has no call with the record.
    running: oneshot::Sender<()>,
}

impl Request {
    fn is_for(&self, job: &Job) -> bool {
        Arc::ptr_eq(&self.acquisition, &job.locked().lock) && self.offset == job.record.offset()
    }
}

impl CancelRequests {
    /// Adds a request. The future ends when the driver has found no call with the record.
    pub(super) fn add(&self, record: &StalledRecord) -> impl Future<Output = ()> + use<> {
        let (running, ended) = oneshot::channel();
        let acquisition = Arc::clone(&record.lock);

        let mut requests = lock(&self.requests);
        requests.push(Request { acquisition, offset: record.offsets.start, running });
        self.has_any.store(true, SeqCst);

        async move { _ = ended.await }
    }

    #[inline]
    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(SeqCst)
    }

    pub(super) fn names(&self, job: &Job) -> bool {
        lock(&self.requests).iter().any(|request| request.is_for(job))
    }

    /// Ends the requests whose records are not among the `running` jobs, or for which nobody waits.
    pub(super) fn end_all_but(&self, running: &[&Job]) {
        let mut requests = lock(&self.requests);

        requests.retain(|request| {
            let is_running = running.iter().any(|job| request.is_for(job));
            is_running && !request.running.is_closed()
        });
        self.has_any.store(!requests.is_empty(), SeqCst);
    }
}
