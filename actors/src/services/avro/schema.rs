//! A schema with its references, parsed once for all the records that use it.

use std::collections::HashMap;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, NamesRef, ResolvedSchema, UuidSchema};
use apache_avro::writer::datum::GenericDatumWriter;
use serde_json::{Value, json};

use super::brief;
use super::layout::{Content, Layout, Node};

self_cell::self_cell!(
    /// The owner is a record with one field for each reference, and a last one for the schema itself. The library thus
    /// meets each named type before its uses, and never recurses from one reference into the next.
    pub(super) struct Parsed {
        owner: Schema,
        #[covariant]
        dependent: Parts,
    }
);

pub(super) struct Parts<'s> {
    pub(super) layout: Layout,
    /// The type of each node of the layout.
    pub(super) types: Vec<&'s Schema>,
    pub(super) names: ResolvedSchema<'s>,
    pub(super) reader: GenericDatumReader<'s>,
    /// The JSON without white space, for recognising the same schema.
    pub(super) text: String,
}

impl Parsed {
    /// Parses the last of `texts`, which may use the named types of those before it.
    pub(super) fn parse(texts: &[impl AsRef<str>]) -> Result<Self, String> {
        let fields = texts.iter().enumerate().map(|(index, text)| {
            let schema: Value = serde_json::from_str(text.as_ref().trim_start_matches('\u{feff}'))?;
            Ok(json!({ "name": format!("schema_{index}"), "type": schema }))
        });
        let fields = fields.collect::<Result<Vec<_>, serde_json::Error>>().map_err(brief)?;
        let mut all = json!({ "type": "record", "name": "TroupeSchemas", "fields": fields });
        let text = all.to_string();
        Self::try_new(Schema::parse(all.take()).map_err(brief)?, |all| Parts::new(all, text))
    }

    /// Like [`parse`](Self::parse), for a writer's schema. Registries accept invalid defaults, and no reader needs the
    /// writer's.
    pub(super) fn parse_written(texts: &[String]) -> Result<Self, String> {
        Self::parse(texts).or_else(|why| {
            let parsed = texts.iter().map(|text| serde_json::from_str(text).map(without_defaults));
            let texts: Vec<_> =
                parsed.map(|it| it.map(|it| it.to_string())).collect::<Result<_, _>>().map_err(|_| why)?;
            Self::parse(&texts)
        })
    }

    pub(super) fn parts(&self) -> &Parts<'_> {
        self.borrow_dependent()
    }
}

fn without_defaults(json: Value) -> Value {
    match json {
        Value::Array(items) => items.into_iter().map(without_defaults).collect(),
        Value::Object(entries) => entries
            .into_iter()
            .filter(|(key, _)| key != "default")
            .map(|(key, it)| (key, without_defaults(it)))
            .collect(),
        other => other,
    }
}

impl<'s> Parts<'s> {
    fn new(all: &'s Schema, text: String) -> Result<Self, String> {
        let last = if let Schema::Record(all) = all { all.fields.last() } else { None };
        let root = &last.ok_or("no schema is given")?.schema;
        let names = ResolvedSchema::new(all).map_err(brief)?;
        let (nodes, types) = nodes(root, names.get_names())?;
        let reader = GenericDatumReader::builder(types[0]).resolved_writer_schemata(names.clone());
        let reader = reader.human_readable(true).build().map_err(brief)?;
        Ok(Self { layout: Layout::new(nodes), types, names, reader, text })
    }

    pub(super) fn writer(&self, schema: &'s Schema, is_text: bool) -> Result<GenericDatumWriter<'s>, String> {
        let writer = GenericDatumWriter::builder(schema).resolved_schemata(self.names.clone());
        writer.human_readable(is_text).build().map_err(brief)
    }

    /// Confluent's serializers write a schema of plain bytes without a length.
    pub(super) fn is_raw(&self) -> bool {
        matches!(self.layout.nodes[0], Node::Bytes(_))
    }
}

/// Numbers the types, from the root. This does not recurse, because a chain of named types can be long.
fn nodes<'s>(root: &'s Schema, names: &NamesRef<'s>) -> Result<(Vec<Node>, Vec<&'s Schema>), String> {
    let (mut nodes, mut types, mut numbers) = (Vec::new(), Vec::new(), HashMap::new());
    let mut number = |mut schema: &'s Schema, types: &mut Vec<&'s Schema>| {
        if let Schema::Ref { name } = schema {
            schema = names.get(name).ok_or_else(|| format!("the type {name} is not defined"))?;
        }
        Ok::<_, String>(*numbers.entry(std::ptr::from_ref(schema)).or_insert_with(|| {
            types.push(schema);
            types.len() - 1
        }))
    };
    number(root, &mut types)?;
    while let Some(&schema) = types.get(nodes.len()) {
        let mut number = |schema| number(schema, &mut types);
        nodes.push(match schema {
            Schema::Null | Schema::Ref { .. } => Node::Null,
            Schema::Boolean => Node::Boolean,
            Schema::Int | Schema::Date | Schema::TimeMillis => Node::Int,
            Schema::Long
            | Schema::TimeMicros
            | Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => Node::Long,
            Schema::Float => Node::Float,
            Schema::Double => Node::Double,
            Schema::String | Schema::Uuid(UuidSchema::String) => Node::String,
            Schema::Fixed(fixed)
            | Schema::Duration(fixed)
            | Schema::Uuid(UuidSchema::Fixed(fixed))
            | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Fixed(fixed), .. }) => {
                Node::Fixed(fixed.size)
            }
            Schema::Bytes | Schema::Uuid(UuidSchema::Bytes) => Node::Bytes(Content::Any),
            Schema::Decimal(_) => Node::Bytes(Content::Decimal),
            Schema::BigDecimal => Node::Bytes(Content::BigDecimal),
            Schema::Enum(_) => Node::Enum,
            Schema::Array(array) => Node::Array(number(&array.items)?),
            Schema::Map(map) => Node::Map(number(&map.types)?),
            Schema::Union(union) => {
                Node::Union(union.variants().iter().map(number).collect::<Result<_, _>>()?)
            }
            Schema::Record(record) => Node::Record(
                record.fields.iter().map(|field| number(&field.schema)).collect::<Result<_, _>>()?,
            ),
        });
    }
    Ok((nodes, types))
}
