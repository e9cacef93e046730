//! Suggestions for misspelled names.

/// The name with the smallest edit distance from `typed`, if it is close enough for a typing mistake.
pub fn nearest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let typed = spelled(typed);
    let most = (typed.len() / 5).clamp(1, 4);
    let names = names.filter(|name| name.len().abs_diff(typed.chars().count()) <= most);
    let near = names.map(|name| (strsim::levenshtein(&typed, &spelled(name)), name));
    near.filter(|(distance, _)| *distance <= most).min().map(|(_, name)| name)
}

/// Normalises letter case and word separators.
pub(super) fn spelled(name: &str) -> String {
    name.chars()
        .take(80)
        .map(|c| if matches!(c, '_' | '-' | '.') { '.' } else { c.to_ascii_lowercase() })
        .collect()
}

/// Like [`spelled`], without quotes and the prefixes of Spring, Spark and Kafka Connect.
pub(super) fn unprefixed(name: &str) -> String {
    let prefixes = ["spring.", "kafka.", "consumer.", "properties."].into_iter();
    let name = spelled(name);
    prefixes
        .fold(name.trim_matches([' ', '"', '\'']), |name, it| name.strip_prefix(it).unwrap_or(name))
        .to_owned()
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
