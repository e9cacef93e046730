//! Progress bars on stderr. A bar is drawn only on a terminal, and is cleared when the work ends.

use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// The template for a known total.
const BAR: &str = "{msg} [{bar:30}] {human_pos}/{human_len} ({per_sec}, {eta} left)";
/// The template for an unknown total.
const COUNT: &str = "{msg} {spinner} {human_pos} ({per_sec}, {elapsed})";
/// The template for a wait with nothing to count.
const WAIT: &str = "{msg} {spinner} {elapsed}";
/// How often a spinner turns.
const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// A progress bar, which is cleared on drop.
pub struct Progress(ProgressBar);

impl Progress {
    /// A bar for work that prints nothing while it runs. An example of a `label` is `offsets written`.
    pub fn of(label: &'static str, total: Option<u64>) -> Self {
        Self::drawn(ProgressDrawTarget::stderr(), label, total)
    }

    /// A bar for work that prints results while it runs. Hidden if stdout is a terminal, where the two would
    /// mix.
    pub fn beside_results(label: &'static str, total: Option<u64>) -> Self {
        let would_mix = io::stdout().is_terminal();
        let target = if would_mix { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
        Self::drawn(target, label, total)
    }

    /// A spinner with a label and the elapsed time.
    pub fn waiting(label: &'static str) -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        Self::styled(bar, label, WAIT)
    }

    fn drawn(target: ProgressDrawTarget, label: &'static str, total: Option<u64>) -> Self {
        let bar = ProgressBar::with_draw_target(total, target);
        Self::styled(bar, label, if total.is_some() { BAR } else { COUNT })
    }

    fn styled(bar: ProgressBar, label: &'static str, template: &str) -> Self {
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        bar.set_style(style.progress_chars("=> "));
        bar.set_message(label);

        if !bar.is_hidden() {
            bar.enable_steady_tick(TICK_INTERVAL);
        }
        Self(bar)
    }

    /// Advances the bar by `done` items.
    pub fn add(&self, done: u64) {
        self.0.inc(done);
    }

    /// Changes the label.
    pub fn show(&self, label: String) {
        self.0.set_message(label);
    }

    /// Removes the bar for good.
    pub fn clear(&self) {
        self.0.finish_and_clear();
    }

    /// Hides the bar while `say` writes to stderr.
    pub fn beside<R>(&self, say: impl FnOnce() -> R) -> R {
        self.0.suspend(say)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use indicatif::TermLike;

    use super::*;

    /// A terminal that records its last line.
    #[derive(Clone, Debug, Default)]
    struct Line(Arc<Mutex<String>>);

    impl Line {
        fn bar(&self, what: &'static str, total: Option<u64>) -> Progress {
            Progress::drawn(ProgressDrawTarget::term_like(Box::new(self.clone())), what, total)
        }

        fn text(&self) -> String {
            self.0.lock().unwrap().trim_end().to_owned()
        }
    }

    impl TermLike for Line {
        fn width(&self) -> u16 {
            100
        }

        fn move_cursor_up(&self, _: usize) -> io::Result<()> {
            Ok(())
        }

        fn move_cursor_down(&self, _: usize) -> io::Result<()> {
            Ok(())
        }

        fn move_cursor_right(&self, _: usize) -> io::Result<()> {
            Ok(())
        }

        fn move_cursor_left(&self, _: usize) -> io::Result<()> {
            Ok(())
        }

        fn write_line(&self, text: &str) -> io::Result<()> {
            self.write_str(text)
        }

        fn write_str(&self, text: &str) -> io::Result<()> {
            self.0.lock().unwrap().push_str(text);
            Ok(())
        }

        fn clear_line(&self) -> io::Result<()> {
            self.0.lock().unwrap().clear();
            Ok(())
        }

        fn flush(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_bar_shows_progress_and_is_cleared_on_drop() {
        let line = Line::default();
        let progress = line.bar("offsets written", Some(2_000));
        progress.add(999);
        progress.add(1);
        progress.0.force_draw();
        let shown = line.text();
        assert!(shown.starts_with("offsets written [===============>"), "{shown}");
        assert!(shown.contains("] 1,000/2,000 ("), "{shown}");
        drop(progress);
        assert_eq!(line.text(), "");
    }

    #[test]
    fn work_without_a_known_end_is_counted_and_its_label_can_change() {
        let line = Line::default();
        let progress = line.bar("records read", None);
        progress.add(1_234_567);
        progress.0.force_draw();
        assert!(line.text().starts_with("records read "), "{}", line.text());
        assert!(line.text().contains(" 1,234,567 ("), "{}", line.text());
        progress.show("offsets".to_owned());
        progress.0.force_draw();
        assert!(line.text().starts_with("offsets "), "{}", line.text());
    }

    #[test]
    fn the_bar_is_hidden_while_a_note_is_printed() {
        let line = Line::default();
        let progress = line.bar("records read", Some(2));
        progress.0.force_draw();
        progress.beside(|| assert_eq!(line.text(), "", "the bar is out of the way"));
        assert!(line.text().starts_with("records read"), "{}", line.text());
    }

    #[test]
    fn nothing_is_drawn_without_a_terminal() {
        // the test itself may or may not run on a terminal
        let beside = Progress::beside_results("records read", Some(2));
        assert_eq!(beside.0.is_hidden(), io::stdout().is_terminal() || !io::stderr().is_terminal());
        assert_eq!(Progress::waiting("members").0.is_hidden(), !io::stderr().is_terminal());
        assert!([BAR, COUNT, WAIT].iter().all(|style| ProgressStyle::with_template(style).is_ok()));
    }
}
