//! Splits the input into lines, in bounded memory and without blocking the runtime.

use std::io::{self, Read};
use std::thread;

use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 64 << 10;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// How much of an input that begins with a wide byte order mark is examined. Binary data is hardly valid text for so long.
const SAMPLE_BYTES: usize = 1 << 10;

/// The position of the first `separator`, which must not be empty.
pub fn find(bytes: &[u8], separator: &[u8]) -> Option<usize> {
    bytes.windows(separator.len()).position(|it| it[0] == separator[0] && it == separator)
}

pub struct Lines {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    buffer: Vec<u8>,
    /// Where the next line begins in `buffer`.
    start: usize,
    /// With a separator, all other bytes are data. Without one, the input is a text file of any system.
    separator: Option<String>,
    limit: usize,
    is_first: bool,
}

impl Lines {
    /// Reads on a thread that the exit does not wait for, because a read cannot be cancelled.
    pub fn of(mut input: impl Read + Send + 'static, separator: Option<String>, limit: usize) -> Self {
        let (sender, chunks) = mpsc::channel(2);
        thread::spawn(move || {
            let mut chunk = vec![0; CHUNK_BYTES];
            loop {
                let read = match input.read(&mut chunk) {
                    Ok(0) => return,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    read => read.map(|length| chunk[..length].to_vec()),
                };
                if sender.blocking_send(read).is_err() {
                    return;
                }
            }
        });
        Self { chunks, buffer: Vec::new(), start: 0, separator, limit, is_first: true }
    }

    /// Returns the next line without its ending, which the last line may lack.
    pub async fn next(&mut self) -> Result<Option<&[u8]>, String> {
        let (length, ending) = self.fill().await?;
        if self.is_first && self.separator.is_none() {
            self.check_byte_order_mark().await?;
        }

        let mut line = &self.buffer[self.start..][..length];
        self.start += length + ending;
        if self.separator.is_none() {
            if std::mem::take(&mut self.is_first) {
                check_text(line, ending > 0)?;
                line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
            }
            line = line.strip_suffix(b"\r").unwrap_or(line);
        }
        Ok((ending > 0 || !line.is_empty()).then_some(line))
    }

    /// Refuses text in UTF-16 or UTF-32, in any language. Its first line alone could also be a binary value.
    async fn check_byte_order_mark(&mut self) -> Result<(), String> {
        let encoding = match self.buffer[..] {
            [0xff, 0xfe, 0, 0, ..] => WideEncoding { width: 4, is_little_endian: true },
            [0, 0, 0xfe, 0xff, ..] => WideEncoding { width: 4, is_little_endian: false },
            [0xff, 0xfe, ..] => WideEncoding { width: 2, is_little_endian: true },
            [0xfe, 0xff, ..] => WideEncoding { width: 2, is_little_endian: false },
            _ => return Ok(()),
        };

        while self.buffer.len() < SAMPLE_BYTES
            && let Some(chunk) = self.chunks.recv().await
        {
            self.buffer.extend(chunk.map_err(unreadable)?);
        }

        let sample = &self.buffer[..self.buffer.len().min(SAMPLE_BYTES)];
        if encoding.is_text(sample) { Err(refusal(&convert_advice(encoding.width * 8))) } else { Ok(()) }
    }

    /// Reads until the buffer has a line. Returns its length, and that of its ending.
    async fn fill(&mut self) -> Result<(usize, usize), String> {
        let separator = self.separator.as_deref().unwrap_or("\n").as_bytes();
        let mut searched = 0;
        loop {
            let rest = &self.buffer[self.start..];
            if let Some(at) = find(&rest[searched..], separator) {
                return Ok((searched + at, separator.len()));
            }
            if rest.len() > self.limit {
                return Err(format!(
                    "the line is longer than {} bytes; check the input's line endings, or raise max.request.size \
                     with --producer-property, and the topic's max.message.bytes",
                    self.limit
                ));
            }
            searched = rest.len().saturating_sub(separator.len() - 1);
            let Some(chunk) = self.chunks.recv().await else { return Ok((rest.len(), 0)) };
            self.buffer.drain(..std::mem::take(&mut self.start));
            self.buffer.extend(chunk.map_err(unreadable)?);
        }
    }
}

fn unreadable(error: io::Error) -> String {
    format!("cannot read the input: {error}")
}

/// UTF-16 or UTF-32.
#[derive(Clone, Copy)]
struct WideEncoding {
    /// The bytes of a code unit.
    width: usize,
    is_little_endian: bool,
}

impl WideEncoding {
    fn units(self, bytes: &[u8]) -> impl Iterator<Item = u32> {
        let append = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);

