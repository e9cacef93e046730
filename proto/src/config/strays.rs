//! Tells unknown keys from the pieces of a secret.
//!
//! Java's syntax reads any line as a property, so a password that has fallen onto its own line becomes a key and a
//! value. No message shows the value of an unknown key. The key is shown only if its form and position allow it.

use std::collections::BTreeSet;

use super::property::{Known, advice, keys};
use crate::collections::CollectTree;
use crate::input;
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
    /// The next property is an environment variable, whose name is never part of a secret.
    Irrelevant,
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
            Self::Irrelevant => {
                *self = Self::Harmless;
                return key;
            }
        };
        let is_shown = (is_name && is_plausible)
            || keys().any(|known| known == key)
            || matches!(Known::of(key), Known::Provider | Known::Renamed(..))
            || (!sets_a_secret(key) && advice(key).is_some());
        *self = match is_secret(key) || sets_a_secret(value) {
            true if is_unfinished(value) => Self::UnfinishedSecret,
            false if is_shown => Self::Harmless,
            _ => Self::Secret,
        };
        if is_shown { key } else { HIDDEN }
    }
}

fn is_unfinished(value: &str) -> bool {
    let text = value.trim_end_matches(['"', '\'', '\\', ' ']);
    text.is_empty() || text.ends_with('=')
}

/// The numbers of the lines that follow a comment such as `#sasl.password=`, and may be the rest of it.
pub(super) fn after_unfinished_comments(text: &str) -> BTreeSet<usize> {
    let mut is_open = false;
    let follows = |(number, line): (usize, &str)| match line.trim() {
        comment if comment.is_empty() || comment.starts_with(['#', '!']) => {
            is_open |= sets_a_secret(comment) && is_unfinished(comment);
            None
        }
        _ => std::mem::take(&mut is_open).then_some(number),
    };
    input::lines(text).filter_map(follows).collect_tree()
}
