//! The files that users supply: their size limits, encodings and line ends.
//!
//! [`decode`] guesses nothing and never fails. Each parser asks [`is_garbled`] about the lines that it uses,
//! so a comment in another encoding does no harm.

use std::borrow::Cow;
use std::fmt;

use encoding_rs::{Encoding, UTF_8};
use thiserror::Error;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// What a message says after it has named a text that [is garbled](is_garbled).
pub const GARBLED: &str =
    "is not valid text: the file is binary, or uses another encoding there; save it as UTF-8";

/// What a message says about a line that is one word outside ASCII. UTF-16 reads each two bytes of 8-bit text
/// as a valid character, so `a=1\n` becomes `㵡਱`, which is not garbled.
pub(crate) const FOREIGN_WORD: &str = "is one word outside ASCII, as if 8-bit text was appended to UTF-16: \
                                       correct the file, and save it as UTF-8";

/// A kind of input file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileKind {
    /// Java properties, up to 1 MiB.
    Properties,
    /// The CSV file of an offset reset, up to 8 MiB.
    ResetCsv,
    /// Offsets exported from ZooKeeper, up to 32 MiB.
    ExportedOffsets,
    /// A binary Protobuf `FileDescriptorSet`, up to 64 MiB.
    DescriptorSet,
}

/// Why an input file is refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InputError {
    /// The file exceeds [`FileKind::max_bytes`].
    #[error(
        "the file exceeds the limit of {} MiB for {}: check that it is the right file",
        .0.max_bytes() >> 20,
        .0
    )]
    TooLarge(FileKind),
    /// A line that is no comment has NUL characters, or bytes that are not valid in the file's encoding.
    #[error(
        "line {line} is not valid {encoding} text: the file is binary, or uses another encoding there; save \
         it as UTF-8"
    )]
    #[non_exhaustive]
    Encoding {
        /// The first invalid line, from 1.
        line: usize,
        /// The encoding of the file's byte order mark, or else UTF-8.
        encoding: &'static str,
    },
    /// The file has another format. The text describes what was found.
    #[error("{0}")]
    Format(String),
}

impl InputError {
    /// The error for a garbled line of the file `bytes`.
    pub(crate) fn garbled(bytes: &[u8], line: usize) -> Self {
        let encoding = Encoding::for_bom(bytes).map_or(UTF_8, |(encoding, _length)| encoding);
        Self::Encoding { line, encoding: encoding.name() }
    }
}

impl FileKind {
    /// The size limit for a file of this kind, in bytes.
    pub const fn max_bytes(self) -> u64 {
        match self {
            Self::Properties => 1 << 20,
            Self::ResetCsv => 8 << 20,
            Self::ExportedOffsets => 32 << 20,
            Self::DescriptorSet => 64 << 20,
        }
    }

    /// Checks a file's size against the limit.
    pub fn check_size(self, bytes: u64) -> Result<(), InputError> {
        if bytes > self.max_bytes() { Err(InputError::TooLarge(self)) } else { Ok(()) }
    }

    /// Decodes a text file as UTF-8, or as UTF-16 if it begins with that byte order mark.
    ///
    /// Invalid bytes become U+FFFD, so refuse that character in the lines that you use. Refuse NUL there too,
    /// which UTF-16 without a byte order mark is full of.
    ///
    /// # Errors
    /// The file is too large.
    pub fn decode(self, bytes: &[u8]) -> Result<String, InputError> {
        self.check_size(bytes.len() as u64)?;
        Ok(decode(bytes).into_owned())
    }
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Properties => "properties",
            Self::ResetCsv => "the CSV of a reset",
            Self::ExportedOffsets => "exported offsets",
            Self::DescriptorSet => "a descriptor set",
        })
    }
}

/// The text of a file: UTF-8, unless a byte order mark says UTF-16. Invalid bytes become U+FFFD.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let (text, _encoding, _had_errors) = UTF_8.decode(bytes);
    text
}

/// Whether a piece of a [decoded](decode) file was saved in another encoding, or is binary.
pub fn is_garbled(text: &str) -> bool {
    text.contains([char::REPLACEMENT_CHARACTER, '\0'])
}

/// The lines of a text, numbered from 1. A line ends with LF, CRLF or CR. Any line may start with a byte
/// order mark, because files get concatenated.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines =
        text.split_terminator('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'));
    (1..).zip(lines.map(|line| line.trim_start_matches(BYTE_ORDER_MARK)))
}

/// Shortens a text for a message to about `max` bytes, by replacing its middle with an ellipsis.
pub fn excerpt(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return Cow::Borrowed(text);
    }

    let next_boundary =
        |from: usize| (from..text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
    let head = &text[..next_boundary(max / 2)];
    let tail = &text[next_boundary(text.len() - max / 2)..];
    Cow::Owned(format!("{head}…{tail}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn wide(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn utf_8_and_marked_utf_16_give_the_same_text() {
        let (text, marked) = ("k=é😀\r\n", "\u{feff}k=é😀\r\n");
        for bytes in
            [text.into(), marked.into(), wide(marked, u16::to_le_bytes), wide(marked, u16::to_be_bytes)]
        {
            assert_eq!(FileKind::Properties.decode(&bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn only_the_line_in_another_encoding_is_garbled() {
        let after_utf16 = |more: &[u8]| [&wide("\u{feff}a=1\r\n", u16::to_le_bytes), more].concat();
        for (bytes, expected) in [
            (after_utf16(b"x"), 2),
            (after_utf16(b"\x00\xd8a\x00"), 2),
            (b"\xc3\xa9\n\n/consumers/\xe9\nlast".to_vec(), 3),
            (wide("a=1", u16::to_be_bytes), 1),
            // UTF-32
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), 1),
        ] {
            let text = decode(&bytes);
            let garbled = lines(&text).filter(|(_, line)| is_garbled(line)).map(|(number, _)| number);
            assert_eq!(Vec::from_iter(garbled), [expected], "{bytes:?}");
        }
    }

    #[test]
    fn the_size_limit_is_inclusive() {
        let (kind, bytes) = (FileKind::Properties, vec![b' '; (1 << 20) + 1]);
        assert!(kind.decode(&bytes[1..]).is_ok());
        assert_eq!(kind.decode(&bytes), Err(InputError::TooLarge(kind)));
    }

    #[test]
    fn line_ends_may_be_mixed() {
        let lines: Vec<_> = lines("a\rb\r\n\n\u{feff}c\r").collect();
        assert_eq!(lines, [(1, "a"), (2, "b"), (3, ""), (4, "c")]);
    }

    proptest! {
        #[test]
        fn an_excerpt_is_bounded(text in any::<String>(), max in 0..40_usize) {
            prop_assert!(excerpt(&text, max).len() <= max + 6);
        }
    }
}
