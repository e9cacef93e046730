//! Converts a layout to the `Schema` of `apache-avro`, whose own parser rejects schemas that Java accepts.

use apache_avro::schema::{
    Alias, ArraySchema, DecimalSchema, EnumSchema, FixedSchema, InnerDecimalSchema, MapSchema, Name,
    RecordField, RecordSchema, UnionSchema, UuidSchema,
};
use apache_avro::{AvroResult, Schema};
use serde_json::json;

use super::layout::{Attributes, Field, Kind, Layout, Logical, Node};

/// A named type that is nested deeper than this becomes a `Schema::Ref`, which bounds the recursion.
/// serde_json parses no deeper JSON, but types that are used before their definitions can form a longer
/// chain.
const MAX_DEPTH: usize = 128;

/// Converts the root type. Fails only if two branches have the same name after its invalid characters are
/// replaced.
pub(super) fn convert(layout: &Layout) -> AvroResult<Schema> {
    Converter { layout, is_defined: vec![false; layout.nodes.len()] }.schema(layout.root, 0)
}

struct Converter<'l> {
    layout: &'l Layout,
    /// For each position, whether its named type was already converted. Later uses only refer to it.
    is_defined: Vec<bool>,
}

impl Converter<'_> {
    fn schema(&mut self, position: usize, depth: usize) -> AvroResult<Schema> {
        let node = &self.layout[position];
        if let Some(name) = &node.name {
            let is_defined_elsewhere = (depth > 0 && name.is_imported) || self.is_defined[position];
            if depth > MAX_DEPTH || is_defined_elsewhere {
                return Ok(Schema::Ref { name: valid_name(&name.full)? });
            }
            self.is_defined[position] = true;
        }

        let inner_depth = depth + 1;
        match &node.kind {
            Kind::Array(item) => {
                let items = self.schema(*item, inner_depth)?.into();
                Ok(Schema::Array(ArraySchema { items, attributes: node.attributes.clone() }))
            }
            Kind::Map(item) => {
                let types = self.schema(*item, inner_depth)?.into();
                Ok(Schema::Map(MapSchema { types, attributes: node.attributes.clone() }))
            }
            Kind::Union(branches) => {
                let mut schemas = Vec::new();
                for branch in branches {
                    schemas.push(self.schema(*branch, inner_depth)?);
                }
                UnionSchema::new(schemas).map(Schema::Union)
            }
            Kind::Record(fields) => {
                let mut converted = Vec::new();
                for field in fields {
                    converted.push(self.field(field, inner_depth)?);
                }
                named(node, converted)
            }
            Kind::Enum { .. } | Kind::Fixed(_) => named(node, Vec::new()),
            _ => primitive(node),
        }
    }

    fn field(&mut self, field: &Field, depth: usize) -> AvroResult<RecordField> {
        let Field { name, node, aliases, default, mut attributes } = field.clone();
        let doc = take_doc(&mut attributes);
        let schema = self.schema(node, depth)?;
        Ok(RecordField { name, doc, aliases, default, schema, custom_attributes: attributes })
    }
}

/// Converts a primitive type through JSON, so that the library chooses the variant for its logical type.
fn primitive(node: &Node) -> AvroResult<Schema> {
    let mut schema = json!({ "type": node.kind.name() });
    if let Some(name) = node.logical.name() {
        schema["logicalType"] = name.into();
    }
    if let Logical::Decimal { precision, scale } = node.logical {
        schema["precision"] = precision.into();
        schema["scale"] = scale.into();
    }
    Schema::parse(schema)
}

/// Converts an enum, a fixed, or a record whose fields are already converted.
fn named(node: &Node, fields: Vec<RecordField>) -> AvroResult<Schema> {
    let name = valid_name(node.full_name())?;
    let aliases = aliases(node)?;

    let mut attributes = node.attributes.clone();
    let doc = take_doc(&mut attributes);
    if node.logical.name().is_some() {
        attributes.remove("logicalType");
    }

    Ok(match &node.kind {
        Kind::Enum { symbols, default } => {
            let default = default.map(|position| symbols[position].clone());
            Schema::Enum(EnumSchema { name, aliases, doc, symbols: symbols.to_vec(), default, attributes })
        }
        &Kind::Fixed(size) => {
            with_logical_type(FixedSchema { name, aliases, doc, size, attributes }, node.logical)
        }
        _ => {
            let lookup = fields.iter().enumerate().flat_map(|(position, field)| {
                let names = std::iter::once(&field.name).chain(&field.aliases);
                names.map(move |name| (name.clone(), position))
            });
            Schema::Record(RecordSchema { name, aliases, doc, lookup: lookup.collect(), fields, attributes })
        }
    })
}

/// The aliases of a named type, or `None` if it has none.
fn aliases(node: &Node) -> AvroResult<Option<Vec<Alias>>> {
    let mut aliases = Vec::new();
    for alias in node.name.iter().flat_map(|name| &name.aliases) {
        aliases.push(Alias::new(valid_name(alias)?.to_string())?);
    }
    Ok(if aliases.is_empty() { None } else { Some(aliases) })
}

fn with_logical_type(fixed: FixedSchema, logical: Logical) -> Schema {
    match logical {
        Logical::Decimal { precision, scale } => {
            // The parser accepts only a positive precision.
            let precision = std::num::NonZero::<usize>::MIN.saturating_add(precision - 1);
            Schema::Decimal(DecimalSchema { precision, scale, inner: InnerDecimalSchema::Fixed(fixed) })
        }
        Logical::Uuid => Schema::Uuid(UuidSchema::Fixed(fixed)),
        Logical::Duration => Schema::Duration(fixed),
        _ => Schema::Fixed(fixed),
    }
}

fn take_doc(attributes: &mut Attributes) -> Option<String> {
    attributes.remove("doc")?.as_str().map(str::to_owned)
}

/// Replaces each character that the library rejects in a name, as Debezium's mode `avro_unicode` does: `-`
/// becomes `_u002d`.
fn valid_name(full: &str) -> AvroResult<Name> {
    Name::new(full).or_else(|_| {
        let parts: Vec<_> = full.split('.').map(escape).collect();
        Name::new(parts.join("."))
    })
}

/// Makes one part of a full name match `[A-Za-z_][A-Za-z0-9_]*`, as "Names" in the specification requires.
fn escape(part: &str) -> String {
    if part.is_empty() {
        return "_u".to_owned();
    }

    let escaped = part.char_indices().map(|(index, letter)| match letter {
        'a'..='z' | 'A'..='Z' | '_' => letter.to_string(),
        '0'..='9' if index > 0 => letter.to_string(),
        _ => format!("_u{:04x}", u32::from(letter)),
    });
    escaped.collect()
}
