//! The live view on standard error: a progress bar and a table on a terminal, otherwise one line per second.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{HumanCount, MultiProgress, ProgressBar, ProgressStyle};
use kafka_troupe::status::{RebalanceTrace, Session, SessionState};

use crate::board::{Board, Member, State};
use crate::producing::PARTITIONS;

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of redraws over which the rate is averaged.
const RATE_SAMPLES: usize = 10;

/// Redraws the board and prints events.
pub struct Live {
    board: Arc<Board>,
    screen: Option<Screen>,
    records: u64,
    began: Instant,
    last_line: Instant,
    /// One sample for each redraw, oldest first.
    samples: Vec<Sample>,
    /// The generation of the last printed rebalance, per member.
    printed: BTreeMap<String, u64>,
}

/// The number of acknowledged records at one time.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    acked: u64,
}

struct Screen {
    all: MultiProgress,
    bar: ProgressBar,
    table: ProgressBar,
}

impl Live {
    pub fn new(board: Arc<Board>, records: u64) -> Self {
        let screen = Screen::on_terminal(records);
        let began = Instant::now();

        Self {
            board,
            screen,
            records,
            began,
            last_line: began,
            samples: Vec::new(),
            printed: BTreeMap::new(),
        }
    }

    /// Prints an event with the elapsed time.
    pub fn say(&self, what: &str) {
        let line = format!("[{:5.1} s] {what}", self.began.elapsed().as_secs_f64());

        // a closed standard error is no reason to stop
        let _ = match &self.screen {
            Some(screen) => screen.all.println(line),
            None => writeln!(io::stderr(), "{line}"),
        };
    }

    /// Redraws if a redraw is due. `produced` is the number of records produced so far.
    pub fn draw(&mut self, produced: u64) {
        let now = Instant::now();
        if self.samples.last().is_some_and(|last| now - last.at < REDRAW_INTERVAL) {
            return;
        }

        let acked = self.board.acked();
        self.samples.push(Sample { at: now, acked });

        let earlier = self.samples[self.samples.len().saturating_sub(RATE_SAMPLES)];
        let seconds = (now - earlier.at).as_secs_f64().max(0.1);
        let rate = (acked - earlier.acked) as f64 / seconds;
        let lag = produced.saturating_sub(acked);
        let pace = format!("{}/s, lag {}", HumanCount(rate as u64), HumanCount(lag));

        let members = self.board.members();
        self.print_rebalances(&members);

        if let Some(screen) = &self.screen {
            screen.bar.set_position(acked);
            screen.bar.set_message(pace);
            screen.table.set_message(table(&members));
        } else if now - self.last_line >= LINE_INTERVAL {
            self.last_line += LINE_INTERVAL;

            let acked = HumanCount(acked);
            let records = HumanCount(self.records);
            self.say(&format!("{acked} of {records} handled, {pace}; {}", summary(&members)));
        }
    }

    /// Stops drawing and leaves the last frame on the screen.
    pub fn end(&mut self) {
        if let Some(screen) = self.screen.take() {
            screen.bar.abandon();
            screen.table.abandon();
        }
    }

    /// Resumes drawing below any output printed in the meantime.
    pub fn resume(&mut self) {
        self.screen = Screen::on_terminal(self.records);
    }

    /// Whether the view is drawing on a terminal.
    pub fn draws(&self) -> bool {
        self.screen.is_some()
    }

    fn print_rebalances(&mut self, members: &[Member]) {
        for member in members {
            let printed = self.printed.get(&member.name).copied().unwrap_or(0);
            for trace in member.traces().filter(|trace| trace.generation > printed) {
                self.say(&format!("{} {}", member.name, rebalanced(trace)));
                self.printed.insert(member.name.clone(), trace.generation);
            }
        }
    }
}

