//! Refuses an unknown key that was meant to be a known one.
//!
//! With only a warning, `troupe.exactly.onse=true` would run without exactly once. Other unknown keys remain
//! warnings, because files and environments also hold the settings of other programs.

use super::nearest::nearest_within;
use super::property::{is_key_of_any_client, keys};
use super::{ConfigError, ConsumerConfigBuilder, PropertyNotice};

/// The most edits by which a misspelling differs from its key.
const MAX_EDITS: usize = 2;

impl ConsumerConfigBuilder {
    /// Turns the warning about each misspelled key into an error.
    pub(super) fn refuse_misspellings(&mut self) {
        for notice in std::mem::take(&mut self.notices) {
            match self.refusal_of(&notice) {
                Some(error) => self.problems.push(error),
                None => self.notices.push(notice),
            }
        }
    }

    fn refusal_of(&self, notice: &PropertyNotice) -> Option<ConfigError> {
        let PropertyNotice::NotValid { key } = notice else { return None };
        if is_key_of_any_client(key) {
            return None;
        }

        let why = match meant_key(key) {
            Some(meant) if !self.given.contains_key(meant) => {
                format!("no such property; did you mean {meant}? Correct or remove it")
            }
            _ if key.starts_with("troupe.") => "Troupe has no such property; correct or remove it".to_owned(),
            _ => return None,
        };
        Some(ConfigError::invalid(key, why))
    }
}

/// The nearest known key with a dot, if it is within [`MAX_EDITS`]. A short word such as `debug` is near too
/// many others.
fn meant_key(typed: &str) -> Option<&'static str> {
    nearest_within(MAX_EDITS, typed, keys().filter(|key| key.contains('.')))
}
