//! The decisions of a member of a share group (KIP-932). Each `now` is the time on one monotonic clock.
//!
//! | Type | Decides |
//! |---|---|
//! | [`Locks`] | Which locks of one share session are renewed, acknowledged or lost |
//! | [`Demand`] | How many records a subscription acquires, and from which broker |
//! | [`Throttle`] | How fast a session fetches once it has met a quota |
//! | [`GroupSettings`] | Whether the group's settings fit the member, and where they can lose records |

mod demand;
mod locks;
#[cfg(test)]
mod model;
mod settings;
mod throttle;

pub use demand::{Demand, Portion};
pub use locks::{Change, LockId, Locks, Loss};
pub use settings::GroupSettings;
pub use throttle::Throttle;
