//! Writes serde types as Avro data. `docs/avro.md` in the package of `kafka-troupe` lists the mapping.

mod compound;

use serde::ser::{self, Serialize};

use super::branches::{ADVICE, Branch, Branches, rank};
use super::decimal;
use super::error::{Error, Result};
use super::input::put_size;
use super::layout::{Kind, Layout, Logical, Node};
use super::scalar::{Scalar, misfit};
use super::time::Meaning;
use compound::Compound;

/// A variant that names no branch, and was written as one of several records because of its position.
#[derive(Debug, PartialEq, Eq)]
pub struct ByPosition<'l> {
    /// The variant's name.
    pub variant: &'static str,
    /// The record's full name.
    pub record: &'l str,
}

/// Appends a value.
pub(super) fn to_vec<'l>(
    layout: &'l Layout,
    value: &(impl Serialize + ?Sized),
    bytes: &mut Vec<u8>,
) -> Result<Option<ByPosition<'l>>> {
    let start = bytes.len();
    let mut write = |is_compact| {
        bytes.truncate(start);
        let mut out = Output { layout, bytes: std::mem::take(bytes), is_compact, by_position: None };
        let result = out.write(layout.root(), value);
        *bytes = out.bytes;
        result.map(|()| out.by_position)
    };
    write(false).or_else(|error| write(true).map_err(|_| error))
}

struct Output<'l> {
    layout: &'l Layout,
    bytes: Vec<u8>,
    /// A type whose usual form does not fit is asked for its compact one, such as the octets of an address.
    is_compact: bool,
    by_position: Option<ByPosition<'l>>,
}

impl<'l> Output<'l> {
    fn write(&mut self, node: &'l Node, value: &(impl Serialize + ?Sized)) -> Result {
        let result = value.serialize(Target { out: self, node, is_some: false, positioned_in: None });
        result.map_err(|error| error.of_type(&self.layout.describe(node)))
    }
}

/// The serializer of one value.
struct Target<'o, 'l> {
    out: &'o mut Output<'l>,
    node: &'l Node,
    /// The value is inside `Some`, so no variant means null, and none is matched by position.
    is_some: bool,
    /// The union in which a variant's position has selected this type.
    positioned_in: Option<Branches<'l>>,
}

impl<'o, 'l> Target<'o, 'l> {
    fn branches(&self) -> Branches<'l> {
        Branches { layout: self.out.layout, node: self.node }
    }

    fn put(self, scalar: Scalar<'_>) -> Result {
        scalar.put(self.out.layout, self.node, &mut self.out.bytes)
    }

    fn enter(self, (position, node): Branch<'l>) -> Self {
        if self.node.is_union() {
            put_size(&mut self.out.bytes, position);
        }
        Self { node, ..self }
    }

    /// Enters the branch of a variant with data.
    fn enter_variant(self, position: u32, variant: &'static str) -> Result<Self> {
        let branches = self.branches();
        if let Some(branch) = branches.named(variant) {
            return Ok(self.enter(branch));
        }
        let branch = branches.iter().nth(position as usize).filter(|_| self.node.is_union() && !self.is_some);
        let branch = branch.ok_or_else(|| unnamed(variant))?;
        if branch.1.is_record() && branches.only(Node::is_record).is_none() {
            self.out.by_position.get_or_insert(ByPosition { variant, record: branch.1.full_name() });
        }
        Ok(Self { positioned_in: Some(branches), ..self.enter(branch) })
    }

    /// Like [`enter_variant`](Self::enter_variant), for a variant with fields, which must name its branch.
    fn enter_named(self, position: u32, variant: &'static str) -> Result<Self> {
        // records in two namespaces may have the same name
        let in_position =
            || self.branches().iter().nth(position as usize).filter(|it| it.1.simple_name() == variant);
        let branch = self.branches().named(variant).or_else(|| in_position().filter(|_| !self.is_some));
        Ok(self.enter(branch.ok_or_else(|| unnamed(variant))?))
    }

    /// The record that a struct names, or else the only record.
    fn record(&self, name: &str) -> Result<Option<Branch<'l>>> {
        if let Some(union) = self.positioned_in {
            union.check_struct(name, self.node)?;
        }
        let branches = self.branches();
        let record =
            branches.only(Node::is_record).or_else(|| branches.named(name).filter(|it| it.1.is_record()));
        if record.is_none() && branches.iter().any(|(_, branch)| branch.is_record()) {
            return Err(Error::new(format_args!(
                "the struct {name} names no single record of the union; rename it with #[serde(rename)]"
            )));
        }
        Ok(record)
    }

    /// The first branch that satisfies `is_wanted`, unless another record has the same fields and would serve as well.
    fn first(&self, is_wanted: impl Fn(&Node) -> bool) -> Result<Option<Branch<'l>>> {
        let names = |node: &'l Node| node.fields().into_iter().flatten().map(|field| &field.name);
        let mut wanted = self.branches().iter().filter(|(_, branch)| is_wanted(branch));
        let Some((position, first)) = wanted.next() else { return Ok(None) };
        match wanted
            .find(|(_, other)| first.is_record() && other.is_record() && names(first).eq(names(other)))
        {
            Some((_, other)) => Err(Error::new(format_args!(
                "the value fits both {first} and {other}; put it in a variant with the name of its branch"
            ))),
            None => Ok(Some((position, first))),
        }
    }

    /// Begins a value with several parts in `branch`. `what` names the value if there is no branch.
    fn begin(
        self,
        branch: Option<Branch<'l>>,
        length: Option<usize>,
        what: &str,
    ) -> Result<Compound<'o, 'l>> {
        let Self { out, node, .. } = self.enter(branch.ok_or_else(|| misfit(what))?);
        Ok(Compound::new(out, node, length))
    }

    /// Writes an integer that may exceed a `long`. `apache-avro` derives a `fixed` with this name for its type.
    fn wide(self, fixed: &str, bytes: &[u8], number: Result<i128, String>) -> Result {
        match (self.branches().only(|branch| branch.full_name() == fixed), number) {
            (Some(branch), _) => self.enter(branch).put(Scalar::Bytes(bytes)),
            (None, Ok(number)) => self.put(Scalar::Long(number)),
            (None, Err(digits)) => {
                let branch = self.branches().only(Node::is_decimal).ok_or_else(|| misfit(&digits))?;
                decimal::put(&mut self.enter(branch).out.bytes, branch.1, &decimal::parse(&digits)?)
            }
        }
    }
}

