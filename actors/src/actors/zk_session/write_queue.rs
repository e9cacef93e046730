//! Combines a session's concurrent writes into multis.
//!
//! One request is in flight at a time, and the writes that arrive meanwhile form the next. So a single write
//! is sent at once and on its own, and 1,000 commits take about eight requests.
//!
//! Each write keeps the outcome that it would have had on its own:
//!
//! | The multi | Each of its writes |
//! |---|---|
//! | Succeeds | Has succeeded |
//! | Fails, which changes nothing | Is sent on its own, before any later write |
//! | Finds that one of its ephemeral nodes exists | Fails with `NodeExists`; see [`WriteQueue::create`] |
//! | Loses its reply | Has lost its reply, which its caller resolves |

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use futures_util::TryFutureExt;
use tokio::sync::oneshot;

use crate::base::sync::lock;
use crate::base::tasks;
use crate::clients::zookeeper::port::{
    MultiAction, MultiOp, MultiOutcome, NodeMode, Stat, ZkClient, ZkFuture,
};
use crate::clients::zookeeper::{ZkCall, ZkError};

/// The most operations in a multi. It bounds the work after a failure, when each of them is resolved on its
/// own.
const MAX_OPERATIONS: usize = 128;
/// The most bytes in a multi, without the chroot. A server drops the connection if a request exceeds its
/// `jute.maxbuffer`, which is 1 MiB by default.
const MAX_BYTES: usize = 32 << 10;
/// What an operation takes at most besides its path and data: a header, lengths, flags and an ACL.
const OPERATION_OVERHEAD: usize = 72;

/// The writes that can share a multi, in the order in which they are sent. Offsets come first, so that a
/// release never overtakes a commit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    SetData,
    CreatePersistent,
    Delete,
    CreateEphemeral,
}

/// The result of a write. Only that of `SetData` has a meaningful stat.
type Written = Result<Stat, ZkError>;

struct QueuedWrite {
    operation: MultiOp,
    reply: oneshot::Sender<Written>,
}

#[derive(Default)]
struct Waiting {
    writes: BTreeMap<Kind, VecDeque<QueuedWrite>>,
    /// Whether the task that sends the writes is running.
    is_sending: bool,
}

/// Writes of one kind that are sent together.
struct Batch {
    kind: Kind,
    writes: Vec<QueuedWrite>,
}

/// The writes of one session. Its methods must run on the client's runtime.
#[derive(Clone)]
pub(super) struct WriteQueue {
    client: Arc<dyn ZkClient>,
    waiting: Arc<Mutex<Waiting>>,
}

impl WriteQueue {
    pub(super) fn new(client: Arc<dyn ZkClient>) -> Self {
        Self { client, waiting: Arc::default() }
    }

    /// Creates a node.
    ///
    /// For an ephemeral node, `NodeExists` may refer to another node of the multi, so the caller must read
    /// its own. It would do that anyway, and partitions that move together usually have the same previous
    /// owner: repeating each create first would only double the requests.
    pub(super) async fn create(&self, path: &str, data: &[u8], mode: NodeMode) -> Result<(), ZkError> {
        let kind = match mode {
            NodeMode::Persistent => Kind::CreatePersistent,
            NodeMode::Ephemeral => Kind::CreateEphemeral,
        };

        self.write(kind, path, MultiAction::Create { data: data.to_vec(), mode }).await?;
        Ok(())
    }

    pub(super) async fn set_data(&self, path: &str, data: Vec<u8>, version: i32) -> Result<Stat, ZkError> {
        self.write(Kind::SetData, path, MultiAction::SetData { data, version }).await
    }

    pub(super) async fn delete(&self, path: &str, version: Option<i32>) -> Result<(), ZkError> {
        self.write(Kind::Delete, path, MultiAction::Delete { version }).await?;
        Ok(())
    }

    async fn write(&self, kind: Kind, path: &str, action: MultiAction) -> Written {
        let (reply, written) = oneshot::channel();
        let write = QueuedWrite { operation: MultiOp { path: path.to_owned(), action }, reply };

        let was_sending = {
            let mut waiting = lock(&self.waiting);
            waiting.writes.entry(kind).or_default().push_back(write);
            std::mem::replace(&mut waiting.is_sending, true)
        };
        if !was_sending {
            self.client.spawn(Box::pin(self.clone().send_all()));
        }

        // The sending task is dropped only when the client, and thus the session, ends.
        written.await.unwrap_or_else(|_| Err(ZkError::SessionExpired(ZkCall::new("write", path))))
    }

