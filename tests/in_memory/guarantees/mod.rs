//! What is committed, where a partition starts, and how soon it moves to another member.

mod commits;
mod deadlines;
mod defaults;
mod new_owners;
mod recreated_topics;
