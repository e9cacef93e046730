//! Text forms of keys and values, for bytes that could be mistaken for a separator.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};

/// Reverses the decoder of the same name in `troupe consume`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Encoding {
    #[default]
    Raw,
    Hex,
    Base64,
}

impl Encoding {
    /// Decodes a key or a value. The error names the expected form.
    pub fn decode(self, text: &[u8]) -> Result<Cow<'_, [u8]>, &'static str> {
        let decoded = match self {
            Self::Raw => return Ok(text.into()),
            Self::Hex => hex(text.trim_ascii()).ok_or("hex, with two digits for each byte"),
            Self::Base64 => BASE64_STANDARD.decode(text.trim_ascii()).map_err(|_| "base64, with padding"),
        };
        decoded.map(Cow::Owned)
    }
}

fn hex(text: &[u8]) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|value| value as u8);

    let (pairs, odd_digit) = text.as_chunks();
    if !odd_digit.is_empty() {
        return None;
    }
    pairs.iter().map(|&[high, low]| Some(digit(high)? << 4 | digit(low)?)).collect()
}
