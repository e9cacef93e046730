//! A schema with its references, parsed once for all the records that use it.

use std::sync::{LazyLock, OnceLock};

use apache_avro::types::Value;
use apache_avro::util::{DEFAULT_MAX_DECODE_RECURSION_DEPTH, max_decode_recursion_depth};
use serde::Serialize;

use super::error::{Error, Result};
use super::essentials::Essentials;
use super::input::{Input, check};
use super::json::Typed;
use super::layout::{Kind, Layout};
use super::parser::Role;
use super::ser::{self, ByPosition};
use super::text::compact;
use super::{generic, library, parser};

/// The deepest nesting of data, unless the application has set a higher limit in `apache-avro`. An
/// unoptimized build reads 256 levels on a thread with the default stack.
static MAX_DEPTH: LazyLock<usize> =
    LazyLock::new(|| max_decode_recursion_depth(DEFAULT_MAX_DECODE_RECURSION_DEPTH).max(256));

/// A parsed Avro schema.
pub struct Schema {
    pub(super) layout: Layout,
    /// The JSON without white space, for recognising the same schema.
    pub(super) text: String,
    /// The same schema as a type of `apache-avro`, converted at its first use.
    library: OnceLock<apache_avro::Schema>,
}

impl Schema {
    /// Parses the last of `texts`, which may use the named types of those before it.
    pub fn parse(texts: &[impl AsRef<str>]) -> Result<Self> {
        Self::parse_as(texts, Role::Application)
    }

    /// Like [`parse`](Self::parse), for a schema that is only used to read its data. Only the attributes that
    /// describe that data must be valid.
    pub fn parse_of_writer(texts: &[impl AsRef<str>]) -> Result<Self> {
        Self::parse_as(texts, Role::Writer)
    }

    fn parse_as(texts: &[impl AsRef<str>], role: Role) -> Result<Self> {
        let schemas: Vec<_> = texts.iter().map(|text| json_of(text.as_ref(), role)).collect::<Result<_>>()?;
        let text = serde_json::to_string(&schemas).map_err(Error::new)?;
        let layout = parser::parse(schemas, role, *MAX_DEPTH)?;
        Ok(Self { layout, text, library: OnceLock::new() })
    }

    /// Appends a serde value. Returns the first variant that was matched with one of several records only by
    /// its position, if there is one.
    pub fn write(
        &self,
        value: &(impl Serialize + ?Sized),
        out: &mut Vec<u8>,
    ) -> Result<Option<ByPosition<'_>>> {
        self.write_with(out, |out| ser::append(&self.layout, value, out))
    }

    /// Appends a generic value.
    pub fn write_generic(&self, value: &Value, out: &mut Vec<u8>) -> Result {
        self.write_with(out, |out| generic::write(&self.layout, self.layout.root(), value, out))
    }

    /// Appends a value with `write`. If the schema [is raw](Self::is_raw), this removes the value's length.
    fn write_with<T>(&self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<T>) -> Result<T> {
        let start = out.len();
        let written = write(out)?;

        if self.is_raw() {
            let length = Input::new(&out[start..]).length_prefixed()?.len();
            out.drain(start..out.len() - length);
        }
        Ok(written)
    }

    /// The JSON of the schema and its references, without white space.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether a payload is exactly one value of this schema.
    pub fn fits(&self, payload: &[u8]) -> bool {
        self.is_raw() || check(&self.layout, payload).is_ok()
    }

    /// The form in plain JSON of a value with this schema.
    pub fn json<'v>(&'v self, value: &'v Value) -> impl Serialize + 'v {
        Typed { value, node: self.layout.root(), layout: &self.layout }
    }

    /// The full name of a named type, as the schema spells it.
    pub fn name(&self) -> Option<&str> {
        self.layout.root().name.as_ref().map(|name| name.full.as_str())
    }

    /// The schema as a type of `apache-avro`, or `Null` if that cannot express it.
    pub fn library(&self) -> &apache_avro::Schema {
        self.library.get_or_init(|| library::convert(&self.layout).unwrap_or(apache_avro::Schema::Null))
    }

    /// Whether the schema is plain `bytes`, which Confluent's serializers write without a length
    /// (`AbstractKafkaAvroSerializer`).
    #[inline]
    pub(super) fn is_raw(&self) -> bool {
        matches!(self.layout.root().kind, Kind::Bytes)
    }
}

/// Parses a schema's text. If serde_json refuses a writer's schema, only its [`Essentials`] are read.
fn json_of(text: &str, role: Role) -> Result<serde_json::Value> {
    let text = compact(text).map_err(Error::new)?;

    match serde_json::from_str(&text) {
        Err(_) if role == Role::Writer => {
            serde_json::from_str(&text).map(|Essentials(json)| json).map_err(Error::new)
        }
        whole => whole.map_err(Error::new),
    }
}
