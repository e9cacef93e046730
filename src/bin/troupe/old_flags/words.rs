//! Finds flags and their values among the words of a command line, without knowing the command's flags.

use std::ffi::{OsStr, OsString};

/// A word of the form `--name` or `--name=value`.
pub struct Flag<'a> {
    pub name: &'a str,
    /// The text after `=`. A value in the next word is not included.
    pub value: Option<&'a str>,
}

impl<'a> Flag<'a> {
    pub fn parse(word: &'a OsStr) -> Option<Self> {
        let flag = text(word).strip_prefix("--").filter(|flag| !flag.is_empty())?;

        Some(match flag.split_once('=') {
            Some((name, value)) => Self { name, value: Some(value) },
            None => Self { name: flag, value: None },
        })
    }
}

/// The names of all flags, in order.
pub fn flag_names(words: &[OsString]) -> impl Iterator<Item = &str> {
    words.iter().filter_map(|word| Flag::parse(word)).map(|flag| flag.name)
}

pub fn has_flag(words: &[OsString], wanted: &str) -> bool {
    flag_names(words).any(|name| name == wanted)
}

/// The values of a flag, given as `--flag value` or `--flag=value`.
pub fn flag_values<'a>(words: &'a [OsString], wanted: &str) -> Vec<&'a str> {
    let mut values = Vec::new();

    for (index, word) in words.iter().enumerate() {
        if let Some(flag) = Flag::parse(word)
            && flag.name == wanted
        {
            let next_word = words.get(index + 1).map(|next| text(next));
            let next_value = next_word.filter(|next| !next.starts_with("--"));
            values.extend(flag.value.or(next_value));
        }
    }

    values
}

/// The index of the subcommand: the first word that is neither a flag nor the value of `--output`.
pub fn command_index(words: &[OsString]) -> Option<usize> {
    let is_value = |index: usize| index > 0 && words[index - 1] == "--output";
    (0..words.len()).find(|&index| !text(&words[index]).starts_with('-') && !is_value(index))
}

/// The word as text. A word that is not UTF-8 becomes empty, so it matches no flag.
pub fn text(word: &OsStr) -> &str {
    word.to_str().unwrap_or("")
}
