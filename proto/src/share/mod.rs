//! The decisions of a member of a share group (KIP-932). Each `now` is the time on one monotonic clock.
//!
//! | Type | Decides |
//! |---|---|
//! | [`Locks`] | Which locks of one share session are renewed, acknowledged or lost |
//! | [`Demand`] | How many records a subscription acquires, from which broker, and how many it returns |
//! | [`Gaps`] | How far a fetch may grow to cross offsets that have no record |
//! | [`Standstill`] | Whether a partition has lag, and delivers nothing |
//! | [`Throttle`] | How fast a session fetches once it has met a quota |
//! | [`GroupSettings`] | Whether the group's settings fit the member, and where they can lose records |

mod demand;
mod gaps;
mod locks;
#[cfg(test)]
mod model;
mod settings;
mod standstill;
mod throttle;

pub use demand::{Demand, Portion};
pub use gaps::{Acquisition, Crossing, Gaps};
pub use locks::{Change, LockId, Locks, Loss};
pub use settings::{BROKER_KEYS, GroupSettings, Risk};
pub use standstill::{Observation, Standstill};
pub use throttle::Throttle;
