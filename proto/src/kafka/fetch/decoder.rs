use super::by_id::BY_ID_VERSION;
use super::response::{FetchHead, read_head, read_partition_head};
use super::{FetchRequest, FetchedPartition, TopicIds};
use crate::kafka::frame::Request;
use crate::kafka::metadata::TopicId;
use crate::kafka::wire::{NULL_LENGTH, Reader, WireError, WireProblem, varint};
use std::sync::Arc;

/// Decodes a Fetch response while it arrives, so that each record set can be read from the socket straight
/// into a buffer of its partition, and no buffer of the whole response's size is needed.
///
/// Call [`Self::next`] with all unconsumed bytes, then discard the bytes that it consumed. After
/// [`FetchPart::Partition`], take `records_size` bytes from the stream before the next call; some of them may
/// already be in your buffer.
#[derive(Debug, Clone)]
pub struct FetchDecoder {
    version: i16,
    /// The bytes of the body that are consumed, including the records of the partitions already returned.
    position: usize,
    /// The bytes of the body after `position`.
    left: usize,
    expects: Expects,
    /// The names of the topics, if the response has their ids instead.
    ids: Option<Arc<TopicIds>>,
}

/// The most bytes that may follow the last partition. The caller has to buffer them.
const MAX_SPARE_BYTES: usize = 4096;

/// What comes next in the response. `topics` and `partitions` count those that have not begun.
#[derive(Debug, Clone, Copy)]
enum Expects {
    Head,
    Topic {
        topics: usize,
    },
    /// With `follows_records`, the caller has just taken the records of a partition. In a flexible version,
    /// the tagged fields of that partition are still unread.
    Partition {
        topics: usize,
        partitions: usize,
        follows_records: bool,
    },
    End,
}

/// A part of a Fetch response.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum FetchPart {
    /// The top-level fields, which precede the topics.
    Head(FetchHead),
    /// The topic of the partitions that follow.
    Topic(Arc<str>),
    /// A partition, with its `records` left empty.
    Partition {
        /// The partition's fields, except the records.
        partition: FetchedPartition,
        /// Bytes of the records, which follow in the stream.
        records_size: usize,
    },
    /// The end of the response.
    End,
}

impl FetchDecoder {
    /// Decodes a body (what follows the correlation id) of `body_size` bytes.
    pub fn new(version: i16, body_size: usize) -> Result<Self, WireError> {
        FetchRequest::VERSIONS.check("FetchResponse", version)?;
        Ok(Self { version, position: 0, left: body_size, expects: Expects::Head, ids: None })
    }

    /// Like [`Self::new`], for the response to a `FetchByIdRequest`. `ids` must have all topics of its fetch
    /// session.
    pub fn by_id(ids: Arc<TopicIds>, body_size: usize) -> Self {
        Self { version: BY_ID_VERSION, position: 0, left: body_size, expects: Expects::Head, ids: Some(ids) }
    }

    /// Whether no partition follows those that were returned.
    pub fn is_past_last_partition(&self) -> bool {
        matches!(
            self.expects,
            Expects::Topic { topics: 0 } | Expects::Partition { topics: 0, partitions: 0, .. } | Expects::End
        )
    }

    /// The bytes of the body that remain, excluding the records of partitions already returned.
    pub fn left(&self) -> usize {
        self.left
    }

    /// Returns the next part and the number of bytes consumed, or `None` if more input is needed.
    pub fn next(&mut self, available: &[u8]) -> Result<Option<(FetchPart, usize)>, WireError> {
        let available = &available[..available.len().min(self.left)];
        let mut reader = Reader::new(available).flexible(self.version == BY_ID_VERSION);

        let (part, expects) = match self.read_part(&mut reader) {
            Ok(read) => read,
            Err(error) if available.len() < self.left && may_be_cut_off(&error, available) => {
                return Ok(None);
            }
            Err(error) => return Err(WireError { at: self.position + error.at, ..error }),
        };

        self.expects = expects;
        let consumed = reader.position();
        self.advance(consumed);
        if let FetchPart::Partition { records_size, .. } = part {
            self.advance(records_size);
        }
        Ok(Some((part, consumed)))
    }

    fn advance(&mut self, bytes: usize) {
        self.position += bytes;
        self.left -= bytes;
    }

