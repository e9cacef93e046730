//! Keeps an outage from flooding the log: a failure is logged once for each cause, and then counted.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// How long a logged cause is only counted.
const INTERVAL: Duration = Duration::from_secs(30);
/// The most causes that are logged with one message in an interval. Errors that quote their record all
/// differ.
const MOST_CAUSES: usize = 3;

/// Logs a failure with the error text `why` at a level, or at `debug` if the [`FailureLog`] finds it
/// repeated.
macro_rules! log_failure {
    (target: $target:expr, $log:expr, $level:ident, $message:expr, $why:expr, $($fields:tt)+) => {
        match $log.admit($message, $why) {
            Some(line) => {
                tracing::$level!(target: $target, $($fields)+, repeats = line.repeats, "{}", $message)
            }
            None => tracing::debug!(target: $target, $($fields)+, "{}", $message),
        }
    };
    ($log:expr, $($rest:tt)+) => {
        log_failure!(target: module_path!(), $log, $($rest)+)
    };
}
pub(crate) use log_failure;

/// What has been logged lately. Clones share it, so that it outlives handlers and claims.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailureLog(Arc<Mutex<Vec<Interval>>>);

/// The failures with one message, from a logged one on.
#[derive(Debug)]
struct Interval {
    message: &'static str,
    began: Instant,
    /// The causes that were logged, at most [`MOST_CAUSES`].
    causes: Vec<String>,
    /// The failures that were only counted.
    unlogged: u64,
}

/// Permission to log a failure.
pub(crate) struct Line {
    /// Describes the failures of the previous interval that were only counted.
    pub(crate) repeats: Option<String>,
}

impl FailureLog {
    /// Returns permission to log a failure, or else counts it.
    pub(crate) fn admit(&self, message: &'static str, why: &str) -> Option<Line> {
        let cause = cause_of(why);
        let mut intervals = lock(&self.0);

        let mut ended = None;
        if let Some(index) = intervals.iter().position(|interval| interval.message == message) {
            if intervals[index].began.elapsed() < INTERVAL {
                return intervals[index].admit(cause);
            }
            ended = Some(intervals.swap_remove(index));
        }

        intervals.push(Interval { message, began: Instant::now(), causes: vec![cause], unlogged: 0 });
        Some(Line { repeats: ended.and_then(|ended| ended.describe_unlogged()) })
    }
}

impl Interval {
    fn admit(&mut self, cause: String) -> Option<Line> {
        if self.causes.len() == MOST_CAUSES || self.causes.contains(&cause) {
            self.unlogged += 1;
            return None;
        }

        self.causes.push(cause);
        Some(Line { repeats: None })
    }

    fn describe_unlogged(&self) -> Option<String> {
        if self.unlogged == 0 {
            return None;
        }
        Some(format!("{} more in the last {} s", self.unlogged, self.began.elapsed().as_secs()))
    }
}

/// An error's text without the words that have a digit, such as offsets, ids and ports.
fn cause_of(why: &str) -> String {
    let has_digit = |word: &str| word.contains(|character: char| character.is_ascii_digit());
    why.split_whitespace().filter(|word| !has_digit(word)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_failure_is_either_logged_or_counted() {
        let log = FailureLog::default();
        let causes = ["order 1: down", "order 2f: down", "full", "denied", "full", "a fourth cause"];
        assert_eq!(
            causes.map(|why| log.admit("retry", why).is_some()),
            [true, false, true, true, false, false]
        );
        assert!(log.admit("stop", "full").is_some(), "another message has its own causes");
        for expected in [Some("3 more in the last 30 s"), None] {
            tokio::time::advance(INTERVAL).await;
            assert_eq!(log.admit("retry", "full").unwrap().repeats.as_deref(), expected);
        }
    }
}
