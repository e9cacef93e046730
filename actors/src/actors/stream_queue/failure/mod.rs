//! What happens to a record that cannot be handled or read. `policy` decides and executes, and `failing` is the
//! stream's side.

pub(super) mod advice;
pub(super) mod ended_actor;
pub(super) mod ending;
pub(super) mod failing;
pub(super) mod known_failures;
pub(super) mod letters;
pub(super) mod panicking;
pub(super) mod policy;
pub(super) mod unreadable;
