//! Passes the members' own log to the checks of a run, and to its event log.

use std::io;

use kafka_troupe::testkit::Run;
use kafka_troupe::testkit::internals::Trace;
use tracing::subscriber::{DefaultGuard, set_default};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::{Layer, Registry};

/// Whether the event log of a run includes the members' own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberLog {
    /// Only the checks read it.
    Omitted,
    /// It is included from `INFO` on.
    Included,
}

impl MemberLog {
    /// Passes the members' log from `level` on to `checks`, until the result is dropped.
    pub(crate) fn read(
        self,
        run: &Run,
        checks: impl Layer<Registry> + Send + Sync,
        level: LevelFilter,
    ) -> DefaultGuard {
        let is_included = self == Self::Included;
        let level = if is_included { LevelFilter::INFO } else { level };

        let trace = run.trace();
        let comments = tracing_subscriber::fmt::layer().with_ansi(false).with_target(false).without_time();
        let comments = is_included.then(|| comments.with_writer(move || Comments(trace.clone())));

        // the checks need every abort, and a repeated one is logged at `debug`
        let transactor = "kafka_troupe_actors::actors::offset_committer::transactor::offsets";
        let levels = Targets::new().with_default(level).with_target(transactor, LevelFilter::DEBUG);

        set_default(tracing_subscriber::registry().with(checks).with(comments).with(levels))
    }
}

/// Adds each line that is written to it to an event log.
struct Comments(Trace);

impl io::Write for Comments {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.comment(format!("  {}", String::from_utf8_lossy(line).trim_end()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
