//! Rewrites data from the writer's schema to the reader's, by the rules in "Schema Resolution" of the Avro specification.
//!
//! The Avro library resolves a decoded value, without the writer's schema. It therefore ignores the aliases of fields, and
//! chooses among the records of a union by their fields instead of their names. Both misread data without an error.

use std::collections::HashMap;
use std::error::Error;

use apache_avro::Schema;
use apache_avro::schema::{RecordField, RecordSchema, SchemaKind};
use apache_avro::types::Value;

use super::brief;
use super::layout::{Input, Layout, Node, put_long};
use super::schema::Parts;

/// What to do with a value of one of the writer's types, to get one of the reader's. Other steps are named by position.
enum Step {
    /// The encodings are the same. Holds the writer's node.
    Copy(usize),
    IntegerToFloat,
    IntegerToDouble,
    FloatToDouble,
    /// The reader's position of each of the writer's symbols.
    Symbols(Vec<Result<i64, String>>),
    Items {
        each: usize,
        has_keys: bool,
    },
    /// A step for each branch of the writer's union.
    FromUnion(Vec<usize>),
    IntoUnion {
        branch: i64,
        then: usize,
    },
    /// The nodes of the writer's fields, and the source of each of the reader's.
    Fields(Box<[usize]>, Vec<Source>),
    /// An error only if the data reaches this step, because it may be in a branch that no record uses.
    Mismatch(String),
}

enum Source {
    Written { field: usize, step: usize },
    Default(Vec<u8>),
}

/// The steps for one pair of schemas. The first is the root's.
pub(super) struct Resolution(Vec<Step>);

impl Resolution {
    pub(super) fn new(writer: &Parts<'_>, reader: &Parts<'_>) -> Self {
        let mut planner = Planner { writer, reader, pairs: Vec::new(), positions: HashMap::new() };
        planner.later(0, 0, "the value");
        let mut steps = Vec::new();
        while let Some(&(written, read, place)) = planner.pairs.get(steps.len()) {
            steps.push(planner.step(written, read, place).unwrap_or_else(Step::Mismatch));
        }
        Self(steps)
    }

    /// Rewrites data that has passed the check of `writer`.
    pub(super) fn apply(&self, writer: &Layout, bytes: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
        let mut out = Vec::with_capacity(bytes.len() + 64);
        self.run(0, writer, &mut Input::new(bytes), &mut out)?;
        Ok(out)
    }

    fn run(
        &self,
        step: usize,
        writer: &Layout,
        input: &mut Input<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Box<dyn Error>> {
        let start = input.rest;
        let read = |input: &Input<'_>| &start[..start.len() - input.rest.len()];
        match &self.0[step] {
            Step::Copy(node) => {
                writer.skip(*node, input, writer.max_depth)?;
                out.extend_from_slice(read(input));
            }
            Step::IntegerToFloat => out.extend((input.long()? as f32).to_le_bytes()),
            Step::IntegerToDouble => out.extend((input.long()? as f64).to_le_bytes()),
            Step::FloatToDouble => {
                out.extend(f64::from(f32::from_le_bytes(input.take(4)?.try_into()?)).to_le_bytes());
            }
            Step::Symbols(symbols) => put_long(out, input.choose(symbols)?.clone()?),
            Step::Items { each, has_keys } => loop {
                let count = input.block()?;
                put_long(out, count.try_into()?);
                if count == 0 {
                    break;
                }
                for _ in 0..count {
                    if *has_keys {
                        let key = input.sized()?;
                        put_long(out, key.len().try_into()?);
                        out.extend_from_slice(key);
                    }
                    self.run(*each, writer, input, out)?;
                }
            },
            Step::FromUnion(branches) => self.run(*input.choose(branches)?, writer, input, out)?,
            Step::IntoUnion { branch, then } => {
                put_long(out, *branch);
                self.run(*then, writer, input, out)?;
            }
            Step::Fields(written, sources) => {
                let mut starts = Vec::with_capacity(written.len());
                for node in written {
                    starts.push(*input);
                    writer.skip(*node, input, writer.max_depth)?;
                }
                for source in sources {
                    match source {
                        Source::Written { field, step } => {
                            self.run(*step, writer, &mut starts[*field].clone(), out)?;
                        }
                        Source::Default(bytes) => out.extend_from_slice(bytes),
                    }
                }
            }
            Step::Mismatch(why) => return Err(why.as_str().into()),
        }
        Ok(())
    }
}

struct Planner<'p> {
    writer: &'p Parts<'p>,
    reader: &'p Parts<'p>,
    /// The writer's and the reader's node of each step, and a field that has them.
    pairs: Vec<(usize, usize, &'p str)>,
    positions: HashMap<(usize, usize), usize>,
}

impl<'p> Planner<'p> {
    /// Returns the position that the step for two nodes has or will have.
    fn later(&mut self, written: usize, read: usize, place: &'p str) -> usize {
        *self.positions.entry((written, read)).or_insert_with(|| {
            self.pairs.push((written, read, place));
            self.pairs.len() - 1
        })
    }

