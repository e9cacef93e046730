//! What members log.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use tracing::Dispatch;
use tracing::subscriber::{DefaultGuard, NoSubscriber};

/// Sets this thread's subscriber until the guard is dropped.
pub fn set_subscriber(subscriber: impl tracing::Subscriber + Send + Sync + 'static) -> DefaultGuard {
    // With only one subscriber alive, tracing caches the interest of the thread that reaches a callsite first, so a
    // test without a subscriber would disable that callsite for this one.
    static SECOND: OnceLock<Dispatch> = OnceLock::new();
    SECOND.get_or_init(|| Dispatch::new(NoSubscriber::default()));
    tracing::subscriber::set_default(subscriber)
}

/// What was logged in this thread.
#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    /// Captures the log until the guard is dropped.
    pub fn begin() -> (Self, DefaultGuard) {
        let log = Self::default();
        let to = log.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || to.clone()).finish();
        (log, set_subscriber(subscriber))
    }

    /// The lines at `warn` and `error`.
    pub fn warnings(&self) -> Vec<String> {
        self.lines().filter(|it| it.contains("WARN") || it.contains("ERROR")).collect()
    }

    /// The number of warnings that contain `text`.
    pub fn count(&self, text: &str) -> usize {
        self.warnings().iter().filter(|line| line.contains(text)).count()
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        let bytes = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect::<Vec<_>>().into_iter()
    }
}

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
