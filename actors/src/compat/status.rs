//! The released calls that each return a part of the [`Status`].

use actix::prelude::*;
use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;

use crate::system::consumer_system::{ConsumerHandle, Status};

impl ConsumerHandle {
    /// Returns [`Status::snapshot`].
    #[cfg_attr(not(semver_checks), doc(hidden))]
    pub async fn metrics(&self) -> Result<StatusSnapshot, MailboxError> {
        Ok(self.status().await?.snapshot)
    }

    /// Returns [`Status::members`].
    #[cfg_attr(not(semver_checks), doc(hidden))]
    pub async fn details(&self) -> Result<Vec<Status>, MailboxError> {
        Ok(self.status().await?.members().into_iter().cloned().collect())
    }
}
