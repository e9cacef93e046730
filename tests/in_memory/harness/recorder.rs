//! A list that handlers and observers append to and tests read.

use std::sync::atomic::AtomicUsize;

use tokio::sync::watch;

use super::*;

/// Clones share the items and the read position. Waits end at the very instant of the push.
#[derive(Clone)]
pub struct Recorder<T = String> {
    items: watch::Sender<Vec<T>>,
    read: Arc<AtomicUsize>,
}

impl<T> Default for Recorder<T> {
    fn default() -> Self {
        Self { items: watch::Sender::default(), read: Arc::default() }
    }
}

impl<T: Clone> Recorder<T> {
    /// Two clones: one for the test, and one to move into a closure.
    pub fn pair() -> (Self, Self) {
        let recorder = Self::default();
        (recorder.clone(), recorder)
    }

    pub fn push(&self, item: T) {
        self.items.send_modify(|items| items.push(item));
    }

    /// Every item, read or not.
    pub fn all(&self) -> Vec<T> {
        self.items.borrow().clone()
    }

    pub fn count(&self) -> usize {
        self.items.borrow().len()
    }

    pub async fn reaches(&self, count: usize) {
        let mut items = self.items.subscribe();
        let reached = timeout(PATIENCE, items.wait_for(|items| items.len() >= count)).await.is_ok();
        assert!(reached, "only {} of {count} items were recorded", self.count());
    }

    /// Waits for the next `count` unread items.
    pub async fn take(&self, count: usize) -> Vec<T> {
        let from = self.read.fetch_add(count, SeqCst);
        self.reaches(from + count).await;
        self.items.borrow()[from..from + count].to_vec()
    }

    pub async fn next(&self) -> T {
        self.take(1).await.remove(0)
    }

    /// Takes the unread items without waiting.
    pub fn unread(&self) -> Vec<T> {
        self.all().split_off(self.read.swap(self.count(), SeqCst))
    }

    /// Takes the unread items after a time that exceeds retry backoffs and the commit interval of [`scripted`].
    pub async fn settled(&self) -> Vec<T> {
        sleep(secs(15)).await;
        self.unread()
    }

    /// Takes the unread items once every other clone is dropped.
    pub async fn closed(&self) -> Vec<T> {
        until("the handler is dropped", || Arc::strong_count(&self.read) == 1).await;
        self.unread()
    }
}
