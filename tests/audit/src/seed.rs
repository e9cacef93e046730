//! The seed of a test's random choices.

/// Returns `TROUPE_SEED`, which the long run draws afresh, or else the test's fixed seed.
///
/// # Panics
/// If the variable is not a number.
pub fn seed(fixed: u64) -> u64 {
    let parse = |text: String| text.parse().unwrap_or_else(|error| panic!("TROUPE_SEED={text}: {error}"));
    std::env::var("TROUPE_SEED").map_or(fixed, parse)
}
