//! The series of handlers, of shared actors and of lag, and the figures as JSON.

mod handlers;
mod lag;
mod shared_actors;
