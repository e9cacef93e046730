//! The full-screen event loop. Restores the terminal on every exit.

use std::io;
use std::thread;
use std::time::Duration;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use tokio::sync::mpsc::{self, Receiver, UnboundedReceiver};
use tokio::time::{MissedTickBehavior, interval};

use super::draw::{Look, draw};
use super::view::{Then, View};
use crate::groups::snapshot::Snapshot;
use crate::output::colours;
use crate::output::diagnostics::Held;
use crate::shutdown_signals::ShutdownSignals;
use crate::time::now_ms;

/// The redraw interval without events, which keeps ages current.
const TICK: Duration = Duration::from_secs(1);

/// Holds the terminal in raw mode on the alternate screen. On a panic, ratatui's hook restores it.
struct Screen {
    terminal: DefaultTerminal,
    /// Buffers the log. It is dropped after the terminal is restored, and then prints its lines.
    _log: Held,
}

impl Screen {
    fn open() -> io::Result<Self> {
        let log = Held::back();
        match ratatui::try_init() {
            Ok(terminal) => Ok(Self { terminal, _log: log }),
            Err(error) => {
                ratatui::restore();
                Err(error)
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        ratatui::restore();
    }
}

/// Shows updates until the user quits or a signal arrives.
pub async fn show(
    group: &str,
    mut view: View,
    mut reads: Receiver<Result<Snapshot, String>>,
) -> io::Result<()> {
    let mut signals = ShutdownSignals::new()?;
    let look = Look { colours: colours(&io::stdout()) };
    let mut screen = Screen::open()?;
    let mut events = events();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        let mut page = 0;
        screen.terminal.draw(|frame| page = draw(frame, &view, group, now_ms(), look))?;
        view.scrolled.page = page;

        tokio::select! {
            Some(read) = reads.recv() => view.take(read, now_ms()),
            event = events.recv() => match event {
                Some(Ok(Event::Key(key))) => match view.press(key) {
                    Then::Continue => {}
                    Then::Quit => return Ok(()),
                },
                Some(Ok(_)) => {}
                Some(Err(why)) => return Err(why),
                None => return Ok(()),
            },
            _ = ticks.tick() => {}
            () = signals.next() => return Ok(()),
        }
    }
}

/// Reads terminal events on a thread. Reads cannot be cancelled, so the thread ends with the process.
fn events() -> UnboundedReceiver<io::Result<Event>> {
    let (sender, events) = mpsc::unbounded_channel();
    thread::spawn(move || {
        loop {
            let event = event::read();
            let is_last = event.is_err();
            let sent = sender.send(event);
            if sent.is_err() || is_last {
                return;
            }
        }
    });

    events
}
