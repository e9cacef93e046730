//! Assembles the actors into a member, supervises them and serves the application.

pub mod consumer_system;
pub mod group_view;
pub mod subscription;
