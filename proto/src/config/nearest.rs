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
    let typed = normalised(typed);
    let max_edits = (typed.len() / BYTES_PER_EDIT).clamp(1, MAX_EDITS);

    let of_similar_length = names.filter(|name| name.len().abs_diff(typed.chars().count()) <= max_edits);
    let distances = of_similar_length.map(|name| (strsim::levenshtein(&typed, &normalised(name)), name));
    let (_, name) = distances.filter(|(distance, _)| *distance <= max_edits).min()?;

    Some(name)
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
