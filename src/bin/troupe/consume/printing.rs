//! Prints records until a limit is reached or a signal arrives.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use kafka_troupe::Record;
use kafka_troupe::decoder::NotReady;
use kafka_troupe::error::ConsumeError;
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::args::Args;
use super::formatter::Formatter;
use crate::exit::{Answer, Failure, Outcome};
use crate::output::{Output, stdout};
use crate::shutdown_signals::ShutdownSignals;

/// How long a write to a blocked stdout may delay the exit after a signal.
const LAST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The stack size of the printing thread. It must suffice to decode the most deeply nested Protobuf message.
const STACK_BYTES: usize = 8 << 20;

/// How long a record waits for its schema before the first note says so.
const FIRST_WAIT_NOTE: Duration = Duration::from_secs(1);

/// The time between further notes about that wait.
const WAIT_NOTE_INTERVAL: Duration = Duration::from_secs(30);

/// A source of records.
pub trait Source {
    /// Acknowledges the previous record and returns the next, or `None` at the end. Cancel-safe.
    async fn next(&mut self) -> Option<Result<Record, ConsumeError>>;

    /// Resumes after an unreadable record.
    async fn skip(&mut self, unread: &ConsumeError) -> Result<(), Failure>;

    /// A way to skip the unreadable record other than `--skip-message-on-error`.
    fn advice(&self, unread: &ConsumeError) -> Option<String>;

    /// Called when no record arrived in time. Names the partitions that could not be read, so that the
    /// timeout is not mistaken for the end of the topic.
    async fn timed_out(&mut self);

    /// Acknowledges the delivered records, but the last one only if it is finished.
    fn ack(&mut self, last_record: LastRecord);
}

/// What became of the last record that a [`Source`] delivered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LastRecord {
    /// It was printed or skipped.
    Finished,
    /// An error or a signal came first, so a commit must not pass it.
    Unfinished,
}

/// The result of [`Printing::print`].
pub struct Printed<S> {
    /// `None` if the printing thread did not return the source, for example because stdout is blocked.
    pub source: Option<S>,
    pub outcome: Outcome,
}

/// The formatter and the limits of a run.
pub struct Printing {
    formatter: Formatter,
    /// Whether stdout carries JSON, so that all other lines must go to stderr.
    pub is_json: bool,
    print_offsets: bool,
    skip_on_error: bool,
    limit: Option<u64>,
    /// How long to wait for a record. `Duration::MAX` means that no timeout is set.
    idle_timeout: Duration,
    /// The records that were printed, or skipped because they could not be decoded.
    processed: u64,
    /// The text of the current record. The buffer is reused.
    line: Vec<u8>,
}

impl Printing {
    pub fn new(formatter: Formatter, args: &Args, output: Output) -> Self {
        Self {
            is_json: output == Output::Json || formatter.is_json(),
            formatter,
            print_offsets: args.simple.print_offsets,
            skip_on_error: args.skip_message_on_error,
            limit: args.limit(),
            idle_timeout: args.idle_timeout(),
            processed: 0,
            line: Vec::new(),
        }
    }

    /// Applies `consumer.timeout.ms`, unless `--timeout-ms` is set.
    pub fn with_default_timeout(mut self, limit: Option<Duration>) -> Self {
        if self.idle_timeout == Duration::MAX
            && let Some(limit) = limit
        {
            self.idle_timeout = limit;
        }
        self
    }

