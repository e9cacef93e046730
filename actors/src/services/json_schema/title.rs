//! Reads the title of a JSON Schema, and nothing else of it.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use crate::services::schema_registry::{Flaw, Format, ParsedSchema, Sources};

/// The `title` of a schema, by which Confluent's serializers name its type.
pub(super) enum Title {
    /// It is empty if the schema has none.
    Known(String),
    /// The schema is not JSON, for this reason. That only matters to a decoder that checks titles.
    Unreadable(String),
}

impl ParsedSchema for Title {
    const FORMAT: Option<Format> = Some(Format::Json);

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let title = serde_json::from_str(&sources.root.text);
        Ok(title.unwrap_or_else(|error| Self::Unreadable(error.to_string())))
    }
}

/// serde_json only scans the members that are ignored, so they may have any depth and any numbers.
impl<'de> Deserialize<'de> for Title {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TitleVisitor).map(Self::Known)
    }
}

struct TitleVisitor;

impl<'de> Visitor<'de> for TitleVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a boolean")
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<String, E> {
        Ok(String::new())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<String, A::Error> {
        let mut title = Value::Null;
        while let Some(key) = members.next_key::<String>()? {
            if key == "title" {
                title = members.next_value()?;
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(title.as_str().unwrap_or_default().to_owned())
    }
}
