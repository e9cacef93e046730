//! The types of a schema. Each refers to the others by their positions in the [`Layout`].

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Index;

use serde_json::Value as Json;

use super::error::{Error, Result};
use super::time::Time;

/// The attributes of a type or a field that have no effect on its data, such as `doc`.
pub(super) type Attributes = BTreeMap<String, Json>;

/// All types of a schema and its references. A named type is one node, however often it is used, so a
/// recursive schema is a cycle of positions.
pub(super) struct Layout {
    pub(super) nodes: Vec<Node>,
    pub(super) root: usize,
    /// How deep records, arrays, maps and unions may nest in the data.
    pub(super) max_depth: usize,
}

/// A type.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) kind: Kind,
    pub(super) logical: Logical,
    /// The name of a record, an enum or a fixed. Other types have none.
    pub(super) name: Option<Box<Name>>,
    pub(super) attributes: Attributes,
}

/// What decides the encoding of a type.
///
/// A `Fixed` has its size in bytes, and the default of an `Enum` is an index of its symbols. The other
/// numbers are positions in the [`Layout`].
#[derive(Clone, PartialEq)]
pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum { symbols: Box<[String]>, default: Option<usize> },
    Array(usize),
    Map(usize),
    Union(Box<[usize]>),
    Record(Box<[Field]>),
}

/// What the data of a type means.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Logical {
    None,
    Decimal {
        precision: usize,
        scale: usize,
    },
    /// A decimal with an invalid precision or scale. It counts as bytes, but never as text.
    InvalidDecimal,
    BigDecimal,
    Uuid,
    Duration,
    Time(&'static Time),
    /// The key of a map, which may hold the text of an integer.
    Key,
    /// A record that `apache-avro` has derived from a tuple.
    Tuple,
    /// A record with one field, which `apache-avro` has derived from a newtype variant.
    Newtype,
}

/// Which of its two serde forms a Rust type is to use, where the Avro type allows both.
///
/// Serde does not reveal which form a type expects. So a value that fails in the usual forms is tried again
/// in the compact ones: an address as its octets, for example, or the bytes of a decimal inside
/// `#[serde(flatten)]`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// The first attempt. It prefers readable forms, and unwraps the types that `apache-avro` derives from
    /// newtypes and from tuples with one element.
    Usual,
    /// The second attempt.
    Compact,
}

/// The type of every map's keys, which the specification defines as strings.
pub(super) static KEY: Node = Node::new(Kind::String, Logical::Key);

/// The name of a record, an enum or a fixed ("Names" in the specification).
#[derive(Clone)]
pub(super) struct Name {
    pub(super) full: String,
    /// The name without its namespace.
    pub(super) simple: String,
    /// The aliases, as full names.
    pub(super) aliases: Vec<String>,
    /// Whether one of the schema's references defines the type.
    pub(super) is_imported: bool,
}

#[derive(Clone, PartialEq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) node: usize,
    pub(super) aliases: Vec<String>,
    /// Checked only when it is used, because registries accept invalid defaults.
    pub(super) default: Option<Json>,
    pub(super) attributes: Attributes,
}

impl Layout {
    #[inline]
    pub(super) fn root(&self) -> &Node {
        &self[self.root]
    }

    /// The branches of a union, or else the type itself.
    pub(super) fn branches<'l>(&'l self, node: &'l Node) -> impl Iterator<Item = &'l Node> + Clone {
        let (branches, itself) = match &node.kind {
            Kind::Union(branches) => (&branches[..], None),
            _ => (&[][..], Some(node)),
        };
        branches.iter().map(|branch| &self[*branch]).chain(itself)
    }

    /// Describes a type for an error, with its branches if it is a union.
    pub(super) fn describe(&self, node: &Node) -> String {
        let branches: Vec<_> = self.branches(node).map(Node::to_string).collect();
        if node.is_union() { format!("[{}]", branches.join(", ")) } else { node.to_string() }
    }
}

impl Index<usize> for Layout {
    type Output = Node;

