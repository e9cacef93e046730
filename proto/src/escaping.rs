//! Keeps users' text from acting as anything else in a log, on a terminal or in a shell command.

use std::borrow::Cow;

/// Whether a character can control a terminal, end a line, or change the direction of text. After U+202E, the
/// advice that follows a quoted record would be printed backwards.
pub fn is_control(character: char) -> bool {
    let is_of_layout = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_of_layout
}

/// Escapes each character for which `needs_escape` is true, as in `\n` or `\u{1b}`.
pub fn escaped(text: &str, needs_escape: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }

    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Escapes the [controls](is_control) in a text that may quote a record, so that it stays one line.
pub fn without_controls(text: &str) -> Cow<'_, str> {
    escaped(text, is_control)
}

/// Quotes a text as one word of a shell command, if it needs that.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "._-:,/".contains(character);

    if !text.is_empty() && text.chars().all(is_plain) {
        Cow::Borrowed(text)
    } else {
        Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")))
    }
}
