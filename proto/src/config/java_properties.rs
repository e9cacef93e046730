//! The text format of `java.util.Properties`: comments, continuation lines, three separators, escapes.
//!
//! The existing crates lose escaped surrogate pairs, and do their own I/O and decoding.

use std::collections::BTreeSet;
use std::str::Chars;

use super::{ConfigError, PropertyNotice, security};
use crate::input::{self, FOREIGN_WORD, FileKind, GARBLED, InputError, is_garbled};
use crate::secrets::PRIVATE_KEY;

const MAX_PROPERTIES: usize = 10_000;
/// A file is refused if more lines than this, and more than half of its lines, do not look like properties.
const MAX_STRAY_LINES: usize = 10;

/// What `Properties.load` calls a logical line: the text of one property, with its continuation lines joined.
struct LogicalLine {
    /// The number of its first line in the file, from 1.
    number: usize,
    /// The text with its escapes, but without indentation and the backslashes that continue a line.
    text: String,
}

/// Decodes the bytes of a properties file in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// The file exceeds 1 MiB or 10,000 properties, has a property in another encoding, or is another kind of
/// file. Java's syntax accepts almost any text, so a log named by mistake would otherwise start a consumer
/// with the defaults.
pub fn decode(bytes: &[u8]) -> Result<String, InputError> {
    let text = FileKind::Properties.decode(bytes)?;
    let lines = logical_lines(&text);

    if let Some(garbled) = lines.iter().find(|line| is_garbled(&line.text)) {
        return Err(InputError::garbled(bytes, garbled.number));
    }
    if let Some(first) = first_of_too_many_strays(&lines) {
        // The lines are not quoted, because the file may be a password or a key.
        return Err(InputError::Format(format!(
            "this is not a properties file: most lines are not key=value, starting with line {first}"
        )));
    }
    if lines.len() > MAX_PROPERTIES {
        return Err(InputError::Format(format!("the file exceeds the limit of {MAX_PROPERTIES} properties")));
    }

    Ok(text)
}

/// The number of the first line that does not look like a property, if too many lines do not.
///
/// A line looks like a property if it has a dotted name with any separator, or if it assigns another key for
/// the first time. A repeated key does not count, because the lines of a log repeat their first word.
fn first_of_too_many_strays(lines: &[LogicalLine]) -> Option<usize> {
    let mut assigned_keys = BTreeSet::new();
    let mut stray_numbers = Vec::new();

    for line in lines {
        let (key, rest) = split_key(&line.text);
        let is_name = key.starts_with(char::is_alphabetic) && !key.contains([',', ';']);
        if is_name && key.contains('.') {
            continue;
        }

        let rest = rest.trim_start();
        let assigns = rest.starts_with('=') || (is_name && rest.starts_with(':'));
        if assigns && !assigned_keys.contains(key) {
            assigned_keys.insert(key);
        } else {
            stray_numbers.push(line.number);
        }
    }

    let strays = stray_numbers.len();
    let are_too_many = strays > MAX_STRAY_LINES.max(lines.len() / 2) || strays == lines.len();
    if are_too_many { stray_numbers.first().copied() } else { None }
}

/// Returns the keys and values in file order, unescaped but not trimmed. An error includes the line number.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    lines(text).map(|(_, pair)| pair).collect()
}

/// Returns a warning for each security property, such as the user `CORP\app`, whose backslash Java reads as
/// an escape, whereas librdkafka would keep it.
pub fn lost_backslashes(text: &str) -> Vec<PropertyNotice> {
    let mut notices = Vec::new();

    for line in logical_lines(text) {
        let (key, value) = split_key(&line.text);
        let Some(key) = security::names().find(|name| *name == key) else { continue };

        // PEM text and JAAS entries need escapes such as `\n` and `\"`.
        let needs_escapes = value.contains("-----BEGIN") || key.ends_with("jaas.config");
        if !needs_escapes && has_unusual_escape(value) {
            notices.push(PropertyNotice::Backslash { key });
        }
    }

    notices
}

/// Whether a value has an escape other than `\\`, `\uXXXX` and those that `Properties.store` writes for
/// separators and comment signs.
fn has_unusual_escape(value: &str) -> bool {
    let without_doubled = value.replace(r"\\", "");
    let mut after_backslashes = without_doubled.split('\\').skip(1);

    after_backslashes.any(|rest| !rest.starts_with(['=', ':', '#', '!', ' ', 'u']))
}

