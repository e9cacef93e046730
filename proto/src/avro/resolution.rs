//! Rewrites data from the writer's schema to the reader's, by the rules in "Schema Resolution" of the Avro
//! specification.
//!
//! `apache-avro` resolves a decoded value, without the writer's schema. It therefore ignores the aliases of
//! fields, and chooses among the records of a union by their fields instead of their names. Both misread data
//! without an error.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use super::decimal;
use super::defaults::put_default;
use super::error::{Error, Result};
use super::input::{END_OF_BLOCKS, Input, put_length_prefixed, put_size};
use super::layout::{Field, Kind, Layout, Logical, Node};

// The advice in errors about data that a registry has allowed, and that does not fit the reader's schema.
const FOR_MISSING_FIELD: &str =
    "in the reader's schema, give it its new name as an alias if it was renamed, or else a default";
const FOR_OTHER_TYPE: &str = "update the reader's schema, or read without one";

/// How to rewrite a value from one of the writer's types to one of the reader's. A step refers to other steps
/// by their positions in [`Resolution::steps`].
enum Step {
    Simple(Conversion),
    /// The step for the items of an array or the values of a map.
    Items(usize),
    /// A step for each branch of the writer's union.
    FromUnion(Vec<usize>),
    /// The position of a branch of the reader's union, and the step for that branch.
    IntoUnion {
        branch: usize,
        then: usize,
    },
    /// The source of each of the reader's fields.
    Fields(Vec<Source>),
    /// An error only if the data reaches this step, because it may be in a branch that no record uses.
    Mismatch(Error),
}

/// How a value without parts is rewritten.
enum Conversion {
    /// The encodings are the same.
    Copy,
    IntegerToFloat,
    IntegerToDouble,
    FloatToDouble,
    /// Converts a decimal, if the reader's precision and scale hold it.
    Decimal,
    /// The reader's position of each of the writer's symbols, or `None` if the reader cannot hold it.
    Symbols(Vec<Option<usize>>),
}

/// Where a field of the reader's record gets its value.
enum Source {
    /// The position of a field in the writer's record, and the step for its value.
    Written { field: usize, step: usize },
    /// The encoded default.
    Default(Vec<u8>),
}

/// How a branch of the reader's union suits a written type. A better match compares as less.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The branch has the same kind, and the same full name if it has a name.
    Same,
    /// The written name is an alias of the branch.
    Alias,
    /// Only the namespaces differ.
    Moved,
    /// Both are records, with different names.
    Renamed,
    /// The written type can be promoted to the branch.
    Promoted,
}

/// How the name of a reader's branch may differ from that of the written type, without an alias.
#[derive(Clone, Copy)]
struct Leeway {
    /// The namespace may differ, because only one branch has the written kind and simple name.
    may_move: bool,
    /// A record's name may differ, because neither schema has several records here.
    may_rename: bool,
}

/// A type of the writer and one of the reader, as positions in their layouts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pair {
    written: usize,
    read: usize,
    /// The written type is a branch of a union with several records, so its name is part of the value.
    is_name_significant: bool,
}

/// A step with the types that it converts.
struct Planned {
    pair: Pair,
    step: Step,
}

/// The plan for rewriting data from one schema to another.
///
/// It has one step for each pair of types that the data can reach. Steps refer to each other by position, so
/// a recursive schema has a finite plan.
pub(super) struct Resolution {
    /// The first step converts the root types.
    steps: Vec<Planned>,
}

impl Resolution {
    pub(super) fn new(writer: &Layout, reader: &Layout) -> Self {
        let mut planner = Planner { writer, reader, pairs: Vec::new(), positions: HashMap::new() };
        planner.step_position(writer.root, reader.root);

        // Planning a step may add the pairs of its parts.
        let mut steps = Vec::new();
        while let Some(&pair) = planner.pairs.get(steps.len()) {
            let step = planner.plan(pair).unwrap_or_else(Step::Mismatch);
            steps.push(Planned { pair, step });
        }
        Self { steps }
    }

