//! Prints records until a limit is reached or a signal arrives.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use kafka_troupe::decoder::NotReady;
use kafka_troupe::{ConsumeError, Record};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::args::Args;
use super::formatter::Formatter;
use crate::exit::{Answer, Failure, Outcome};
use crate::output::Output;
use crate::shutdown_signals::ShutdownSignals;

/// How long a write to a blocked stdout may delay the exit after a signal.
const LAST_LINE: Duration = Duration::from_secs(2);
/// The stack of the printing thread, which the most deeply nested Protobuf message needs.
const STACK_BYTES: usize = 8 << 20;

/// A source of records.
pub trait Source {
    /// Acknowledges the previous record and returns the next, or `None` at the end. Cancel-safe.
    async fn next(&mut self) -> Option<Result<Record, ConsumeError>>;

    /// Resumes after an unreadable record.
    async fn skip(&mut self, unread: &ConsumeError) -> Result<(), Failure>;

    /// A way to skip the unreadable record other than `--skip-message-on-error`.
    fn advice(&self, unread: &ConsumeError) -> Option<String>;

    /// Called when no record arrived in time. Names the partitions that could not be read, so that the timeout is not
    /// mistaken for the end of the topic.
    async fn timed_out(&mut self);

    /// Acknowledges the delivered records. The last one is left out unless `with_last` is set.
    fn ack(&mut self, with_last: bool);
}

/// The formatter and the limits of a run.
pub struct Printing {
    formatter: Formatter,
    /// Whether stdout carries JSON, so that all other lines must go to stderr.
    pub is_json: bool,
    print_offsets: bool,
    skip_on_error: bool,
    limit: Option<u64>,
    idle_timeout: Duration,
    processed: u64,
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
        if let (Duration::MAX, Some(limit)) = (self.idle_timeout, limit) {
            self.idle_timeout = limit;
        }
        self
    }

    /// Prints until a limit, the end of the source or a signal, and acknowledges exactly the printed records. Printing
    /// runs on its own thread. If stdout is blocked at a signal, that thread is abandoned and the source is not
    /// returned.
    pub async fn print<S: Source + Send + 'static>(
        self,
        mut source: S,
        signals: &mut ShutdownSignals,
    ) -> (Option<S>, Outcome) {
        let (stop, stopped) = oneshot::channel();
        let (tell, mut over) = oneshot::channel();
        let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return (Some(source), Err(error.into())),
        };
        let printing = thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let outcome = runtime.block_on(self.print_until(&mut source, stopped));
            // the receiver is gone only if the process is exiting
            let _ = tell.send((source, outcome));
        });
        if let Err(error) = printing {
            return (None, Err(error.into()));
        }

        let printed = tokio::select! {
            printed = &mut over => printed,
            () = signals.next() => {
                drop(stop);
                match timeout(LAST_LINE, over).await {
                    Ok(printed) => printed,
                    Err(_) => {
                        say!("stdout is blocked; exiting without the last line");
                        return (None, Ok(Answer::Yes));
                    }
                }
            }
        };
        match printed {
            Ok((source, outcome)) => (Some(source), outcome),
            Err(_) => (None, Err(Failure::work("the printing thread ended unexpectedly"))),
        }
    }

    async fn print_until(mut self, source: &mut impl Source, stopped: oneshot::Receiver<()>) -> Outcome {
        let mut printed = self.print_all(source, stopped).await;
        source.ack(matches!(printed, Ok(true)));
        if let Err(Failure::PipeClosed) = printed {
            say!("Unable to write to standard out, closing consumer.");
            printed = Ok(false);
        }
        say!("Processed a total of {} messages", self.processed);
        printed.map(|_| Answer::Yes)
    }

    /// Returns whether the last record that the source gave is done with.
    async fn print_all(
        &mut self,
        source: &mut impl Source,
        mut stop: oneshot::Receiver<()>,
    ) -> Result<bool, Failure> {
        while self.limit.is_none_or(|limit| self.processed < limit) {
            // yield, so that a backlog does not delay a signal
            tokio::task::consume_budget().await;
            let record = tokio::select! {
                biased;
                _ = &mut stop => break,
                record = timeout(self.idle_timeout, source.next()) => record,
            };
            match record {
                Ok(Some(Ok(record))) => {
                    while let Some(not_ready) = self.print_one(&record)? {
                        tokio::select! {
                            biased;
                            _ = &mut stop => return Ok(false),
                            ready = until_ready(&record, &not_ready, self.idle_timeout) => ready?,
                        }
                    }
                }
                Ok(Some(Err(unread))) if self.skip_on_error => {
                    say!("{unread}; skipping it");
                    source.skip(&unread).await?;
                }
                Ok(Some(Err(unread))) => return Err(cannot_be_read(&unread, source.advice(&unread))),
                Ok(None) => break,
                Err(_) => {
                    say!("No record for {:?}.", self.idle_timeout);
                    source.timed_out().await;
                    break;
                }
            }
        }
        Ok(true)
    }

    /// Prints a record, or returns what its decoder must wait for.
    fn print_one(&mut self, record: &Record) -> Result<Option<NotReady>, Failure> {
        self.line.clear();
        let (topic, partition, offset) = (record.topic(), record.partition(), record.offset());
        let written = self.formatter.write(record, &mut self.line);
        if let Some(not_ready) = written.as_ref().err().and_then(|error| error.downcast_ref::<NotReady>()) {
            return Ok(Some(not_ready.clone()));
        }
        if self.print_offsets {
            let mut before = Vec::new();
            remark(&format!("next offset = {}", offset + 1), self.is_json, &mut before)?;
            self.line.splice(..0, before);
        }
        match written {
            Ok(()) => write_through(&self.line)?,
            Err(why) if self.skip_on_error => {
                say!("cannot decode {topic}-{partition} at offset {offset}: {why}; skipping it");
            }
            Err(why) => {
                return Err(Failure::work(format!(
                    "cannot decode {topic}-{partition} at offset {offset}: {why}; to skip it, consume with \
                     --skip-message-on-error"
                )));
            }
        }
        // Kafka's tool counts skipped records too
        self.processed += 1;
        Ok(None)
    }
}

