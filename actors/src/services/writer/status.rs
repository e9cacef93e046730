//! What a writer reports of itself.

/// What a producer or a member has written. A member's dead letters and retries count too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutputStatus {
    /// The records that brokers have stored since the start.
    pub records: u64,
    /// The size of those records before compression.
    pub bytes: u64,
    /// How many of those records went to retry topics.
    pub retry_records: u64,
    /// The rejected totals that the failure policy or an operator has discarded.
    pub discarded_records: u64,
    /// Failed attempts to write a batch or to find its leader.
    pub failures: u64,
    /// The records that the writer has taken and brokers have not confirmed.
    pub unstored_records: u64,
    /// The size of the unstored records before compression.
    pub unstored_bytes: u64,
    /// Whether brokers recognise a batch that is sent again. `None` before the first write.
    pub is_idempotent: Option<bool>,
    /// The last failure, until its topic stores a record.
    pub last_error: Option<String>,
    /// `None` without `troupe.exactly.once`. The counts above include the records of aborted transactions.
    pub transactions: Option<TransactionStatus>,
}

impl OutputStatus {
    /// Adds the counts of another writer of the same member.
    pub(crate) fn add(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.retry_records += other.retry_records;
        self.discarded_records += other.discarded_records;
        self.failures += other.failures;
        self.unstored_records += other.unstored_records;
        self.unstored_bytes += other.unstored_bytes;
        self.last_error = self.last_error.take().or(other.last_error);
    }
}

/// The transactions of a member with `troupe.exactly.once`.
///
/// The member aborts a transaction that times out or is fenced, that includes a lost partition, or whose
/// offsets get no response. If a coordinator moves, loads or is busy, or a rebalance outdates the generation,
/// it only retries.
///
/// | Event | The member |
/// |---|---|
/// | A record cannot be stored | Aborts the transaction. If the record is output of input 105, the next transaction commits offset 105, and only that partition waits. Each further attempt aborts another transaction, after a delay that grows from 2 s to a minute. |
/// | The commit gets no response | Repeats it until the transaction timeout, and then reads the group's offsets to learn the outcome |
/// | The transaction coordinator is unavailable | Retries, and names the cause in health. Delivery pauses when the lease ends, because only a transaction can renew it. |
/// | The transactional id is denied, the timeout is refused, or the brokers are too old | Fails its start, or shuts down with that cause |
///
/// The group coordinator refuses the commit of a former owner, and the next owner waits until that
/// transaction has ended.
///
/// # The size of a transaction
/// A member begins with at most 256 KiB of unstored output, and raises that limit while the brokers keep up.
///
/// The output of one batch, receipt, token or `ack()` commits together. If writing it takes longer than
/// `transaction.timeout.ms`, the stream gets smaller batches and earlier flushes for ten minutes. The output
/// of a single input or `ack()` cannot be divided, so health then names the input and asks you to raise the
/// timeout.
///
/// With a backlog, the member saves a round trip by adding its busy output partitions to the next transaction
/// in advance. Such a partition gets a commit marker even if no record follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionStatus {
    /// The member's transactional id.
    pub id: String,
    /// The transactions that have committed since the member started.
    pub committed: u64,
    /// The transactions that were aborted since the member started. Their inputs were delivered again.
    pub aborted: u64,
    /// The cause of the last abort.
    pub last_abort: Option<String>,
}
