//! Splits the input into lines, in bounded memory and without blocking the runtime.

use std::io::{self, Read};
use std::thread;

use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 64 << 10;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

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
            self.buffer.extend(chunk.map_err(|error| format!("cannot read the input: {error}"))?);
        }
    }
}

/// Refuses, by its first line, a text file that would be split in the wrong places.
fn check_text(line: &[u8], has_ending: bool) -> Result<(), String> {
    let is_text = |it: &str| it.chars().all(|it| it.is_whitespace() || !it.is_control());
    let why = if is_utf16(line) {
        "the input seems to be UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`"
    } else if !has_ending && line.trim_ascii_end().contains(&b'\r') && str::from_utf8(line).is_ok_and(is_text)
    {
        r"the lines seem to end with CR alone; add `--property line.separator=$'\r'`"
    } else {
        return Ok(());
    };
    Err(format!(r"{why}. If the input is binary, add `--property line.separator=$'\n'`"))
}

/// Binary values may also begin like a byte order mark, so most characters must be ASCII too.
fn is_utf16(line: &[u8]) -> bool {
    [u16::from_le_bytes, u16::from_be_bytes].into_iter().any(|unit| {
        let mut units = line.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).peekable();
        let has_mark = units.next_if_eq(&0xfeff).is_some();
        let all = units.len();
        let ascii = units.filter(|it| matches!(it, 0x09 | 0x0d | 0x20..0x7f)).count();
        if has_mark { ascii * 2 > all } else { ascii == all && all >= 4 }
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
}
