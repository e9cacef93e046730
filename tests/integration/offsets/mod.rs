//! Commits, offset storage in Kafka, and migration between the two stores.

mod accounts;
mod commits;
mod coordinator;
mod migration;
mod moving;
mod new_groups;
mod retention;
mod rollout;
mod stored;
