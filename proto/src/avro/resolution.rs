//! Rewrites data from the writer's schema to the reader's, by the rules in "Schema Resolution" of the Avro specification.
//!
//! `apache-avro` resolves a decoded value, without the writer's schema. It therefore ignores the aliases of fields, and
//! chooses among the records of a union by their fields instead of their names. Both misread data without an error.

use std::collections::{HashMap, HashSet};

use super::decimal;
use super::defaults::put_default;
use super::error::{Error, Result};
use super::input::{Input, put_size, put_sized};
use super::layout::{Field, Kind, Layout, Logical, Node};

/// How to read data that a registry has allowed and the reader's schema does not fit.
const FOR_MISSING_FIELD: &str =
    "in the reader's schema, give it its new name as an alias if it was renamed, or else a default";
const FOR_OTHER_TYPE: &str = "update the reader's schema, or read without one";

/// What to do with a value of one of the writer's types, to get one of the reader's. Other steps are named by position.
enum Step {
    Simple(Conversion),
    /// The step for the items of an array or the values of a map.
    Items(usize),
    /// A step for each branch of the writer's union.
    FromUnion(Vec<usize>),
    IntoUnion {
        branch: usize,
        then: usize,
    },
    /// The source of each of the reader's fields.
    Fields(Vec<Source>),
    /// An error only if the data reaches this step, because it may be in a branch that no record uses.
    Mismatch(Error),
}

enum Conversion {
    /// The encodings are the same.
    Copy,
    IntegerToFloat,
    IntegerToDouble,
    FloatToDouble,
    /// Converts a decimal, if the reader's precision and scale hold it.
    Decimal,
    /// The reader's position of each of the writer's symbols.
    Symbols(Vec<Option<usize>>),
}

enum Source {
    Written { field: usize, step: usize },
    Default(Vec<u8>),
}

/// A type of the writer and one of the reader.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pair {
    written: usize,
    read: usize,
    /// The written type is a branch of a union with several records, so its name is part of the value.
    is_name_significant: bool,
}

/// The steps for one pair of schemas. The first is the root's.
pub(super) struct Resolution(Vec<(Pair, Step)>);

impl Resolution {
    pub(super) fn new(writer: &Layout, reader: &Layout) -> Self {
        let mut planner = Planner { writer, reader, pairs: Vec::new(), positions: HashMap::new() };
        planner.later(writer.root, reader.root);
        let mut steps = Vec::new();
        while let Some(&pair) = planner.pairs.get(steps.len()) {
            steps.push((pair, planner.step(pair).unwrap_or_else(Step::Mismatch)));
        }
        Self(steps)
    }

    /// Rewrites data that has passed the check of `writer`.
    pub(super) fn apply(&self, writer: &Layout, reader: &Layout, bytes: &[u8]) -> Result<Vec<u8>> {
        let out = Vec::with_capacity(bytes.len() + 64);
        let mut rewriter = Rewriter { steps: &self.0, writer, reader, out, fields: Vec::with_capacity(32) };
        rewriter.run(0, &mut Input::new(bytes))?;
        Ok(rewriter.out)
    }
}

struct Rewriter<'r> {
    steps: &'r [(Pair, Step)],
    writer: &'r Layout,
    reader: &'r Layout,
    out: Vec<u8>,
    /// Where each field of the records in progress begins.
    fields: Vec<Input<'r>>,
}

impl<'r> Rewriter<'r> {
    fn run(&mut self, step: usize, input: &mut Input<'r>) -> Result {
        let (pair, step) = &self.steps[step];
        let (written, read) = (&self.writer[pair.written], &self.reader[pair.read]);
        match step {
            Step::Items(each) => self.items(*each, matches!(written.kind, Kind::Map(_)), input),
            Step::FromUnion(branches) => self.run(*input.choose(branches)?.1, input),
            Step::IntoUnion { branch, then } => {
                put_size(&mut self.out, *branch);
                self.run(*then, input)
            }
            Step::Fields(sources) => self.record(written, read, sources, input),
            Step::Simple(conversion) => {
                self.convert(conversion, written, read, input).map_err(|it| it.of_type(read))
            }
            Step::Mismatch(error) => Err(error.clone()),
        }
    }