/// Waits for a record's schema for at most `limit`, and says why if that takes long.
async fn until_ready(record: &Record, not_ready: &NotReady, limit: Duration) -> Result<(), Failure> {
    let place = format!("{}-{} at offset {}", record.topic(), record.partition(), record.offset());
    let waiting = async {
        let mut patience = Duration::from_secs(1);
        loop {
            match timeout(patience, not_ready.wait()).await {
                Ok(result) => return result,
                Err(_) => say!("waiting to decode {place}: {not_ready}"),
            }
            patience = Duration::from_secs(30);
        }
    };
    let result = timeout(limit, waiting).await.unwrap_or_else(|_| Err(not_ready.to_string()));
    result.map_err(|why| Failure::work(format!("cannot decode {place}: {why}")))
}

/// Flushes the line, so that it is written before its record is acknowledged.
fn write_through(line: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(line).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::PipeClosed,
        _ => Failure::work(format!("cannot write to standard out: {error}")),
    })
}

/// Writes a line that is not a record to `out`, or to stderr if the records are JSON.
pub fn remark(line: &str, is_json: bool, out: &mut impl Write) -> io::Result<()> {
    if is_json {
        say!("{line}");
        return Ok(());
    }
    writeln!(out, "{line}")
}

fn cannot_be_read(unread: &ConsumeError, advice: Option<String>) -> Failure {
    let ConsumeError { topic, partition, offset, why, .. } = unread;
    let or = advice.map(|advice| format!(", or {advice}")).unwrap_or_default();
    Failure::work(format!(
        "cannot read {topic}-{partition} at offset {offset}: {why}; to skip it, consume with \
         --skip-message-on-error{or}"
    ))
}
