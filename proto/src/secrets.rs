//! Redaction of secrets in messages and reports.

use std::borrow::Cow;

/// The placeholder for a secret.
pub(crate) const HIDDEN: &str = "[hidden]";

/// The end of the first and last line of a private key in PEM.
pub(crate) const PRIVATE_KEY: &str = "PRIVATE KEY-----";

/// Whether a property's value is a secret, by its name: passwords, JAAS configurations, keys and tokens.
pub(crate) fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let words = [
        "pass",
        "pwd",
        "secret",
        "token",
        "credential",
        "jaas",
        "loginmodule",
        "digest",
        "auth.info",
        "user.info",
        "key.pem",
        "oauthbearer.config",
    ];
    let ends =
        ["keystore.key", "private.key", "api.key", "apikey", "api_key", "access.key", "accesskey", ".auth"];

    words.iter().any(|word| key.contains(word)) || ends.iter().any(|end| key.ends_with(end))
}

/// Whether `text` assigns a secret, like the `password="p"` left over when a JAAS configuration lacks a line
/// continuation. A `:` counts only next to a quote or a space, because it also occurs in `host:port`.
pub(crate) fn sets_a_secret(text: &str) -> bool {
    text.contains(PRIVATE_KEY) || text.match_indices(['=', ':']).any(|(at, _)| sets_a_secret_at(text, at))
}

/// Whether the `=` or `:` at `at` assigns a value to the name of a secret.
fn sets_a_secret_at(text: &str, at: usize) -> bool {
    let (before, sign_and_value) = text.split_at(at);
    let after = &sign_and_value[1..];
    let is_assignment = sign_and_value.starts_with('=')
        || before.ends_with(is_quote_or_space)
        || after.starts_with(is_quote_or_space);

    let is_in_name = |character: char| character.is_alphanumeric() || matches!(character, '.' | '_' | '-');
    let up_to_name = before.trim_end_matches(is_quote_or_space);
    let name = up_to_name.rsplit(|character| !is_in_name(character)).next().unwrap_or_default();

    // Kafka's PlainLoginModule takes alice's password as `user_alice="..."`.
    is_assignment && (is_secret(name) || name.starts_with("user_"))
}

/// Whether a character is white space, a quote, or the backslash that may escape one.
fn is_quote_or_space(character: char) -> bool {
    character.is_whitespace() || matches!(character, '"' | '\'' | '\\')
}

/// Returns the error `why`, or a redacted error if `value` [assigns a secret](sets_a_secret).
pub(crate) fn unless_secret(value: &str, why: String) -> String {
    if sets_a_secret(value) {
        return format!("{HIDDEN}: the invalid value contains a secret, possibly from a JAAS configuration");
    }
    why
}

/// Redacts the credentials in each `user:password@host` of a list, or the whole value if it [assigns a
/// secret](sets_a_secret).
pub(crate) fn without_credentials(value: &str) -> Cow<'_, str> {
    if sets_a_secret(value) {
        return Cow::Borrowed(HIDDEN);
    }
    if !value.contains('@') {
        return Cow::Borrowed(value);
    }

    let shown = value.split(',').map(|entry| match entry.rsplit_once('@') {
        Some((_, host)) => format!("{HIDDEN}@{host}"),
        None => entry.to_owned(),
    });
    Cow::Owned(shown.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_known_by_their_names() {
        for key in [
            "password",
            "ssl.key.password",
            "sasl.jaas.config",
            "SSL.KeyStore.Password",
            "zookeeper.auth.digest",
            "zookeeper.auth",
            "basic.auth.user.info",
            "truststore.pass",
            "pasword.pwd",
            "org.apache.kafka.common.security.plain.PlainLoginModule",
        ] {
            assert!(is_secret(key), "{key}");
        }
        for key in ["group.id", "zookeeper.connect", "key.separator", "ssl.truststore.location"] {
            assert!(!is_secret(key), "{key}");
        }
    }

    #[test]
    fn credentials_before_a_host_are_hidden() {
        assert_eq!(without_credentials("a:1,b:2/kafka"), "a:1,b:2/kafka");
        assert_eq!(without_credentials("u:p@ss@a:1,b:2"), "[hidden]@a:1,b:2");
    }

    #[test]
    fn a_value_that_sets_a_secret_is_hidden_as_a_whole() {
        for value in [
            r#""u" \ password="x";"#,
            r#"required username="u" password="x";"#,
            "a Password = x",
            "passwd=x",
            "clientSecret='x'",
            r#"{"user": "u", "password":"x"}"#,
            "password: x",
            r#"required user_alice="x""#,
            "https://h/?a=b&access_token=x",
            r#"org.x.ScramLoginModule required password="x";"#,
        ] {
            assert_eq!(without_credentials(value), HIDDEN, "{value}");
        }
        for value in
            ["passport:2181,token-service:2181/pass", "a=b", "byte-passing", "org.x.Assignor", "x:y=z"]
        {
            assert_eq!(without_credentials(value), value);
        }
    }
}