    fn step(&mut self, written: usize, read: usize, place: &'p str) -> Result<Step, String> {
        let (writer, reader) = (self.writer, self.reader);
        let types = (writer.types[written], reader.types[read]);
        let mismatch = || {
            format!(
                "{place} is written as {}, which the reader's {} cannot hold",
                name(types.0),
                name(types.1)
            )
        };
        Ok(match (&writer.layout.nodes[written], &reader.layout.nodes[read], types) {
            (Node::Union(branches), ..) => {
                Step::FromUnion(branches.iter().map(|branch| self.later(*branch, read, place)).collect())
            }
            (_, Node::Union(branches), _) => {
                let ranked =
                    branches.iter().zip(0..).filter_map(|(it, at)| Some((self.rank(written, *it)?, at, *it)));
                let (_, branch, node) = ranked.min().ok_or_else(mismatch)?;
                Step::IntoUnion { branch, then: self.later(written, node, place) }
            }
            (Node::Record(from), Node::Record(to), (Schema::Record(written), Schema::Record(read))) => {
                let sources = read.fields.iter().zip(to).map(|(field, to)| match position(written, field) {
                    Some(at) => {
                        Ok(Source::Written { field: at, step: self.later(from[at], *to, &field.name) })
                    }
                    None => self.default(field, *to).map(Source::Default),
                });
                Step::Fields(from.clone(), sources.collect::<Result<_, _>>()?)
            }
            (.., (Schema::Enum(written), Schema::Enum(read))) => {
                let find = |symbol| read.symbols.iter().position(|it| it == symbol).map(|at| at as i64);
                let symbols = written.symbols.iter().map(|symbol| {
                    let found = find(symbol).or_else(|| find(read.default.as_ref()?));
                    found.ok_or_else(|| {
                        format!("the reader's enum {} has neither {symbol} nor a default", read.name)
                    })
                });
                Step::Symbols(symbols.collect())
            }
            (Node::Array(from), Node::Array(to), _) => {
                Step::Items { each: self.later(*from, *to, place), has_keys: false }
            }
            (Node::Map(from), Node::Map(to), _) => {
                Step::Items { each: self.later(*from, *to, place), has_keys: true }
            }
            (from, to, _) => {
                convert(written, from, to).filter(|_| has_same_unit(types)).ok_or_else(mismatch)?
            }
        })
    }

    /// How well a branch of the reader's union suits a written type; lower is better. As in Java, the same type comes before
    /// a promotion. Names decide only here: elsewhere a record may be renamed without an alias, which Java accepts too.
    fn rank(&self, written: usize, read: usize) -> Option<u8> {
        let (from, to) = (&self.writer.layout.nodes[written], &self.reader.layout.nodes[read]);
        let types = (self.writer.types[written], self.reader.types[read]);
        let is_same_kind = std::mem::discriminant(from) == std::mem::discriminant(to);
        match (types.0.name(), types.1.name()) {
            (Some(its), Some(ours)) if is_same_kind => {
                let aliases = types.1.aliases().into_iter().flatten();
                let is_alias =
                    aliases.map(|it| it.fully_qualified_name(ours.namespace())).any(|it| *it == *its);
                [its == ours, is_alias, its.name() == ours.name()]
                    .into_iter()
                    .zip(0..)
                    .find(|it| it.0)
                    .map(|it| it.1)
            }
            _ if is_same_kind => Some(0),
            _ => convert(written, from, to).map(|_| 1),
        }
    }

