//! Keeps an outage from flooding the log: a failure is logged once for each cause, and then counted.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// How long a logged cause is only counted.
const INTERVAL: Duration = Duration::from_secs(30);
/// The most causes that are logged with one message in an interval. Errors that quote their record all differ.
const MOST_CAUSES: usize = 3;

/// Logs a failure with the error text `why` at a level, or at `debug` if the [`FailureLog`] finds it repeated.
macro_rules! log_failure {
    (target: $target:expr, $log:expr, $level:ident, $message:expr, $why:expr, $($fields:tt)+) => {
        match $log.admit($message, $why) {
            Some(line) => tracing::$level!(target: $target, $($fields)+, repeats = line.repeats, "{}", $message),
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
    causes: Vec<String>,
    unlogged: u64,
}

/// Permission to log a failure.
pub(crate) struct Line {
    /// Describes the failures of the previous interval that were only counted.
    pub(crate) repeats: Option<String>,
}

impl FailureLog {
    pub(crate) fn admit(&self, message: &'static str, why: &str) -> Option<Line> {
        let (cause, mut all) = (cause_of(why), lock(&self.0));
        let at = all.iter().position(|it| it.message == message);
        let Some(current) = at.map(|at| &mut all[at]).filter(|it| it.began.elapsed() < INTERVAL) else {
            let ended = at.map(|at| all.swap_remove(at)).filter(|it| it.unlogged > 0);
            all.push(Interval { message, began: Instant::now(), causes: vec![cause], unlogged: 0 });
            let describe =
                |it: Interval| format!("{} more in the last {} s", it.unlogged, it.began.elapsed().as_secs());
            return Some(Line { repeats: ended.map(describe) });
        };
        if current.causes.len() == MOST_CAUSES || current.causes.contains(&cause) {
            current.unlogged += 1;
            return None;
        }
        current.causes.push(cause);
        Some(Line { repeats: None })
    }
}

/// An error's text without the words that have a digit, such as offsets, ids and ports.
fn cause_of(why: &str) -> String {
    why.split_whitespace().filter(|word| !word.contains(|it: char| it.is_ascii_digit())).collect()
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