    #[inline(always)]
    fn index(&self, position: usize) -> &Node {
        &self.nodes[position]
    }
}

impl Node {
    pub(super) const fn new(kind: Kind, logical: Logical) -> Self {
        Self { kind, logical, name: None, attributes: Attributes::new() }
    }

    /// The full name of a named type, or else the name of its kind. It is unique in a union.
    pub(super) fn full_name(&self) -> &str {
        self.name.as_ref().map_or(self.kind.name(), |name| &name.full)
    }

    /// Like [`full_name`](Self::full_name), without the namespace.
    pub(super) fn simple_name(&self) -> &str {
        self.name.as_ref().map_or(self.kind.name(), |name| &name.simple)
    }

    #[inline]
    pub(super) fn fields(&self) -> Option<&[Field]> {
        if let Kind::Record(fields) = &self.kind { Some(fields) } else { None }
    }

    /// The symbols of an enum. Other types have none.
    pub(super) fn symbols(&self) -> &[String] {
        if let Kind::Enum { symbols, .. } = &self.kind { symbols } else { &[] }
    }

    #[inline]
    pub(super) fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Null)
    }

    #[inline]
    pub(super) fn is_union(&self) -> bool {
        matches!(self.kind, Kind::Union(_))
    }

    #[inline]
    pub(super) fn is_record(&self) -> bool {
        matches!(self.kind, Kind::Record(_))
    }

    #[inline]
    pub(super) fn is_decimal(&self) -> bool {
        matches!(self.logical, Logical::Decimal { .. } | Logical::BigDecimal)
    }

    /// Whether the type is `bytes` or a `fixed` that holds no decimal.
    #[inline]
    pub(super) fn is_binary(&self) -> bool {
        matches!(self.kind, Kind::Bytes | Kind::Fixed(_)) && !self.is_decimal()
    }

    /// Whether the type is a string or an enum, whose values are read as text.
    #[inline]
    pub(super) fn is_text(&self) -> bool {
        matches!(self.kind, Kind::String | Kind::Enum { .. })
    }

    /// Whether a Rust type with two serde forms, such as a UUID, uses its readable one. Where the Avro type
    /// does not decide, `form` does.
    pub(super) fn is_readable(&self, form: Form) -> bool {
        matches!(self.kind, Kind::String) || self.is_decimal() || (form == Form::Usual && !self.is_binary())
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.kind, self.logical, &self.name) {
            (_, Logical::Decimal { precision, scale }, _) => write!(f, "decimal({precision}, {scale})"),
            (Kind::Fixed(size), Logical::None, _) => write!(f, "fixed({size})"),
            (Kind::Record(_) | Kind::Enum { .. }, _, Some(name)) => {
                write!(f, "{} {}", self.kind.name(), name.full)
            }
            _ => f.write_str(self.logical.name().unwrap_or(self.kind.name())),
        }
    }
}

impl Kind {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Fixed(_) => "fixed",
            Self::Enum { .. } => "enum",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
        }
    }
}

impl Logical {
    /// The name of a logical type in a schema.
    pub(super) fn name(self) -> Option<&'static str> {
        match self {
            Self::Decimal { .. } => Some("decimal"),
            Self::BigDecimal => Some("big-decimal"),
            Self::Uuid => Some("uuid"),
            Self::Duration => Some("duration"),
            Self::Time(time) => Some(time.name),
            Self::None | Self::InvalidDecimal | Self::Key | Self::Tuple | Self::Newtype => None,
        }
    }
}

impl Field {
    /// The position of the field with this name, or else with this alias.
    pub(super) fn find(fields: &[Self], name: &str) -> Result<usize> {
        let by_alias = || fields.iter().position(|field| field.aliases.iter().any(|alias| alias == name));
        let missing = || Error::new("the schema has no such field; add it there, or omit it").in_field(name);
        fields.iter().position(|field| field.name == name).or_else(by_alias).ok_or_else(missing)
    }
}
