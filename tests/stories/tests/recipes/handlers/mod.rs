//! handlers.md: batches, joins, rebalances and pulling.

mod batches;
mod joins;
mod listeners;
mod pulling;
