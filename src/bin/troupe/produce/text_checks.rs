//! Recognizes text files that would be split in the wrong places: those in UTF-16 or UTF-32, and those whose
//! lines end with CR alone.

use std::ops::Range;

const BYTE_ORDER_MARK: u32 = 0xfeff;

/// The code units of UTF-16 that begin a character of two units.
const HIGH_SURROGATES: Range<u16> = 0xd800..0xdc00;

/// The code points of the alphabets from Latin (beyond ASCII) to Arabic.
const ALPHABETS: Range<u32> = 0xc0..0x700;

/// Without a byte order mark, a line with fewer code units is not taken for UTF-16.
const MIN_UNITS: usize = 4;

/// UTF-16 or UTF-32.
#[derive(Clone, Copy)]
pub struct WideEncoding {
    /// The bytes of a code unit.
    width: usize,
    is_little_endian: bool,
}

impl WideEncoding {
    const UTF_16_LE: Self = Self { width: 2, is_little_endian: true };
    const UTF_16_BE: Self = Self { width: 2, is_little_endian: false };
    const UTF_32_LE: Self = Self { width: 4, is_little_endian: true };
    const UTF_32_BE: Self = Self { width: 4, is_little_endian: false };

    /// The encoding whose byte order mark begins `input`.
    pub fn of_byte_order_mark(input: &[u8]) -> Option<Self> {
        match input {
            [0xff, 0xfe, 0, 0, ..] => Some(Self::UTF_32_LE),
            [0, 0, 0xfe, 0xff, ..] => Some(Self::UTF_32_BE),
            [0xff, 0xfe, ..] => Some(Self::UTF_16_LE),
            [0xfe, 0xff, ..] => Some(Self::UTF_16_BE),
            _ => None,
        }
    }

    /// Refuses an input whose first bytes, `sample`, are text in this encoding.
    pub fn check_sample(self, sample: &[u8]) -> Result<(), String> {
        if self.is_text(sample) { Err(refusal(&convert_advice(self.width * 8))) } else { Ok(()) }
    }

    fn units(self, bytes: &[u8]) -> impl Iterator<Item = u32> {
        let append = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);

        bytes.chunks_exact(self.width).map(move |unit| {
            if self.is_little_endian {
                unit.iter().rev().fold(0, append)
            } else {
                unit.iter().fold(0, append)
            }
        })
    }

    /// Whether `sample` is valid in this encoding, and has no control characters. It may end within a
    /// character.
    fn is_text(self, sample: &[u8]) -> bool {
        if !sample.len().is_multiple_of(self.width) {
            return false;
        }
        if self.width == 4 {
            return self.units(sample).all(|unit| char::from_u32(unit).is_some_and(is_text));
        }

        let mut units = Vec::from_iter(self.units(sample).map(|unit| unit as u16));
        units.pop_if(|last| HIGH_SURROGATES.contains(last));
        char::decode_utf16(units).all(|decoded| decoded.is_ok_and(is_text))
    }
}

/// Refuses, by its first line, a text file that would be split in the wrong places.
pub fn check_first_line(line: &[u8], has_ending: bool) -> Result<(), String> {
    if is_utf16(line) {
        return Err(refusal(&convert_advice(16)));
    }

    let has_bare_returns = !has_ending && line.trim_ascii_end().contains(&b'\r');
    if has_bare_returns && str::from_utf8(line).is_ok_and(|text| text.chars().all(is_text)) {
        return Err(refusal(r"the lines seem to end with CR alone; add `--property line.separator=$'\r'`"));
    }
    Ok(())
}

/// Whether a line is UTF-16 by its characters alone: ASCII, or the letters of an alphabet from Latin to
/// Arabic. After a byte order mark, it suffices that most are ASCII.
fn is_utf16(line: &[u8]) -> bool {
    // This is a tab, a CR or a printable character.
    let is_ascii = |unit: u32| matches!(unit, 0x09 | 0x0d | 0x20..0x7f);
    let is_letter =
        |unit: u32| ALPHABETS.contains(&unit) && char::from_u32(unit).is_some_and(char::is_alphabetic);

    [WideEncoding::UTF_16_LE, WideEncoding::UTF_16_BE].into_iter().any(|encoding| {
        let units = Vec::from_iter(encoding.units(line));

        match &units[..] {
            [BYTE_ORDER_MARK, text @ ..] => {
                let ascii_units = text.iter().filter(|unit| is_ascii(**unit)).count();
                ascii_units * 2 > text.len()
            }
            text => text.len() >= MIN_UNITS && text.iter().all(|unit| is_ascii(*unit) || is_letter(*unit)),
        }
    })
}

fn is_text(character: char) -> bool {
    character.is_whitespace() || !character.is_control()
}

fn convert_advice(bits: usize) -> String {
    format!("the input seems to be UTF-{bits}; convert it with `iconv -f UTF-{bits} -t UTF-8`")
}

fn refusal(why: &str) -> String {
    format!(r"{why}. If the input is binary, add `--property line.separator=$'\n'`")
}
