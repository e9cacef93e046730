//! The names of enum values in JSON, in metrics and on the dashboard.

use super::rebalance::v1::Outcome;
use super::status::v1::{HealthState, SessionState};

impl SessionState {
    /// The lowercase name without the enum's prefix, such as `connected`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::Connecting => "connecting",
            Self::Connected => "connected",
            Self::Suspended => "suspended",
            Self::Expired => "expired",
        }
    }
}

impl HealthState {
    /// The lowercase name without the enum's prefix, such as `healthy`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::Healthy => "healthy",
            Self::Rebalancing => "rebalancing",
            Self::Suspended => "suspended",
            Self::Failing => "failing",
        }
    }
}

impl Outcome {
    /// The lowercase name without the enum's prefix, such as `session_lost`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::Stable => "stable",
            Self::Superseded => "superseded",
            Self::BackingOff => "backing_off",
            Self::SessionLost => "session_lost",
            Self::ShutDown => "shut_down",
        }
    }
}
