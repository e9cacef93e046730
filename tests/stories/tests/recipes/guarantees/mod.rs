//! guarantees.md: what is delivered again, and what a commit covers.

mod closures;
mod safeguards;
