//! Splits the input into lines, in bounded memory and without blocking the runtime.

use std::io::{self, Read};
use std::ops::Range;
use std::thread;

use encoding_rs::{Encoding, UTF_8};
use tokio::sync::mpsc;

/// The most bytes of one read.
const CHUNK_BYTES: usize = 64 << 10;

/// The position of the first `separator`, which must not be empty.
pub fn find(bytes: &[u8], separator: &[u8]) -> Option<usize> {
    bytes.windows(separator.len()).position(|window| window[0] == separator[0] && window == separator)
}

/// The lines of an input, which a thread reads in chunks.
pub struct Lines {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    buffer: Vec<u8>,
    /// Where the next line begins in `buffer`.
    start: usize,
    /// `line.separator`. If it is set, all other bytes are data. Otherwise the input is a text file, whose
    /// lines end with LF or CR LF, and which may begin with a byte order mark.
    separator: Option<String>,
    /// Reading fails if more bytes than this arrive without a line ending.
    limit: usize,
    /// Whether the checks of a text file's first line are still to come.
    is_first: bool,
    blank_end: BlankEnd,
    /// The empty lines that were read and not returned yet.
    blank_lines: u64,
    /// What was read after them: the place of a line in `buffer`, or an error.
    after_blank_lines: Option<Result<Range<usize>, String>>,
}

/// What the empty lines at the end of the input are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BlankEnd {
    Records,
    /// They are left out, because editors add them to a text file.
    Skipped,
}

/// The lengths of a line and of its ending, in bytes.
struct Extent {
    line: usize,
    /// This is 0 if the input ends without a line ending.
    ending: usize,
}

impl Lines {
    /// Reads on a thread that the exit does not wait for, because a read cannot be cancelled.
    pub fn of(
        input: impl Read + Send + 'static,
        separator: Option<String>,
        limit: usize,
        blank_end: BlankEnd,
    ) -> Self {
        let (sender, chunks) = mpsc::channel(2);
        thread::spawn(move || read_chunks(input, sender));

        Self {
            chunks,
            buffer: Vec::new(),
            start: 0,
            separator,
            limit,
            is_first: true,
            blank_end,
            blank_lines: 0,
            after_blank_lines: None,
        }
    }

    /// Returns the next line without its ending, which the last line may lack.
    pub async fn next(&mut self) -> Result<Option<&[u8]>, String> {
        // Only what follows an empty line shows whether that is at the end.
        while self.after_blank_lines.is_none() {
            match self.read_line().await.transpose() {
                None => return Ok(None),
                Some(Ok(line)) if line.is_empty() && self.blank_end == BlankEnd::Skipped => {
                    self.blank_lines += 1;
                }
                read => self.after_blank_lines = read,
            }
        }

        if self.blank_lines > 0 {
            self.blank_lines -= 1;
            return Ok(Some(&[]));
        }
        let line = self.after_blank_lines.take().transpose()?;
        Ok(line.map(|line| &self.buffer[line]))
    }

    /// How many lines were skipped, once the input has ended.
    pub fn skipped(&self) -> u64 {
        self.blank_lines
    }

    /// Reads a line, and returns its place in the buffer.
    async fn read_line(&mut self) -> Result<Option<Range<usize>>, String> {
        let extent = self.fill().await?;
        let has_ending = extent.ending > 0;

        let mut line = self.start..self.start + extent.line;
        self.start = line.end + extent.ending;

        let is_text_file = self.separator.is_none();
        if is_text_file {
            if self.is_first {
                self.is_first = false;
                let text = without_byte_order_mark(&self.buffer[line.clone()])?;
                if !has_ending {
                    check_only_line(text)?;
                }
                line.start = line.end - text.len();
            }
            if self.buffer[line.clone()].ends_with(b"\r") {
                line.end -= 1;
            }
        }

        let is_end_of_input = !has_ending && line.is_empty();
        Ok(if is_end_of_input { None } else { Some(line) })
    }

