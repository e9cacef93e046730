//! Suggestions for misspelled names.

/// A suggestion may differ from the typed name by one edit per this many bytes, from 1 to [`MAX_EDITS`].
const BYTES_PER_EDIT: usize = 5;
const MAX_EDITS: usize = 4;
/// Names are cut to this many characters, which bounds the cost of comparing them.
const MAX_NAME_CHARS: usize = 80;
/// The prefixes of Spring, Spark and Kafka Connect, in the order in which they can follow each other.
const FRAMEWORK_PREFIXES: [&str; 4] = ["spring.", "kafka.", "consumer.", "properties."];

/// The name with the smallest edit distance from `typed`, if it is close enough for a typing mistake.
pub fn nearest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let max_edits = (normalised(typed).len() / BYTES_PER_EDIT).clamp(1, MAX_EDITS);
    nearest_within(max_edits, typed, names)
}

/// The name with the smallest edit distance from `typed`, if that is at most `max_edits`. Swapping two
/// neighbours is one edit.
pub(super) fn nearest_within<'a>(
    max_edits: usize,
    typed: &str,
    names: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let typed = normalised(typed);
    let length = typed.chars().count();
    let letters = letters_of(&typed);

    // A file may have 10,000 unknown keys, so two cheap bounds spare most pairs the distance. An edit changes
    // the length by at most one, and adds and removes at most one letter.
    let candidates = names
        .filter(|name| name.len().abs_diff(length) <= max_edits)
        .filter(|name| (letters_of(name) ^ letters).count_ones() as usize <= 2 * max_edits);

    let distances = candidates.map(|name| (strsim::osa_distance(&typed, &normalised(name)), name));
    let (_, name) = distances.filter(|(distance, _)| *distance <= max_edits).min()?;
    Some(name)
}

/// One bit for each ASCII letter that occurs an odd number of times in `name`, in any letter case.
fn letters_of(name: &str) -> u32 {
    let letters = name.bytes().filter(u8::is_ascii_alphabetic);
    letters.fold(0, |bits, letter| bits ^ 1 << (letter.to_ascii_lowercase() - b'a'))
}

/// Normalises letter case and word separators, so that `GROUP_ID` becomes `group.id`.
pub(super) fn normalised(name: &str) -> String {
    name.chars()
        .take(MAX_NAME_CHARS)
        .map(|c| if matches!(c, '_' | '-' | '.') { '.' } else { c.to_ascii_lowercase() })
        .collect()
}

/// Like [`normalised`], without quotes and the prefixes of Spring, Spark and Kafka Connect.
pub(super) fn unprefixed(name: &str) -> String {
    let name = normalised(name);

    let mut rest = name.trim_matches([' ', '"', '\'']);
    for prefix in FRAMEWORK_PREFIXES {
        rest = rest.strip_prefix(prefix).unwrap_or(rest);
    }

    rest.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_close_names_are_suggested() {
        let names = ["group.id", "client.id", "zookeeper.connect", "auto.commit.enable", "fetch.min.bytes"];
        for (typed, meant) in [
            ("zookeper.connect", Some("zookeeper.connect")),
            ("GROUP_ID", Some("group.id")),
            ("auto-commit-enabled", Some("auto.commit.enable")),
            ("group", None),
            ("x", None),
            ("", None),
            ("request.timeout.ms", None),
        ] {
            assert_eq!(nearest(typed, names.into_iter()), meant, "{typed}");
        }
    }
}
