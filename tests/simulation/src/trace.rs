//! The event log of a run: one line per event, with the simulated time.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// A shared handle to the event log.
#[derive(Clone)]
pub struct Trace {
    began: Instant,
    keeps: bool,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    fingerprint: DefaultHasher,
    lines: Vec<String>,
}

impl Trace {
    /// Starts a log. Events are always hashed, but stored only if `keeps` is set.
    pub fn new(keeps: bool) -> Self {
        Self { began: Instant::now(), keeps, inner: Arc::default() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Seconds since the beginning.
    pub fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    pub fn log(&self, event: fmt::Arguments<'_>) {
        let line = format!("{:9.3} {event}", self.seconds());
        let mut inner = self.inner();
        line.hash(&mut inner.fingerprint);
        if self.keeps {
            inner.lines.push(line);
        }
    }

    /// A hash of all events so far.
    pub fn fingerprint(&self) -> u64 {
        self.inner().fingerprint.finish()
    }

    /// The lines kept so far.
    pub fn lines(&self) -> Vec<String> {
        self.inner().lines.clone()
    }
}

impl FormatTime for Trace {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        write!(w, "{:9.3}  ", self.seconds())
    }
}

impl io::Write for Trace {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).trim_end().to_owned();
        self.inner().lines.push(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
