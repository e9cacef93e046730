//! Sends lines while it collects their results, until the input ends, a line fails or a signal arrives.

use std::convert::Infallible;
use std::io::{self, IsTerminal};
use std::time::Duration;

use kafka_troupe::producer::{Delivery, Outgoing, Producer};
use tokio::sync::{Notify, Semaphore, mpsc};

use super::Args;
use super::format::Format;
use super::lines::Lines;
use super::tally::Tally;
use crate::exit::Failure;
use crate::output::progress::Progress;
use crate::shutdown_signals::ShutdownSignals;

/// How many lines may await their results. The window starts at one line and grows with each that is stored,
/// so that little is in flight when a topic rejects the whole input. The producer limits the bytes.
const MAX_WINDOW: u64 = 20_000;

/// How long the lines in flight may still take after a failure. The wait is limited because each further
/// rejection takes several round trips.
const WAIT_AFTER_FAILURE: Duration = Duration::from_secs(20);

/// Why no more lines were sent.
pub enum End {
    /// The input has ended.
    Complete,
    /// A signal arrived, or a line that was sent has failed.
    Stopped,
    /// The next line could not be sent.
    Failed(Failure),
}

/// Sends the lines, and returns once every line that was sent has a result.
///
/// Three futures run together: one sends lines, one collects their results, and one handles signals. Either
/// of the last two may stop the first.
pub async fn send(
    producer: &Producer,
    args: &Args,
    format: &Format,
    lines: &mut Lines,
    signals: ShutdownSignals,
) -> (End, Tally) {
    let stop = &Notify::new();
    let window = &Semaphore::new(1);
    let max_window = if args.sync { 1 } else { MAX_WINDOW };
    let (sent, deliveries) = mpsc::unbounded_channel();

    let sending = send_lines(producer, args, format, lines, window, sent);
    let send_until_stopped = async {
        tokio::select! {
            biased;
            () = stop.notified() => End::Stopped,
            result = sending => match result {
                Ok(()) => End::Complete,
                Err(failure) => End::Failed(failure),
            },
        }
    };
    let results = collect(producer, deliveries, window, max_window, stop);

    tokio::select! {
        biased;
        never = handle_signals(signals, producer, stop) => match never {},
        done = async { tokio::join!(send_until_stopped, results) } => done,
    }
}

/// Enqueues each line once the `window` has a permit for it, and passes its delivery to `sent`.
async fn send_lines(
    producer: &Producer,
    args: &Args,
    format: &Format,
    lines: &mut Lines,
    window: &Semaphore,
    sent: mpsc::UnboundedSender<Delivery>,
) -> Result<(), Failure> {
    while let Some(line) = lines.next().await.map_err(Failure::Usage)? {
        let mut record = format.parse(line, Outgoing::to(&args.topic)).map_err(Failure::Usage)?;
        if let Some(partition) = args.partition {
            record = record.partition(partition);
        }

        // `collect` returns the permit when the line is stored.
        window.acquire().await?.forget();

        let delivery = producer.enqueue(record).await.map_err(|error| {
            if error.problem.is_of_record() { Failure::usage(error) } else { Failure::work(error) }
        })?;
        sent.send(delivery)?;
    }

    Ok(())
}

/// Awaits the deliveries in the order of their lines. A failure stops the sending.
async fn collect(
    producer: &Producer,
    mut deliveries: mpsc::UnboundedReceiver<Delivery>,
    window: &Semaphore,
    max_window: u64,
    stop: &Notify,
) -> Tally {
    let mut tally = Tally::default();

    // A counter would overwrite what the user types.
    let is_typed = io::stdin().is_terminal();
    let progress = if is_typed { None } else { Some(Progress::of("records stored", None)) };

    while let Some(delivery) = deliveries.recv().await {
        match delivery.await {
            Ok(_) => {
                tally.add_stored();

                // The first permit is the line's own, and the second grows the window.
                window.add_permits(if tally.stored < max_window { 2 } else { 1 });
                if let Some(progress) = &progress {
                    progress.add(1);
                }
            }
            Err(error) => {
                let is_first_failure = tally.first_error.is_none();
                tally.add_failed(error);

                stop.notify_one();
                if is_first_failure {
                    give_up(producer, WAIT_AFTER_FAILURE).await;
                }
            }
        }
    }

    if let Some(progress) = &progress {
        progress.clear();
    }
    tally
}

/// Stops the sending at the first signal, and gives up the records in flight at the second.
async fn handle_signals(mut signals: ShutdownSignals, producer: &Producer, stop: &Notify) -> Infallible {
    signals.next().await;
    stop.notify_one();
    say!("waiting for the records in flight; interrupt again to give them up");

    signals.next().await;
    give_up(producer, Duration::ZERO).await;

    std::future::pending().await
}

/// Closes the producer, which fails the records that are still in flight `after` this time.
async fn give_up(producer: &Producer, after: Duration) {
    // Each `Delivery` reports its own failure.
    let _ = producer.close(after).await;
}
