//! The error of a value, with the path of its field.

use std::fmt::{self, Display};

use serde::de::{Expected, Unexpected};

use crate::input::excerpt;

pub(super) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// The most bytes of each part of a message. A part may quote a whole value.
const MAX_TEXT: usize = 400;

/// Why an Avro value cannot be read or written, and in which field.
#[derive(Clone, Debug)]
pub struct Error(Box<Details>);

#[derive(Clone, Debug)]
struct Details {
    why: String,
    /// The steps from the failed value up to the root.
    path: Vec<String>,
    avro_type: Option<String>,
}

impl Error {
    #[cold]
    pub(super) fn new(why: impl Display) -> Self {
        let why = excerpt(&why.to_string(), MAX_TEXT).into_owned();
        Self(Box::new(Details { why, path: Vec::new(), avro_type: None }))
    }

    /// Names the failed value's type, unless the error comes from a value inside it.
    #[cold]
    pub(super) fn of_type(mut self, avro_type: &dyn Display) -> Self {
        if self.0.path.is_empty() {
            self.0.avro_type.get_or_insert_with(|| avro_type.to_string());
        }
        self
    }

    #[cold]
    pub(super) fn with_advice(mut self, advice: &str) -> Self {
        self.0.why = format!("{}; {advice}", self.0.why);
        self
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.0.path.push(format!(".{}", excerpt(name, MAX_TEXT)));
        self
    }

    /// Adds a step to the path: the entry of a map if there is a `key`, and otherwise the item of an array.
    #[cold]
    pub(super) fn in_item(mut self, index: usize, key: Option<&[u8]>) -> Self {
        self.0.path.push(match key {
            Some(key) => format!("[{:?}]", excerpt(&String::from_utf8_lossy(key), MAX_TEXT)),
            None => format!("[{index}]"),
        });
        self
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Details { why, path, avro_type } = &*self.0;
        let path: String = path.iter().rev().map(String::as_str).collect();
        let path = excerpt(path.strip_prefix('.').unwrap_or(&path), MAX_TEXT);
        let avro_type = avro_type.as_deref().map(|avro_type| excerpt(avro_type, MAX_TEXT));

        match (&*path, avro_type) {
            ("", None) => f.write_str(why),
            ("", Some(avro_type)) => write!(f, "Avro {avro_type}: {why}"),
            (_, None) => write!(f, "field {path}: {why}"),
            (_, Some(avro_type)) => write!(f, "field {path} (Avro {avro_type}): {why}"),
        }
    }
}

impl std::error::Error for Error {}

/// A registry lets a writer's new schema remove a field, add a symbol or add a field of bytes. The errors
/// that these changes cause therefore say how to read such data.
impl serde::de::Error for Error {
    fn custom<T: Display>(why: T) -> Self {
        Self::new(why)
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let usual = serde::de::value::Error::invalid_type(found, expected);
        match found {
            Unexpected::Bytes(_) => {
                Self::new(format_args!("{usual}; use a type that takes bytes, or `Avro::generic`"))
            }
            _ => Self::new(usual),
        }
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new(format_args!(
            "missing field `{field}`; if it was renamed, give it `#[serde(alias)]` with its new name; if it \
             was removed, give it `#[serde(default)]`, or a default in `.reader_schema(..)`"
        ))
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        let usual = serde::de::value::Error::unknown_variant(variant, expected).to_string();
        Self::new(format_args!(
            "{}; add a variant with `#[serde(other)]`, or give the enum a default in `.reader_schema(..)`",
            excerpt(&usual, MAX_TEXT / 2)
        ))
    }
}

impl serde::ser::Error for Error {
    fn custom<T: Display>(why: T) -> Self {
        Self::new(why)
    }
}
