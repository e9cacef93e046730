//! Reads typed or pasted input. A terminal that edits lines silently drops what exceeds its buffer.

use std::io::{self, Read};

use kafka_troupe_actors::terminal::{discard_input, edits_lines};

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

        // Otherwise the shell would run the rest of a paste as commands.
        discard_input();
        Err(io::Error::other(format!(
            "the terminal cuts a line at {LONGEST_LINE} bytes; put the input in a file, and add `< FILE` to \
             the command"
        )))
    }
}
