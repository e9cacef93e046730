//! Per-request fault injection for Troupe's own tests. Not part of the stable API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::answers::take_header;
use super::{MemoryBrokers, State, host_of};

pub(super) type Script = Arc<dyn Fn(&ScriptedRequest) -> Fate + Send + Sync>;

/// A request that a broker has received but not yet handled.
#[derive(Debug)]
#[non_exhaustive]
pub struct ScriptedRequest {
    /// The id of the broker.
    pub broker: i32,
    /// Identifies the connection within the cluster.
    pub connection: u64,
    /// The API key.
    pub api: i16,
    /// The API version.
    pub version: i16,
    /// The request without its header.
    pub body: Bytes,
    /// The name of the member's process in the testkit, or else the client id.
    pub process: Arc<str>,
}

/// What a broker does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// Handles the request normally.
    Respond,
    /// Responds, then closes the connection.
    RespondAndClose,
    /// Applies the request, but closes the connection before the response.
    LoseResponse,
    /// Closes the connection without applying the request.
    Close,
    /// Neither applies the request nor responds.
    Ignore,
    /// Sends these bytes without framing, then closes the connection.
    Raw(&'static [u8]),
    /// Fails a FindCoordinator, transaction, group or share request, or each partition of an OffsetCommit or
    /// OffsetFetch, with this code.
    Refuse(i16),
    /// Fails one partition of an OffsetCommit, OffsetFetch, ShareFetch or ShareAcknowledge. The fields are
    /// the partition's number and the error code.
    RefusePartition(i32, i16),
    /// Fails an OffsetFetch with this group-level error code. Fails a group or share request as
    /// [`Refuse`](Self::Refuse) does.
    RefuseGroup(i16),
    /// Omits this partition from an OffsetFetch response.
    OmitPartition(i32),
    /// Applies the request after this delay, even if the client has disconnected by then.
    ApplyLate(Duration),
    /// Applies the request, and delays the response.
    RespondLate(Duration),
    /// Applies the request, and sends the response at this many bytes per millisecond.
    RespondSlowly(usize),
    /// Applies a Produce request, reports this throttle time, and reads nothing from the connection for that
    /// long. A ShareFetch also acquires its records, but returns none.
    Throttle(Duration),
    /// Fails each partition of a Produce request with this error code and message.
    RefuseProduce(i16, &'static str),
    /// Responds with this many spare bytes at the end of the frame.
    Pad(usize),
    /// Applies a ShareFetch, and omits the last byte of each partition's batches.
    TruncateBatches,
}

impl Fate {
    /// The error code with which a request that has no partitions is refused.
    pub(super) fn request_error(self) -> Option<i16> {
        const NO_PARTITION: i32 = -1;
        self.error_of(NO_PARTITION)
    }

    /// The error code with which this partition of a request is refused.
    pub(super) fn error_of(self, partition: i32) -> Option<i16> {
        match self {
            Self::Refuse(code) => Some(code),
            Self::RefusePartition(refused, code) if refused == partition => Some(code),
            _ => None,
        }
    }
}

impl MemoryBrokers {
    /// Lets `script` decide the fate of each request. The script may call methods of these brokers.
    pub fn set_script(&self, script: impl Fn(&ScriptedRequest) -> Fate + Send + Sync + 'static) {
        self.state().script = Some(Arc::new(script));
    }

    /// Makes a broker advertise another host name. It stays reachable under its own.
    #[doc(hidden)]
    pub fn advertise(&self, broker: i32, host: &str) {
        self.state().advertised.insert(broker, host.to_owned());
    }

    /// Returns the number of open connections.
    #[doc(hidden)]
    pub fn open_connections(&self) -> usize {
        self.state().connections.iter().filter(|connection| !connection.task.is_finished()).count()
    }

    /// Asks the script what to do with a request. `body` still starts with the header.
    pub(super) fn fate(&self, broker: i32, connection: u64, process: &Arc<str>, mut body: Bytes) -> Fate {
        let Some(script) = self.state().script.clone() else { return Fate::Respond };
        let Ok(header) = take_header(&mut body) else { return Fate::Close };

        script(&ScriptedRequest {
            broker,
            connection,
            api: header.request_api_key,
            version: header.request_api_version,
            body,
            process: Arc::clone(process),
        })
    }
}

impl State {
    /// The host name that a broker advertises.
    pub(super) fn host(&self, broker: i32) -> String {
        self.advertised.get(&broker).cloned().unwrap_or_else(|| host_of(broker))
    }
}
