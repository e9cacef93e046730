//! JAAS login configurations: `module flag name=value ...;`, alone or in the named sections of a file.
//!
//! Tokens follow Java's `StreamTokenizer` as Kafka 4 configures it, which also accepts what older versions accept.
//! Errors never quote the text, because a misplaced quote can turn any token into part of a password.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// A login module and its options.
pub(super) struct Login {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

#[derive(PartialEq)]
enum Token {
    Text(String),
    Sign(char),
}
use Token::{Sign, Text};

/// Parses the value of `sasl.jaas.config`.
pub(super) fn parse(text: &str) -> Result<Login, &'static str> {
    login(&tokens(text, &['=', ';']))
}

/// Parses one section of a JAAS file. Returns `None` if the file has no section of that name.
pub(super) fn section(file: &str, wanted: &str) -> Result<Option<Login>, &'static str> {
    const SYNTAX: &str = "expected sections of the form `Name { ... };`";
    let tokens = tokens(file, &['=', ';', '{', '}']);
    let (mut rest, mut found) = (&tokens[..], None);
    while !rest.is_empty() {
        let end = rest.iter().position(|token| *token == Sign('}')).ok_or(SYNTAX)?;
        let ([Text(name), Sign('{'), body @ ..], [_, Sign(';'), after @ ..]) = rest.split_at(end) else {
            return Err(SYNTAX);
        };
        if body.contains(&Sign('{')) {
            return Err(SYNTAX);
        }
        if name == wanted && found.replace(login(body)?).is_some() {
            return Err("the section occurs twice");
        }
        rest = after;
    }
    Ok(found)
}

fn login(tokens: &[Token]) -> Result<Login, &'static str> {
    let is_flag = |flag: &str| {
        ["required", "requisite", "sufficient", "optional"]
            .iter()
            .any(|known| flag.eq_ignore_ascii_case(known))
    };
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

fn tokens(text: &str, signs: &[char]) -> Vec<Token> {
    let in_word = |c: &char| *c > ' ' && !matches!(c, '/' | '"' | '\'') && !signs.contains(c);
    let (mut rest, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(first) = rest.next() {
        match first {
            ..=' ' => {}
            '/' if rest.next_if_eq(&'*').is_some() => {
                while rest.next().is_some_and(|c| c != '*' || rest.next_if_eq(&'/').is_none()) {}
            }
            // a single slash also starts a comment
            '/' => while rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {},
            '"' | '\'' => tokens.push(Text(quoted(&mut rest, first))),
            _ if signs.contains(&first) => tokens.push(Sign(first)),
            _ => tokens.push(Text(std::iter::successors(Some(first), |_| rest.next_if(in_word)).collect())),
        }
    }
    tokens
}

/// Reads up to the closing quote or the end of the line, and resolves the escapes of C.
fn quoted(rest: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(c) = rest.next().filter(|c| ![quote, '\n', '\r'].contains(c)) {
        text.extend(if c == '\\' { escaped(rest) } else { Some(c) });
    }
    text
}

fn escaped(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match rest.next()? {
        first @ '0'..='7' => {
            let more =
                std::iter::from_fn(|| rest.next_if(|c| c.is_digit(8))).take(if first < '4' { 2 } else { 1 });
            more.fold(first as u8 - b'0', |code, digit| code * 8 + (digit as u8 - b'0')).into()
        }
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
