//! handlers.md: batches, joins, rebalances and pulling.

mod batches;
mod delays;
mod joins;
mod listeners;
mod pulling;
