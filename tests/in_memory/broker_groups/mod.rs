//! Broker groups.

mod commits;
mod denied_topics;
mod features;
mod field_cases;
mod first_join;
mod guarantees;
mod late_assignments;
mod workload;

use crate::harness::*;
