//! The event log of one run of a story, with the simulated time of each event.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A shared handle to the event log.
#[derive(Clone, Debug)]
pub struct Trace {
    began: Instant,
    lines: Arc<Mutex<Vec<Line>>>,
}

#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) time: Duration,
    pub(super) text: String,
    /// The application's own words after the text, such as an error. They may differ between runs.
    pub(super) quote: Option<String>,
    role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Role {
    /// A sentence of the story that a failure prints.
    Step,
    /// An event that is left out of that story, and must repeat like a step.
    Detail,
    /// A line of the members' own log, which may differ between runs.
    Comment,
}

impl Trace {
    /// Starts a log at the current time of the paused clock.
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), lines: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Line>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Adds a sentence to the story.
    pub(super) fn tell(&self, sentence: String, quote: Option<String>) {
        let time = self.elapsed();
        self.lock().push(Line { time, text: sentence, quote, role: Role::Step });
    }

    /// Adds an event that the story leaves out.
    pub fn log(&self, event: fmt::Arguments<'_>) {
        self.add(event.to_string(), Role::Detail);
    }

    /// Adds a line that is not compared between runs.
    pub fn comment(&self, text: String) {
        self.add(text, Role::Comment);
    }

    fn add(&self, text: String, role: Role) {
        let time = self.elapsed();
        self.lock().push(Line { time, text, quote: None, role });
    }

    /// A copy that later events do not reach.
    pub(super) fn snapshot(&self) -> Self {
        Self { began: self.began, lines: Arc::new(Mutex::new(self.lock().clone())) }
    }

    pub(super) fn len(&self) -> usize {
        self.lock().len()
    }

    pub(super) fn steps(&self) -> Vec<Line> {
        self.lock().iter().filter(|line| line.role == Role::Step).cloned().collect()
    }

    /// The lines that are equal in each run of a story, apart from their quotes.
    pub(super) fn events(&self) -> Vec<Line> {
        self.lock().iter().filter(|line| line.role != Role::Comment).cloned().collect()
    }

    /// A hash of all events so far.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for Line { time, text, role, .. } in self.events() {
            (time, text, role).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// All lines so far, each with its time.
    pub fn lines(&self) -> Vec<String> {
        self.lock().iter().map(Line::to_string).collect()
    }
}

impl Line {
    /// The text with its quote.
    pub(super) fn sentence(&self) -> String {
        match &self.quote {
            Some(quote) => format!("{} {quote}", self.text),
            None => self.text.clone(),
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:9.3} {}", self.time.as_secs_f64(), self.sentence())
    }
}