    /// Rewrites data that has passed the check of `writer`.
    pub(super) fn apply(&self, writer: &Layout, reader: &Layout, bytes: &[u8]) -> Result<Vec<u8>> {
        let out = Vec::with_capacity(bytes.len() + 64);
        let mut rewriter =
            Rewriter { steps: &self.steps, writer, reader, out, field_starts: Vec::with_capacity(32) };
        rewriter.run(0, &mut Input::new(bytes))?;
        Ok(rewriter.out)
    }
}

/// Applies the steps to one value.
struct Rewriter<'r> {
    steps: &'r [Planned],
    writer: &'r Layout,
    reader: &'r Layout,
    out: Vec<u8>,
    /// Where each field of the records in progress begins. The fields of the innermost record are last.
    field_starts: Vec<Input<'r>>,
}

impl<'r> Rewriter<'r> {
    fn run(&mut self, step: usize, input: &mut Input<'r>) -> Result {
        let Planned { pair, step } = &self.steps[step];
        let written = &self.writer[pair.written];
        let read = &self.reader[pair.read];

        match step {
            Step::Items(each) => self.items(*each, matches!(written.kind, Kind::Map(_)), input),
            Step::FromUnion(branches) => {
                let (_, branch_step) = input.choose(branches)?;
                self.run(*branch_step, input)
            }
            Step::IntoUnion { branch, then } => {
                put_size(&mut self.out, *branch);
                self.run(*then, input)
            }
            Step::Fields(sources) => self.record(written, read, sources, input),
            Step::Simple(conversion) => {
                self.convert(conversion, written, read, input).map_err(|error| error.of_type(read))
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
                let number = f32::from_le_bytes(input.byte_array()?);
                out.extend(f64::from(number).to_le_bytes());
            }
            Conversion::Decimal => {
                let number = decimal::read(written, input.bytes(written)?)?;
                decimal::put(out, read, &number)?;
            }
            Conversion::Symbols(positions) => {
                let (written_position, position) = input.choose(positions)?;
                let symbol = &written.symbols()[written_position];
                let unknown =
                    || Error::new(format_args!("the reader's enum has neither {symbol} nor a default"));
                put_size(out, position.ok_or_else(unknown)?);
            }
        }
        Ok(())
    }

    /// Rewrites an array or a map block by block, with the step `each` for its items.
    fn items(&mut self, each: usize, has_keys: bool, input: &mut Input<'r>) -> Result {
        let mut done = 0;
        while let count @ 1.. = input.block_count()? {
            put_size(&mut self.out, count);
            for index in done..done + count {
                let key = if has_keys { Some(input.length_prefixed()?) } else { None };
                if let Some(key) = key {
                    put_length_prefixed(&mut self.out, key);
                }
                self.run(each, input).map_err(|error| error.in_item(index, key))?;
            }
            done += count;
        }

        self.out.push(END_OF_BLOCKS);
        Ok(())
    }

    /// Rewrites a record. The reader may order its fields differently, or omit some, so this first finds
    /// where each written field begins.
    fn record(&mut self, written: &Node, read: &Node, sources: &[Source], input: &mut Input<'r>) -> Result {
        let first = self.field_starts.len();
        for field in written.fields().unwrap_or_default() {
            self.field_starts.push(*input);
            input.skip(self.writer, &self.writer[field.node])?;
        }

        for (source, target) in sources.iter().zip(read.fields().unwrap_or_default()) {
            match source {
                Source::Written { field, step } => {
                    let mut value = self.field_starts[first + field];
                    self.run(*step, &mut value).map_err(|error| error.in_field(&target.name))?;
                }
                Source::Default(bytes) => self.out.extend_from_slice(bytes),
            }
        }

        self.field_starts.truncate(first);
        Ok(())
    }
}

/// Finds the step for each pair of types.
struct Planner<'p> {
    writer: &'p Layout,
    reader: &'p Layout,
    /// The types of each step.
    pairs: Vec<Pair>,
    /// The position of each pair in `pairs`.
    positions: HashMap<Pair, usize>,
}

