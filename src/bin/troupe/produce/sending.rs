//! Sends lines while it collects their results, until the input ends, a line fails or a signal arrives.

use std::convert::Infallible;
use std::io::{self, IsTerminal};
use std::time::Duration;

use kafka_troupe::{Delivery, Outgoing, Producer};
use tokio::sync::{Notify, Semaphore, mpsc};

use super::Args;
use super::format::Format;
use super::lines::Lines;
use super::tally::Tally;
use crate::exit::Failure;
use crate::output::progress::Progress;
use crate::shutdown_signals::ShutdownSignals;

/// How many lines may await their results. The window starts at one line and grows with each that is stored, so that
/// little is in flight when a topic rejects the whole input. The producer limits the bytes.
const MAX_WINDOW: u64 = 20_000;
/// How long the lines in flight get after a failure. Each further rejection takes several round trips.
const LAST_WAIT: Duration = Duration::from_secs(20);

/// Why no more lines were sent.
pub enum End {
    Complete,
    /// A signal arrived, or a line that was sent has failed.
    Stopped,
    /// The next line could not be sent.
    Failed(Failure),
}

/// Returns once every line that was sent has a result.
pub async fn send(
    producer: &Producer,
    args: &Args,
    format: &Format,
    mut lines: Lines,
    signals: ShutdownSignals,
) -> (End, Tally) {
    let stop = &Notify::new();
    let room = &Semaphore::new(1);
    let max_window = if args.sync { 1 } else { MAX_WINDOW };
    let (sent, deliveries) = mpsc::unbounded_channel();
    let feed = async move {
        while let Some(line) = lines.next().await.map_err(Failure::Usage)? {
            let mut record = format.parse(line, Outgoing::to(&args.topic)).map_err(Failure::Usage)?;
            if let Some(partition) = args.partition {
                record = record.partition(partition);
            }
            room.acquire().await?.forget();
            let delivery = producer.enqueue(record).await.map_err(|error| {
                if error.problem.is_of_record() { Failure::usage(error) } else { Failure::work(error) }
            })?;
            sent.send(delivery)?;
        }
        Ok(End::Complete)
    };
    let feed_until_stopped = async {
        tokio::select! {
            biased;
            () = stop.notified() => End::Stopped,
            end = feed => end.unwrap_or_else(End::Failed),
        }
    };
    let results = collect(producer, deliveries, room, max_window, stop);
    tokio::select! {
        biased;
        never = handle_signals(signals, producer, stop) => match never {},
        done = async { tokio::join!(feed_until_stopped, results) } => done,
    }
}

async fn collect(
    producer: &Producer,
    mut deliveries: mpsc::UnboundedReceiver<Delivery>,
    room: &Semaphore,
    max_window: u64,
    stop: &Notify,
) -> Tally {
    let mut tally = Tally::default();
    // a counter would overwrite what the user types
    let progress = (!io::stdin().is_terminal()).then(|| Progress::of("records stored", None));
    while let Some(delivery) = deliveries.recv().await {
        match delivery.await {
            Ok(_) => {
                tally.add(None);
                room.add_permits(if tally.stored < max_window { 2 } else { 1 });
                progress.iter().for_each(|it| it.add(1));
            }
            Err(error) => {
                tally.add(Some(error));
                stop.notify_one();
                if tally.lines_sent - tally.stored == 1 {
                    give_up(producer, LAST_WAIT).await;
                }
            }
        }
    }
    progress.iter().for_each(Progress::clear);
    tally
}

async fn handle_signals(mut signals: ShutdownSignals, producer: &Producer, stop: &Notify) -> Infallible {
    signals.next().await;
    stop.notify_one();
    say!("waiting for the records in flight; interrupt again to give them up");
    signals.next().await;
    give_up(producer, Duration::ZERO).await;
    std::future::pending().await
}

async fn give_up(producer: &Producer, after: Duration) {
    // each `Delivery` reports its own failure
    let _ = producer.close(after).await;
}
