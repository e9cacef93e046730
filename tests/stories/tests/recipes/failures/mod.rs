//! failures.md: what follows a failed call.

mod bad_release;
mod batches;
mod letters;
mod marked_errors;
mod rejected_output;
mod retry_topics;
