//! Kafka's config providers: `${env:NAME}`, `${file:path:key}` and `${directory:path:file}` in a property's
//! value.
//!
//! This module is the crate's only I/O, and runs only for a property that names a variable or a file.
//! References are resolved when a configuration is built, as in Java, so that a built configuration never
//! contains one.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path};

use super::{Secret, java_properties};
use crate::input::{FileKind, GARBLED, is_garbled};
use crate::secrets::without_credentials;

const PROVIDERS: &str = "config.providers";
const LINE_BREAKS: [char; 2] = ['\r', '\n'];

// The simple class names of Kafka's own providers.
const ENV_CLASS: &str = "EnvVarConfigProvider";
const FILE_CLASS: &str = "FileConfigProvider";
const DIRECTORY_CLASS: &str = "DirectoryConfigProvider";

/// What happens to a reference whose provider is unknown.
#[derive(Clone, Copy)]
enum UnknownProvider {
    Keep,
    Refuse,
}

/// The `config.providers*` properties.
#[derive(Clone, Debug, Default)]
pub(super) struct Providers(BTreeMap<String, Secret>);

impl Providers {
    /// Whether `key` is `config.providers` or one of its options.
    pub fn is_key(key: &str) -> bool {
        key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// Records a property if it configures providers.
    pub fn set(&mut self, key: &str, value: &str) {
        if Self::is_key(key) {
            self.0.insert(key.to_owned(), value.trim().into());
        }
    }

    /// Replaces references. As in Kafka, a reference to an unknown provider stays as it is.
    pub fn resolve(&self, value: &str) -> Result<String, String> {
        self.replace(value, UnknownProvider::Keep)
    }

    /// Replaces references, and refuses unknown providers so that no reference is sent as a password.
    pub fn resolve_or_refuse(&self, value: &str) -> Result<String, String> {
        self.replace(value, UnknownProvider::Refuse)
    }

    /// Whether `value` has a reference to this environment variable.
    pub fn refers_to_variable(&self, value: &str, variable: &str) -> bool {
        let after_openings = value.split("${").skip(1);
        let mut references = after_openings.filter_map(|rest| rest.split_once('}')?.0.split_once(':'));

        references.any(|(name, argument)| {
            self.class(name) == Some(ENV_CLASS) && split_path(argument) == ("", variable)
        })
    }

    /// Replaces each `${name:argument}`, and trims the result. A `${name:` that is not closed before the next
    /// `{` is an error if `name` is a provider. Any other `${` is ordinary text.
    fn replace(&self, value: &str, unknown: UnknownProvider) -> Result<String, String> {
        let mut resolved = String::new();
        let mut rest = value;

        while let Some((before, after_opening)) = rest.split_once("${") {
            resolved += before;

            let next_brace = after_opening.find(['}', '{']).unwrap_or(after_opening.len());
            let (reference, tail) = after_opening.split_at(next_brace);
            match (reference.split_once(':'), tail.strip_prefix('}')) {
                (Some((name, argument)), Some(after_closing)) => {
                    resolved += &self.replacement(name, argument, unknown)?;
                    rest = after_closing;
                }
                (Some((name, _)), None) if self.class(name).is_some() => {
                    return Err(format!(
                        "a ${{{name}:...}} reference lacks its closing brace, or contains another reference"
                    ));
                }
                _ => {
                    resolved += "${";
                    rest = after_opening;
                }
            }

            if FileKind::Properties.check_size(resolved.len() as u64).is_err() {
                return Err("the resolved value exceeds 1 MiB".to_owned());
            }
        }
        resolved += rest;

        Ok(resolved.trim().to_owned())
    }

    /// The text that replaces `${name:argument}`.
    fn replacement(&self, name: &str, argument: &str, unknown: UnknownProvider) -> Result<String, String> {
        match (self.class(name), unknown) {
            (Some(class), _) => self.look_up(name, class, argument),
            (None, UnknownProvider::Keep) => Ok(format!("${{{name}:{argument}}}")),
            // The reference is not quoted, since it may be part of a password.
            (None, UnknownProvider::Refuse) => Err(format!(
                "a ${{...}} reference names an unknown provider; use env, file or directory, and check \
                 {PROVIDERS}"
            )),
        }
    }

    /// The value of `config.providers.<name>.<option>`.
    fn option(&self, name: &str, option: &str) -> Option<&str> {
        self.0.get(&format!("{PROVIDERS}.{name}.{option}")).map(Secret::expose)
    }

    /// The simple class name of a provider. Kafka's own three need no declaration unless `config.providers`
    /// is set.
    fn class(&self, name: &str) -> Option<&str> {
        if let Some(list) = self.0.get(PROVIDERS) {
            let is_listed = !name.is_empty() && list.expose().split(',').any(|listed| listed.trim() == name);
            if !is_listed {
                return None;
            }
        }

        match (self.option(name, "class"), name) {
            (Some(class), _) => class.rsplit('.').next(),
            (None, "env") => Some(ENV_CLASS),
            (None, "file") => Some(FILE_CLASS),
            (None, "directory") => Some(DIRECTORY_CLASS),
            (None, _) => None,
        }
    }

    /// Reads the value that the provider `name`, which has this class, returns for `argument`.
    fn look_up(&self, name: &str, class: &str, argument: &str) -> Result<String, String> {
        let (path, key) = split_path(argument);

        match class {
            ENV_CLASS if path.is_empty() => self.read_variable(name, key),
            ENV_CLASS => Err(format!("expected ${{{name}:NAME}}, without a default value")),
            FILE_CLASS | DIRECTORY_CLASS if path.is_empty() => Err(format!("expected ${{{name}:path:key}}")),
            FILE_CLASS => self.read_property(name, path, key),
            DIRECTORY_CLASS => self.read_content(name, &Path::new(path).join(key)),
            _ => Err(format!(
                "{PROVIDERS}.{name}.class is not supported: Troupe cannot load Java classes; use \
                 EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }

    /// Reads an environment variable, if the options of the provider `name` allow it.
    ///
    /// A single line loses its line break, which `echo` adds to a secret and which would end a quoted JAAS
    /// option. Several lines keep their last, so that two PEM texts can follow each other.
    fn read_variable(&self, name: &str, variable: &str) -> Result<String, String> {
        const ALLOWED: &str = "param.allowlist.pattern";
        let shown = without_credentials(variable);

        if let Some(pattern) = self.option(name, ALLOWED)
            && !matches_whole(pattern, variable)
        {
            return Err(format!("{PROVIDERS}.{name}.{ALLOWED} does not allow the variable {shown:?}"));
        }

        let text = std::env::var(variable)
            .map_err(|_| format!("the environment variable {shown:?} is not set, or is not UTF-8"))?;

        let line = text.trim_end_matches(LINE_BREAKS);
        Ok(if line.contains(LINE_BREAKS) { text } else { line.to_owned() })
    }

    /// Reads the last value of `key` in a properties file, if the options of the provider `name` allow it.
    fn read_property(&self, name: &str, path: &str, key: &str) -> Result<String, String> {
        let text = self.read_allowed_file(name, Path::new(path))?;
        let pairs = java_properties::parse(&text).map_err(|why| format!("{path}: {why}"))?;

        match pairs.into_iter().rfind(|(key_in_file, _)| key_in_file == key) {
            Some((_, value)) => Ok(value),
            None => Err(format!("{path} has no property {:?}", without_credentials(key))),
        }
    }

    /// Reads a file without its final line break, if the options of the provider `name` allow it.
    fn read_content(&self, name: &str, path: &Path) -> Result<String, String> {
        let content = self.read_allowed_file(name, path)?;
        if is_garbled(&content) {
            return Err(format!("{} {GARBLED}", without_credentials(&path.to_string_lossy())));
        }

        Ok(content.trim_end_matches(LINE_BREAKS).to_owned())
    }

    /// Reads a file, if the options of the provider `name` allow it. An empty list of paths allows all.
    fn read_allowed_file(&self, name: &str, path: &Path) -> Result<String, String> {
        const ALLOWED: &str = "param.allowed.paths";

        let allowed_paths = self.option(name, ALLOWED).unwrap_or_default();
        if !allowed_paths.is_empty() && !is_within(path, allowed_paths) {
            return Err(format!("{PROVIDERS}.{name}.{ALLOWED} does not allow {}", path.display()));
        }

        read_file(path)
    }
}

/// Whether a regular expression matches the whole text. An invalid expression matches nothing.
fn matches_whole(pattern: &str, text: &str) -> bool {
    regex::Regex::new(&format!("^(?:{pattern})$")).is_ok_and(|regex| regex.is_match(text))
}

/// Whether `path` starts with one of the comma-separated `allowed_paths`, and has no `..` to leave it.
fn is_within(path: &Path, allowed_paths: &str) -> bool {
    if path.components().any(|component| component == Component::ParentDir) {
        return false;
    }

    allowed_paths.split(',').map(str::trim).any(|allowed| !allowed.is_empty() && path.starts_with(allowed))
}

/// Splits `path:key` at the first colon that does not belong to a Windows drive. Without a colon, the path is
/// empty.
fn split_path(argument: &str) -> (&str, &str) {
    let mut components = Path::new(argument).components();
    let drive_len = match (components.next(), components.next()) {
        (Some(Component::Prefix(drive)), Some(Component::RootDir)) => drive.as_os_str().len(),
        _ => 0,
    };

    match argument.match_indices(':').find(|(colon, _)| *colon >= drive_len) {
        Some((colon, _)) => (&argument[..colon], &argument[colon + 1..]),
        None => ("", argument),
    }
}

/// Reads a text file with the size limit and the encodings of a properties file.
pub(super) fn read_file(path: &Path) -> Result<String, String> {
    let failed = |why: String| format!("cannot read {}: {why}", without_credentials(&path.to_string_lossy()));
    let file = File::open(path).map_err(|why| failed(why.to_string()))?;

    // One byte more than the limit lets `decode` recognise a file that is too large.
    let mut limited = file.take(FileKind::Properties.max_bytes() + 1);
    let mut bytes = Vec::new();
    limited.read_to_end(&mut bytes).map_err(|why| failed(why.to_string()))?;

    FileKind::Properties.decode(&bytes).map_err(|why| failed(why.to_string()))
}
