//! Splits the text of a `.proto` file into tokens.

/// A token, without the white space and the comments around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'t> {
    /// A name without dots, or a number. As in the parsers of registries, it may contain hyphens.
    Word(&'t str),
    /// What stands between the quotes of a string, with its escapes.
    Quoted(&'t str),
    Symbol(char),
}

/// The tokens of a text.
pub(super) struct Tokens<'t> {
    text: &'t str,
    /// The part of the text that has not been read.
    rest: &'t str,
}

impl<'t> Tokens<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, rest: text }
    }

    /// Returns the next token, or `None` at the end of the text.
    pub(super) fn next(&mut self) -> Result<Option<Token<'t>>, String> {
        self.skip_space()?;

        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        let token = if first == '"' || first == '\'' {
            self.quoted(first)?
        } else if is_in_word(first) {
            let length = self.rest.find(|letter| !is_in_word(letter));
            Token::Word(self.take(length.unwrap_or(self.rest.len())))
        } else {
            self.take(first.len_utf8());
            Token::Symbol(first)
        };
        Ok(Some(token))
    }

    /// Skips white space and comments, and returns the offset of the next token.
    pub(super) fn skip_space(&mut self) -> Result<usize, String> {
        loop {
            self.rest = self.rest.trim_start();

            // `#` begins a comment in the value of an option
            if self.rest.starts_with("//") || self.rest.starts_with('#') {
                self.take(self.rest.find('\n').unwrap_or(self.rest.len()));
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some((_, after)) = comment.split_once("*/") else {
                    return Err(self.error(self.offset(), "a comment has no end"));
                };
                self.rest = after;
            } else {
                return Ok(self.offset());
            }
        }
    }

    /// Puts the line and the column of an offset before a message.
    pub(super) fn error(&self, offset: usize, message: &str) -> String {
        let before = &self.text[..offset];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.chars().rev().take_while(|letter| *letter != '\n').count();
        format!("{line}:{column}: {message}")
    }

    /// Karapace prints strings without escaping them again, so a string may contain line breaks and unknown
    /// escapes.
    fn quoted(&mut self, quote: char) -> Result<Token<'t>, String> {
        let after_quote = &self.rest[1..];

        let mut letters = after_quote.char_indices();
        while let Some((index, letter)) = letters.next() {
            if letter == quote {
                self.rest = &after_quote[index + 1..];
                return Ok(Token::Quoted(&after_quote[..index]));
            }
            if letter == '\\' {
                letters.next();
            }
        }
        Err(self.error(self.offset(), "a string has no end"))
    }

    fn take(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || letter == '-'
}

/// Joins tokens such as `shop`, `.` and `Order` into a name. Returns `None` if they are something else.
pub(super) fn name_of(tokens: &[Token<'_>]) -> Option<String> {
    let mut name = String::new();
    for token in tokens {
        match token {
            Token::Word(word) if name.is_empty() || name.ends_with('.') => name.push_str(word),
            Token::Symbol('.') => name.push('.'),
            _ => return None,
        }
    }
    (!name.is_empty()).then_some(name)
}

/// Reads a decimal, octal or hexadecimal number, whose sign may be a token of its own.
pub(super) fn number_of(tokens: &[Token<'_>]) -> Option<i32> {
    let (sign, digits) = match tokens {
        [Token::Word("-"), Token::Word(digits)] => (-1, *digits),
        [Token::Word(word)] => word.strip_prefix('-').map_or((1, *word), |digits| (-1, digits)),
        _ => return None,
    };

    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u32::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u32::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    i32::try_from(sign * i64::from(magnitude.ok()?)).ok()
}

/// Joins adjacent strings, and replaces their escapes. Returns `None` if the tokens are something else.
pub(super) fn string_of(tokens: &[Token<'_>]) -> Option<String> {
    let mut bytes = Vec::new();
    for token in tokens {
        let Token::Quoted(mut rest) = *token else { return None };

        while let Some((plain, escape)) = rest.split_once('\\') {
            bytes.extend(plain.bytes());
            rest = push_escape(escape, &mut bytes);
        }
        bytes.extend(rest.bytes());
    }
    (!tokens.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// Appends what the escape after a backslash means, and returns the text after that escape.
fn push_escape<'t>(escape: &'t str, bytes: &mut Vec<u8>) -> &'t str {
    let mut letters = escape.chars();
    let Some(kind) = letters.next() else { return escape };
    let mut rest = letters.as_str();

    let letter = match kind {
        '0'..='7' => {
            rest = escape;
            bytes.push(take_digits(&mut rest, 8, 3) as u8);
            return rest;
        }
        'x' | 'X' => {
            bytes.push(take_digits(&mut rest, 16, 2) as u8);
            return rest;
        }
        'u' => char::from_u32(take_digits(&mut rest, 16, 4)).unwrap_or_default(),
        'U' => char::from_u32(take_digits(&mut rest, 16, 8)).unwrap_or_default(),
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    };
    bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes());
    rest
}

fn take_digits(text: &mut &str, radix: u32, max_digits: usize) -> u32 {
    let count = text.chars().take(max_digits).take_while(|letter| letter.is_digit(radix)).count();
    let (digits, rest) = text.split_at(count);

    *text = rest;
    u32::from_str_radix(digits, radix).unwrap_or(0)
}
