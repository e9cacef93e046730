//! The files that users supply: their size limits, encodings and line ends.

use std::borrow::Cow;
use std::fmt;

use thiserror::Error;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Why a line with NUL characters is invalid.
pub(crate) const HAS_NUL: &str = "has NUL characters: the file is binary or damaged, or mixes UTF-16 with \
                                  another encoding; save it as UTF-8";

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
    /// The bytes are not valid in the file's encoding.
    #[error(
        "line {line} is not valid {encoding}: the file is damaged or uses another encoding there; save it as \
         UTF-8"
    )]
    #[non_exhaustive]
    Encoding {
        /// The first invalid line, from 1.
        line: usize,
        /// The encoding that the start of the file indicates.
        encoding: &'static str,
    },
    /// The file has another format. The text describes what was found.
    #[error("{0}")]
    Format(String),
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

    /// Decodes a text file in UTF-8 or UTF-16, with or without a byte order mark.
    ///
    /// Any other text is read as Latin-1, as Java reads properties. Exported offsets are the exception: a
    /// wrong guess there would write offsets to another group.
    ///
    /// # Errors
    /// The file is too large, is an archive or a workbook, or is invalid in its encoding.
    pub fn decode(self, bytes: &[u8]) -> Result<String, InputError> {
        self.check_size(bytes.len() as u64)?;

        let refuse =
            |what| Err(InputError::Format(format!("the file is {what}: save its content as UTF-8 text")));
        match bytes {
            // These are the signatures of ZIP and of Microsoft's compound files, such as `.xls`.
            [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => refuse("a workbook or an archive"),
            [0x1f, 0x8b, ..] => refuse("compressed with gzip"),
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => refuse("in UTF-32"),
            // Without a byte order mark, UTF-16 shows in the zero bytes of its first characters.
            [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, _, 0, ..] => {
                decode_utf16(rest, u16::from_le_bytes)
            }
            [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, 0, ..] => decode_utf16(rest, u16::from_be_bytes),
            [0xef, 0xbb, 0xbf, rest @ ..] | rest => self.decode_utf8_or_latin1(rest),
        }
    }

    fn decode_utf8_or_latin1(self, bytes: &[u8]) -> Result<String, InputError> {
        match str::from_utf8(bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) if self == Self::ExportedOffsets => {
                let valid = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
                Err(invalid_after(&valid, "UTF-8"))
            }
            Err(_) => Ok(bytes.iter().copied().map(char::from).collect()),
        }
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

fn decode_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> Result<String, InputError> {
    let (pairs, odd_byte) = bytes.as_chunks::<2>();

    let mut text = String::with_capacity(pairs.len());
    for decoded in char::decode_utf16(pairs.iter().copied().map(to_unit)) {
        let Ok(character) = decoded else { return Err(invalid_after(&text, "UTF-16")) };
        text.push(character);
    }

    if ends_with_8_bit_line(bytes) || !odd_byte.is_empty() {
        return Err(invalid_after(&text, "UTF-16"));
    }
    Ok(text)
}

/// Whether a line of 8-bit text was appended to a UTF-16 file. Such a line may decode without an error, but
/// as other characters. It shows in the last bytes: they are ASCII, without the zero bytes of UTF-16.
fn ends_with_8_bit_line(bytes: &[u8]) -> bool {
    let Some(end) = bytes.last_chunk::<6>() else { return false };
    end.ends_with(b"\n") && end.is_ascii() && !end.contains(&0)
}

/// The error for a file whose encoding is invalid right after the text `valid`.
fn invalid_after(valid: &str, encoding: &'static str) -> InputError {
    let starts_a_line = valid.is_empty() || valid.ends_with(['\n', '\r']);
    InputError::Encoding { line: lines(valid).count() + usize::from(starts_a_line), encoding }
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
    fn every_encoding_gives_the_same_text() {
        let text = "k=é😀\r\n";
        for saved in [text.to_owned(), format!("\u{feff}{text}")] {
            for bytes in [wide(&saved, u16::to_le_bytes), wide(&saved, u16::to_be_bytes), saved.into_bytes()]
            {
                assert_eq!(FileKind::Properties.decode(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
        assert_eq!(FileKind::Properties.decode(b"k=\xe9\x80").unwrap(), "k=é\u{80}", "Latin-1");
    }

    #[test]
    fn an_undecodable_file_is_refused_with_the_cause() {
        let after_utf16 = |more: &[u8]| [&wide("\u{feff}a=1\r\n", u16::to_le_bytes), more].concat();
        for (bytes, cause) in [
            (after_utf16(b"x"), "line 2 is not valid UTF-16"),
            (after_utf16(b"\x00\xd8a\x00"), "line 2 is not valid UTF-16"),
            (after_utf16(b"security.protocol=SSL\n"), "line 2 is not valid UTF-16"),
            (b"\n\n/consumers/\xe9".to_vec(), "line 3 is not valid UTF-8"),
            (b"PK\x03\x04".to_vec(), "workbook"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
        ] {
            let error = FileKind::ExportedOffsets.decode(&bytes).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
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
