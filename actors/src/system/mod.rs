//! Assembles the actors into a member, a table or a producer, supervises them and serves the application.

pub mod consumer_system;
pub mod group_view;
pub(crate) mod producer;
pub(crate) mod stream_runtime;
pub mod subscription;
pub(crate) mod table;
mod threads;
