//! JAAS login configurations: `module flag name=value ...;`, alone or in the named sections of a file.
//!
//! Tokens follow Java's `StreamTokenizer` as Kafka 4 configures it, which also accepts what older versions
//! accept. Errors never quote the text, because a misplaced quote can turn any token into part of a password.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use self::Token::{Sign, Text};
use crate::input::{GARBLED, is_garbled};

/// The control flags of JAAS, one of which follows the name of a login module.
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module and its options.
pub(super) struct Login {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

#[derive(PartialEq)]
enum Token {
    /// A word, or a quoted string with its escapes resolved.
    Text(String),
    /// A punctuation character outside quotes, such as `=` or `;`.
    Sign(char),
}

/// Parses the value of `sasl.jaas.config`.
pub(super) fn parse(text: &str) -> Result<Login, &'static str> {
    login(&tokens(text, &['=', ';']))
}

/// Parses one section of a JAAS file. Returns `None` if the file has no section of that name.
pub(super) fn section(file: &str, wanted: &str) -> Result<Option<Login>, &'static str> {
    // UTF-16 without a byte order mark falls apart into letters, because NUL is white space.
    let syntax = if file.contains('\0') { GARBLED } else { "expected sections of the form `Name { ... };`" };
    let tokens = tokens(file, &['=', ';', '{', '}']);

    let mut rest = &tokens[..];
    let mut found = None;
    while !rest.is_empty() {
        let end = rest.iter().position(|token| *token == Sign('}')).ok_or(syntax)?;
        let ([Text(name), Sign('{'), body @ ..], [_closing_brace, Sign(';'), after @ ..]) =
            rest.split_at(end)
        else {
            return Err(syntax);
        };
        if body.contains(&Sign('{')) {
            return Err(syntax);
        }
        rest = after;

        if name == wanted {
            if body.iter().any(|token| matches!(token, Text(text) if is_garbled(text))) {
                return Err(GARBLED);
            }

            let login = login(body)?;
            if found.is_some() {
                return Err("the section occurs twice");
            }
            found = Some(login);
        }
    }

    Ok(found)
}

/// Parses `module flag name=value ...;`, which must be all of `tokens`.
fn login(tokens: &[Token]) -> Result<Login, &'static str> {
    let is_flag = |word: &str| FLAGS.iter().any(|flag| word.eq_ignore_ascii_case(flag));
    let (class, mut rest) = match tokens {
        [Text(class), Text(flag), rest @ ..] if is_flag(flag) => (class.clone(), rest),
        _ => return Err("expected a login module followed by required, requisite, sufficient or optional"),
    };

    let mut options = BTreeMap::new();
    while let [Text(name), Sign('='), Text(value), after @ ..] = rest {
        options.insert(name.clone(), value.clone());
        rest = after;
    }

    match rest {
        [Sign(';')] => Ok(Login { class, options }),
        [Sign(';'), ..] => Err("text follows the `;`: a client takes exactly one login module"),
        [] => Err("the final `;` is missing: check the quotes, and that every continued line ends with `\\`"),
        _ => Err("expected options of the form name=\"value\": check the quotes"),
    }
}

/// Splits a text into tokens, and drops white space and comments. Each of `signs` is a token of its own.
fn tokens(text: &str, signs: &[char]) -> Vec<Token> {
    let mut rest = text.chars().peekable();
    let mut tokens = Vec::new();

    while let Some(first) = rest.next() {
        match first {
            // White space and control characters.
            ..=' ' => {}
            '/' => skip_comment(&mut rest),
            '"' | '\'' => tokens.push(Text(quoted(&mut rest, first))),
            _ if signs.contains(&first) => tokens.push(Sign(first)),
            _ => tokens.push(Text(word(&mut rest, first, signs))),
        }
    }

    tokens
}

/// Skips a comment after its first slash. In `StreamTokenizer`, a single slash also starts a line comment.
fn skip_comment(rest: &mut Peekable<Chars<'_>>) {
    let is_block = rest.next_if_eq(&'*').is_some();

    while let Some(c) = rest.next() {
        if is_block && c == '*' && rest.peek() == Some(&'/') {
            rest.next();
            return;
        }
        if !is_block && matches!(c, '\n' | '\r') {
            return;
        }
    }
}

/// Reads the unquoted word that starts with `first`.
fn word(rest: &mut Peekable<Chars<'_>>, first: char, signs: &[char]) -> String {
    let is_in_word = |c: &char| *c > ' ' && !matches!(c, '/' | '"' | '\'') && !signs.contains(c);

    let mut word = String::from(first);
    while let Some(c) = rest.next_if(is_in_word) {
        word.push(c);
    }

    word
}

/// Reads up to the closing quote or the end of the line, and resolves the escapes of C.
fn quoted(rest: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();

    while let Some(c) = rest.next() {
        match c {
            '\n' | '\r' => break,
            _ if c == quote => break,
            '\\' => text.extend(escaped(rest)),
            _ => text.push(c),
        }
    }

    text
}

/// Reads an escape after its backslash. Returns `None` at the end of the text.
fn escaped(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match rest.next()? {
        first @ '0'..='7' => octal(rest, first),
        'a' => '\u{7}',
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\u{b}',
        other => other,
    })
}

/// Reads an octal escape of up to three digits. It ends before it could exceed `\377`, so `\477` is `\47`
/// followed by `7`.
fn octal(rest: &mut Peekable<Chars<'_>>, first: char) -> char {
    let max_digits = if first < '4' { 3 } else { 2 };

    let mut code = first as u8 - b'0';
    for _ in 1..max_digits {
        let Some(digit) = rest.next_if(|c| c.is_digit(8)) else { break };
        code = code * 8 + (digit as u8 - b'0');
    }

    char::from(code)
}
