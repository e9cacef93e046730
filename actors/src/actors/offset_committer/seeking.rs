//! Stores and applies the target of a seek. A seek creates a new claim, so that chunks, commits and resets of
//! the old claim have no effect.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;

use super::actor::OffsetCommitter;
use super::commit_queue::CommitQueue;
use super::error::CommitError;
use crate::base::tasks;
use crate::data::registry::{BlockingInput, OwnedPartition, TopicRegistry, Unanswered};

/// Renews a claim at another offset, which may be lower (rule 12), and stores it if automatic commit is
/// enabled.
///
/// Returns the renewed claim, or `None` if `claim` is no longer current. If the partition is revoked during
/// the write, the offset stays stored and the returned claim is closed. After an error the store may hold
/// either offset, until the next commit of the [renewed](OwnedPartition::renewed) claim. In Kafka, an
/// abandoned earlier commit can also overwrite the seek until the next commit.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub struct CommitSeek {
    /// The claim to replace. It must be closed, so that its fetched records are discarded.
    pub claim: Arc<OwnedPartition>,
    /// The new position.
    pub offset: i64,
}

/// A [`CommitSeek`] to a start offset of the application.
///
/// The application has stored the results up to that offset, so a move forwards is ordinary progress: it is
/// applied first and then committed. A seek is stored first, and undone if it is interrupted. Treating a
/// start at 80 after a commit of 50 as a seek could therefore lower the committed offset from 80 to 50.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub(crate) struct CommitStart(pub(crate) CommitSeek);

/// A [`CommitSeek`] past a record that the application gives up. All earlier records must be settled.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub(crate) struct CommitSkip(pub(crate) Arc<OwnedPartition>, pub(crate) BlockingInput);

/// Why a claim moves.
enum SeekReason {
    Seek,
    Start,
    Skip(BlockingInput),
}

type SeekReply = ResponseFuture<Result<Option<Arc<OwnedPartition>>, CommitError>>;

impl Handler<CommitSeek> for OffsetCommitter {
    type Result = SeekReply;

    fn handle(&mut self, seek: CommitSeek, _: &mut Self::Context) -> SeekReply {
        self.seek(seek, SeekReason::Seek)
    }
}

impl Handler<CommitStart> for OffsetCommitter {
    type Result = SeekReply;

    fn handle(&mut self, CommitStart(seek): CommitStart, _: &mut Self::Context) -> SeekReply {
        self.seek(seek, SeekReason::Start)
    }
}

impl Handler<CommitSkip> for OffsetCommitter {
    type Result = SeekReply;

    fn handle(&mut self, CommitSkip(claim, input): CommitSkip, _: &mut Self::Context) -> SeekReply {
        let seek = CommitSeek { claim, offset: input.offsets.end };
        self.seek(seek, SeekReason::Skip(input))
    }
}

impl OffsetCommitter {
    fn seek(&mut self, seek: CommitSeek, reason: SeekReason) -> SeekReply {
        let queue = Arc::clone(&self.queue);
        let registry = Arc::clone(&self.setup.registry);
        let automatic = self.setup.automatic;

        Box::pin(replace_claim(queue, registry, seek, reason, automatic))
    }
}

/// Performs a [`CommitSeek`].
async fn replace_claim(
    queue: Arc<CommitQueue>,
    registry: Arc<TopicRegistry>,
    CommitSeek { claim, offset }: CommitSeek,
    reason: SeekReason,
    automatic: bool,
) -> Result<Option<Arc<OwnedPartition>>, CommitError> {
    let partition = &claim.topic_partition;
    let is_start = matches!(reason, SeekReason::Start);

    // The lock is held until the claim is replaced. Otherwise a commit of the old claim's 90 could overwrite
    // the 10 that a seek has just stored.
    let _guard = queue.lock_for_seek(&claim).await?;

    let is_current = registry.get(partition).is_some_and(|current| Arc::ptr_eq(&current, &claim));
    if !is_current {
        return Ok(None);
    }
    if is_start && claim.may_be_of_old_log(offset) {
        let why = "the topic was recreated or truncated after the start offset was loaded".to_owned();
        return Err(CommitError::Store { partition: partition.clone(), why });
    }

    let sought = Arc::new(match &reason {
        SeekReason::Seek => claim.sought(offset),
        SeekReason::Start => claim.moved(offset),
        SeekReason::Skip(input) => claim.moved(offset).omitting(input),
    });

    // A start at or after the committed offset is ordinary progress, which is committed after the claim is
    // replaced.
    let is_progress = is_start
        && claim.commits.may_commit()
        && claim.commits.unanswered().is_none()
        && (0..=offset).contains(&claim.commits.committed());
    let is_stored_first = automatic && !is_progress;
    if is_stored_first {
        store_seek(&queue, &claim, &sought, offset).await?;
    }

    let is_replaced = registry.renew(&claim, Arc::clone(&sought));
    if is_replaced {
        if automatic && is_progress {
            spawn_commit_of_start(Arc::clone(&queue), registry, partition.clone());
        }
        return Ok(Some(sought));
    }

    // If the partition was revoked during the write, the seek has still succeeded: the next owner resumes
    // from the stored offset. The old claim must not overwrite that with its final commit.
    let is_revoked = registry.get(partition).is_none();
    if is_stored_first && is_revoked {
        sought.gate.close();
        claim.commits.supersede();
        return Ok(Some(sought));
    }
    Ok(None)
}

/// Writes the target of a seek to the stores. `sought` will replace `claim`.
async fn store_seek(
    queue: &CommitQueue,
    claim: &Arc<OwnedPartition>,
    sought: &OwnedPartition,
    offset: i64,
) -> Result<(), CommitError> {
    // A seek from 40 to 100 may be stored although its response is lost. The caller is told that it failed,
    // so the next commit must put 40 back. In ZooKeeper it does that only if the seek is recorded before the
    // write.
    claim.commits.set_unanswered(sought.commits.incarnation.number(), Some(Unanswered::Seek(offset)));

    if let Err(error) = queue.stores.seek(claim, sought, offset).await {
        return Err(queue.record_failure(&claim.topic_partition, error, "seek"));
    }

    claim.commits.set_unanswered(sought.commits.incarnation.number(), None);
    Ok(())
}

/// Commits the position of the partition's current claim, once the commit lock is free.
fn spawn_commit_of_start(queue: Arc<CommitQueue>, registry: Arc<TopicRegistry>, partition: TopicPartition) {
    let current_claim = move || Vec::from_iter(registry.get(&partition));
    tasks::spawn_local(async move {
        let _ = queue.run(current_claim, "start_at").await;
    });
}
