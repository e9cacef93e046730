//! Parses schemas. It accepts what Confluent's Java client or `apache-avro` accepts: comments, any namespace,
//! a use of a type before its definition, a repeated definition, and invalid defaults and logical types.

use std::collections::{HashMap, HashSet};

use serde_json::Value as Json;

use super::error::{Error, Result};
use super::layout::{Attributes, Field, Kind, Layout, Logical, Name, Node};
use super::time::{DEBEZIUM, STANDARD, Time};

/// The most bytes of a full name. It is limited because each named type has a copy of the enclosing
/// namespace.
const MAX_NAME: usize = 1024;

/// Whose schema is parsed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// The application reads or writes with it, so a mistake is an error.
    #[default]
    Application,
    /// Another program has written data with it. Invalid aliases are ignored, because Python's Avro library,
    /// which the registry Karapace uses, does not check them.
    Writer,
}

/// Parses the last of `schemas`, which may use the named types of those before it.
pub(super) fn parse(mut schemas: Vec<Json>, role: Role, max_depth: usize) -> Result<Layout> {
    let last = schemas.pop().ok_or_else(|| Error::new("no schema is given"))?;
    let mut parser = Parser { role, is_importing: true, ..Parser::default() };

    for reference in schemas {
        parser.parse(reference, "")?;
    }

    parser.is_importing = false;
    let root = parser.parse(last, "")?;
    parser.finish(root, max_depth)
}

/// Builds a [`Layout`]. Each method that parses a type returns its position there.
///
/// The first use or definition of a name reserves its position, so a type can refer to itself or to a later
/// one.
#[derive(Default)]
struct Parser {
    /// A named type has the kind `Null` until its definition is complete.
    nodes: Vec<Node>,
    /// The position of each full name that is used or defined.
    positions: HashMap<String, usize>,
    /// The full names whose definition has begun.
    defined: HashSet<String>,
    /// Whether the current schema is one of the references.
    is_importing: bool,
    role: Role,
}

impl Parser {
    /// Parses a type in one of the three forms of "Schema Declaration" in the specification.
    fn parse(&mut self, schema: Json, namespace: &str) -> Result<usize> {
        match schema {
            Json::String(name) => match primitive(&name) {
                Some(kind) => Ok(self.add(Node::new(kind, Logical::None))),
                None => self.refer(&name, namespace),
            },
            Json::Array(branches) => self.union(branches, namespace),
            Json::Object(attributes) => self.object(attributes.into_iter().collect(), namespace),
            other => {
                Err(Error::new(format_args!("{other} is not a type; use a name, an array or an object")))
            }
        }
    }

