//! Why a member could not register, or read its group.

use crate::services::topic_metadata::MetadataError;

/// Why a member could not register, or read its group. The rebalance coordinator retries both kinds.
#[derive(Clone, Debug)]
pub(crate) enum GroupError {
    /// No broker has responded to the polls for metadata. That need not end the member's start.
    BrokerOutage(String),
    Other(String),
}

impl From<MetadataError> for GroupError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::PollFailed(_) | MetadataError::NotAnswered => Self::BrokerOutage(error.into()),
            MetadataError::RequestFailed(_) | MetadataError::NotRunning => Self::Other(error.into()),
        }
    }
}

impl From<String> for GroupError {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

impl From<GroupError> for String {
    fn from((GroupError::BrokerOutage(why) | GroupError::Other(why)): GroupError) -> Self {
        why
    }
}