    /// Reads the next part, and returns it with what follows it. The decoder does not change, so that a part
    /// that has not arrived completely can be read again.
    fn read_part(&self, reader: &mut Reader<&[u8]>) -> Result<(FetchPart, Expects), WireError> {
        match self.expects {
            Expects::Head => {
                reader.tagged_fields("FetchResponse.header")?;
                let head = read_head(self.version, reader)?;
                let topics = read_count(reader, "FetchResponse.topics")?;
                Ok((FetchPart::Head(head), Expects::Topic { topics }))
            }
            Expects::Topic { topics } => self.read_topic_or_end(topics, reader),
            Expects::Partition { topics, partitions, follows_records } => {
                if follows_records {
                    reader.tagged_fields("FetchResponse.topics.partitions")?;
                }
                if partitions == 0 {
                    reader.tagged_fields("FetchResponse.topics")?;
                    return self.read_topic_or_end(topics, reader);
                }

                let partition = read_partition_head(self.version, reader)?;
                let records_size = self.read_records_size(reader)?;
                let expects =
                    Expects::Partition { topics, partitions: partitions - 1, follows_records: true };
                Ok((FetchPart::Partition { partition, records_size }, expects))
            }
            Expects::End => Ok((FetchPart::End, Expects::End)),
        }
    }

    /// Begins the next topic, or reads the end of the response if no `topics` are left.
    fn read_topic_or_end(
        &self,
        topics: usize,
        reader: &mut Reader<&[u8]>,
    ) -> Result<(FetchPart, Expects), WireError> {
        if topics == 0 {
            self.read_end(reader)?;
            return Ok((FetchPart::End, Expects::End));
        }

        let topic = self.read_topic_name(reader)?;
        let partitions = read_count(reader, "FetchResponse.topics.partitions")?;
        let expects = Expects::Partition { topics: topics - 1, partitions, follows_records: false };
        Ok((FetchPart::Topic(topic), expects))
    }

    fn read_topic_name(&self, reader: &mut Reader<&[u8]>) -> Result<Arc<str>, WireError> {
        let Some(ids) = &self.ids else { return reader.string("FetchResponse.topics.topic") };

        let what = "FetchResponse.topics.topic_id";
        let at = reader.position();
        let id = TopicId(reader.uuid(what)?);
        ids.name_of(id).cloned().ok_or(WireError { what, at, problem: WireProblem::UnrequestedTopicId })
    }

    /// Skips the last tagged fields and any spare bytes, so that the next response begins at its frame.
    fn read_end(&self, reader: &mut Reader<&[u8]>) -> Result<(), WireError> {
        reader.tagged_fields("FetchResponse")?;

        let spare = self.left - reader.position();
        if spare > MAX_SPARE_BYTES {
            let problem = WireProblem::TrailingBytes(spare);
            return Err(WireError { what: "FetchResponse", at: reader.position(), problem });
        }

        for _ in 0..spare {
            reader.i8("FetchResponse")?;
        }
        Ok(())
    }

    fn read_records_size(&self, reader: &mut Reader<&[u8]>) -> Result<usize, WireError> {
        let what = "FetchResponse.topics.partitions.records";
        let at = reader.position();
        let size = reader.bytes_len(what)?;
        if size == i64::from(NULL_LENGTH) {
            return Ok(0);
        }

        let left = self.left - reader.position();
        match usize::try_from(size) {
            Ok(size) if size <= left => Ok(size),
            _ => Err(WireError { what, at, problem: WireProblem::Length(size) }),
        }
    }
}

/// Reads the count of an array, where null counts as empty. The elements may still be on their way, so
/// the count is checked against only one byte for each.
fn read_count(reader: &mut Reader<&[u8]>, what: &'static str) -> Result<usize, WireError> {
    Ok(reader.array_len(what, 0)?.unwrap_or(0))
}

/// Whether `error` may only mean that the bytes after `available` have not arrived.
fn may_be_cut_off(error: &WireError, available: &[u8]) -> bool {
    match error.problem {
        WireProblem::Truncated { .. } | WireProblem::Count { .. } => true,
        WireProblem::Varint => available.len() - error.at < varint::MAX_BYTES,
        _ => false,
    }
}