    async fn send_all(self) {
        while let Some(batch) = self.next_batch() {
            self.send(batch).await;
        }
    }

    /// Takes the next writes to send. If there are none, the sending task must end.
    fn next_batch(&self) -> Option<Batch> {
        let mut waiting = lock(&self.waiting);

        while let Some(mut entry) = waiting.writes.first_entry() {
            let kind = *entry.key();
            let queue = entry.get_mut();

            // A caller that has stopped waiting may go on to read the node. Its write must not follow that
            // read.
            queue.retain(|write| !write.reply.is_closed());

            let count = fitting(queue.iter().map(|write| &write.operation));
            if count > 0 {
                return Some(Batch { kind, writes: queue.drain(..count).collect() });
            }
            entry.remove();
        }

        waiting.is_sending = false;
        None
    }

    async fn send(&self, Batch { kind, writes }: Batch) {
        if writes.len() == 1 {
            return self.send_each(writes).await;
        }

        let operations = writes.iter().map(|write| write.operation.clone()).collect();
        match self.client.multi(operations).await {
            Ok(MultiOutcome::Applied(stats)) => {
                let mut stats = stats.into_iter();
                for write in writes {
                    let _ = write.reply.send(Ok(stats.next().unwrap_or_default()));
                }
            }
            Ok(MultiOutcome::NodeExists) if kind == Kind::CreateEphemeral => {
                fail_all(writes, ZkError::NodeExists);
            }
            Err(ZkError::ConnectionLoss(_)) => fail_all(writes, ZkError::ConnectionLoss),
            Err(ZkError::Timeout { after, .. }) => fail_all(writes, |call| ZkError::Timeout { call, after }),
            // Either nothing was applied, or the client has ended and will refuse these writes too.
            Ok(MultiOutcome::NodeExists | MultiOutcome::NotApplied) | Err(_) => self.send_each(writes).await,
        }
    }

    /// Sends the writes concurrently, each as a request of its own.
    async fn send_each(&self, writes: Vec<QueuedWrite>) {
        let sends = writes.into_iter().map(async |QueuedWrite { operation, mut reply }| {
            let written = tokio::select! {
                biased;
                () = reply.closed() => return,
                written = self.send_alone(operation) => written,
            };
            let _ = reply.send(written);
        });

        tasks::join_all(sends).await;
    }

    fn send_alone(&self, MultiOp { path, action }: MultiOp) -> ZkFuture<Stat> {
        let done = match action {
            MultiAction::SetData { data, version } => {
                return self.client.set_data(&path, data, Some(version));
            }
            MultiAction::Create { data, mode } => self.client.create(&path, data, mode),
            MultiAction::Delete { version } => self.client.delete(&path, version),
            MultiAction::Check { .. } => unreachable!("a check is not a write"),
        };

        Box::pin(done.map_ok(|()| Stat::default()))
    }
}

/// Gives each write an error that names its own operation and node.
fn fail_all(writes: Vec<QueuedWrite>, error: impl Fn(ZkCall) -> ZkError) {
    for QueuedWrite { operation, reply } in writes {
        let name = match operation.action {
            MultiAction::Create { .. } => "create",
            MultiAction::SetData { .. } => "set data of",
            MultiAction::Delete { .. } => "delete",
            MultiAction::Check { .. } => "check",
        };
        let _ = reply.send(Err(error(ZkCall::new(name, &operation.path))));
    }
}

/// How many of the first `operations` fit into one multi. The first always does, however large it is.
pub(super) fn fitting<'a>(operations: impl IntoIterator<Item = &'a MultiOp>) -> usize {
    let mut count = 0;
    let mut bytes = 0;

    for MultiOp { path, action } in operations.into_iter().take(MAX_OPERATIONS) {
        bytes += OPERATION_OVERHEAD + path.len();
        if let MultiAction::Create { data, .. } | MultiAction::SetData { data, .. } = action {
            bytes += data.len();
        }

        if count > 0 && bytes > MAX_BYTES {
            break;
        }
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writes_of(bytes: usize) -> Vec<MultiOp> {
        let action = MultiAction::SetData { data: vec![0; bytes], version: 0 };
        vec![MultiOp { path: "/a".to_owned(), action }; 1000]
    }

    #[test]
    fn a_multi_is_limited_in_operations_and_in_bytes() {
        assert_eq!(fitting(&writes_of(10)), MAX_OPERATIONS);
        assert_eq!(fitting(&writes_of(10_000)), 3);
        assert_eq!(fitting(&writes_of(2 * MAX_BYTES)), 1);
        assert_eq!(fitting(&[]), 0);
    }
}
