//! When to try again, and when to try another server meanwhile.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

pub(crate) use kafka_troupe_proto::backoff;
use tokio::time::timeout;

/// How long a server or an address may be silent before others are tried too. RFC 8305 suggests this for
/// addresses.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(250);

/// Tries `candidates` in order and returns the first success. A failure starts the next attempt at once.
/// Whenever `patience` passes without an outcome, the number of attempts in flight doubles, so that many
/// silent candidates cost little more than one.
///
/// # Errors
/// If all attempts fail, returns their errors in the order in which they occurred.
pub(crate) async fn first_success<C, T, E, F: Future<Output = Result<T, E>>>(
    candidates: Vec<C>,
    patience: Duration,
    attempt: impl Fn(C) -> F,
) -> Result<T, Vec<E>> {
    let mut waiting = candidates.into_iter();
    let mut attempts = Vec::new();
    let mut errors = Vec::new();
    let mut to_start = 1;

    loop {
        for candidate in waiting.by_ref().take(to_start) {
            attempts.push(Box::pin(attempt(candidate)));
        }
        if attempts.is_empty() {
            return Err(errors);
        }

        // The attempts are few, and a `FuturesUnordered` for each caller would lengthen the build.
        let next_outcome = poll_fn(|task| {
            for index in 0..attempts.len() {
                if let Poll::Ready(outcome) = attempts[index].as_mut().poll(task) {
                    drop(attempts.remove(index));
                    return Poll::Ready(outcome);
                }
            }
            Poll::Pending
        });

        let limit = if waiting.len() == 0 { Duration::MAX } else { patience };
        match timeout(limit, next_outcome).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => {
                errors.push(error);
                to_start = 1;
            }
            Err(_) => to_start = attempts.len(),
        }
    }
}
