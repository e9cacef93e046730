//! Divides a test's kinds of group between the default run and its repeat in the long run.

use std::cell::Cell;

thread_local! {
    static IS_REPEAT: Cell<bool> = const { Cell::new(false) };
}

/// Selects `chosen` in the default run, and all other `kinds` inside [`in_more_groups`]. A test that calls
/// this needs such a repeat.
pub fn one_of<T: PartialEq>(kinds: impl IntoIterator<Item = T>, chosen: T) -> Vec<T> {
    let (default, others): (Vec<_>, Vec<_>) = kinds.into_iter().partition(|kind| *kind == chosen);
    assert_eq!(default.len(), 1, "the chosen kind must be one of the kinds");

    if IS_REPEAT.get() { others } else { default }
}

/// Repeats a test in the kinds of group that its calls of [`one_of`] leave out of the default run.
pub fn in_more_groups(test: fn()) {
    IS_REPEAT.set(true);
    let outcome = std::panic::catch_unwind(test);

    // With `--test-threads 1`, the next test runs on this thread.
    IS_REPEAT.set(false);
    if let Err(panic) = outcome {
        std::panic::resume_unwind(panic);
    }
}
