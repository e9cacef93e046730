//! Stores and applies the target of a seek. A seek creates a new claim, so that chunks, commits and resets of the old
//! claim have no effect.

use std::sync::Arc;

use actix::prelude::*;

use super::{CommitError, OffsetCommitter};
use crate::base::tasks;
use crate::data::registry::{BlockingInput, OwnedPartition, Unanswered};

/// Renews a claim at another offset, which may be lower (rule 12), and stores it if automatic commit is enabled.
///
/// Returns the renewed claim, or `None` if `claim` is no longer current. If the partition is revoked during the write,
/// the offset stays stored and the returned claim is closed. After an error the store may hold either offset, until the
/// next commit of the [renewed](OwnedPartition::renewed) claim. In Kafka, an abandoned earlier commit can also
/// overwrite the seek until the next commit.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub struct CommitSeek {
    /// The claim to replace. It must be closed, so that its fetched records are discarded.
    pub claim: Arc<OwnedPartition>,
    /// The new position.
    pub offset: i64,
}

/// A [`CommitSeek`] to the offset that a partition's actor has chosen.
///
/// The application has stored the results up to that offset, so a move forwards is ordinary progress: it is applied first
/// and then committed. A seek is stored first, and undoing an interrupted one would lower the committed offset.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub(crate) struct CommitStart(pub(crate) CommitSeek);

/// A [`CommitSeek`] past a record that the application gives up. All earlier records must be settled.
#[derive(Message)]
#[rtype(result = "Result<Option<Arc<OwnedPartition>>, CommitError>")]
pub(crate) struct CommitSkip(pub(crate) Arc<OwnedPartition>, pub(crate) BlockingInput);

/// Why a claim moves.
enum Move {
    Seek,
    Start,
    Skip(BlockingInput),
}

type Sought = ResponseFuture<Result<Option<Arc<OwnedPartition>>, CommitError>>;

impl Handler<CommitSeek> for OffsetCommitter {
    type Result = Sought;

    fn handle(&mut self, seek: CommitSeek, _: &mut Self::Context) -> Sought {
        self.seek(seek, Move::Seek)
    }
}

impl Handler<CommitStart> for OffsetCommitter {
    type Result = Sought;

    fn handle(&mut self, CommitStart(seek): CommitStart, _: &mut Self::Context) -> Sought {
        self.seek(seek, Move::Start)
    }
}

impl Handler<CommitSkip> for OffsetCommitter {
    type Result = Sought;

    fn handle(&mut self, CommitSkip(claim, blocker): CommitSkip, _: &mut Self::Context) -> Sought {
        self.seek(CommitSeek { claim, offset: blocker.offsets.end }, Move::Skip(blocker))
    }
}

impl OffsetCommitter {
    fn seek(&mut self, CommitSeek { claim, offset }: CommitSeek, why: Move) -> Sought {
        let is_start = matches!(why, Move::Start);
        let (queue, registry) = (Arc::clone(&self.queue), Arc::clone(&self.parts.registry));
        let automatic = self.parts.automatic;
        Box::pin(async move {
            // the old position must not be committed between storing the new one and replacing the claim
            let _guard = queue.lock_for_seek(&claim).await?;
            if !registry.get(&claim.topic_partition).is_some_and(|current| Arc::ptr_eq(&current, &claim)) {
                return Ok(None);
            }
            if is_start && claim.may_be_of_old_log(offset) {
                let why = "the topic was recreated after the actor had loaded".to_owned();
                return Err(CommitError::Store { partition: claim.topic_partition.clone(), why });
            }
            let sought = Arc::new(match &why {
                Move::Seek => claim.sought(offset),
                Move::Start => claim.moved(offset),
                Move::Skip(blocker) => claim.moved(offset).omitting(blocker),
            });
            let is_progress = is_start
                && claim.commits.may_commit()
                && claim.commits.unanswered().is_none()
                && (0..=offset).contains(&claim.commits.committed());
            if automatic && !is_progress {
                // recorded first, so that the next commit undoes a write whose response was lost
                claim
                    .commits
                    .set_unanswered(sought.commits.incarnation.number(), Some(Unanswered::Seek(offset)));
                queue
                    .stores
                    .seek(&claim, &sought, offset)
                    .await
                    .map_err(|error| queue.failed(&claim.topic_partition, error, "seek"))?;
                claim.commits.set_unanswered(sought.commits.incarnation.number(), None);
            }
            if registry.renew(&claim, Arc::clone(&sought)) {
                if automatic && is_progress {
                    let (queue, key) = (Arc::clone(&queue), claim.topic_partition.clone());
                    let current = move || Vec::from_iter(registry.get(&key));
                    tasks::spawn_local(async move { _ = queue.run(current, "start_at").await });
                }
                return Ok(Some(sought));
            }
            let is_revoked = registry.get(&claim.topic_partition).is_none();
            if automatic && !is_progress && is_revoked {
                // the next owner resumes from the stored offset
                sought.gate.close();
                claim.commits.supersede();
                return Ok(Some(sought));
            }
            Ok(None)
        })
    }
}

/// Reports a new claim that starts at the target of a seek. Its position is stored if automatic commit is enabled.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct CommitSought(pub(crate) Arc<OwnedPartition>);

impl Handler<CommitSought> for OffsetCommitter {
    type Result = ();

    fn handle(&mut self, CommitSought(claim): CommitSought, ctx: &mut Self::Context) {
        if !self.parts.automatic {
            return;
        }
        // if the commit below fails, the lease's proofs still need an offset to repeat
        claim.commits.sending_to_kafka(claim.positions.settled());
        let (queue, registry) = (Arc::clone(&self.queue), Arc::clone(&self.parts.registry));
        // the first commit of a rebalance covers all its partitions, so that the others need no request
        let unstored = move || {
            let is_due = |it: &OwnedPartition| it.is_sought && it.commits.committed_ms().is_none();
            if is_due(&claim) { registry.matching(is_due) } else { Vec::new() }
        };
        ctx.spawn(fut::wrap_future(async move { _ = queue.run(unstored, "seek").await }));
    }
}
