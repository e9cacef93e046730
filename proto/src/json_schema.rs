//! Rewrites what Confluent's server accepts in a JSON Schema, and the standard does not, to its standard
//! form.

use std::fmt::Write;

use serde_json::{Map, Value};

/// The URI of a schema that has no `$id`.
pub const DEFAULT_BASE: &str = "json-schema:///";

/// The keywords whose values are data, in which a member such as `pattern` means nothing.
const DATA: [&str; 4] = ["const", "default", "enum", "examples"];
/// The keywords whose values have a schema under each name.
const BY_NAME: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

/// Rewrites the patterns, references and ids of a schema that was found at the URI `base`. A standard schema
/// stays as it is.
///
/// It recurses as deep as the schema is nested, which serde_json limits.
pub fn standardize(schema: &mut Value, base: &str) {
    standardize_under(schema, has_path(base));
}

/// Returns the standard form of a `$ref` in a schema whose URI is `base`.
pub fn standard_reference(reference: &str, base: &str) -> String {
    standard_uri(reference, has_path(base))
}

fn standardize_under(schema: &mut Value, base_has_path: bool) {
    match schema {
        Value::Object(keywords) => standardize_keywords(keywords, base_has_path),
        Value::Array(schemas) => {
            for schema in schemas {
                standardize_under(schema, base_has_path);
            }
        }
        _ => {}
    }
}

fn standardize_keywords(keywords: &mut Map<String, Value>, mut base_has_path: bool) {
    // In draft 4, the keyword is `id`.
    let id_keyword = if keywords.contains_key("$id") { "$id" } else { "id" };
    if let Some(Value::String(id)) = keywords.get_mut(id_keyword) {
        *id = standard_uri(id, base_has_path);
        if scheme_of(id).is_some() {
            base_has_path = has_path(id);
        }
    }

    if let Some(Value::Object(by_pattern)) = keywords.get_mut("patternProperties") {
        let rewritten = std::mem::take(by_pattern).into_iter();
        *by_pattern = rewritten.map(|(pattern, schema)| (standard_pattern(&pattern), schema)).collect();
    }

    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("$ref", Value::String(reference)) => *reference = standard_uri(reference, base_has_path),
            ("pattern", Value::String(pattern)) => *pattern = standard_pattern(pattern),
            (keyword, _) if DATA.contains(&keyword) => {}
            (keyword, Value::Object(by_name)) if BY_NAME.contains(&keyword) => {
                for schema in by_name.values_mut() {
                    standardize_under(schema, base_has_path);
                }
            }
            (_, value) => standardize_under(value, base_has_path),
        }
    }
}

/// Escapes the characters that a URI cannot have, as in `#/definitions/Größe`.
///
/// A URI such as `money.json` cannot be resolved against a base without a path, such as `urn:shop:order`.
/// Java then leaves it as it is, so here it gets the default base.
fn standard_uri(uri: &str, base_has_path: bool) -> String {
    let names_document = !uri.is_empty() && !uri.starts_with('#');
    let needs_base = !base_has_path && names_document && scheme_of(uri).is_none();

    let mut standard = String::new();
    if needs_base {
        standard.push_str(DEFAULT_BASE);
    }

    let relative = if needs_base { uri.trim_start_matches('/') } else { uri };
    let mut is_in_fragment = false;
    for byte in relative.bytes() {
        let is_excluded = br#""<>\^`{|}"#.contains(&byte) || (is_in_fragment && b"#[]".contains(&byte));
        is_in_fragment |= byte == b'#';

        if byte.is_ascii_graphic() && !is_excluded {
            standard.push(char::from(byte));
        } else {
            write!(standard, "%{byte:02X}").expect("a string grows to hold any text");
        }
    }
    standard
}

fn scheme_of(uri: &str) -> Option<&str> {
    let (scheme, _) = uri.split_once(':')?;
    let is_in_scheme = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
    (!scheme.is_empty() && scheme.chars().all(is_in_scheme)).then_some(scheme)
}

/// Whether an absolute URI has a path of segments, as `https://shop.example/order` does and `urn:shop:order`
/// does not.
fn has_path(uri: &str) -> bool {
    scheme_of(uri).is_none_or(|scheme| uri[scheme.len()..].starts_with(":/"))
}

/// Rewrites two parts of a regular expression, so that they keep the meaning that Java and JavaScript give
/// them:
///
/// - In brackets, a hyphen after a class such as `\w` begins no range. So `[\w-.]` becomes `[\w\-.]`.
/// - `\<` and `\>` are the characters `<` and `>`, and not the edges of a word.
fn standard_pattern(pattern: &str) -> String {
    let mut standard = String::with_capacity(pattern.len());
    let mut is_in_brackets = false;

    let mut rest = pattern;
    while let Some(atom) = first_atom(rest) {
        rest = &rest[atom.len()..];

        match atom {
            "[" => is_in_brackets = true,
            "]" => is_in_brackets = false,
            _ => {}
        }

        // These become hexadecimal escapes, because a plain `<` would turn `(?\<` into the start of a group's
        // name.
        standard.push_str(match atom {
            r"\<" => r"\x3C",
            r"\>" => r"\x3E",
            other => other,
        });

        let is_class_escape =
            matches!(atom.as_bytes(), [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W' | b'p' | b'P', ..]);
        if is_in_brackets && is_class_escape && rest.starts_with('-') && !rest.starts_with("-]") {
            standard.push('\\');
        }
    }
    standard
}

/// Returns the first character of a pattern, or its first escape, such as `\w` or `\p{L}`.
fn first_atom(pattern: &str) -> Option<&str> {
    if pattern.starts_with(r"\p{") || pattern.starts_with(r"\P{") {
        return pattern.split_inclusive('}').next();
    }

    let count = if pattern.starts_with('\\') { 2 } else { 1 };
    let length: usize = pattern.chars().take(count).map(char::len_utf8).sum();
    (length > 0).then(|| &pattern[..length])
}
