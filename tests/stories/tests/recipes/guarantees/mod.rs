//! guarantees.md: what is delivered again, and what a commit covers.

mod buffers;
mod closures;
mod safeguards;
