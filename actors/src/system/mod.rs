//! Assembles the actors into a member, a table or a producer, supervises them and serves the application.

mod application;
pub mod consumer_system;
pub(crate) mod group_view;
pub(crate) mod producer;
pub(crate) mod shared_actor;
pub(crate) mod stream_runtime;
pub(crate) mod subscription;
pub(crate) mod table;
mod threads;
