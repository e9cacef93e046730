//! Tells unknown keys from the pieces of a secret.
//!
//! Java's syntax reads any line as a property, so a password that has fallen onto its own line becomes a key
//! and a value. No message shows the value of an unknown key. The key is shown only if its form and position
//! allow it.

use std::collections::BTreeSet;

use super::property::{Known, advice, keys};
use crate::input;
use crate::secrets::{HIDDEN, is_secret, sets_a_secret};

/// What the previous property says about the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Previous {
    /// No secret, so the next line does not continue one.
    #[default]
    Harmless,
    /// A secret, which may have been wrapped.
    Secret,
    /// A secret whose text is still missing.
    UnfinishedSecret,
    /// The next property is an environment variable, whose name is never part of a secret.
    Irrelevant,
}

impl Previous {
    /// Returns `key`, or the placeholder if it may be part of a secret. The property then becomes the
    /// previous one, so call this once for each property, in order.
    pub fn shown<'a>(&mut self, key: &'a str, value: &str) -> &'a str {
        if *self == Self::Irrelevant {
            *self = Self::Harmless;
            return key;
        }

        let value = value.trim();
        let is_shown = self.is_plausible_next(key, value) || is_recognised(key);

        let has_secret = is_secret(key) || sets_a_secret(value);
        *self = if has_secret && is_unfinished(value) {
            Self::UnfinishedSecret
        } else if has_secret || !is_shown {
            Self::Secret
        } else {
            Self::Harmless
        };

        if is_shown { key } else { HIDDEN }
    }

    /// Whether the next line has the form of a property. The test is stricter after a secret.
    fn is_plausible_next(self, key: &str, value: &str) -> bool {
        let is_name = key.starts_with(char::is_alphabetic)
            && key.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '_' | '-'));
        // A line of Base64 such as `c2VjcmV0cw==` has only its padding as a value.
        let has_value = !value.trim_matches('=').is_empty();
        if !is_name || !has_value {
            return false;
        }

        // Nearly all real keys are dotted words in lower case, unlike most passwords.
        let is_dotted = key.contains('.');
        match self {
            Self::Harmless => is_dotted || !key.contains(char::is_numeric),
            Self::Secret => {
                let is_lower_case = key.chars().all(|c| c.is_lowercase() || c == '.');
                let ends_like_jaas = value.ends_with([';', '"', '\'']);
                is_dotted && is_lower_case && !ends_like_jaas
            }
            Self::UnfinishedSecret => false,
            Self::Irrelevant => true,
        }
    }
}

/// Whether Troupe knows `key` or has advice for it, so that it may be shown wherever it stands.
fn is_recognised(key: &str) -> bool {
    keys().any(|known| known == key)
        || matches!(Known::of(key), Known::Provider | Known::Renamed(..) | Known::Retired { .. })
        || (!sets_a_secret(key) && advice(key).is_some())
}

/// Whether a value ends where a secret would begin, as `password="` does.
fn is_unfinished(value: &str) -> bool {
    let text = value.trim_end_matches(['"', '\'', '\\', ' ']);
    text.is_empty() || text.ends_with('=')
}

/// The numbers of the lines that may hold the secret of an unfinished comment such as `#sasl.password=`. For
/// each such comment, that is the next line that is neither blank nor a comment.
pub(super) fn after_unfinished_comments(text: &str) -> BTreeSet<usize> {
    let mut numbers = BTreeSet::new();
    let mut follows_unfinished_comment = false;

    for (number, line) in input::lines(text) {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', '!']) {
            follows_unfinished_comment |= sets_a_secret(line) && is_unfinished(line);
        } else if follows_unfinished_comment {
            numbers.insert(number);
            follows_unfinished_comment = false;
        }
    }

    numbers
}