fn unnamed(variant: &str) -> Error {
    Error::new(format_args!("the variant {variant} names no branch or symbol; {ADVICE}"))
}

fn has_fields(node: &Node, count: usize) -> bool {
    node.fields().is_some_and(|fields| fields.len() == count)
}

fn is_map(node: &Node) -> bool {
    matches!(node.kind, Kind::Map(_))
}

macro_rules! scalars {
    ($($method:ident($rust:ty): $scalar:ident,)*) => {$(
        fn $method(self, value: $rust) -> Result {
            self.put(Scalar::$scalar(value.into()))
        }
    )*};
}

impl<'o, 'l> ser::Serializer for Target<'o, 'l> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Compound<'o, 'l>;
    type SerializeTuple = Compound<'o, 'l>;
    type SerializeTupleStruct = Compound<'o, 'l>;
    type SerializeTupleVariant = Compound<'o, 'l>;
    type SerializeMap = Compound<'o, 'l>;
    type SerializeStruct = Compound<'o, 'l>;
    type SerializeStructVariant = Compound<'o, 'l>;

    scalars! {
        serialize_bool(bool): Boolean,
        serialize_i8(i8): Int,
        serialize_i16(i16): Int,
        serialize_i32(i32): Int,
        serialize_i64(i64): Long,
        serialize_u8(u8): Int,
        serialize_u16(u16): Int,
        serialize_u32(u32): Long,
        serialize_f32(f32): Float,
        serialize_f64(f64): Double,
        serialize_str(&str): Text,
        serialize_bytes(&[u8]): Bytes,
    }

    fn serialize_u64(self, number: u64) -> Result {
        self.wide("org.apache.avro.rust.u64", &number.to_le_bytes(), Ok(number.into()))
    }

    fn serialize_i128(self, number: i128) -> Result {
        self.wide("org.apache.avro.rust.i128", &number.to_le_bytes(), Ok(number))
    }

    fn serialize_u128(self, number: u128) -> Result {
        let signed = number.try_into().map_err(|_| number.to_string());
        self.wide("org.apache.avro.rust.u128", &number.to_le_bytes(), signed)
    }

    fn serialize_char(self, value: char) -> Result {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Result {
        self.put(Scalar::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        value.serialize(Self { is_some: true, ..self })
    }

    fn serialize_unit(self) -> Result {
        self.put(Scalar::Null)
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result {
        match self.record(name)? {
            None if !self.is_some => self.put(Scalar::Null),
            record => self.begin(record, None, "a unit struct")?.finish(),
        }
    }

    fn serialize_unit_variant(self, name: &'static str, position: u32, variant: &'static str) -> Result {
        let branches = self.branches();
        let has_symbol = |branch: &Node| branch.symbols().iter().any(|symbol| symbol == variant);
        let is_record = |branch: &Node| branch.is_record() && rank(branch, variant).is_some();
        let own_enum = || branches.named(name).filter(|(_, branch)| has_symbol(branch));
        if matches!(self.node.kind, Kind::String | Kind::Enum { .. }) {
            self.put(Scalar::Text(variant))
        } else if let Some(branch) = own_enum() {
            self.enter(branch).put(Scalar::Text(variant))
        } else if branches.iter().any(|(_, branch)| is_record(branch)) {
            self.enter_named(position, variant)?.serialize_unit_struct(variant)
        } else if !self.is_some
            && self.positioned_in.is_none()
            && branches.means_null(position as usize, variant)
        {
            self.put(Scalar::Null)
        } else if !self.is_some && branches.named(variant).is_some_and(|(_, branch)| branch.is_null()) {
            Err(Error::new(format_args!("the variant {variant} may mean null or a symbol; use an Option")))
        } else {
            let has_text = |(_, branch): &Branch<'_>| matches!(branch.kind, Kind::String | Kind::Enum { .. });
            let branch = branches.only(has_symbol).or_else(|| branches.only_value().filter(has_text));
            self.enter(branch.ok_or_else(|| unnamed(variant))?).put(Scalar::Text(variant))
        }
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result {
        // `apache-avro` derives such a record from a newtype
        match self.branches().only(|branch| has_fields(branch, 1) && branch.simple_name() == name) {
            None => value.serialize(self),
            record => self.begin(record, None, "a newtype")?.finish_with(value),
        }
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        position: u32,
        variant: &'static str,
        value: &T,
    ) -> Result {
        let target = self.enter_variant(position, variant)?;
        if target.node.logical == Logical::Newtype && rank(target.node, variant).is_some() {
            return Compound::new(target.out, target.node, None).finish_with(value);
        }
        if target.node.is_null() && target.positioned_in.is_some() {
            return value.serialize(Self { is_some: true, ..target }).map_err(|_| unnamed(variant));
        }
        value.serialize(target)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'o, 'l>> {
        let branches = self.branches();
        let holds_bytes = |branch: &Node| match branch.kind {
            Kind::Fixed(size) if length.is_some_and(|length| length != size) => false,
            _ => branch.is_binary(),
        };
        let array = branches.only(|branch| matches!(branch.kind, Kind::Array(_)));
        let bytes =
            || branches.only(Node::is_binary).or_else(|| branches.iter().find(|it| holds_bytes(it.1)));
        self.begin(array.or_else(bytes), length, "a sequence")
    }

    fn serialize_tuple(self, length: usize) -> Result<Compound<'o, 'l>> {
        // `apache-avro` derives the element's own type from a tuple with one element, and null from an empty one
        if length == 1 && !self.out.is_compact {
            return Ok(Compound::single(self.out, self.node));
        }
        match self.first(|branch| {
            has_fields(branch, length) || (length == 0 && branch.is_null() && !self.is_some)
        })? {
            None => self.serialize_seq(Some(length)),
            record => self.begin(record, None, "a tuple"),
        }
    }

    fn serialize_tuple_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'l>> {
        match self.record(name)?.filter(|(_, record)| has_fields(record, length)) {
            None => self.serialize_seq(Some(length)),
            record => self.begin(record, None, "a tuple"),
        }
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        position: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Compound<'o, 'l>> {
        self.enter_named(position, variant)?.serialize_tuple_struct(variant, length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'o, 'l>> {
        let branch = match self.branches().only(|branch| is_map(branch) || branch.is_record()) {
            None => self.first(|branch| is_map(branch) || length.is_some_and(|it| has_fields(branch, it)))?,
            only => only,
        };
        self.begin(branch, length, "a map")
    }

    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'l>> {
        let is_instant =
            |it: &Node| matches!(it.logical, Logical::Time(time) if time.meaning == Meaning::Instant);
        let branch = match self.branches().only(|branch| is_instant(branch) && name == "SystemTime") {
            None => self.record(name)?.or_else(|| self.branches().only(is_map)),
            instant => instant,
        };
        self.begin(branch, Some(length), "a struct")
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        position: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Compound<'o, 'l>> {
        self.enter_named(position, variant)?.serialize_struct(variant, length)
    }

    fn is_human_readable(&self) -> bool {
        self.branches().iter().any(|(_, branch)| !branch.is_null() && branch.is_readable(self.out.is_compact))
    }
}
