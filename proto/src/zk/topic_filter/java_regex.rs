//! Translates a regular expression of `java.util.regex` into one of the `regex` crate with the same meaning.
//!
//! The two share most syntax but differ in semantics (`\w`, `.`, `a++`, `[a--b]`, `(?i)`). Each construct is
//! therefore parsed and rewritten, and unrecognised constructs are rejected.

use std::iter::Peekable;
use std::str::Chars;

use regex::{Regex, RegexBuilder};

use super::TopicFilterError;

/// The deepest nesting of groups. It is below the limit of the `regex` crate, which would report a deeper
/// nesting as a syntax error.
const MAX_DEPTH: usize = 100;

/// Compiles `pattern`, to be matched against whole names.
pub(super) fn compile(pattern: &str) -> Result<Regex, TopicFilterError> {
    let invalid = |reason| TopicFilterError::Invalid { pattern: pattern.to_owned(), reason };
    let unsupported = |construct| TopicFilterError::Unsupported { pattern: pattern.to_owned(), construct };

    let translated = translate(pattern).map_err(|refusal| match refusal {
        Refusal::Invalid(reason) => invalid(reason),
        Refusal::Unsupported(construct) => unsupported(construct),
    })?;

    RegexBuilder::new(&format!(r"\A(?:{translated})\z")).build().map_err(|why| match why {
        regex::Error::CompiledTooBig(limit) => {
            unsupported(format!("a repetition that takes more than {limit} bytes"))
        }
        // The translation is only malformed where Java also rejects the pattern, such as the range z-a.
        why => invalid(why.to_string()),
    })
}

/// A [`TopicFilterError`] without its pattern.
enum Refusal {
    Invalid(String),
    Unsupported(String),
}

type Translated<T> = Result<T, Refusal>;

fn invalid<T>(reason: impl Into<String>) -> Translated<T> {
    Err(Refusal::Invalid(reason.into()))
}

fn unsupported<T>(construct: impl Into<String>) -> Translated<T> {
    Err(Refusal::Unsupported(construct.into()))
}

/// What a quantifier that comes next would repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Last {
    Nothing,
    Atom,
    Anchor,
    Quantifier,
}

/// Reads a Java pattern once from left to right, and writes the translation of each construct as it goes.
struct Translation<'a> {
    /// The part of the Java pattern that has not been read.
    rest: Peekable<Chars<'a>>,
    /// The translation so far.
    out: String,
    /// The number of open groups.
    depth: usize,
    last: Last,
    /// The names seen so far. The translation captures nothing, but Java refuses a name that occurs twice.
    group_names: Vec<String>,
}

/// A backslash and what follows, in a class or outside.
enum Escaped {
    Literal(char),
    /// A predefined class such as `\d`. In Java, all its `members` are ASCII. `\D` is its complement.
    Class {
        members: &'static str,
        is_complement: bool,
    },
}

fn translate(pattern: &str) -> Translated<String> {
    let mut translation = Translation {
        rest: pattern.chars().peekable(),
        out: String::new(),
        depth: 0,
        last: Last::Nothing,
        group_names: Vec::new(),
    };

    while let Some(c) = translation.rest.next() {
        translation.item(c)?;
    }

    if translation.depth > 0 { invalid("a group is not closed") } else { Ok(translation.out) }
}