    fn add(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Resolves a use of a name. As in Java (`ParseContext.find`), a name that the enclosing namespace lacks
    /// may mean a type without a namespace.
    fn refer(&mut self, name: &str, namespace: &str) -> Result<usize> {
        let full = full_name(name, namespace)?;
        let has_no_namespace = !self.defined.contains(&full) && self.defined.contains(name);
        Ok(self.position(if has_no_namespace { name } else { &full }))
    }

    /// The position of a named type, which is reserved if the name is new.
    fn position(&mut self, full: &str) -> usize {
        if let Some(position) = self.positions.get(full) {
            return *position;
        }

        let name = Some(self.name(full, Vec::new()));
        let position = self.add(Node { name, ..Node::new(Kind::Null, Logical::None) });
        self.positions.insert(full.to_owned(), position);
        position
    }

    fn name(&self, full: &str, aliases: Vec<String>) -> Box<Name> {
        let (_, simple) = split(full);
        Box::new(Name {
            full: full.to_owned(),
            simple: simple.to_owned(),
            aliases,
            is_imported: self.is_importing,
        })
    }

    /// Parses a union. By "Unions" in the specification, no branch is a union, and two branches have the same
    /// kind only if their names differ.
    fn union(&mut self, schemas: Vec<Json>, namespace: &str) -> Result<usize> {
        let mut branches = Vec::new();
        for schema in schemas {
            branches.push(self.parse(schema, namespace)?);
        }

        let nodes = branches.iter().map(|branch| &self.nodes[*branch]);
        if nodes.clone().any(Node::is_union) {
            return Err(Error::new("a union is a branch of another; merge the two"));
        }
        check_unique("branch", nodes.map(Node::full_name))?;

        Ok(self.add(Node::new(Kind::Union(branches.into()), Logical::None)))
    }

    fn object(&mut self, mut attributes: Attributes, namespace: &str) -> Result<usize> {
        let type_name = match required(&mut attributes, "type")? {
            Json::String(type_name) => type_name,
            // A logical type beside a nested type applies to that type, unless it has its own.
            Json::Object(mut inner) => {
                for key in ["logicalType", "precision", "scale"] {
                    if let Some(value) = attributes.remove(key) {
                        inner.entry(key).or_insert(value);
                    }
                }
                return self.parse(inner.into(), namespace);
            }
            other => return self.parse(other, namespace),
        };

        let kind = match (&*type_name, primitive(&type_name)) {
            (_, Some(kind)) => kind,
            ("array", _) => Kind::Array(self.parse(required(&mut attributes, "items")?, namespace)?),
            ("map", _) => Kind::Map(self.parse(required(&mut attributes, "values")?, namespace)?),
            ("record" | "error" | "enum" | "fixed", _) => {
                return self.define(&type_name, attributes, namespace);
            }
            (name, _) => return self.refer(name, namespace),
        };
        Ok(self.add(Node { logical: logical(&kind, &attributes), kind, name: None, attributes }))
    }

    /// Parses the definition of a named type. A second definition must describe the same data as the first.
    fn define(&mut self, type_name: &str, mut attributes: Attributes, enclosing: &str) -> Result<usize> {
        let full = declared_name(&mut attributes, enclosing)?;
        let (namespace, _) = split(&full);

        // An alias without a dot is in the namespace of the type's name ("Aliases" in the specification).
        let aliases = self.aliases(&mut attributes)?;
        let aliases = aliases.into_iter().map(|alias| full_name(&alias, namespace)).collect::<Result<_>>()?;
        let name = Some(self.name(&full, aliases));

        let position = self.position(&full);
        self.defined.insert(full.clone());

        let kind = match type_name {
            "enum" => enum_kind(&mut attributes),
            "fixed" => fixed_kind(&mut attributes),
            _ => self.record_kind(&mut attributes, namespace),
        };
        let kind = kind.map_err(|error| error.of_type(&full))?;
        let node = Node { logical: logical(&kind, &attributes), kind, name, attributes };

        let is_first_definition = self.nodes[position].is_null();
        if is_first_definition {
            self.nodes[position] = node;
        } else if !self.is_same(&self.nodes[position], &node) {
            return Err(Error::new(format_args!("the type {full} has two different definitions")));
        }
        Ok(position)
    }

    fn record_kind(&mut self, record: &mut Attributes, namespace: &str) -> Result<Kind> {
        let mut fields = Vec::new();
        for field in list(required(record, "fields")?)? {
            let Json::Object(attributes) = field else {
                return Err(Error::new(format_args!("the field {field} is not an object")));
            };
            let mut attributes: Attributes = attributes.into_iter().collect();
            let name = string(required(&mut attributes, "name")?)?;

            let in_field = |error: Error| error.in_field(&name);
            let schema = required(&mut attributes, "type").map_err(in_field)?;
            let node = self.parse(schema, namespace).map_err(in_field)?;
            let aliases = self.aliases(&mut attributes).map_err(in_field)?;
            let default = attributes.remove("default");
            fields.push(Field { name, node, aliases, default, attributes });
        }

        check_unique("field", fields.iter().map(|field| &*field.name))?;
        Ok(Kind::Record(fields.into()))
    }

    fn aliases(&self, attributes: &mut Attributes) -> Result<Vec<String>> {
        let aliases = match attributes.remove("aliases") {
            None | Some(Json::Null) => return Ok(Vec::new()),
            Some(aliases) => list(aliases).and_then(|items| items.into_iter().map(string).collect()),
        };

        match self.role {
            Role::Application => aliases,
            Role::Writer => Ok(aliases.unwrap_or_default()),
        }
    }

    /// Whether two definitions describe the same data.
    fn is_same(&self, first: &Node, second: &Node) -> bool {
        if first.logical != second.logical {
            return false;
        }

        match (&first.kind, &second.kind) {
            (Kind::Array(first), Kind::Array(second)) | (Kind::Map(first), Kind::Map(second)) => {
                self.is_same_at(*first, *second)
            }
            (Kind::Union(first), Kind::Union(second)) => {
                let is_same_branch = |(first, second): (&usize, &usize)| self.is_same_at(*first, *second);
                first.len() == second.len() && first.iter().zip(second).all(is_same_branch)
            }
            (Kind::Record(first), Kind::Record(second)) => {
                let is_same_field = |(first, second): (&Field, &Field)| {
                    first.name == second.name && self.is_same_at(first.node, second.node)
                };
                first.len() == second.len() && first.iter().zip(second).all(is_same_field)
            }
            (first, second) => first == second,
        }
    }

    /// Whether the types at two positions describe the same data. A named type equals only itself.
    fn is_same_at(&self, first: usize, second: usize) -> bool {
        let are_unnamed = self.nodes[first].name.is_none() && self.nodes[second].name.is_none();
        if are_unnamed { self.is_same(&self.nodes[first], &self.nodes[second]) } else { first == second }
    }

    /// Makes every use of a name refer to its definition, and completes the layout.
    fn finish(mut self, root: usize, max_depth: usize) -> Result<Layout> {
        let definitions = self.definitions()?;
        for node in &mut self.nodes {
            match &mut node.kind {
                Kind::Array(item) | Kind::Map(item) => *item = definitions[*item],
                Kind::Union(branches) => {
                    for branch in branches {
                        *branch = definitions[*branch];
                    }
                }
                Kind::Record(fields) => {
                    for field in fields {
                        field.node = definitions[field.node];
                    }
                }
                _ => {}
            }
        }
        let layout = Layout { nodes: self.nodes, root: definitions[root], max_depth };

        // A union may have named one type by two aliases.
        for union in layout.nodes.iter().filter(|node| node.is_union()) {
            check_unique("branch", layout.branches(union).map(Node::full_name))?;
        }
        Ok(layout)
    }

    /// For each position, where its type is defined. Fails if a name has no definition.
    ///
    /// A name that was only used may be an alias, because `apache-avro` lets a record refer to itself by one.
    fn definitions(&self) -> Result<Vec<usize>> {
        let names = self
            .nodes
            .iter()
            .enumerate()
            .filter_map(|(position, node)| Some((position, node.name.as_ref()?)));

        let mut by_alias = HashMap::new();
        for (position, name) in names.clone() {
            for alias in &name.aliases {
                by_alias.insert(alias, position);
            }
        }

        let mut definitions: Vec<_> = (0..self.nodes.len()).collect();
        for (position, name) in names.filter(|(position, _)| self.nodes[*position].is_null()) {
            let undefined = || Error::new(format_args!("the type {} is not defined", name.full));
            definitions[position] = *by_alias.get(&name.full).ok_or_else(undefined)?;
        }
        Ok(definitions)
    }
}

/// Takes the full name of a named type from its attributes. Without a `namespace`, it is in the enclosing
/// one.
fn declared_name(attributes: &mut Attributes, enclosing: &str) -> Result<String> {
    let namespace = attributes.remove("namespace");
    let namespace = namespace.as_ref().and_then(Json::as_str).unwrap_or(enclosing);
    let name = string(required(attributes, "name")?)?;
    let full = full_name(&name, namespace)?;

    let (_, simple) = split(&full);
    if simple.is_empty() || simple.contains(char::is_whitespace) {
        return Err(Error::new(format_args!("{full:?} is not a name; use letters, digits and underscores")));
    }
    Ok(full)
}

fn primitive(name: &str) -> Option<Kind> {
    use Kind::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
    [Null, Boolean, Int, Long, Float, Double, Bytes, String].into_iter().find(|kind| kind.name() == name)
}

/// Parses an enum. A default that is not one of its symbols is ignored.
fn enum_kind(attributes: &mut Attributes) -> Result<Kind> {
    let symbols = list(required(attributes, "symbols")?)?;
    let symbols: Box<[_]> = symbols.into_iter().map(string).collect::<Result<_>>()?;
    check_unique("symbol", symbols.iter().map(String::as_str))?;

    let default = attributes.remove("default");
    let default = default.and_then(|default| symbols.iter().position(|symbol| *symbol == default));
    Ok(Kind::Enum { symbols, default })
}

fn fixed_kind(attributes: &mut Attributes) -> Result<Kind> {
    let size = required(attributes, "size")?;
    natural(&size).map(Kind::Fixed).ok_or_else(|| Error::new(format_args!("{size} is not a number of bytes")))
}

/// The logical type in a type's attributes. By "Logical Types" in the specification, a reader ignores one
/// that is unknown or invalid.
fn logical(kind: &Kind, attributes: &Attributes) -> Logical {
    let text = |key: &str| attributes.get(key).and_then(Json::as_str).unwrap_or_default();
    let is_set = |key: &str| attributes.get(key) == Some(&Json::Bool(true));

    match (text("logicalType"), kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => decimal(attributes),
        ("big-decimal", Kind::Bytes) => Logical::BigDecimal,
        ("uuid", Kind::String | Kind::Bytes | Kind::Fixed(16)) => Logical::Uuid,
        ("duration", Kind::Fixed(12)) => Logical::Duration,
        (_, Kind::Record(_)) if is_set("org.apache.avro.rust.tuple") => Logical::Tuple,
        (_, Kind::Record(fields)) if fields.len() == 1 && is_set("org.apache.avro.rust.union_of_records") => {
            Logical::Newtype
        }
        (name, _) => Time::find(&STANDARD, name, kind.name())
            .or_else(|| Time::find(&DEBEZIUM, text("connect.name"), kind.name()))
            .map_or(Logical::None, Logical::Time),
    }
}

/// Parses the attributes of a decimal.
///
/// By "Decimal" in the specification, the precision is positive, and the scale is at most the precision and
/// zero by default.
fn decimal(attributes: &Attributes) -> Logical {
    let precision = attributes.get("precision").and_then(natural);
    let scale = attributes.get("scale").map_or(Some(0), natural);

    match (precision, scale) {
        (Some(precision @ 1..), Some(scale)) if scale <= precision => Logical::Decimal { precision, scale },
        _ => Logical::InvalidDecimal,
    }
}

/// By "Names" in the specification, a name with a dot is full, and any other is in the enclosing namespace.
fn full_name(name: &str, enclosing: &str) -> Result<String> {
    let (namespace, simple) = name.rsplit_once('.').unwrap_or((enclosing, name));
    let full = if namespace.is_empty() { simple.to_owned() } else { format!("{namespace}.{simple}") };
    if full.len() > MAX_NAME {
        return Err(Error::new(format_args!("the name {full} exceeds {MAX_NAME} bytes")));
    }
    Ok(full)
}

/// Splits a full name into its namespace and its simple name.
fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

fn check_unique<'n>(what: &str, names: impl Iterator<Item = &'n str>) -> Result {
    let mut seen = HashSet::new();
    for name in names {
        let is_new = seen.insert(name);
        if !is_new {
            return Err(Error::new(format_args!("the {what} {name} occurs twice")));
        }
    }
    Ok(())
}

/// Takes an attribute that must be present.
fn required(attributes: &mut Attributes, key: &str) -> Result<Json> {
    attributes.remove(key).ok_or_else(|| Error::new(format_args!("the attribute {key:?} is missing")))
}

fn list(json: Json) -> Result<Vec<Json>> {
    if let Json::Array(items) = json {
        Ok(items)
    } else {
        Err(Error::new(format_args!("{json} is not an array")))
    }
}

fn string(json: Json) -> Result<String> {
    if let Json::String(text) = json {
        Ok(text)
    } else {
        Err(Error::new(format_args!("{json} is not a string")))
    }
}

/// Reads a number from 0 to the largest Java `int`.
fn natural(json: &Json) -> Option<usize> {
    i32::try_from(json.as_i64()?).ok()?.try_into().ok()
}
