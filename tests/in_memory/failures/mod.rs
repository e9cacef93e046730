//! Failure policies, retry topics and dead letters.

mod attempt_numbers;
mod blame;
mod copied_letters;
mod dead_letters;
mod doubt;
mod hung_calls;
mod letter_writer;
mod limits;
mod outages;
mod own_letters;
mod policies;
mod rejected_output;
mod renamed_group;
mod retry_topics;
mod skipping;
mod undecodable_batches;
mod unsafe_topics;
pub mod unstored_letters;
