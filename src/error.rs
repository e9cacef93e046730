//! The errors that Troupe returns.
//!
//! Most programs pass them on with `?`. Name one to handle a single cause, such as a partition that has
//! moved:
//!
//! ```
//! use kafka_troupe::error::CommitError;
//!
//! fn is_harmless(error: &CommitError) -> bool {
//!     // the next owner delivers the uncommitted records again
//!     matches!(error, CommitError::NotOwned(_))
//! }
//! ```
//!
//! The error that a handler returns to Troupe is a [`HandlerError`](crate::HandlerError).

pub use kafka_troupe_actors::consumer_system::{
    AskError, CatchUpError, DiscardError, PauseError, ReplaceError, SeekError, ShutdownError, SkipError,
};
pub use kafka_troupe_actors::zookeeper::{SessionEpoch, ZkCall, ZkError};
pub use kafka_troupe_actors::{
    AckTokenError, CommitError, ConsumeError, DeadLetterError, DeadLetterProblem, DecodeError,
    GroupViewError, MarkedError, OutputError, PullError, StartError, TableError, TableProblem, Undelivered,
};
pub use kafka_troupe_proto::config::{ConfigError, ConfigErrors, ServerError};
pub use kafka_troupe_proto::{ConnectStringError, InputError, OutputProblem, TopicFilterError};
