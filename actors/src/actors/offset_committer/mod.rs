//! # OffsetCommitter: reads and stores the group's offsets
//!
//! Commits acknowledged offsets every `auto.commit.interval.ms`, on request, and a final time for revoked
//! partitions (INV-3). Positions arrive through the shared `OwnedPartition`, not by message.
//!
//! In ZooKeeper, every write is fenced by the node version that was read after the claim (rule 10). If the
//! version and the owner have both changed, the partition is lost. In Kafka, the generation fences a write if
//! brokers coordinate the group, and otherwise only the lease does. Offsets that could expire are
//! rewritten (`refreshing.rs`), unless automatic commits run at least once a minute. They are also rewritten
//! to renew the lease of a member of a broker group, and to *tag* the offsets of a bridge, which marks them
//! as a bridge's in their metadata. A claim's offset is rewritten at once when its stamp has new notes: when
//! a delayed record without a usable timestamp was first seen, or which records of a replay have letters.
//!
//! - *Mailbox*: requests [`ReadPosition`], `ReadStores`, [`CommitNow`], [`FlushGeneration`], [`CommitReset`],
//!   [`CommitSeek`], `ProveMembership`, `RefreshOffsets`, `TagOffsets`, `SetBrokers`, [`Describe`],
//!   [`Stop`].
//! - *State*: the commit lock, the cluster client and the offsets of a member without a group survive a panic
//!   ([`Inherited`]). The offsets channel does not, and its pending requests fail with
//!   [`CommitError::NotRunning`]. Offsets and versions are kept with the claims in the `TopicRegistry`, so
//!   a restarted committer continues from them. A request for an obsolete claim has no effect.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic.
//! - *Talks to*: the `ZkSession` and the `GroupSession`, where the member has them; brokers, through the
//!   offsets channel that runs in its context; the rebalance coordinator ([`PartitionsLost`]).
//!
//! Commits run one at a time, and reply once the stores have responded. A commit that is queued behind a seek
//! or a reset writes the resulting position. Every offset is written through a sink (`sink.rs`), of which
//! each store is one. With `troupe.exactly.once`, the transactor (`transactor/`) is the only sink, and
//! replaces the periodic commit. Without a group, the only sink is in memory (`memory_store.rs`).
//!
//! A file imports only those of the rows above it, and those before it in its own row.
//!
//! | Files | Job |
//! |---|---|
//! | `error`, `seek_error`, `flush_marks`, `outcome`, `status`, `stored`, `member` | The values that requests take and return |
//! | `sink`, `offsets_channel`, `kafka_sink`, `kafka_store`, `memory_store`, `zookeeper_store` | Read and write one store |
//! | `stores` | Combines the stores |
//! | `commit_lock`, `commit_span`, `commit_queue` | Run one commit at a time |
//! | `transactor`, `refreshing`, `rewriting` | The background tasks |
//! | `actor`, `reading`, `resetting`, `seeking` | The actor and its handlers |

mod actor;
mod commit_lock;
mod commit_queue;
mod commit_span;
mod error;
mod flush_marks;
mod kafka_sink;
mod kafka_store;
mod member;
mod memory_store;
mod offsets_channel;
mod outcome;
mod reading;
mod refreshing;
mod resetting;
mod rewriting;
mod seek_error;
mod seeking;
mod sink;
mod status;
mod stored;
mod stores;
mod transactor;
mod zookeeper_store;

pub use actor::{CommitNow, CommitterSetup, Describe, FlushGeneration, OffsetCommitter};
pub(crate) use actor::{ProveMembership, RefreshOffsets, Stop, TagOffsets};
pub use commit_lock::Inherited;
pub use commit_queue::PartitionsLost;
pub use error::CommitError;
pub(crate) use flush_marks::{FlushMark, FlushMarks};
pub(crate) use member::GroupMember;
pub(crate) use memory_store::MemoryStore;
pub use offsets_channel::ChannelSettings;
pub use outcome::{CommitOutcome, CommittedOffset, ToCommit};
pub use reading::ReadPosition;
pub(crate) use reading::ReadStores;
#[cfg(feature = "chaos")]
pub(crate) use rewriting::PLAIN_PROOFS;
pub use seek_error::SeekError;
pub use seeking::CommitSeek;
pub(crate) use seeking::{CommitSkip, CommitStart};
pub use sink::CommitReset;
pub use status::CommitterStatus;
pub(crate) use status::FailingCommit;
pub(crate) use stored::Found;
pub use stored::{Stored, TopicNodes};
pub(crate) use transactor::{Acceptance, Rewind, Transacting, TransactorSetup};