    /// Reads until the buffer has a whole line after `start`, or the input ends.
    async fn fill(&mut self) -> Result<Extent, String> {
        let separator = self.separator.as_deref().unwrap_or("\n").as_bytes();
        let mut searched = 0;

        loop {
            let rest = &self.buffer[self.start..];
            if let Some(position) = find(&rest[searched..], separator) {
                return Ok(Extent { line: searched + position, ending: separator.len() });
            }
            if rest.len() > self.limit {
                return Err(format!(
                    "the line is longer than {} bytes; check the input's line endings, or raise \
                     max.request.size with --producer-property, and the topic's max.message.bytes",
                    self.limit
                ));
            }

            // A separator may begin in this chunk and end in the next.
            searched = rest.len().saturating_sub(separator.len() - 1);

            let Some(chunk) = self.chunks.recv().await else {
                return Ok(Extent { line: rest.len(), ending: 0 });
            };

            self.buffer.drain(..self.start);
            self.start = 0;
            self.buffer.extend(chunk.map_err(unreadable)?);
        }
    }
}

/// Drops the byte order mark of UTF-8 from the first line. Refuses that of UTF-16, whose text would be split
/// within its characters.
fn without_byte_order_mark(line: &[u8]) -> Result<&[u8], String> {
    match Encoding::for_bom(line) {
        None => Ok(line),
        Some((encoding, length)) if encoding == UTF_8 => Ok(&line[length..]),
        Some(_) => Err(refusal("the input seems to be UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`")),
    }
}

/// Refuses an input without LF if it is text whose lines end with CR alone.
fn check_only_line(line: &[u8]) -> Result<(), String> {
    let is_text = |character: char| character.is_whitespace() || !character.is_control();

    let has_bare_returns = line.trim_ascii_end().contains(&b'\r');
    if has_bare_returns && str::from_utf8(line).is_ok_and(|text| text.chars().all(is_text)) {
        return Err(refusal(r"the lines seem to end with CR alone; add `--property line.separator=$'\r'`"));
    }
    Ok(())
}

fn refusal(why: &str) -> String {
    format!(r"{why}. If the input is binary, add `--property line.separator=$'\n'`")
}

/// Sends the result of each read, until the input ends or the receiver is dropped.
fn read_chunks(mut input: impl Read, sender: mpsc::Sender<io::Result<Vec<u8>>>) {
    let mut buffer = vec![0; CHUNK_BYTES];

    loop {
        let chunk = match input.read(&mut buffer) {
            Ok(0) => return,
            Ok(length) => Ok(buffer[..length].to_vec()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };

        if sender.blocking_send(chunk).is_err() {
            return;
        }
    }
}

fn unreadable(error: io::Error) -> String {
    format!("cannot read the input: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(
        input: impl Read + Send + 'static,
        separator: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, String> {
        let mut lines = Lines::of(input, separator.map(str::to_owned), 100, BlankEnd::Skipped);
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
            (b"\n\na\n\r\n\n", None, &[b"", b"", b"a"]),
            (b"\xff\0\x01\n", None, &[b"\xff\0\x01"]),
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
        for (input, message) in
            [(&b"\xff\xfea\0\r\0\n\0"[..], "UTF-16"), (b"\xfe\xff\0a\0\n", "UTF-16"), (b"a\rb\r", "CR alone")]
        {
            assert!(read(input, None).await.unwrap_err().contains(message), "{input:?}");
        }
    }

    #[tokio::test]
    async fn utf_16_is_refused_in_any_language() {
        // in UTF-16, the first character of the Chinese text contains the byte of a line feed
        let texts = ["\u{feff}Привет, мир\nПока\n", "\u{feff}上海\n北京\n", "\u{feff}😀"];

        for text in texts {
            for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
                let input = Vec::from_iter(text.encode_utf16().flat_map(bytes_of));
                let outcome = read(io::Cursor::new(input), None).await;
                assert!(outcome.is_err_and(|why| why.contains("iconv -f UTF-16")), "{text}");
            }
        }
    }
}