impl Translation<'_> {
    /// Translates the construct that starts with `c`, outside a class.
    fn item(&mut self, c: char) -> Translated<()> {
        match c {
            '\\' => self.escape_outside_class()?,
            '[' => self.class()?,
            '(' => self.open_group()?,
            ')' => self.close_group()?,
            '*' | '+' | '?' => self.quantifier(&c.to_string())?,
            '{' => self.counted()?,
            '|' => self.emit("|", Last::Nothing),
            '^' => self.emit(r"\A", Last::Anchor),
            '$' => self.emit(r"\z", Last::Anchor),
            // In `java.util.regex`, a dot matches none of these five line terminators.
            '.' => self.emit(r"[^\n\r\x{85}\x{2028}\x{2029}]", Last::Atom),
            _ => self.literal(c),
        }
        Ok(())
    }

    /// Appends `text` to the translation. `last` says what a quantifier after it would repeat.
    fn emit(&mut self, text: &str, last: Last) {
        self.out.push_str(text);
        self.last = last;
    }

    /// Consumes the next character if it is `expected`, and returns whether it was.
    fn consume(&mut self, expected: char) -> bool {
        self.rest.next_if_eq(&expected).is_some()
    }

    /// Consumes and returns the next characters, as long as `is_wanted` accepts them.
    fn consume_while(&mut self, is_wanted: fn(&char) -> bool) -> String {
        let mut text = String::new();
        while let Some(c) = self.rest.next_if(is_wanted) {
            text.push(c);
        }

        text
    }

    fn literal(&mut self, c: char) {
        self.emit(&regex::escape(c.encode_utf8(&mut [0; 4])), Last::Atom);
    }

    /// Translates what follows a backslash outside a class, where it may also be an anchor or a quotation.
    fn escape_outside_class(&mut self) -> Translated<()> {
        match self.rest.peek() {
            Some(&letter @ ('b' | 'B' | 'A')) => {
                self.rest.next();
                self.emit(&format!("\\{letter}"), Last::Anchor);
            }
            Some('z' | 'Z') => {
                self.rest.next();
                self.emit(r"\z", Last::Anchor);
            }
            Some('Q') => {
                self.rest.next();
                self.quoted();
            }
            _ => match self.read_escape()? {
                Escaped::Literal(c) => self.literal(c),
                Escaped::Class { members, is_complement } => {
                    let caret = if is_complement { "^" } else { "" };
                    self.emit(&format!("[{caret}{members}]"), Last::Atom);
                }
            },
        }
        Ok(())
    }

    /// Translates the literal text after `\Q`, up to `\E` or the end of the pattern.
    fn quoted(&mut self) {
        while let Some(c) = self.rest.next() {
            if c == '\\' && self.consume('E') {
                return;
            }
            self.literal(c);
        }
    }

    /// Reads an escape that means the same inside and outside a class, after its backslash.
    fn read_escape(&mut self) -> Translated<Escaped> {
        let Some(c) = self.rest.next() else { return invalid("it ends in a backslash") };

        Ok(match c {
            't' => Escaped::Literal('\t'),
            'n' => Escaped::Literal('\n'),
            'r' => Escaped::Literal('\r'),
            'f' => Escaped::Literal('\u{c}'),
            'a' => Escaped::Literal('\u{7}'),
            'e' => Escaped::Literal('\u{1b}'),
            'd' | 'D' => Escaped::Class { members: "0-9", is_complement: c == 'D' },
            'w' | 'W' => Escaped::Class { members: "0-9A-Z_a-z", is_complement: c == 'W' },
            's' | 'S' => Escaped::Class { members: r"\t\n\x0B\f\r\x20", is_complement: c == 'S' },
            'u' => Escaped::Literal(self.hex(4)?),
            'x' if self.rest.peek() == Some(&'{') => return unsupported(r"the escape \x{…}"),
            'x' => Escaped::Literal(self.hex(2)?),
            '1'..='9' | 'k' => return unsupported("a back-reference"),
            'p' | 'P' => return unsupported(format!("the character property \\{c}")),
            '0' | 'c' | 'G' | 'h' | 'H' | 'N' | 'Q' | 'R' | 'v' | 'V' | 'X' => {
                return unsupported(format!("the escape \\{c}"));
            }
            _ if c.is_ascii_alphabetic() => return invalid(format!("\\{c} is not a valid escape sequence")),
            _ => Escaped::Literal(c),
        })
    }

    /// Reads the code of a character in exactly this many hexadecimal digits.
    fn hex(&mut self, digits: usize) -> Translated<char> {
        let mut text = String::new();
        while text.len() < digits {
            let Some(digit) = self.rest.next_if(char::is_ascii_hexdigit) else {
                return invalid(format!("an escape needs {digits} hexadecimal digits"));
            };
            text.push(digit);
        }

        match u32::from_str_radix(&text, 16).ok().and_then(char::from_u32) {
            Some(c) => Ok(c),
            None => unsupported("an escaped surrogate"),
        }
    }

    /// Translates a quantifier that has been read, and the `?` that may follow to make it reluctant.
    fn quantifier(&mut self, quantifier: &str) -> Translated<()> {
        match self.last {
            Last::Atom => {}
            Last::Anchor => return unsupported("a quantifier of an anchor"),
            // Java treats `a{2}{3}` and a leading `{2}` as repetitions of the empty string.
            Last::Nothing | Last::Quantifier if quantifier.starts_with('{') => {
                return unsupported("a repetition of nothing");
            }
            Last::Nothing | Last::Quantifier => {
                return invalid(format!("{quantifier:?} has nothing to repeat"));
            }
        }

        self.emit(quantifier, Last::Quantifier);
        match self.rest.peek() {
            // The regex crate would parse this as a nested repetition.
            Some('+') => unsupported("a possessive quantifier"),
            Some('?') => {
                self.rest.next();
                self.emit("?", Last::Quantifier);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Translates `{n}`, `{n,}` or `{n,m}` after its `{`.
    fn counted(&mut self) -> Translated<()> {
        let least = self.consume_while(char::is_ascii_digit);
        let comma = if self.consume(',') { "," } else { "" };
        let most = self.consume_while(char::is_ascii_digit);
        let is_closed = self.consume('}');
        if least.is_empty() || !is_closed {
            return invalid("a repetition must have the form {n}, {n,} or {n,m}");
        }

        self.quantifier(&format!("{{{least}{comma}{most}}}"))
    }

    fn open_group(&mut self) -> Translated<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return unsupported(format!("more than {MAX_DEPTH} nested groups"));
        }

        if self.consume('?') {
            return self.special_group();
        }
        self.emit("(?:", Last::Nothing);
        Ok(())
    }

    /// Translates the start of a group after its `(?`.
    fn special_group(&mut self) -> Translated<()> {
        match self.rest.next() {
            Some(':') => self.emit("(?:", Last::Nothing),
            Some('=' | '!') => return unsupported("look-ahead"),
            Some('>') => return unsupported("an atomic group"),
            Some(')') => return unsupported("empty flags"),
            Some('<') if matches!(self.rest.peek(), Some('=' | '!')) => return unsupported("look-behind"),
            Some('<') => self.named_group()?,
            Some(c) => self.flags(c)?,
            None => return invalid("a group is not closed"),
        }
        Ok(())
    }

    /// Translates `(?<name>` after its `<`.
    fn named_group(&mut self) -> Translated<()> {
        let name = self.consume_while(char::is_ascii_alphanumeric);
        let is_closed = self.consume('>');

        let starts_with_letter = name.starts_with(|c: char| c.is_ascii_alphabetic());
        if !starts_with_letter || !is_closed || self.group_names.contains(&name) {
            return invalid("a group name must be unique, alphanumeric and start with a letter");
        }

        self.group_names.push(name);
        self.emit("(?:", Last::Nothing);
        Ok(())
    }

    /// Translates `(?i)`, `(?-i)` and the start of `(?i:…)`. Java's other flags are not supported.
    fn flags(&mut self, first: char) -> Translated<()> {
        let mut flags = String::from(first);
        flags += &self.consume_while(|c| !matches!(c, ')' | ':'));

        if !flags.chars().all(|c| "idmsuxU-".contains(c)) {
            return invalid(format!("unknown group type (?{flags}"));
        }
        if !matches!(flags.as_str(), "i" | "-i") {
            return unsupported(format!("the flags (?{flags})"));
        }

        let Some(end) = self.rest.next() else { return invalid("a group is not closed") };
        self.emit(&format!("(?{flags}{end}"), Last::Nothing);

        // `(?i)` only sets a flag, and leaves no group open.
        if end == ')' {
            self.depth -= 1;
        }
        Ok(())
    }

    fn close_group(&mut self) -> Translated<()> {
        if self.depth == 0 {
            return invalid("unmatched `)`");
        }

        self.depth -= 1;
        self.emit(")", Last::Atom);
        Ok(())
    }

    /// Translates `[…]`. A leading `]` is a literal, as is a `-` that does not form a range.
    fn class(&mut self) -> Translated<()> {
        self.emit("[", Last::Atom);
        if self.consume('^') {
            self.out.push('^');
        }

        let mut is_first = true;
        loop {
            match self.rest.next() {
                None => return invalid("a character class is not closed"),
                Some(']') if !is_first => break,
                Some('[') => return unsupported("a class within a class"),
                Some('&') if self.rest.peek() == Some(&'&') => {
                    return unsupported("an intersection of classes");
                }
                Some('\\') => match self.read_escape()? {
                    Escaped::Literal(c) => self.character_or_range(c)?,
                    Escaped::Class { members, is_complement: false } => self.out.push_str(members),
                    Escaped::Class { members, is_complement: true } => {
                        self.out.push_str(&format!("[^{members}]"));
                    }
                },
                Some(c) => self.character_or_range(c)?,
            }
            is_first = false;
        }

        self.out.push(']');
        Ok(())
    }

    /// Translates the single character or the range that begins with `start`.
    fn character_or_range(&mut self, start: char) -> Translated<()> {
        self.class_member(start);

        let mut ahead = self.rest.clone();
        let next = ahead.next();
        let after_next = ahead.next();
        let is_range = next == Some('-') && !matches!(after_next, Some(']' | '[') | None);
        if !is_range {
            return Ok(());
        }

        // Skip the `-`.
        self.rest.next();
        let end = match self.rest.next() {
            Some('\\') => match self.read_escape()? {
                Escaped::Literal(c) => c,
                Escaped::Class { .. } => return invalid("a range ends in a class"),
            },
            Some(c) => c,
            None => return invalid("a character class is not closed"),
        };

        self.out.push('-');
        self.class_member(end);
        Ok(())
    }

    /// Writes a member of a class by its code, so that it cannot form an operator such as `--` or `~~`.
    fn class_member(&mut self, c: char) {
        self.out.push_str(&format!(r"\x{{{:x}}}", u32::from(c)));
    }
}
