//! Writes notes and logs to stderr, or buffers them while a full-screen view is drawn.
//!
//! A dedicated thread does the writing, so that a blocked stderr (`2>&1 | less`) cannot keep the program from
//! handling a signal or leaving its group.

use std::collections::VecDeque;
use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::shown::shown;

/// How many of the latest writes (usually lines) are kept when older ones must be dropped.
const KEPT: usize = 50;

/// The queue's capacity in writes, not counting its overflow of up to [`KEPT`] writes.
const WAITING: usize = 1024;

/// The total time for which callers may block on a full queue. The budget is renewed when the queue drains.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long [`flush`] waits for the queue to drain.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The writer thread's queue.
///
/// A caller that finds it full blocks, but all callers together for at most [`PATIENCE`]. Further writes go
/// to an overflow that keeps the last [`KEPT`]. So stderr gets the oldest lines, then the number of the
/// dropped ones, and then the latest.
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// The writes that the writer thread takes next, oldest first.
    waiting: VecDeque<Vec<u8>>,
    /// The number of lines dropped between `waiting` and `overflow`.
    dropped_lines: usize,
    /// The latest writes that did not fit into `waiting`.
    overflow: VecDeque<Vec<u8>>,
    /// The remainder of [`PATIENCE`].
    patience: Duration,
    /// Whether the writer thread has taken a write that it has not finished.
    is_writing: bool,
}

static QUEUE: Queue = Queue::new(PATIENCE);

