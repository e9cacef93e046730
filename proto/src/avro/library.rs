//! Converts a layout to the `Schema` of `apache-avro`, whose own parser rejects schemas that Java accepts.

use apache_avro::schema::{
    Alias, ArraySchema, DecimalSchema, EnumSchema, FixedSchema, InnerDecimalSchema, MapSchema, Name,
    RecordField, RecordSchema, UnionSchema, UuidSchema,
};
use apache_avro::{AvroResult, Schema};
use serde_json::json;

use super::layout::{Attributes, Field, Kind, Layout, Logical, Node};

/// Below this depth a named type is only referred to. No JSON is deeper, but a chain of uses before definitions can be.
const MAX_DEPTH: usize = 128;

/// Fails only if two branches have the same name after its invalid characters are replaced.
pub(super) fn convert(layout: &Layout) -> AvroResult<Schema> {
    Converter { layout, is_defined: vec![false; layout.nodes.len()] }.schema(layout.root, 0)
}

struct Converter<'l> {
    layout: &'l Layout,
    is_defined: Vec<bool>,
}

impl Converter<'_> {
    fn schema(&mut self, position: usize, depth: usize) -> AvroResult<Schema> {
        let (node, inner) = (&self.layout[position], depth + 1);
        if let Some(name) = &node.name {
            if depth > MAX_DEPTH || (depth > 0 && name.is_imported) || self.is_defined[position] {
                return Ok(Schema::Ref { name: valid_name(&name.full)? });
            }
            self.is_defined[position] = true;
        }
        let attributes = || node.attributes.clone();
        match &node.kind {
            Kind::Array(item) => Ok(Schema::Array(ArraySchema {
                items: self.schema(*item, inner)?.into(),
                attributes: attributes(),
            })),
            Kind::Map(item) => Ok(Schema::Map(MapSchema {
                types: self.schema(*item, inner)?.into(),
                attributes: attributes(),
            })),
            Kind::Union(branches) => {
                let branches = branches.iter().map(|branch| self.schema(*branch, inner));
                UnionSchema::new(branches.collect::<AvroResult<_>>()?).map(Schema::Union)
            }
            Kind::Record(fields) => {
                named(node, fields.iter().map(|field| self.field(field, inner)).collect::<AvroResult<_>>()?)
            }
            Kind::Enum { .. } | Kind::Fixed(_) => named(node, Vec::new()),
            primitive => {
                let mut schema = json!({ "type": primitive.name() });
                if let Some(name) = node.logical.name() {
                    schema["logicalType"] = name.into();
                }
                if let Logical::Decimal { precision, scale } = node.logical {
                    (schema["precision"], schema["scale"]) = (precision.into(), scale.into());
                }
                Schema::parse(schema)
            }
        }
    }

    fn field(&mut self, field: &Field, depth: usize) -> AvroResult<RecordField> {
        let Field { name, node, aliases, default, mut attributes } = field.clone();
        let (doc, schema) = (take_doc(&mut attributes), self.schema(node, depth)?);
        Ok(RecordField { name, doc, aliases, default, schema, custom_attributes: attributes })
    }
}

fn named(node: &Node, fields: Vec<RecordField>) -> AvroResult<Schema> {
    let (name, mut attributes) = (valid_name(node.full_name())?, node.attributes.clone());
    let aliases = node.name.iter().flat_map(|name| &name.aliases);
    let aliases: Vec<_> =
        aliases.map(|it| Alias::new(valid_name(it)?.to_string())).collect::<AvroResult<_>>()?;
    let (aliases, doc) = (Some(aliases).filter(|it| !it.is_empty()), take_doc(&mut attributes));
    if node.logical.name().is_some() {
        attributes.remove("logicalType");
    }
    Ok(match &node.kind {
        Kind::Enum { symbols, default } => {
            let default = default.map(|position| symbols[position].clone());
            Schema::Enum(EnumSchema { name, aliases, doc, symbols: symbols.to_vec(), default, attributes })
        }
        &Kind::Fixed(size) => {
            let fixed = FixedSchema { name, aliases, doc, size, attributes };
            match node.logical {
                Logical::Decimal { precision, scale } => {
                    let precision = std::num::NonZero::<usize>::MIN.saturating_add(precision - 1);
                    Schema::Decimal(DecimalSchema {
                        precision,
                        scale,
                        inner: InnerDecimalSchema::Fixed(fixed),
                    })
                }
                Logical::Uuid => Schema::Uuid(UuidSchema::Fixed(fixed)),
                Logical::Duration => Schema::Duration(fixed),
                _ => Schema::Fixed(fixed),
            }
        }
        _ => {
            let names = |field: &RecordField| [vec![field.name.clone()], field.aliases.clone()].concat();
            let lookup =
                fields.iter().zip(0..).flat_map(|(it, at)| names(it).into_iter().map(move |it| (it, at)));
            Schema::Record(RecordSchema { name, aliases, doc, lookup: lookup.collect(), fields, attributes })
        }
    })
}

fn take_doc(attributes: &mut Attributes) -> Option<String> {
    attributes.remove("doc")?.as_str().map(str::to_owned)
}

/// Replaces each character that the library rejects in a name, as Debezium's mode `avro_unicode` does: `-` becomes `_u002d`.
fn valid_name(full: &str) -> AvroResult<Name> {
    let escape = |part: &str| -> String {
        let escaped = part.char_indices().map(|(at, letter)| match letter {
            'a'..='z' | 'A'..='Z' | '_' => letter.to_string(),
            '0'..='9' if at > 0 => letter.to_string(),
            _ => format!("_u{:04x}", u32::from(letter)),
        });
        if part.is_empty() { "_u".to_owned() } else { escaped.collect() }
    };
    Name::new(full).or_else(|_| Name::new(full.split('.').map(escape).collect::<Vec<_>>().join(".")))
}