    /// Prints until a limit, the end of the source or a signal, and acknowledges exactly the printed records.
    /// Printing runs on its own thread. If stdout is blocked at a signal, that thread is abandoned and the
    /// source is not returned.
    pub async fn print<S: Source + Send + 'static>(
        self,
        mut source: S,
        signals: &mut ShutdownSignals,
    ) -> Printed<S> {
        // Dropping `stop` ends the printing.
        let (stop, stopped) = oneshot::channel();
        let (send_result, mut result) = oneshot::channel();

        let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return Printed { source: Some(source), outcome: Err(error.into()) },
        };
        let spawned = thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let outcome = runtime.block_on(self.print_and_ack(&mut source, stopped));

            // The receiver is gone only if the process is exiting.
            let _ = send_result.send(Printed { source: Some(source), outcome });
        });
        if let Err(error) = spawned {
            return Printed { source: None, outcome: Err(error.into()) };
        }

        let printed = tokio::select! {
            printed = &mut result => printed,
            () = signals.next() => {
                drop(stop);
                let Ok(printed) = timeout(LAST_LINE_TIMEOUT, result).await else {
                    say!("stdout is blocked; exiting without the last line");
                    return Printed { source: None, outcome: Ok(Answer::Yes) };
                };
                printed
            }
        };

        printed.unwrap_or_else(|_| Printed {
            source: None,
            outcome: Err(Failure::work("the printing thread ended unexpectedly")),
        })
    }

    /// The work of the printing thread.
    async fn print_and_ack(mut self, source: &mut impl Source, stopped: oneshot::Receiver<()>) -> Outcome {
        let printed = self.print_all(source, stopped).await;
        let last_record = match printed {
            Ok(last_record) => last_record,
            Err(_) => LastRecord::Unfinished,
        };
        source.ack(last_record);

        let outcome = match printed {
            Ok(_) => Ok(Answer::Yes),
            Err(Failure::PipeClosed) => {
                say!("Unable to write to standard out, closing consumer.");
                Ok(Answer::Yes)
            }
            Err(failure) => Err(failure),
        };

        say!("Processed a total of {} messages", self.processed);
        outcome
    }

    /// Prints records until a limit is reached, the source ends, or the sender of `stopped` is dropped.
    async fn print_all(
        &mut self,
        source: &mut impl Source,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<LastRecord, Failure> {
        while self.limit.is_none_or(|limit| self.processed < limit) {
            // This yields, so that a backlog does not delay a signal.
            tokio::task::consume_budget().await;

            let next = tokio::select! {
                biased;
                _ = &mut stopped => break,
                next = timeout(self.idle_timeout, source.next()) => next,
            };
            let Ok(next) = next else {
                say!("No record for {:?}.", self.idle_timeout);
                source.timed_out().await;
                break;
            };

            match next {
                Some(Ok(record)) => {
                    // A record whose schema is still being fetched is tried again once that has arrived.
                    while let Some(not_ready) = self.print_one(&record)? {
                        tokio::select! {
                            biased;
                            _ = &mut stopped => return Ok(LastRecord::Unfinished),
                            ready = until_ready(&record, &not_ready, self.idle_timeout) => ready?,
                        }
                    }
                }
                Some(Err(unread)) if self.skip_on_error => {
                    say!("{unread}; skipping it");
                    source.skip(&unread).await?;
                }
                Some(Err(unread)) => return Err(cannot_be_read(&unread, source.advice(&unread))),
                None => break,
            }
        }

        Ok(LastRecord::Finished)
    }

    /// Prints or skips a record, and returns `None`. If its decoder must first wait for a schema, prints
    /// nothing and returns what to wait for.
    fn print_one(&mut self, record: &Record) -> Result<Option<NotReady>, Failure> {
        self.line.clear();
        let formatted = self.formatter.write(record, &mut self.line);

        if let Err(error) = &formatted
            && let Some(not_ready) = error.downcast_ref::<NotReady>()
        {
            return Ok(Some(not_ready.clone()));
        }

        if self.print_offsets {
            let offset_line = format!("next offset = {}\n", record.offset() + 1);
            if self.is_json {
                say!("{offset_line}");
            } else {
                self.line.splice(..0, offset_line.into_bytes());
            }
        }

        match formatted {
            Ok(()) => write_through(&self.line)?,
            Err(why) if self.skip_on_error => say!("cannot decode {}: {why}; skipping it", place_of(record)),
            Err(why) => {
                return Err(Failure::work(format!(
                    "cannot decode {}: {why}; to skip it, consume with --skip-message-on-error",
                    place_of(record)
                )));
            }
        }

        // Kafka's tool counts skipped records too.
        self.processed += 1;
        Ok(None)
    }
}

/// Names a record in a message, such as `orders-0 at offset 7`.
pub fn place_of(record: &Record) -> String {
    format!("{}-{} at offset {}", record.topic(), record.partition(), record.offset())
}

/// Waits for a record's schema for at most `limit`, and says why if that takes long.
async fn until_ready(record: &Record, not_ready: &NotReady, limit: Duration) -> Result<(), Failure> {
    let place = place_of(record);

    let waiting = async {
        let mut until_note = FIRST_WAIT_NOTE;
        loop {
            match timeout(until_note, not_ready.wait()).await {
                Ok(result) => return result,
                Err(_) => say!("waiting to decode {place}: {not_ready}"),
            }
            until_note = WAIT_NOTE_INTERVAL;
        }
    };

    let result = timeout(limit, waiting).await.unwrap_or_else(|_| Err(not_ready.to_string()));
    result.map_err(|why| Failure::work(format!("cannot decode {place}: {why}")))
}

/// Flushes the line, so that it is written before its record is acknowledged.
fn write_through(line: &[u8]) -> Result<(), Failure> {
    let mut out = stdout();
    let written = out.write_all(line).and_then(|()| out.flush());

    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::PipeClosed,
        _ => Failure::work(format!("cannot write to standard out: {error}")),
    })
}

fn cannot_be_read(unread: &ConsumeError, advice: Option<String>) -> Failure {
    let ConsumeError { topic, partition, offset, why, .. } = unread;
    let alternative = advice.map(|advice| format!(", or {advice}")).unwrap_or_default();

    Failure::work(format!(
        "cannot read {topic}-{partition} at offset {offset}: {why}; to skip it, consume with \
         --skip-message-on-error{alternative}"
    ))
}
