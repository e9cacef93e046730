//! Tests of the actors against real servers. Repeats on further versions run with `--include-ignored`.

mod real;
mod support;
