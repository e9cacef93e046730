//! What happens to a record that cannot be handled or read. `policy` decides and executes, and
//! `queue::stops_and_restarts` is the stream's side.

pub(super) mod known_failures;
pub(super) mod letters;
pub(super) mod lost_actor;
pub(super) mod messages;
pub(super) mod not_ready;
pub(super) mod policy;