impl Screen {
    /// Begins to draw, unless standard error is no terminal.
    fn on_terminal(records: u64) -> Option<Self> {
        if !io::stderr().is_terminal() {
            return None;
        }

        let style = |template: &str| {
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
        };
        let all = MultiProgress::new();

        let bar = all.add(ProgressBar::new(records));
        bar.set_style(style("{bar:40.green} {human_pos} of {human_len} handled, {msg}"));

        let table = all.add(ProgressBar::new_spinner());
        table.set_style(style("{msg}"));

        Some(Self { all, bar, table })
    }
}

/// Formats each partition's owner and each member's status.
fn table(members: &[Member]) -> String {
    let mut text = String::from("partition ");
    for partition in 0..PARTITIONS {
        let _ = write!(text, "{partition:>8}");
    }

    text.push_str("\nowner     ");
    for partition in 0..PARTITIONS {
        let _ = write!(text, "{:>8}", owner_name(members, partition));
    }

    text.push_str("\nlag       ");
    for partition in 0..PARTITIONS {
        let lag = match owner(members, partition).and_then(|owner| owner.lag) {
            Some(lag) => HumanCount(lag.unsigned_abs()).to_string(),
            None => "-".to_owned(),
        };
        let _ = write!(text, "{lag:>8}");
    }

    text.push_str(
        "\nmember    pid  session                          lease  phase     owns    records  rebalances",
    );
    for member in members {
        let _ = write!(text, "\n{}", describe(member));
    }
    text
}

/// The running member that owns a partition.
struct Owner<'a> {
    name: &'a str,
    /// Its lag in that partition.
    lag: Option<i64>,
}

fn owner(members: &[Member], partition: i32) -> Option<Owner<'_>> {
    members.iter().filter(|member| member.state == State::Running).find_map(|member| {
        let owned = member.snapshot.partitions.iter().find(|owned| owned.partition == partition)?;
        Some(Owner { name: &member.name, lag: owned.lag })
    })
}

fn owner_name(members: &[Member], partition: i32) -> &str {
    owner(members, partition).map_or("-", |owner| owner.name)
}

fn describe(member: &Member) -> String {
    let Member { name, pid, state, snapshot } = member;

    let session = snapshot.session.as_ref();
    let of_session = match session {
        Some(session) if session.id == 0 => describe_session(session).to_owned(),
        Some(session) => format!("{:#x} {}", session.id, describe_session(session)),
        None => String::new(),
    };
    let lease = session.map_or(0.0, |session| session.lease_remaining_ms as f64 / 1000.0);

    let start = format!("{name:<6} {pid:>6}");
    match state {
        State::Killed => format!("{start}  killed"),
        State::Left => format!("{start}  left the group"),
        State::Running => format!(
            "{start}  {of_session:<29} {lease:>5.1} s  {:<8}  {:>4}  {:>9}  {:>10}",
            snapshot.phase,
            member.owned(),
            HumanCount(snapshot.records).to_string(),
            member.rebalances(),
        ),
    }
}

fn describe_session(session: &Session) -> &'static str {
    match session.state() {
        SessionState::Connected => "connected",
        SessionState::Connecting => "connecting",
        SessionState::Suspended => "suspended",
        SessionState::Expired => "expired",
        SessionState::Unspecified => "unknown",
    }
}

fn rebalanced(trace: &RebalanceTrace) -> String {
    let RebalanceTrace { duration_ms, kept, released, claimed, moved, .. } = trace;
    let why = trace.reasons.join(", ");
    format!(
        "rebalanced in {duration_ms} ms: {kept} kept, {released} released, {claimed} claimed, {moved} moved ({why})"
    )
}

/// A one-line version of the table.
fn summary(members: &[Member]) -> String {
    let mut text = String::from("owners ");
    for partition in 0..PARTITIONS {
        text.push_str(owner_name(members, partition));
    }

    for member in members {
        let state = match member.state {
            State::Left => continue,
            State::Killed => "killed",
            State::Running if member.snapshot.phase.is_empty() => "starting",
            State::Running => member.snapshot.phase.as_str(),
        };
        let _ = write!(text, "; {} {state}, {} rebalances", member.name, member.rebalances());
    }
    text
}
