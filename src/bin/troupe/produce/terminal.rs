//! Reads typed or pasted input. A terminal that edits lines silently drops what exceeds its buffer.

use std::io::{self, Read};

/// The bytes of one line that Linux keeps. Other systems refuse further keys instead of dropping them.
const LONGEST_LINE: usize = 4_095;

/// The standard input of a terminal. A read fails if its line may have been cut.
pub struct Terminal;

impl Read for Terminal {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = io::stdin().read(buffer)?;
        let line = buffer[..length].strip_suffix(b"\n").unwrap_or(&buffer[..length]);
        if line.len() < LONGEST_LINE || !edits_lines() {
            return Ok(length);
        }

        discard_input();
        Err(io::Error::other(format!(
            "the terminal cuts a line at {LONGEST_LINE} bytes; put the input in a file, and add `< FILE` to the command"
        )))
    }
}

#[cfg(unix)]
fn edits_lines() -> bool {
    use rustix::termios::{LocalModes, tcgetattr};

    tcgetattr(io::stdin()).map_or(true, |settings| settings.local_modes.contains(LocalModes::ICANON))
}

/// Drops the rest of a paste, which the shell would otherwise run as commands.
#[cfg(unix)]
fn discard_input() {
    use rustix::termios::{QueueSelector, tcflush};

    // the input is refused either way
    let _ = tcflush(io::stdin(), QueueSelector::IFlush);
}

#[cfg(not(unix))]
fn edits_lines() -> bool {
    false
}

#[cfg(not(unix))]
fn discard_input() {}
