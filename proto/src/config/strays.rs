//! Tells unknown keys from the pieces of a secret.
//!
//! Java's syntax reads any line as a property, so a password that has fallen onto its own line becomes a key and a
//! value. No message shows the value of an unknown key. The key is shown only if its form and position allow it.

use super::property::{advice, keys};
use crate::secrets::{HIDDEN, is_secret, sets_a_secret};

/// What the previous property says about the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Previous {
    #[default]
    Harmless,
    /// A secret, which may have been wrapped.
    Secret,
    /// A secret whose text is still missing.
    UnfinishedSecret,
}

impl Previous {
    /// Returns `key`, or the placeholder if it may be part of a secret. Call this for each property in order.
    pub fn shown<'a>(&mut self, key: &'a str, value: &str) -> &'a str {
        let value = value.trim();
        let is_name = key.starts_with(char::is_alphabetic)
            && key.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '_' | '-'))
            && !value.trim_matches('=').is_empty();
        let is_dotted = key.contains('.');
        let is_plausible = match self {
            Self::Harmless => is_dotted || !key.contains(char::is_numeric),
            Self::Secret => {
                is_dotted
                    && key.chars().all(|c| c.is_lowercase() || c == '.')
                    && !value.ends_with([';', '"', '\''])
            }
            Self::UnfinishedSecret => false,
        };
        let is_shown = (is_name && is_plausible)
            || keys().any(|known| known == key)
            || (!sets_a_secret(key) && advice(key).is_some());
        let text = value.trim_end_matches(['"', '\'', '\\', ' ']);
        *self = match is_secret(key) || sets_a_secret(value) {
            true if text.is_empty() || text.ends_with('=') => Self::UnfinishedSecret,
            false if is_shown => Self::Harmless,
            _ => Self::Secret,
        };
        if is_shown { key } else { HIDDEN }
    }
}