    fn convert(
        &mut self,
        conversion: &Conversion,
        written: &Node,
        read: &Node,
        input: &mut Input<'_>,
    ) -> Result {
        let out = &mut self.out;
        match conversion {
            Conversion::Copy => out.extend_from_slice(input.skip(self.writer, written)?),
            Conversion::IntegerToFloat => out.extend((input.long()? as f32).to_le_bytes()),
            Conversion::IntegerToDouble => out.extend((input.long()? as f64).to_le_bytes()),
            Conversion::FloatToDouble => {
                out.extend(f64::from(f32::from_le_bytes(input.array()?)).to_le_bytes());
            }
            Conversion::Decimal => decimal::put(out, read, &decimal::read(written, input.bytes(written)?)?)?,
            Conversion::Symbols(positions) => {
                let (at, position) = input.choose(positions)?;
                let symbol = &written.symbols()[at];
                let unknown =
                    || Error::new(format_args!("the reader's enum has neither {symbol} nor a default"));
                put_size(out, position.ok_or_else(unknown)?);
            }
        }
        Ok(())
    }

    fn items(&mut self, each: usize, has_keys: bool, input: &mut Input<'r>) -> Result {
        let mut done = 0;
        while let count @ 1.. = input.block()? {
            put_size(&mut self.out, count);
            for index in done..done + count {
                let key =
                    has_keys.then(|| input.sized()).transpose()?.inspect(|key| put_sized(&mut self.out, key));
                self.run(each, input).map_err(|error| error.in_item(index, key))?;
            }
            done += count;
        }
        self.out.push(0);
        Ok(())
    }

    fn record(&mut self, written: &Node, read: &Node, sources: &[Source], input: &mut Input<'r>) -> Result {
        let first = self.fields.len();
        for field in written.fields().unwrap_or_default() {
            self.fields.push(*input);
            input.skip(self.writer, &self.writer[field.node])?;
        }
        for (source, target) in sources.iter().zip(read.fields().unwrap_or_default()) {
            match source {
                Source::Written { field, step } => {
                    let mut value = self.fields[first + field];
                    self.run(*step, &mut value).map_err(|error| error.in_field(&target.name))?;
                }
                Source::Default(bytes) => self.out.extend_from_slice(bytes),
            }
        }
        self.fields.truncate(first);
        Ok(())
    }
}

struct Planner<'p> {
    writer: &'p Layout,
    reader: &'p Layout,
    /// The types of each step.
    pairs: Vec<Pair>,
    positions: HashMap<Pair, usize>,
}

impl Planner<'_> {
    /// Returns the position that the step for two types has or will have.
    fn later(&mut self, written: usize, read: usize) -> usize {
        self.position(Pair { written, read, is_name_significant: false })
    }

    fn position(&mut self, pair: Pair) -> usize {
        *self.positions.entry(pair).or_insert_with(|| {
            self.pairs.push(pair);
            self.pairs.len() - 1
        })
    }

    fn step(&mut self, pair: Pair) -> Result<Step> {
        let (writer, reader) = (self.writer, self.reader);
        let (written, read) = (&writer[pair.written], &reader[pair.read]);
        let records = |layout: &Layout, union| layout.branches(union).filter(|it| it.is_record()).count();
        let mismatch = || {
            let read = reader.describe(read);
            Error::new(format_args!(
                "the value is written as {written}, which the reader's {read} cannot hold"
            ))
            .with_advice(FOR_OTHER_TYPE)
        };
        Ok(match (&written.kind, &read.kind) {
            (Kind::Union(branches), _) => {
                let pair = Pair { is_name_significant: records(writer, written) > 1, ..pair };
                Step::FromUnion(
                    branches.iter().map(|&written| self.position(Pair { written, ..pair })).collect(),
                )
            }
            (_, Kind::Union(branches)) => {
                // Java takes the first record whose fields suit, which can read a withdrawal as a deposit
                let may_rename = !pair.is_name_significant && records(reader, read) == 1;
                let is_namesake = |it: &&Node| {
                    it.kind.name() == written.kind.name() && it.simple_name() == written.simple_name()
                };
                let may_move = reader.branches(read).filter(is_namesake).count() == 1;
                let ranks = reader.branches(read).map(|branch| rank(written, branch, may_move, may_rename));
                let best = ranks.enumerate().filter_map(|(branch, rank)| Some((rank?, branch))).min();
                let (_, branch) = best.ok_or_else(mismatch)?;
                Step::IntoUnion { branch, then: self.later(pair.written, branches[branch]) }
            }
            (Kind::Record(from), Kind::Record(to)) => Step::Fields(self.sources(from, to)?),
            (Kind::Array(from), Kind::Array(to)) | (Kind::Map(from), Kind::Map(to)) => {
                Step::Items(self.later(*from, *to))
            }
            _ => Step::Simple(conversion(written, read).ok_or_else(mismatch)?),
        })
    }

    fn sources(&mut self, written: &[Field], read: &[Field]) -> Result<Vec<Source>> {
        let renamed = renamed(written, read);
        let source = |field: &Field| {
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            let position = match renamed.as_ref().map(|names| names.iter().position(|it| *it == field.name)) {
                Some(position) if position.is_some() || field.default.is_some() => position,
                // Java fails here
                _ => names.find_map(|name| written.iter().position(|it| it.name == *name)),
            };
            if let Some(at) = position {
                return Ok(Source::Written { field: at, step: self.later(written[at].node, field.node) });
            }
            let mut bytes = Vec::new();
            put_default(self.reader, field, &mut bytes)
                .map_err(|error| error.with_advice(FOR_MISSING_FIELD))?;
            Ok(Source::Default(bytes))
        };
        read.iter().map(source).collect()
    }
}

