//! Offset storage in Kafka, and migration between the two stores.

mod accounts;
mod coordinator;
mod migration;
mod moving;
mod rollout;
mod stored;