        bytes.chunks_exact(self.width).map(move |unit| match self.is_little_endian {
            true => unit.iter().rev().fold(0, append),
            false => unit.iter().fold(0, append),
        })
    }

    /// Whether `sample` is valid in this encoding, and has no control characters. It may end within a character.
    fn is_text(self, sample: &[u8]) -> bool {
        if !sample.len().is_multiple_of(self.width) {
            return false;
        }
        if self.width == 4 {
            return self.units(sample).all(|unit| char::from_u32(unit).is_some_and(is_text));
        }

        let mut units = Vec::from_iter(self.units(sample).map(|unit| unit as u16));
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        char::decode_utf16(units).all(|decoded| decoded.is_ok_and(is_text))
    }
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

/// Refuses, by its first line, a text file that would be split in the wrong places.
fn check_text(line: &[u8], has_ending: bool) -> Result<(), String> {
    if is_utf16(line) {
        return Err(refusal(&convert_advice(16)));
    }

    let has_bare_returns = !has_ending && line.trim_ascii_end().contains(&b'\r');
    if has_bare_returns && str::from_utf8(line).is_ok_and(|text| text.chars().all(is_text)) {
        return Err(refusal(r"the lines seem to end with CR alone; add `--property line.separator=$'\r'`"));
    }
    Ok(())
}

/// Whether a line is UTF-16 by its characters alone: ASCII, or the letters of an alphabet from Latin to Arabic. After a
/// byte order mark, it suffices that most are ASCII.
fn is_utf16(line: &[u8]) -> bool {
    let is_ascii = |unit: u32| matches!(unit, 0x09 | 0x0d | 0x20..0x7f);
    let is_letter =
        |unit: u32| (0xc0..0x700).contains(&unit) && char::from_u32(unit).is_some_and(char::is_alphabetic);

    [true, false].into_iter().any(|is_little_endian| {
        let units = Vec::from_iter(WideEncoding { width: 2, is_little_endian }.units(line));

        match &units[..] {
            [0xfeff, text @ ..] => text.iter().filter(|unit| is_ascii(**unit)).count() * 2 > text.len(),
            text => text.len() >= 4 && text.iter().all(|unit| is_ascii(*unit) || is_letter(*unit)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(
        input: impl Read + Send + 'static,
        separator: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, String> {
        let mut lines = Lines::of(input, separator.map(str::to_owned), 100);
        let mut all = Vec::new();
        while let Some(line) = lines.next().await? {
            all.push(line.to_vec());
        }
        Ok(all)
    }

    #[tokio::test]
    async fn lines_do_not_depend_on_where_a_read_ends() {
        for (input, separator, expected) in [
            (&b"\xef\xbb\xbfa\r\n\nb\rc\nlast"[..], None, &[&b"a"[..], b"", b"b\rc", b"last"][..]),
            (b"", None, &[]),
            (b"\xff\xfe\0\x01\n", None, &[b"\xff\xfe\0\x01"]),
            (b"\xff\xfea\0\r\n", Some("\n"), &[b"\xff\xfea\0\r"]),
            (b"a\rb\r", Some("\r"), &[b"a", b"b"]),
            (b"a\n-b---c---", Some("---"), &[b"a\n-b", b"c"]),
        ] {
            for at in 0..=input.len() {
                let (head, tail) = input.split_at(at);
                assert_eq!(read(head.chain(tail), separator).await.unwrap(), expected, "{at}");
            }
        }
    }

    #[tokio::test]
    async fn an_endless_line_and_text_that_would_be_split_wrongly_are_refused() {
        assert!(read(io::repeat(0), None).await.unwrap_err().contains("longer than 100 bytes"));
        for (input, message) in [
            (&b"\xff\xfea\0\r\0\n\0"[..], "UTF-16"),
            (b"\0a\0b\0c\0d\0\n", "UTF-16"),
            (b"a\rb\r", "CR alone"),
        ] {
            assert!(read(input, None).await.unwrap_err().contains(message), "{input:?}");
        }
    }

    #[tokio::test]
    async fn wide_text_is_refused_in_any_language() {
        // in UTF-16, the first character of the Chinese text contains the byte of a line feed
        let texts =
            ["\u{feff}Привет, мир\nПока\n", "\u{feff}上海\n北京\n", "\u{feff}😀", "Привет мир\nПока\n"];

        for text in texts {
            for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
                let input = Vec::from_iter(text.encode_utf16().flat_map(bytes_of));
                let outcome = read(io::Cursor::new(input), None).await;
                assert!(outcome.is_err_and(|why| why.contains("iconv -f UTF-16")), "{text}");
            }
        }

        let input = Vec::from_iter(texts[0].chars().flat_map(|character| u32::from(character).to_le_bytes()));
        assert!(read(io::Cursor::new(input), None).await.unwrap_err().contains("iconv -f UTF-32"));
    }
}
