use super::by_id::BY_ID;
use super::response::{FetchHead, head, partition_head};
use super::{FetchRequest, FetchedPartition, TopicIds};
use crate::kafka::frame::Request;
use crate::kafka::metadata::TopicId;
use crate::kafka::wire::{Reader, WireError, WireProblem};
use std::sync::Arc;

/// Decodes a Fetch response while it arrives, so that each record set can be read from the socket straight into a
/// buffer of its partition, and no buffer of the whole response's size is needed.
///
/// Call [`Self::next`] with all unconsumed bytes, then discard the bytes that it consumed. After
/// [`FetchPart::Partition`], take `records_size` bytes from the stream before the next call; some of them may already
/// be in your buffer.
#[derive(Debug, Clone)]
pub struct FetchDecoder {
    version: i16,
    position: usize,
    left: usize,
    expects: Expects,
    /// The names of the topics, if the response has their ids instead.
    ids: Option<Arc<TopicIds>>,
}

/// The most bytes that may follow the last partition. The caller has to buffer them.
const MAX_SPARE_BYTES: usize = 4096;

/// The most bytes of a variable-length integer.
const MAX_VARINT_BYTES: usize = 10;

/// The place in the response, with the numbers of topics and partitions that have not begun.
#[derive(Debug, Clone, Copy)]
enum Expects {
    Head,
    Topic {
        topics: usize,
    },
    /// In a flexible version, a partition's tagged fields follow its records, and so begin the next part.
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

    /// Like [`Self::new`], for the response to a `FetchByIdRequest`. `ids` must have all topics of its fetch session.
    #[doc(hidden)]
    pub fn by_id(ids: Arc<TopicIds>, body_size: usize) -> Self {
        Self { version: BY_ID, position: 0, left: body_size, expects: Expects::Head, ids: Some(ids) }
    }

    /// Whether no partition follows those that were returned.
    #[doc(hidden)]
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
        let mut reader = Reader::new(available).flexible(self.version == BY_ID);
        match self.part(&mut reader) {
            Ok((part, expects)) => {
                self.expects = expects;
                let consumed = reader.position();
                self.account(consumed);
                if let FetchPart::Partition { records_size, .. } = part {
                    self.account(records_size);
                }
                Ok(Some((part, consumed)))
            }
            Err(error) if available.len() < self.left && may_be_cut_off(&error, available) => Ok(None),
            Err(error) => Err(WireError { at: self.position + error.at, ..error }),
        }
    }

    fn account(&mut self, bytes: usize) {
        self.position += bytes;
        self.left -= bytes;
    }

    fn part(&self, r: &mut Reader<&[u8]>) -> Result<(FetchPart, Expects), WireError> {
        match self.expects {
            Expects::Head => {
                r.tagged_fields("FetchResponse.header")?;
                let head = head(self.version, r)?;
                let topics = r.array_len("FetchResponse.topics", 0)?.unwrap_or(0);
                Ok((FetchPart::Head(head), Expects::Topic { topics }))
            }
            Expects::Topic { topics } => self.topic_or_end(topics, r),
            Expects::Partition { topics, partitions, follows_records } => {
                if follows_records {
                    r.tagged_fields("FetchResponse.topics.partitions")?;
                }
                if partitions == 0 {
                    r.tagged_fields("FetchResponse.topics")?;
                    return self.topic_or_end(topics, r);
                }

                let partition = partition_head(self.version, r)?;
                let records_size = self.records_size(r)?;
                let expects =
                    Expects::Partition { topics, partitions: partitions - 1, follows_records: true };
                Ok((FetchPart::Partition { partition, records_size }, expects))
            }
            Expects::End => Ok((FetchPart::End, Expects::End)),
        }
    }

    /// Begins the next of the `topics` that are left.
    fn topic_or_end(&self, topics: usize, r: &mut Reader<&[u8]>) -> Result<(FetchPart, Expects), WireError> {
        if topics == 0 {
            self.end(r)?;
            return Ok((FetchPart::End, Expects::End));
        }

        let topic = self.topic_name(r)?;
        let partitions = r.array_len("FetchResponse.topics.partitions", 0)?.unwrap_or(0);
        let expects = Expects::Partition { topics: topics - 1, partitions, follows_records: false };
        Ok((FetchPart::Topic(topic), expects))
    }

    fn topic_name(&self, r: &mut Reader<&[u8]>) -> Result<Arc<str>, WireError> {
        let Some(ids) = &self.ids else { return r.string("FetchResponse.topics.topic") };

        let (what, at) = ("FetchResponse.topics.topic_id", r.position());
        let id = TopicId(r.uuid(what)?);
        ids.name_of(id).cloned().ok_or(WireError { what, at, problem: WireProblem::UnrequestedTopicId })
    }

    /// Skips the last tagged fields and any spare bytes, so that the next response begins at its frame.
    fn end(&self, r: &mut Reader<&[u8]>) -> Result<(), WireError> {
        r.tagged_fields("FetchResponse")?;

        let spare = self.left - r.position();
        if spare > MAX_SPARE_BYTES {
            let problem = WireProblem::TrailingBytes(spare);
            return Err(WireError { what: "FetchResponse", at: r.position(), problem });
        }
        (0..spare).try_for_each(|_| r.i8("FetchResponse").map(drop))
    }

    fn records_size(&self, r: &mut Reader<&[u8]>) -> Result<usize, WireError> {
        let (what, at) = ("FetchResponse.topics.partitions.records", r.position());
        let size = r.bytes_len(what)?;
        if size == -1 {
            return Ok(0);
        }
        let left = self.left - r.position();
        match usize::try_from(size) {
            Ok(size) if size <= left => Ok(size),
            _ => Err(WireError { what, at, problem: WireProblem::Length(size) }),
        }
    }
}

/// Whether `error` may only mean that the bytes after `available` have not arrived.
fn may_be_cut_off(error: &WireError, available: &[u8]) -> bool {
    match error.problem {
        WireProblem::Truncated { .. } | WireProblem::Count { .. } => true,
        WireProblem::Varint => available.len() - error.at < MAX_VARINT_BYTES,
        _ => false,
    }
}
