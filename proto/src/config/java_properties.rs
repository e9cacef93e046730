//! The text format of `java.util.Properties`: comments, continuation lines, three separators, escapes.
//!
//! The existing crates lose escaped surrogate pairs, and do their own I/O and decoding.

use std::collections::BTreeSet;
use std::str::Chars;

use super::{ConfigError, PropertyNotice, security};
use crate::input::{self, FileKind, HAS_NUL, InputError};
use crate::secrets::PRIVATE_KEY;

const MAX_PROPERTIES: usize = 10_000;
/// A file is refused if more lines than this, and more than half of its lines, do not look like properties.
const MAX_STRAY_LINES: usize = 10;

/// Decodes the bytes of a properties file in UTF-8, UTF-16 or Latin-1.
///
/// # Errors
/// The file exceeds 1 MiB or 10,000 properties, cannot be decoded, or is another kind of file. Java's syntax accepts
/// almost any text, so a log named by mistake would otherwise start a consumer with the defaults.
pub fn decode(bytes: &[u8]) -> Result<String, InputError> {
    let text = FileKind::Properties.decode(bytes)?;
    let (lines, mut seen) = (logical_lines(&text), BTreeSet::new());
    let stray: Vec<_> = lines.iter().filter(|(_, line)| !looks_like_a_property(line, &mut seen)).collect();
    if stray.len() > MAX_STRAY_LINES.max(lines.len() / 2) || (!stray.is_empty() && stray.len() == lines.len())
    {
        // the lines are not quoted, because the file may be a password or a key
        let first = stray[0].0;
        return Err(InputError::Format(format!(
            "this is not a properties file: most lines are not key=value, starting with line {first}"
        )));
    }
    if lines.len() > MAX_PROPERTIES {
        return Err(InputError::Format(format!("the file exceeds the limit of {MAX_PROPERTIES} properties")));
    }
    Ok(text)
}

/// A dotted name with any separator, or another key that is assigned for the first time: logs repeat their first word.
fn looks_like_a_property<'a>(line: &'a str, seen: &mut BTreeSet<&'a str>) -> bool {
    let (key, rest) = line.split_at(key_end(line));
    let is_name = key.starts_with(char::is_alphabetic) && !key.contains([',', ';']);
    let assigns = rest.trim_start().starts_with('=') || (is_name && rest.trim_start().starts_with(':'));
    (is_name && key.contains('.')) || (assigns && seen.insert(key))
}

/// Returns the keys and values in file order, unescaped but not trimmed. An error includes the line number.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    lines(text).map(|(_, pair)| pair).collect()
}

/// Returns a warning for each credential or path, such as `CORP\app`, that librdkafka would read with its backslash.
#[doc(hidden)]
pub fn lost_backslashes(text: &str) -> Vec<PropertyNotice> {
    let lost = |(_, line): (usize, String)| {
        let (key, value) = line.split_at(key_end(&line));
        let key = security::names().find(|name| *name == key)?;
        // `Properties.store` writes these escapes, and PEM and JAAS need others
        let is_needed = |rest: &str| rest.starts_with(['=', ':', '#', '!', ' ', 'u']);
        let is_exempt = value.contains("-----BEGIN") || key.ends_with("jaas.config");
        (!is_exempt && !value.replace(r"\\", "").split('\\').skip(1).all(is_needed))
            .then_some(PropertyNotice::Backslash { key })
    };
    logical_lines(text).into_iter().filter_map(lost).collect()
}

/// Parses each property separately, and pairs it with the number of its first line.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, Result<(String, String), ConfigError>)> {
    let mut in_private_key = false;
    logical_lines(text).into_iter().map(move |(line, content)| {
        let syntax = |reason: &str| ConfigError::Syntax { line, reason: reason.to_owned() };
        // The lines of a private key would otherwise be logged as unknown properties. Base64 has no dots.
        let is_key_material = in_private_key && !content[..key_end(&content)].contains('.');
        in_private_key = match content.rsplit_once(PRIVATE_KEY) {
            Some((before, _)) => before.rfind("-----BEGIN") > before.rfind("-----END"),
            None => is_key_material,
        };
        let broken = r"the line is part of a private key; end the line before it with `\`";
        (line, if is_key_material { Err(broken) } else { pair(&content) }.map_err(syntax))
    })
}

/// Joins continuation lines and drops blank lines and comments. Line numbers start at 1.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (at, natural) in input::lines(text) {
        let content = natural.trim_start_matches(is_blank);
        // A continued line that is still empty counts as not started.
        let (number, mut line) =
            open.take().filter(|(_, line)| !line.is_empty()).unwrap_or((at, String::new()));
        if line.is_empty() && (content.is_empty() || content.starts_with(['#', '!'])) {
            continue;
        }
        line.push_str(content);
        let backslashes = content.chars().rev().take_while(|c| *c == '\\').count();
        if backslashes % 2 == 1 {
            line.pop();
            open = Some((number, line));
        } else {
            lines.push((number, line));
        }
    }
    lines.extend(open);
    lines
}

