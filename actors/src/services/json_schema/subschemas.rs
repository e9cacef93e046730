//! Limits the work that a schema can cause. A small schema can apply its parts to each other without end, so
//! the size of its text is no limit.

use jsonschema_graph::{Edge, Position, SchemaGraph};
use serde_json::Value;

/// The most subschemas that a schema may apply, including those of its references.
const MAX_SUBSCHEMAS: usize = 20_000;
/// The longest chain of subschemas that apply to one value, as through `$ref`, `allOf` or `not`. Validation
/// recurses along it.
const MAX_CHAIN: usize = 32;
/// The limit of a value's levels times its schema's longest chain. Validation runs on the handler's stack,
/// and may recurse through that chain at each level.
const MAX_RECURSION: usize = 1024;
/// The levels of the deepest value that serde_json parses, including its innermost scalar.
const MAX_LEVELS: usize = 128;

/// The steps that explaining any invalid value may take, and the further steps for each byte of its text.
const BASE_STEPS: usize = 50_000;
const STEPS_PER_BYTE: usize = 4;

/// How the subschemas of a schema apply each other.
pub(super) struct Subschemas {
    /// What each subschema applies. The schema itself is the first.
    applications: Vec<Vec<Application>>,
    /// The most levels of a value that can be validated.
    max_levels: usize,
}

struct Application {
    to: Target,
    subschema: usize,
}

/// The part of a value to which a subschema applies.
enum Target {
    Same,
    Member(Box<str>),
    AnyMember,
    MemberName,
    Item(usize),
    AnyItem,
}

impl Subschemas {
    /// Returns the reason if the schema is past a limit.
    pub(super) fn within_limits(graph: &SchemaGraph<'_>) -> Result<Self, String> {
        if graph.nodes().count() > MAX_SUBSCHEMAS {
            return Err(format!("the schema has over {MAX_SUBSCHEMAS} subschemas, which is the limit"));
        }

        let applications_of = |node| graph.edges(node).iter().map(Application::of).collect();
        let mut subschemas =
            Self { applications: graph.nodes().map(applications_of).collect(), max_levels: MAX_LEVELS };

        let mut chains = vec![None; subschemas.applications.len()];
        for node in graph.nodes() {
            let Some(length) = subschemas.longest_chain(node.index(), MAX_CHAIN, &mut chains) else {
                return Err(format!(
                    "at \"#{}\", the schema applies an endless chain of subschemas to one value, or one of \
                     over {MAX_CHAIN}, which is the limit",
                    graph.node(node).pointer()
                ));
            };
            subschemas.max_levels = subschemas.max_levels.min(MAX_RECURSION / length);
        }
        Ok(subschemas)
    }

    /// Returns the reason if validating `value` could overflow the stack.
    pub(super) fn check_nesting(&self, value: &Value) -> Result<(), String> {
        let limit = self.max_levels;
        if limit < MAX_LEVELS && levels(value) > limit {
            return Err(format!(
                "it has over {limit} levels, which is the limit for a schema with such long chains of \
                 subschemas"
            ));
        }
        Ok(())
    }

    /// Returns the length of the longest chain that begins at `subschema`, or `None` if it is longer than
    /// `limit`.
    fn longest_chain(&self, subschema: usize, limit: usize, known: &mut [Option<usize>]) -> Option<usize> {
        if let Some(length) = known[subschema] {
            return (length <= limit).then_some(length);
        }

        let limit_of_rest = limit.checked_sub(1)?;
        let mut longest_rest = 0;
        for application in &self.applications[subschema] {
            if matches!(application.to, Target::Same) {
                let rest = self.longest_chain(application.subschema, limit_of_rest, known)?;
                longest_rest = longest_rest.max(rest);
            }
        }

        known[subschema] = Some(longest_rest + 1);
        known[subschema]
    }

    /// Whether the validator can say in reasonable time why `value`, whose text has `bytes` bytes, is
    /// invalid.
    ///
    /// An explanation has the errors of every alternative. If each of five alternatives has a member with the
    /// same five alternatives, a value of 15 levels has 5^15 errors. The verdict alone is quick, because the
    /// validator remembers its results.
    pub(super) fn can_explain(&self, value: &Value, bytes: usize) -> bool {
        let mut steps_left = BASE_STEPS + STEPS_PER_BYTE * bytes;
        self.apply(0, value, &mut steps_left).is_some()
    }

    /// Takes a step for each application of a subschema. Returns `None` when none is left.
    fn apply(&self, subschema: usize, value: &Value, steps_left: &mut usize) -> Option<()> {
        *steps_left = steps_left.checked_sub(1)?;

        for Application { to, subschema } in &self.applications[subschema] {
            let mut apply = |part: &Value| self.apply(*subschema, part, steps_left);
            match (to, value) {
                (Target::Same, _) => apply(value)?,
                (Target::Member(name), Value::Object(members)) => {
                    members.get(&**name).into_iter().try_for_each(apply)?;
                }
                (Target::AnyMember, Value::Object(members)) => members.values().try_for_each(apply)?,
                // a name has no parts, like null
                (Target::MemberName, Value::Object(members)) => {
                    members.keys().try_for_each(|_| apply(&Value::Null))?;
                }
                (Target::Item(index), Value::Array(items)) => {
                    items.get(*index).into_iter().try_for_each(apply)?;
                }
                (Target::AnyItem, Value::Array(items)) => items.iter().try_for_each(apply)?,
                _ => {}
            }
        }
        Some(())
    }
}

/// Counts the levels of a value: `1` has one, and `[[1]]` has three.
fn levels(value: &Value) -> usize {
    let deepest_part = match value {
        Value::Array(items) => items.iter().map(levels).max(),
        Value::Object(members) => members.values().map(levels).max(),
        _ => None,
    };
    1 + deepest_part.unwrap_or(0)
}

impl Application {
    fn of(edge: &Edge<'_>) -> Self {
        let to = match edge.position {
            Position::Instance => Target::Same,
            Position::Member(name) => Target::Member(name.into()),
            Position::AnyMember => Target::AnyMember,
            Position::MemberName => Target::MemberName,
            Position::Item(index) => Target::Item(index),
            Position::AnyItem => Target::AnyItem,
        };
        Self { to, subschema: edge.target.index() }
    }
}
