//! The standard output, for text that may come from records.
//!
//! A pipe or a file gets the bytes as they are. On a terminal, a record must not clear the screen or rewrite
//! an earlier line, so its controls are escaped. The form `\u001b` keeps JSON valid.

use std::io::{self, IsTerminal, StdoutLock, Write};
use std::sync::LazyLock;

use kafka_troupe_proto::escaping::is_control;

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// The locked standard output. A write must not end within a character.
pub struct Stdout(StdoutLock<'static>);

pub fn stdout() -> Stdout {
    Stdout(io::stdout().lock())
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !*IS_TERMINAL {
            return self.0.write(bytes);
        }

        self.0.write_all(for_terminal(bytes).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Keeps tabs and line endings, which only add to what the screen shows.
fn for_terminal(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());

    for character in String::from_utf8_lossy(bytes).replace("\r\n", "\n").chars() {
        if is_control(character) && !matches!(character, '\n' | '\t') {
            text.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            text.push(character);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::for_terminal;

    #[test]
    fn a_terminal_gets_the_text_of_any_language_and_no_control() {
        let text = "k\tहिन्दी क्\u{200d}ष می\u{200c}رود\n";
        assert_eq!(for_terminal(text.as_bytes()), text);

        let hostile = ["a\u{1b}[2J\rb\u{9b}\u{202e}\r\n".as_bytes(), b"\x9b"].concat();
        assert_eq!(for_terminal(&hostile), "a\\u001b[2J\\u000db\\u009b\\u202e\n\u{fffd}");
    }
}
