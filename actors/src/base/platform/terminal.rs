//! The terminal of the standard input.

/// Whether the terminal collects each line in a buffer of its own, which has a limit.
#[cfg(unix)]
pub fn edits_lines() -> bool {
    use rustix::termios::{LocalModes, tcgetattr};

    tcgetattr(std::io::stdin()).map_or(true, |settings| settings.local_modes.contains(LocalModes::ICANON))
}

/// Whether the terminal collects each line in a buffer of its own, which has a limit.
#[cfg(not(unix))]
pub fn edits_lines() -> bool {
    false
}

/// Drops what was typed or pasted and is not read yet, if the system allows that.
pub fn discard_input() {
    #[cfg(unix)]
    let _ = rustix::termios::tcflush(std::io::stdin(), rustix::termios::QueueSelector::IFlush);
}
