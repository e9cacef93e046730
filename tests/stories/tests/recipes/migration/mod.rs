//! migration.md: a group that changes its configuration or its members' client.

mod joining;
mod mixed_groups;