fn pair(line: &str) -> Result<(String, String), &'static str> {
    let end = key_end(line);
    let rest = line[end..].trim_start_matches(is_blank);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_blank);
    // text copied from a web page brings no-break and zero-width spaces
    let key = line[..end].trim_matches(['\u{a0}', '\u{200b}']);
    if key.contains('\0') {
        return Err(HAS_NUL);
    }
    Ok((unescape(key)?, unescape(value)?))
}

fn key_end(line: &str) -> usize {
    let mut escaped = false;
    let ends = |c: char| {
        let ends = !escaped && (matches!(c, '=' | ':') || is_blank(c));
        escaped = !escaped && c == '\\';
        ends
    };
    line.find(ends).unwrap_or(line.len())
}

/// Resolves escapes in UTF-16, because two `\uXXXX` escapes may form one character.
fn unescape(text: &str) -> Result<String, &'static str> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        let c = match c {
            '\\' => match rest.next() {
                Some('u') => {
                    units.push(hex_unit(&mut rest)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(c) => c,
                None => break,
            },
            c => c,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| r"a \uXXXX escape is half of a surrogate pair")
}

fn hex_unit(rest: &mut Chars<'_>) -> Result<u16, &'static str> {
    let digits: String = rest.by_ref().take(4).collect();
    let valid = digits.len() == 4 && digits.chars().all(|c| c.is_ascii_hexdigit());
    let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| valid);
    unit.ok_or(r"a \uXXXX escape needs four hexadecimal digits; for a backslash, write \\")
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).unwrap()
    }

    fn one(text: &str) -> (String, String) {
        let pairs = pairs(text);
        assert_eq!(pairs.len(), 1, "{text:?}: {pairs:?}");
        pairs[0].clone()
    }

    #[test]
    fn separators_are_equals_colon_and_space() {
        for text in ["k=v", "k:v", "k v", "k = v", "  k\t:\tv", "k\u{c}v", "\n\nk  =v\r\n\r\n"] {
            assert_eq!(one(text), ("k".into(), "v".into()), "{text:?}");
        }
        assert_eq!(one("k==v"), ("k".into(), "=v".into()));
        assert_eq!(one("k = = v "), ("k".into(), "= v ".into()));
        assert_eq!(one(r"a\ b\=c\:d = e"), ("a b=c:d".into(), "e".into()));
        assert_eq!(one("k"), ("k".into(), String::new()));
        assert_eq!(one("= v"), (String::new(), "v".into()));
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        let text = "# a=1\n  ! b=2 \\\n\n \t\nc=3 # not a comment\rd=4";
        assert_eq!(pairs(text), [("c".into(), "3 # not a comment".into()), ("d".into(), "4".into())]);
    }

    #[test]
    fn lines_continue_after_an_odd_number_of_backslashes() {
        assert_eq!(one("k=a,\\\n   b,\\\r\n\tc"), ("k".into(), "a,b,c".into()));
        assert_eq!(pairs("k=a\\\\\nl=b"), [("k".into(), "a\\".into()), ("l".into(), "b".into())]);
        assert_eq!(pairs("k=a\\\n#b\n\nl=c"), [("k".into(), "a#b".into()), ("l".into(), "c".into())]);
        assert_eq!(one("k=a\\"), ("k".into(), "a".into()));
        assert_eq!(pairs("\\\n#c\n\\\n\n"), []);
    }

    #[test]
    fn escapes_are_resolved() {
        assert_eq!(one(r"k=\t\n\r\f\\\q\u00e9\u00C9"), ("k".into(), "\t\n\r\u{c}\\qéÉ".into()));
        assert_eq!(one(r"\u006b=\ud83d\ude00"), ("k".into(), "😀".into()));
        assert_eq!(one(r"k=\ v"), ("k".into(), " v".into()));
    }

    #[test]
    fn bad_escapes_name_their_line() {
        for text in ["a=1\n\nk=\\u12", "a=1\n\nk=\\u12g4", "a=1\n\nk=\\u+123", "a=1\n\nk=\\ud83d"] {
            assert!(matches!(parse(text), Err(ConfigError::Syntax { line: 3, .. })), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_parses_or_fails(text in any::<String>()) {
            let _ = parse(&text);
        }

        #[test]
        fn escaped_pairs_round_trip(key in any::<String>(), value in any::<String>()) {
            let escape = |text: &str| text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect::<String>();
            let text = format!("{}={}", escape(&key), escape(&value));
            prop_assert_eq!(pairs(&text), [(key, value)]);
        }
    }
}
