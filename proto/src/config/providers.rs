//! Kafka's config providers: `${env:NAME}`, `${file:path:key}` and `${directory:path:file}` in a property's value.
//!
//! This module is the crate's only I/O, and runs only for a property that names a variable or a file. References are
//! resolved when a configuration is built, as in Java, so that a built configuration never contains one.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path};

use super::{Secret, java_properties};
use crate::input::FileKind;
use crate::secrets::without_credentials;

const PROVIDERS: &str = "config.providers";

/// The `config.providers*` properties.
#[derive(Clone, Debug, Default)]
pub(super) struct Providers(BTreeMap<String, Secret>);

impl Providers {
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
        self.replace(value, |reference| Ok(format!("${{{reference}}}")))
    }

    /// Replaces references, and refuses unknown providers so that no reference is sent as a password.
    pub fn resolve_all(&self, value: &str) -> Result<String, String> {
        // The text is not quoted, since it may be part of a password.
        self.replace(value, |_| {
            Err(format!("a ${{...}} reference names an unknown provider; use env, file or directory, and check {PROVIDERS}"))
        })
    }

    fn replace(&self, value: &str, unknown: fn(&str) -> Result<String, String>) -> Result<String, String> {
        let (mut resolved, mut rest) = (String::new(), value);
        while let Some((before, after)) = rest.split_once("${") {
            resolved += before;
            let (reference, tail) = after.split_at(after.find(['}', '{']).unwrap_or(after.len()));
            rest = after;
            match (reference.split_once(':'), tail.strip_prefix('}')) {
                (Some((name, argument)), Some(tail)) => {
                    resolved += &match self.class(name) {
                        Some(class) => self.look_up(name, class, argument)?,
                        None => unknown(reference)?,
                    };
                    rest = tail;
                }
                (Some((name, _)), None) if self.class(name).is_some() => {
                    return Err(format!(
                        "a ${{{name}:...}} reference lacks its closing brace, or contains another reference"
                    ));
                }
                _ => resolved += "${",
            }
            FileKind::Properties
                .check_size(resolved.len() as u64)
                .map_err(|_| "the resolved value exceeds 1 MiB")?;
        }
        Ok((resolved + rest).trim().to_owned())
    }

    fn option(&self, name: &str, option: &str) -> Option<&str> {
        self.0.get(&format!("{PROVIDERS}.{name}.{option}")).map(Secret::expose)
    }

    /// The simple class name of a provider. Kafka's own three need no declaration unless `config.providers` is set.
    fn class(&self, name: &str) -> Option<&str> {
        if self
            .0
            .get(PROVIDERS)
            .is_some_and(|list| !list.expose().split(',').any(|it| !name.is_empty() && it.trim() == name))
        {
            return None;
        }
        match (self.option(name, "class"), name) {
            (Some(class), _) => class.rsplit('.').next(),
            (None, "env") => Some("EnvVarConfigProvider"),
            (None, "file") => Some("FileConfigProvider"),
            (None, "directory") => Some("DirectoryConfigProvider"),
            (None, _) => None,
        }
    }

    fn look_up(&self, name: &str, class: &str, argument: &str) -> Result<String, String> {
        match (class, split_path(argument)) {
            ("EnvVarConfigProvider", ("", variable)) => self.variable(name, variable),
            ("EnvVarConfigProvider", _) => Err(format!("expected ${{{name}:NAME}}, without a default value")),
            ("FileConfigProvider" | "DirectoryConfigProvider", ("", _)) => {
                Err(format!("expected ${{{name}:path:key}}"))
            }
            ("FileConfigProvider", (path, key)) => {
                let pairs = java_properties::parse(&self.read(name, path.as_ref())?);
                let found =
                    pairs.map_err(|why| format!("{path}: {why}"))?.into_iter().rfind(|(it, _)| it == key);
                found
                    .map(|(_, value)| value)
                    .ok_or_else(|| format!("{path} has no property {:?}", without_credentials(key)))
            }
            ("DirectoryConfigProvider", (path, file)) => {
                Ok(self.read(name, &Path::new(path).join(file))?.trim_end_matches(['\r', '\n']).to_owned())
            }
            _ => Err(format!(
                "{PROVIDERS}.{name}.class is not supported: Troupe cannot load Java classes; use EnvVarConfigProvider, \
                 FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }

    fn variable(&self, name: &str, variable: &str) -> Result<String, String> {
        const ALLOWED: &str = "param.allowlist.pattern";
        let shown = without_credentials(variable);
        let allows =
            |pattern| regex::Regex::new(&format!("^(?:{pattern})$")).is_ok_and(|it| it.is_match(variable));
        if !self.option(name, ALLOWED).is_none_or(allows) {
            return Err(format!("{PROVIDERS}.{name}.{ALLOWED} does not allow the variable {shown:?}"));
        }
        std::env::var(variable)
            .map_err(|_| format!("the environment variable {shown:?} is not set, or is not UTF-8"))
    }

    fn read(&self, name: &str, path: &Path) -> Result<String, String> {
        const ALLOWED: &str = "param.allowed.paths";
        let allows = |list: &str| {
            !path.components().any(|part| part == Component::ParentDir)
                && list
                    .split(',')
                    .map(str::trim)
                    .any(|allowed| !allowed.is_empty() && path.starts_with(allowed))
        };
        if !self.option(name, ALLOWED).filter(|list| !list.is_empty()).is_none_or(allows) {
            return Err(format!("{PROVIDERS}.{name}.{ALLOWED} does not allow {}", path.display()));
        }
        read_file(path)
    }
}

/// Splits `path:key` at the first colon that does not belong to a Windows drive. Without a colon, the path is empty.
fn split_path(argument: &str) -> (&str, &str) {
    let mut components = Path::new(argument).components();
    let drive = match (components.next(), components.next()) {
        (Some(Component::Prefix(drive)), Some(Component::RootDir)) => drive.as_os_str().len(),
        _ => 0,
    };
    match argument.match_indices(':').find(|(colon, _)| *colon >= drive) {
        Some((colon, _)) => (&argument[..colon], &argument[colon + 1..]),
        None => ("", argument),
    }
}

/// Reads a text file with the size limit and the encodings of a properties file.
pub(super) fn read_file(path: &Path) -> Result<String, String> {
    let failed = |why: String| format!("cannot read {}: {why}", without_credentials(&path.to_string_lossy()));
    let mut bytes = Vec::new();
    let read = File::open(path)
        .and_then(|file| file.take(FileKind::Properties.max_bytes() + 1).read_to_end(&mut bytes));
    read.map_err(|why| failed(why.to_string()))?;
    FileKind::Properties.decode(&bytes).map_err(|why| failed(why.to_string()))
}
