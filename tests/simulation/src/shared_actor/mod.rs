//! The parts of an actor that the application shares with its streams, for `combinations` and `sharing`.
//!
//! | File | Has |
//! |---|---|
//! | `responses` | Each type of response that a call can have |
//! | `requests` | The application's own messages to a supervised actor, and the checks of their replies |
//! | `database` | What a supervised actor needs for its start, and what is sometimes down |

mod database;
mod requests;
pub mod responses;

use actix::prelude::*;

use crate::INJECTED_PANIC;
pub use database::Database;
pub use requests::{Client, Request};
pub use responses::{Outcome, Respond, Response};

/// How an actor ends. Actix's `Supervisor` restarts it only after a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Panic,
    Stop,
}

impl Ending {
    pub const ALL: [Self; 2] = [Self::Panic, Self::Stop];

    /// Ends the actor of this context.
    pub fn apply(self, ctx: &mut impl ActorContext) {
        match self {
            Self::Panic => panic!("{INJECTED_PANIC}"),
            Self::Stop => ctx.stop(),
        }
    }
}
