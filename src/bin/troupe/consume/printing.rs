//! Prints records until a limit is reached or a signal arrives.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use kafka_troupe::{ConsumeError, Record};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::args::Args;
use super::formatter::Formatter;
use crate::ends::Ends;
use crate::exit::{Answer, Failure, Outcome};

/// How long a write to a blocked stdout may delay the exit after a signal.
const LAST_LINE: Duration = Duration::from_secs(2);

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

    /// Acknowledges every delivered record.
    fn ack_all(&mut self);

    /// Acknowledges every delivered record except the last.
    fn ack_all_but_last(&mut self);
}

/// The formatter and the limits of a run.
pub struct Printing {
    formatter: Box<dyn Formatter>,
    skip_on_error: bool,
    limit: Option<u64>,
    idle_timeout: Duration,
    processed: u64,
    line: Vec<u8>,
}

/// Why printing stopped early.
enum Stopped {
    /// The reader closed stdout.
    Closed,
    Failed(Failure),
}

impl<F: Into<Failure>> From<F> for Stopped {
    fn from(failure: F) -> Self {
        Self::Failed(failure.into())
    }
}

impl Printing {
    pub fn new(formatter: Box<dyn Formatter>, args: &Args) -> Self {
        Self {
            formatter,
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
        ends: &mut Ends,
    ) -> (Option<S>, Outcome) {
        let (stop, stopped) = oneshot::channel();
        let (tell, mut over) = oneshot::channel();
        let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return (Some(source), Err(error.into())),
        };
        thread::spawn(move || {
            let outcome = runtime.block_on(self.print_until(&mut source, stopped));
            // the receiver is gone only if the process is exiting
            let _ = tell.send((source, outcome));
        });
        let printed = tokio::select! {
            printed = &mut over => printed,
            () = ends.next() => {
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
        let stopped = self.print_all(source, stopped).await;
        let outcome = match stopped {
            Ok(()) => {
                source.ack_all();
                Ok(Answer::Yes)
            }
            Err(stopped) => {
                source.ack_all_but_last();
                match stopped {
                    Stopped::Closed => {
                        say!("Unable to write to standard out, closing consumer.");
                        Ok(Answer::Yes)
                    }
                    Stopped::Failed(failure) => Err(failure),
                }
            }
        };
        say!("Processed a total of {} messages", self.processed);
        outcome
    }

    async fn print_all(
        &mut self,
        source: &mut impl Source,
        mut stop: oneshot::Receiver<()>,
    ) -> Result<(), Stopped> {
        while self.limit.is_none_or(|limit| self.processed < limit) {
            // yield, so that a backlog does not delay a signal
            tokio::task::consume_budget().await;
            let record = tokio::select! {
                biased;
                _ = &mut stop => break,
                record = timeout(self.idle_timeout, source.next()) => record,
            };
            match record {
                Ok(Some(Ok(record))) => self.print_one(&record)?,
                Ok(Some(Err(unread))) if self.skip_on_error => {
                    say!("{unread}; skipping it");
                    source.skip(&unread).await?;
                }
                Ok(Some(Err(unread))) => return Err(cannot_be_read(&unread, source.advice(&unread)).into()),
                Ok(None) => break,
                Err(_) => {
                    say!("No record for {:?}.", self.idle_timeout);
                    source.timed_out().await;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Flushes each line, so that it is written before its record is acknowledged.
    fn print_one(&mut self, record: &Record) -> Result<(), Stopped> {
        self.line.clear();
        let (topic, partition, offset) = (record.topic(), record.partition(), record.offset());
        match self.formatter.write(record, &mut self.line) {
            Ok(()) => {}
            Err(why) if self.skip_on_error => {
                say!("cannot decode {topic}-{partition} at offset {offset}: {why}; skipping it");
                // Kafka's tool counts skipped records too
                self.processed += 1;
                return Ok(());
            }
            Err(why) => {
                return Err(Failure::work(format!(
                    "cannot decode {topic}-{partition} at offset {offset}: {why}; to skip it, consume with \
                     --skip-message-on-error"
                ))
                .into());
            }
        }
        let mut out = io::stdout().lock();
        match out.write_all(&self.line).and_then(|()| out.flush()) {
            Ok(()) => {
                self.processed += 1;
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Stopped::Closed),
            Err(error) => Err(Failure::work(format!("cannot write to standard out: {error}")).into()),
        }
    }
}

fn cannot_be_read(unread: &ConsumeError, advice: Option<String>) -> Failure {
    let ConsumeError { topic, partition, offset, why, .. } = unread;
    let or = advice.map(|advice| format!(", or {advice}")).unwrap_or_default();
    Failure::work(format!(
        "cannot read {topic}-{partition} at offset {offset}: {why}; to skip it, consume with \
         --skip-message-on-error{or}"
    ))
}