/// The names of the writer's fields after the reader's aliases have renamed them, as in Java, unless two are then equal.
fn renamed<'f>(written: &'f [Field], read: &'f [Field]) -> Option<Vec<&'f str>> {
    // a writer that declares the same aliases has renamed its field already
    let is_new =
        |field: &Field| !written.iter().any(|it| it.name == field.name && it.aliases == field.aliases);
    let rename =
        |old: &'f Field| read.iter().rfind(|it| it.aliases.contains(&old.name) && is_new(it)).unwrap_or(old);
    let names: Vec<_> = written.iter().map(|field| rename(field).name.as_str()).collect();
    (names.iter().collect::<HashSet<_>>().len() == names.len()).then_some(names)
}

/// How well a branch of the reader's union suits a written type; lower is better. As in Java, the same type comes before
/// a promotion. Names decide only here: elsewhere a record may be renamed without an alias, which Java accepts too.
fn rank(written: &Node, read: &Node, may_move: bool, may_rename: bool) -> Option<usize> {
    let is_same_kind = written.kind.name() == read.kind.name();
    match (&written.name, &read.name) {
        (Some(theirs), Some(ours)) if is_same_kind => {
            let matches = [
                theirs.full == ours.full,
                ours.aliases.contains(&theirs.full),
                may_move && theirs.simple == ours.simple,
                may_rename && read.is_record(),
            ];
            matches.iter().position(|is_match| *is_match)
        }
        _ if is_same_kind => Some(0),
        _ => promotion(&written.kind, &read.kind).map(|_| 1),
    }
}

/// The conversion between two simple types. A value keeps its meaning: milliseconds are not read as microseconds.
fn conversion(written: &Node, read: &Node) -> Option<Conversion> {
    let promotion = promotion(&written.kind, &read.kind);
    match (written.logical, read.logical) {
        (Logical::Decimal { precision, scale }, Logical::Decimal { precision: room, scale: read_scale }) => {
            promotion.filter(|_| scale == read_scale && precision <= room).or(Some(Conversion::Decimal))
        }
        (Logical::Time(from), Logical::Time(to)) => promotion.filter(|_| from.agrees_with(to)),
        (Logical::InvalidDecimal, Logical::Decimal { .. }) => None,
        (from, to) => promotion.filter(|_| from == to || from.name().is_none() || to.name().is_none()),
    }
}

/// The conversion between two simple kinds, if they are equal or the first can be promoted.
fn promotion(from: &Kind, to: &Kind) -> Option<Conversion> {
    match (from, to) {
        (Kind::Int | Kind::Long, Kind::Float) => Some(Conversion::IntegerToFloat),
        (Kind::Int | Kind::Long, Kind::Double) => Some(Conversion::IntegerToDouble),
        (Kind::Float, Kind::Double) => Some(Conversion::FloatToDouble),
        (Kind::Int, Kind::Long) | (Kind::String | Kind::Bytes, Kind::String | Kind::Bytes) => {
            Some(Conversion::Copy)
        }
        (Kind::Enum { symbols: written, .. }, Kind::Enum { symbols, default }) => {
            let position = |symbol| symbols.iter().position(|it| it == symbol).or(*default);
            Some(Conversion::Symbols(written.iter().map(position).collect()))
        }
        _ => (from == to).then_some(Conversion::Copy),
    }
}
