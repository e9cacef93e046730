//! What an operator sees and does, and a member's traffic with its brokers.

mod actions;
mod alerts;
mod broker_status;
pub mod connections;
mod fetching;
mod health;
mod idle;
mod logs;
mod outage_at_start;
mod starting;