impl Queue {
    const fn new(patience: Duration) -> Self {
        Self {
            state: Mutex::new(State {
                waiting: VecDeque::new(),
                dropped_lines: 0,
                overflow: VecDeque::new(),
                patience,
                is_writing: false,
            }),
            changed: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a write. If the queue stays full, the oldest write of the overflow is dropped.
    fn put(&self, text: &[u8]) {
        let mut state = self.state();

        while state.is_full() && !state.patience.is_zero() {
            let begun = Instant::now();
            let limit = state.patience;
            (state, _) = self.changed.wait_timeout(state, limit).unwrap_or_else(PoisonError::into_inner);
            state.patience = state.patience.saturating_sub(begun.elapsed());
        }

        state.put(text.to_vec());
        self.changed.notify_all();
    }

    /// Blocks until there is something to write.
    fn next(&self) -> Vec<u8> {
        let mut state = self.state();
        state.is_writing = false;

        loop {
            if let Some(text) = state.next() {
                state.is_writing = true;
                self.changed.notify_all();
                return text;
            }

            state.patience = PATIENCE;
            self.changed.notify_all();
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Blocks until everything is written, or for `limit`.
    fn wait_written(&self, limit: Duration) {
        // The caller goes on even if the time has run out.
        drop(self.changed.wait_timeout_while(self.state(), limit, |state| !state.is_all_written()));
    }
}

impl State {
    fn is_all_written(&self) -> bool {
        self.waiting.is_empty() && !self.has_overflow() && !self.is_writing
    }

    /// Whether there is an overflow, which new writes must not overtake.
    fn has_overflow(&self) -> bool {
        self.dropped_lines > 0 || !self.overflow.is_empty()
    }

    fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING || self.has_overflow()
    }

    fn put(&mut self, text: Vec<u8>) {
        if !self.is_full() {
            self.waiting.push_back(text);
            return;
        }

        self.overflow.push_back(text);
        if self.overflow.len() > KEPT
            && let Some(dropped) = self.overflow.pop_front()
        {
            self.dropped_lines += dropped.iter().filter(|byte| **byte == b'\n').count();
        }
    }

    /// Takes the next write. The overflow follows `waiting`, after a note about the lines that were dropped.
    fn next(&mut self) -> Option<Vec<u8>> {
        if self.waiting.is_empty() {
            std::mem::swap(&mut self.waiting, &mut self.overflow);
            if self.dropped_lines > 0 {
                let lines = std::mem::take(&mut self.dropped_lines);
                return Some(format!("{lines} lines dropped: stderr was blocked\n").into_bytes());
            }
        }

        self.waiting.pop_front()
    }
}

/// Starts the writer thread on first use. Returns `false` if it could not be spawned.
fn has_writer() -> bool {
    static WRITER: OnceLock<bool> = OnceLock::new();

    let start = || thread::Builder::new().name("stderr".to_owned()).spawn(run_writer).is_ok();
    *WRITER.get_or_init(start)
}

fn run_writer() {
    loop {
        // There is nowhere to report this error.
        drop(io::stderr().write_all(&QUEUE.next()));
    }
}

fn write(text: &[u8]) {
    if has_writer() {
        QUEUE.put(text);
    } else {
        drop(io::stderr().write_all(text));
    }
}

/// Waits briefly for queued output. Call this before the process exits, or before output that must
/// not mix with it.
pub fn flush() {
    if has_writer() {
        QUEUE.wait_written(FLUSH_TIMEOUT);
    }
}

/// The last [`KEPT`] writes while a [`Held`] exists, and otherwise `None`.
static HELD: Mutex<Option<VecDeque<Vec<u8>>>> = Mutex::new(None);

fn lock_held() -> MutexGuard<'static, Option<VecDeque<Vec<u8>>>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes lines to stderr, escaping control characters in untrusted names.
pub fn say(text: Arguments) {
    let lines: String = text.to_string().lines().map(|line| shown(line) + "\n").collect();

    // `Diagnostics` never fails.
    let _ = Diagnostics.write_all(lines.as_bytes());
}

/// A writer to stderr that never fails: after stderr is closed (`2>&1 | head`), the member must still leave
/// its group.
#[derive(Clone, Copy, Debug)]
pub struct Diagnostics;

/// A guard that buffers diagnostics, and prints the last lines when it is dropped.
#[must_use]
pub struct Held(());

impl Held {
    /// Starts buffering.
    pub fn back() -> Self {
        *lock_held() = Some(VecDeque::new());
        Self(())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let held = lock_held().take();
        for text in held.iter().flatten() {
            write(text);
        }
    }
}

impl Write for Diagnostics {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        match lock_held().as_mut() {
            Some(held) => {
                held.push_back(text.to_vec());
                held.drain(..held.len().saturating_sub(KEPT));
            }
            None => write(text),
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_kept_while_a_screen_is_drawn() {
        let held = Held::back();
        (0..KEPT + 2).for_each(|n| Diagnostics.write_all(format!("{n}\n").as_bytes()).unwrap());
        let kept = HELD.lock().unwrap().take().unwrap();
        assert_eq!((kept.len(), kept.back().unwrap().as_slice()), (KEPT, &b"51\n"[..]));
        drop(held);
        assert!(HELD.lock().unwrap().is_none());
    }

    fn line(n: usize) -> Vec<u8> {
        format!("{n}\n").into_bytes()
    }

    #[test]
    fn a_full_queue_counts_dropped_lines_and_keeps_the_latest() {
        let queue = Queue::new(Duration::from_millis(20));
        let (all, more) = (WAITING + 7 + KEPT, 3);
        (0..all).for_each(|n| queue.put(&line(n)));
        (0..WAITING).for_each(|n| assert_eq!(queue.next(), line(n)));
        assert_eq!(queue.next(), b"7 lines dropped: stderr was blocked\n");
        // new lines follow the kept ones
        (all..all + more).for_each(|n| queue.put(&line(n)));
        (WAITING + 7..all + more).for_each(|n| assert_eq!(queue.next(), line(n)));
        // the last write never completes
        queue.wait_written(Duration::from_millis(1));
        assert!(queue.state().is_writing);
    }

    #[test]
    fn a_slow_reader_loses_no_lines() {
        let queue = Queue::new(Duration::from_secs(60));
        let all = WAITING + 2 * KEPT;
        thread::scope(|threads| {
            threads.spawn(|| (0..all).for_each(|n| queue.put(&line(n))));
            (0..all).for_each(|n| assert_eq!(queue.next(), line(n)));
        });
        assert!(!queue.state().is_full());
    }
}
