//! tables.md: tables, jobs and members without a group.

mod jobs;
mod lookups;
mod without_group;