/// Parses each property separately, and pairs it with the number of its first line.
///
/// The lines of a private key that was pasted without continuations are errors. They would otherwise be
/// logged as unknown properties.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, Result<(String, String), ConfigError>)> {
    let mut in_private_key = false;

    logical_lines(text).into_iter().map(move |line| {
        // Base64 has no dots, so a dotted key is the next property.
        let (key, _) = split_key(&line.text);
        let is_key_material = in_private_key && !key.contains('.');

        // The next line is within a private key if this line's last marker is a BEGIN rather than an END.
        in_private_key = match line.text.rsplit_once(PRIVATE_KEY) {
            Some((before, _)) => before.rfind("-----BEGIN") > before.rfind("-----END"),
            None => is_key_material,
        };

        let pair = if is_key_material {
            Err(r"the line is part of a private key; end the line before it with `\`".to_owned())
        } else {
            parse_pair(&line.text)
        };
        let syntax_error = |reason| ConfigError::Syntax { line: line.number, reason };

        (line.number, pair.map_err(syntax_error))
    })
}

/// Joins continuation lines, and drops blank lines and comments.
///
/// As in `Properties.load`, a line continues if it ends with an odd number of backslashes. A comment does not
/// continue, and a continuation that starts with `#` is no comment.
fn logical_lines(text: &str) -> Vec<LogicalLine> {
    let mut lines = Vec::new();
    let mut continued: Option<LogicalLine> = None;

    for (number, natural_line) in input::lines(text) {
        let content = natural_line.trim_start_matches(is_blank);
        let is_blank_or_comment = content.is_empty() || content.starts_with(['#', '!']);

        let mut line = match continued.take() {
            // A continued line that is still empty counts as not started.
            Some(line) if !line.text.is_empty() => line,
            _ if is_blank_or_comment => continue,
            _ => LogicalLine { number, text: String::new() },
        };
        line.text.push_str(content);

        let final_backslashes = content.chars().rev().take_while(|c| *c == '\\').count();
        if final_backslashes % 2 == 1 {
            line.text.pop();
            continued = Some(line);
        } else {
            lines.push(line);
        }
    }
    lines.extend(continued);

    lines
}

/// Returns the unescaped key and value of a logical line.
fn parse_pair(line: &str) -> Result<(String, String), String> {
    if is_garbled(line) {
        return Err(format!("the line {GARBLED}"));
    }

    let (key, rest) = split_key(line);

    // Text that is copied from a web page may bring no-break and zero-width spaces.
    let key = key.trim_matches(['\u{a0}', '\u{200b}']);
    if !key.is_ascii() && rest.is_empty() {
        return Err(format!("the line {FOREIGN_WORD}"));
    }

    // The separator is white space with at most one `=` or `:` in it.
    let rest = rest.trim_start_matches(is_blank);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_blank);

    Ok((unescape(key)?, unescape(value)?))
}

/// Splits a logical line before its first `=`, `:` or blank that is not escaped.
fn split_key(line: &str) -> (&str, &str) {
    let mut is_escaped = false;

    for (position, c) in line.char_indices() {
        let is_separator = matches!(c, '=' | ':') || is_blank(c);
        if is_separator && !is_escaped {
            return line.split_at(position);
        }
        is_escaped = !is_escaped && c == '\\';
    }

    (line, "")
}

/// Resolves escapes in UTF-16, because two `\uXXXX` escapes may form one character.
fn unescape(text: &str) -> Result<String, &'static str> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text.chars();

    while let Some(c) = rest.next() {
        let unescaped = match c {
            '\\' => match rest.next() {
                Some('u') => {
                    units.push(hex_unit(&mut rest)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            },
            _ => c,
        };
        units.extend_from_slice(unescaped.encode_utf16(&mut [0; 2]));
    }

    String::from_utf16(&units).map_err(|_| r"a \uXXXX escape is half of a surrogate pair")
}

/// Reads the four digits that follow `\u`.
fn hex_unit(rest: &mut Chars<'_>) -> Result<u16, &'static str> {
    let digits: String = rest.by_ref().take(4).collect();
    // `from_str_radix` alone would also accept a sign.
    let has_four_digits = digits.len() == 4 && digits.chars().all(|c| c.is_ascii_hexdigit());

    match u16::from_str_radix(&digits, 16) {
        Ok(unit) if has_four_digits => Ok(unit),
        _ => Err(r"a \uXXXX escape needs four hexadecimal digits; for a backslash, write \\"),
    }
}

/// Whether `Properties.load` treats a character as white space.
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