impl Planner<'_> {
    /// Returns the position of the step for two types. A new pair is queued, and its step is planned later.
    fn step_position(&mut self, written: usize, read: usize) -> usize {
        self.position(Pair { written, read, is_name_significant: false })
    }

    fn position(&mut self, pair: Pair) -> usize {
        match self.positions.entry(pair) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.pairs.push(pair);
                *new.insert(self.pairs.len() - 1)
            }
        }
    }

    fn plan(&mut self, pair: Pair) -> Result<Step> {
        let written = &self.writer[pair.written];
        let read = &self.reader[pair.read];

        Ok(match (&written.kind, &read.kind) {
            // Whatever the reader's type is, the written branch is resolved against it.
            (Kind::Union(branches), _) => {
                let is_name_significant = count_records(self.writer, written) > 1;
                let mut steps = Vec::with_capacity(branches.len());
                for &branch in branches {
                    steps.push(self.position(Pair { written: branch, read: pair.read, is_name_significant }));
                }
                Step::FromUnion(steps)
            }
            (_, Kind::Union(branches)) => {
                let branch = self.best_branch(pair).ok_or_else(|| self.mismatch(written, read))?;
                Step::IntoUnion { branch, then: self.step_position(pair.written, branches[branch]) }
            }
            (Kind::Record(from), Kind::Record(to)) => Step::Fields(self.sources(from, to)?),
            (Kind::Array(from), Kind::Array(to)) | (Kind::Map(from), Kind::Map(to)) => {
                Step::Items(self.step_position(*from, *to))
            }
            _ => Step::Simple(conversion(written, read).ok_or_else(|| self.mismatch(written, read))?),
        })
    }

    fn mismatch(&self, written: &Node, read: &Node) -> Error {
        let read = self.reader.describe(read);
        Error::new(format_args!("the value is written as {written}, which the reader's {read} cannot hold"))
            .with_advice(FOR_OTHER_TYPE)
    }

    /// The position of the branch of the reader's union that takes the written type: the first of the best
    /// rank.
    ///
    /// If no name matches, Java takes the first record whose fields suit
    /// (`Resolver.ReaderUnion.firstMatchingBranch`), which can read a withdrawal as a deposit. Here, a name
    /// may differ only where there is nothing to confuse.
    fn best_branch(&self, pair: Pair) -> Option<usize> {
        let written = &self.writer[pair.written];
        let union = &self.reader[pair.read];

        let is_namesake = |branch: &&Node| {
            branch.kind.name() == written.kind.name() && branch.simple_name() == written.simple_name()
        };
        let leeway = Leeway {
            may_move: self.reader.branches(union).filter(is_namesake).count() == 1,
            may_rename: !pair.is_name_significant && count_records(self.reader, union) == 1,
        };

        let branches = self.reader.branches(union).enumerate();
        let ranked =
            branches.filter_map(|(position, branch)| Some((rank(written, branch, leeway)?, position)));
        let (_, best) = ranked.min()?;
        Some(best)
    }

    /// The source of each of the reader's fields. One that the writer lacks takes its default, and fails the
    /// record if it has none.
    fn sources(&mut self, written: &[Field], read: &[Field]) -> Result<Vec<Source>> {
        let renamed = names_after_aliases(written, read);

        let mut sources = Vec::with_capacity(read.len());
        for field in read {
            if let Some(position) = find_written(field, written, renamed.as_deref()) {
                let step = self.step_position(written[position].node, field.node);
                sources.push(Source::Written { field: position, step });
            } else {
                let mut bytes = Vec::new();
                put_default(self.reader, field, &mut bytes)
                    .map_err(|error| error.with_advice(FOR_MISSING_FIELD))?;
                sources.push(Source::Default(bytes));
            }
        }
        Ok(sources)
    }
}

fn count_records(layout: &Layout, union: &Node) -> usize {
    layout.branches(union).filter(|branch| branch.is_record()).count()
}

/// The position of the written field that supplies a field of the reader. `renamed` is the result of
/// [`names_after_aliases`].
fn find_written(field: &Field, written: &[Field], renamed: Option<&[&str]>) -> Option<usize> {
    if let Some(names) = renamed {
        let position = names.iter().position(|name| *name == field.name);
        if position.is_some() || field.default.is_some() {
            return position;
        }
    }

    // Either two renamed fields collide, or this field has neither a source nor a default. Java fails in both
    // cases, but the field's own name or one of its aliases may still be among the written names.
    let mut names = std::iter::once(&field.name).chain(&field.aliases);
    names.find_map(|name| written.iter().position(|candidate| candidate.name == *name))
}