    /// Encodes the default of a field that the writer lacks.
    fn default(&self, field: &'p RecordField, node: usize) -> Result<Vec<u8>, String> {
        let name = &field.name;
        let json = field.default.as_ref().ok_or_else(|| {
            format!("the writer has no field {name}, and the reader's schema has no default for it")
        })?;
        // the specification takes a union's default from the first branch that it matches
        let branches =
            if let Node::Union(branches) = &self.reader.layout.nodes[node] { &branches[..] } else { &[] };
        let encode = |branch: Option<i64>, node: usize| {
            let (schema, mut out) = (self.reader.types[node], Vec::new());
            let value = match (json.as_str(), schema) {
                // each character stands for one byte, where the library would write UTF-8
                (Some(text), Schema::Bytes) => Value::Bytes(text.chars().map(|c| c as u8).collect()),
                _ => Value::try_from(json.clone()).map_err(brief)?,
            };
            let value = value.resolve_with_names(schema, self.reader.names.get_names()).map_err(brief)?;
            branch.into_iter().for_each(|branch| put_long(&mut out, branch));
            self.reader.writer(schema, false)?.write_value_ref(&mut out, &value).map_err(brief)?;
            Ok::<_, String>(out)
        };
        let in_branch = branches.iter().zip(0..).find_map(|(node, at)| encode(Some(at), *node).ok());
        in_branch
            .map_or_else(|| encode(None, node), Ok)
            .map_err(|why| format!("the default of {name}: {why}"))
    }
}

/// The position of the writer's field that has the name of the reader's, or one of its aliases.
fn position(written: &RecordSchema, read: &RecordField) -> Option<usize> {
    let mut names = std::iter::once(&read.name).chain(&read.aliases);
    names.find_map(|name| written.fields.iter().position(|field| field.name == *name))
}

/// The step between two simple types, if they are equal or the first can be promoted.
fn convert(node: usize, from: &Node, to: &Node) -> Option<Step> {
    match (from, to) {
        (Node::Int | Node::Long, Node::Float) => Some(Step::IntegerToFloat),
        (Node::Int | Node::Long, Node::Double) => Some(Step::IntegerToDouble),
        (Node::Float, Node::Double) => Some(Step::FloatToDouble),
        (Node::Int, Node::Long) | (Node::String | Node::Bytes(_), Node::String | Node::Bytes(_)) => {
            Some(Step::Copy(node))
        }
        _ => (from == to).then_some(Step::Copy(node)),
    }
}

/// Whether a number means the same under both types. Milliseconds must not be read as microseconds.
fn has_same_unit(types: (&Schema, &Schema)) -> bool {
    use Schema::{Bytes, Decimal, Double, Fixed, Float, Int, Long, String};
    let is_plain = |schema| matches!(schema, &(Int | Long | Float | Double | Bytes | String | Fixed(_)));
    match types {
        (Decimal(written), Decimal(read)) => {
            written.scale == read.scale && written.precision <= read.precision
        }
        (written, read) => {
            is_plain(written) || is_plain(read) || SchemaKind::from(written) == SchemaKind::from(read)
        }
    }
}

fn name(schema: &Schema) -> String {
    match (schema, schema.name()) {
        (Schema::Decimal(decimal), _) => format!("decimal({}, {})", decimal.precision, decimal.scale),
        (Schema::Fixed(fixed), _) => format!("fixed({})", fixed.size),
        (_, Some(name)) => name.to_string(),
        _ => format!("{:?}", SchemaKind::from(schema)),
    }
}
