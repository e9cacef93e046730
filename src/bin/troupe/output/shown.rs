//! Escapes untrusted names, so that they cannot control a terminal.

use std::borrow::Cow;

use kafka_troupe_proto::escaping::{escaped, is_control};

/// Escapes control characters, and invisible ones such as direction overrides and zero-width joiners.
pub fn shown(text: &str) -> Cow<'_, str> {
    escaped(text, needs_escape)
}

fn needs_escape(character: char) -> bool {
    let is_invisible = matches!(
        character,
        '\u{ad}' | '\u{180e}' | '\u{200b}'..='\u{200d}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    is_control(character) || is_invisible
}

#[cfg(test)]
mod tests {
    use super::shown;

    #[test]
    fn only_control_and_invisible_characters_are_escaped() {
        for name in ["orders", "data/x:y", "p_#1", "sp ace", "<img src=x onerror=1>", "größe", "注文"] {
            assert_eq!(shown(name), name);
        }
        assert_eq!(shown("a\u{1b}[2Jb\nc\u{9b}1m\u{7f}"), r"a\u{1b}[2Jb\nc\u{9b}1m\u{7f}");
        assert_eq!(shown("\u{202e}gro\u{200b}up"), r"\u{202e}gro\u{200b}up");
    }
}