/// The names of the writer's fields after the reader's aliases have renamed them, unless two are then equal.
///
/// "Aliases" in the specification rewrites the writer's schema in this way, as does Java's
/// `Schema.applyAliases`.
fn names_after_aliases<'f>(written: &'f [Field], read: &'f [Field]) -> Option<Vec<&'f str>> {
    // A writer that declares the same aliases has renamed its field already.
    let is_known_to_writer = |field: &Field| {
        written.iter().any(|theirs| theirs.name == field.name && theirs.aliases == field.aliases)
    };
    let new_name = |old: &'f Field| {
        let successor =
            read.iter().rfind(|field| field.aliases.contains(&old.name) && !is_known_to_writer(field));
        successor.unwrap_or(old).name.as_str()
    };

    let names: Vec<_> = written.iter().map(new_name).collect();
    let are_unique = names.iter().collect::<HashSet<_>>().len() == names.len();
    are_unique.then_some(names)
}

/// How a branch of the reader's union suits a written type, if it does.
///
/// As in Java's `Resolver.ReaderUnion.firstMatchingBranch`, the same type comes before a promotion. Names
/// matter only in a union: elsewhere a record may be renamed without an alias, which Java accepts too.
fn rank(written: &Node, read: &Node, leeway: Leeway) -> Option<Rank> {
    if written.kind.name() != read.kind.name() {
        return promotion(&written.kind, &read.kind).map(|_| Rank::Promoted);
    }
    let Some((theirs, ours)) = written.name.as_ref().zip(read.name.as_ref()) else { return Some(Rank::Same) };

    if theirs.full == ours.full {
        Some(Rank::Same)
    } else if ours.aliases.contains(&theirs.full) {
        Some(Rank::Alias)
    } else if leeway.may_move && theirs.simple == ours.simple {
        Some(Rank::Moved)
    } else if leeway.may_rename && read.is_record() {
        Some(Rank::Renamed)
    } else {
        None
    }
}

/// The conversion between two simple types. A value keeps its meaning: milliseconds are not read as
/// microseconds.
fn conversion(written: &Node, read: &Node) -> Option<Conversion> {
    let promotion = promotion(&written.kind, &read.kind);
    match (written.logical, read.logical) {
        // The specification matches decimals only if precision and scale are equal. Here they may differ,
        // and only a value that does not fit is an error.
        (
            Logical::Decimal { precision, scale },
            Logical::Decimal { precision: read_precision, scale: read_scale },
        ) => {
            let always_fits = scale == read_scale && precision <= read_precision;
            promotion.filter(|_| always_fits).or(Some(Conversion::Decimal))
        }
        (Logical::Time(from), Logical::Time(to)) => promotion.filter(|_| from.agrees_with(to)),
        (Logical::InvalidDecimal, Logical::Decimal { .. }) => None,
        (from, to) => {
            // A type without a logical type matches any other, but two logical types must be the same.
            let keeps_meaning = from == to || from.name().is_none() || to.name().is_none();
            promotion.filter(|_| keeps_meaning)
        }
    }
}

/// The conversion between two simple kinds, if they are equal or the specification promotes the first.
fn promotion(from: &Kind, to: &Kind) -> Option<Conversion> {
    match (from, to) {
        (Kind::Int | Kind::Long, Kind::Float) => Some(Conversion::IntegerToFloat),
        (Kind::Int | Kind::Long, Kind::Double) => Some(Conversion::IntegerToDouble),
        (Kind::Float, Kind::Double) => Some(Conversion::FloatToDouble),
        (Kind::Int, Kind::Long) | (Kind::String | Kind::Bytes, Kind::String | Kind::Bytes) => {
            Some(Conversion::Copy)
        }
        // A symbol that the reader lacks becomes the default of the reader's enum.
        (Kind::Enum { symbols: written, .. }, Kind::Enum { symbols, default }) => {
            let position = |symbol| symbols.iter().position(|known| known == symbol).or(*default);
            Some(Conversion::Symbols(written.iter().map(position).collect()))
        }
        _ => (from == to).then_some(Conversion::Copy),
    }
}
