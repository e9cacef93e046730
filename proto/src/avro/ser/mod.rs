//! Writes serde types as Avro data. `docs/avro.md` in the package of `kafka-troupe` lists the mapping.

mod compound;

use serde::ser::{self, Serialize};

use super::branches::{ADVICE, Branch, Branches, rank};
use super::decimal;
use super::error::{Error, Result};
use super::input::put_size;
use super::layout::{Form, Kind, Layout, Logical, Node};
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
///
/// It tries [`Form::Usual`] and then [`Form::Compact`]. If both fail, it returns the first error.
pub(super) fn append<'l>(
    layout: &'l Layout,
    value: &(impl Serialize + ?Sized),
    bytes: &mut Vec<u8>,
) -> Result<Option<ByPosition<'l>>> {
    let start = bytes.len();
    let mut write = |form| {
        bytes.truncate(start);
        let mut out = Output { layout, bytes: std::mem::take(bytes), form, by_position: None };
        let result = out.write(layout.root(), value);
        *bytes = out.bytes;
        result.map(|()| out.by_position)
    };

    write(Form::Usual).or_else(|usual_error| write(Form::Compact).map_err(|_| usual_error))
}

/// The data so far, which all serializers of one value share.
struct Output<'l> {
    layout: &'l Layout,
    bytes: Vec<u8>,
    form: Form,
    /// The first variant that was matched with one of several records only by its position.
    by_position: Option<ByPosition<'l>>,
}

impl<'l> Output<'l> {
    fn write(&mut self, node: &'l Node, value: &(impl Serialize + ?Sized)) -> Result {
        let result = value.serialize(Target { out: self, node, is_in_some: false, positioned_in: None });
        result.map_err(|error| error.of_type(&self.layout.describe(node)))
    }
}

/// The serializer of one value.
struct Target<'o, 'l> {
    out: &'o mut Output<'l>,
    node: &'l Node,
    /// Whether the value is inside `Some`. Then no variant means null, and none is matched by position.
    is_in_some: bool,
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

    /// Narrows the target to a branch. In a union, this writes the branch's position.
    fn enter(self, branch: Branch<'l>) -> Self {
        if self.node.is_union() {
            put_size(&mut self.out.bytes, branch.position);
        }
        Self { node: branch.node, ..self }
    }

    /// Enters the branch of a variant with data: the one that it names, or else the one in its position.
    fn enter_variant(self, position: u32, variant: &'static str) -> Result<Self> {
        let branches = self.branches();
        if let Some(branch) = branches.named(variant) {
            return Ok(self.enter(branch));
        }

        let may_use_position = self.node.is_union() && !self.is_in_some;
        let branch = branches.at(position as usize).filter(|_| may_use_position);
        let branch = branch.ok_or_else(|| unnamed(variant))?;

        let is_one_of_several_records = branch.node.is_record() && branches.only(Node::is_record).is_none();
        if is_one_of_several_records {
            self.out.by_position.get_or_insert(ByPosition { variant, record: branch.node.full_name() });
        }
        Ok(Self { positioned_in: Some(branches), ..self.enter(branch) })
    }

    /// Like [`enter_variant`](Self::enter_variant), for a variant with fields, which must name its branch.
    fn enter_variant_by_name(self, position: u32, variant: &'static str) -> Result<Self> {
        let branches = self.branches();
        if let Some(branch) = branches.named(variant) {
            return Ok(self.enter(branch));
        }

        // Records in two namespaces may have the same name. The position then decides between them.
        match branches.at(position as usize) {
            Some(branch) if branch.node.simple_name() == variant && !self.is_in_some => {
                Ok(self.enter(branch))
            }
            _ => Err(unnamed(variant)),
        }
    }

    /// The branch for the struct `name`: the only record, or else the record with that name. Returns `None`
    /// if no branch is a record.
    fn record_for(&self, name: &str) -> Result<Option<Branch<'l>>> {
        if let Some(union) = self.positioned_in {
            union.check_struct(name, self.node)?;
        }

        let branches = self.branches();
        let named_record = || branches.named(name).filter(|branch| branch.node.is_record());
        let record = branches.only(Node::is_record).or_else(named_record);
        if record.is_none() && branches.iter().any(|branch| branch.node.is_record()) {
            return Err(Error::new(format_args!(
                "the struct {name} names no single record of the union; rename it with #[serde(rename)]"
            )));
        }
        Ok(record)
    }

    /// The first branch that satisfies `is_wanted`. Fails if another record has the same fields and would
    /// serve as well.
    fn first_unambiguous(&self, is_wanted: impl Fn(&Node) -> bool) -> Result<Option<Branch<'l>>> {
        let mut wanted = self.branches().iter().filter(|branch| is_wanted(branch.node));
        let Some(first) = wanted.next() else { return Ok(None) };

        match wanted.find(|other| have_same_fields(first.node, other.node)) {
            Some(other) => Err(Error::new(format_args!(
                "the value fits both {} and {}; put it in a variant with the name of its branch",
                first.node, other.node
            ))),
            None => Ok(Some(first)),
        }
    }

    /// Begins a value with several parts in `branch`. `what` names the value if there is no branch.
    fn begin(
        self,
        branch: Option<Branch<'l>>,
        length: Option<usize>,
        what: &str,
    ) -> Result<Compound<'o, 'l>> {
        let branch = branch.ok_or_else(|| misfit(what))?;
        let Self { out, node, .. } = self.enter(branch);
        Ok(Compound::new(out, node, length))
    }

    /// Writes an integer that may exceed a `long`.
    ///
    /// `apache-avro` derives a `fixed` called `fixed_name` for such an integer. If a branch has that name, it
    /// takes `bytes`, the integer in little-endian order. Otherwise `number` is written, which is `Err` with
    /// the digits if it exceeds even an `i128`. Only a decimal holds those.
    fn put_wide_integer(self, fixed_name: &str, bytes: &[u8], number: Result<i128, String>) -> Result {
        match (self.branches().only(|node| node.full_name() == fixed_name), number) {
            (Some(branch), _) => self.enter(branch).put(Scalar::Bytes(bytes)),
            (None, Ok(number)) => self.put(Scalar::Long(number)),
            (None, Err(digits)) => {
                let branch = self.branches().only(Node::is_decimal).ok_or_else(|| misfit(&digits))?;
                let target = self.enter(branch);
                decimal::put(&mut target.out.bytes, branch.node, &decimal::parse(&digits)?)
            }
        }
    }
}

/// The error of a variant that matches nothing in its Avro type.
fn unnamed(variant: &str) -> Error {
    Error::new(format_args!("the variant {variant} names no branch or symbol; {ADVICE}"))
}

/// Whether both types are records whose fields have the same names in the same order.
fn have_same_fields(first: &Node, second: &Node) -> bool {
    let Some(first) = first.fields() else { return false };
    let Some(second) = second.fields() else { return false };
    first.iter().map(|field| &field.name).eq(second.iter().map(|field| &field.name))
}

/// Whether the type is a record with this many fields.
fn has_fields(node: &Node, count: usize) -> bool {
    node.fields().is_some_and(|fields| fields.len() == count)
}

fn is_map(node: &Node) -> bool {
    matches!(node.kind, Kind::Map(_))
}

/// Defines the methods for simple values, from rows of `method(Rust type): variant of Scalar`.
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
        self.put_wide_integer("org.apache.avro.rust.u64", &number.to_le_bytes(), Ok(number.into()))
    }

    fn serialize_i128(self, number: i128) -> Result {
        self.put_wide_integer("org.apache.avro.rust.i128", &number.to_le_bytes(), Ok(number))
    }

    fn serialize_u128(self, number: u128) -> Result {
        let signed = number.try_into().map_err(|_| number.to_string());
        self.put_wide_integer("org.apache.avro.rust.u128", &number.to_le_bytes(), signed)
    }

    fn serialize_char(self, value: char) -> Result {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Result {
        self.put(Scalar::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        value.serialize(Self { is_in_some: true, ..self })
    }

    fn serialize_unit(self) -> Result {
        self.put(Scalar::Null)
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result {
        match self.record_for(name)? {
            None if !self.is_in_some => self.put(Scalar::Null),
            record => self.begin(record, None, "a unit struct")?.finish(),
        }
    }

    /// Writes a variant without data, by the first rule that applies:
    ///
    /// 1. As text, if the type is a string or an Avro enum.
    /// 2. As a symbol of the Avro enum that has the name of the Rust enum.
    /// 3. As the record that the variant names, with the defaults of all its fields.
    /// 4. As null, if the variant [means null](Branches::means_null).
    /// 5. As text in the only branch that has the symbol, or else in the only branch besides null.
    fn serialize_unit_variant(self, name: &'static str, position: u32, variant: &'static str) -> Result {
        if self.node.is_text() {
            return self.put(Scalar::Text(variant));
        }

        let branches = self.branches();
        let has_symbol = |node: &Node| node.symbols().iter().any(|symbol| symbol == variant);
        if let Some(own_enum) = branches.named(name)
            && has_symbol(own_enum.node)
        {
            return self.enter(own_enum).put(Scalar::Text(variant));
        }

        let names_record =
            branches.iter().any(|branch| branch.node.is_record() && rank(branch.node, variant).is_some());
        if names_record {
            return self.enter_variant_by_name(position, variant)?.serialize_unit_struct(variant);
        }

        if !self.is_in_some {
            if self.positioned_in.is_none() && branches.means_null(position as usize, variant) {
                return self.put(Scalar::Null);
            }
            if branches.named(variant).is_some_and(|branch| branch.node.is_null()) {
                return Err(Error::new(format_args!(
                    "the variant {variant} may mean null or a symbol; use an Option"
                )));
            }
        }

        let only_text = || branches.only_value().filter(|branch| branch.node.is_text());
        let branch = branches.only(has_symbol).or_else(only_text).ok_or_else(|| unnamed(variant))?;
        self.enter(branch).put(Scalar::Text(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result {
        // `apache-avro` derives such a record from a newtype.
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

        // `apache-avro` wraps the variant's data in a record with the variant's name.
        if target.node.logical == Logical::Newtype && rank(target.node, variant).is_some() {
            return Compound::new(target.out, target.node, None).finish_with(value);
        }

        // A variant that is merely in null's position may hold only data that is null itself.
        if target.node.is_null() && target.positioned_in.is_some() {
            return value.serialize(Self { is_in_some: true, ..target }).map_err(|_| unnamed(variant));
        }
        value.serialize(target)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'o, 'l>> {
        let branches = self.branches();
        let holds_bytes = |branch: &Node| match branch.kind {
            Kind::Fixed(size) if length.is_some_and(|length| length != size) => false,
            _ => branch.is_binary(),
        };

        // An array comes first. Otherwise the items must be bytes.
        let array = branches.only(|node| matches!(node.kind, Kind::Array(_)));
        let first_for_bytes = || branches.iter().find(|branch| holds_bytes(branch.node));
        let branch = array.or_else(|| branches.only(Node::is_binary)).or_else(first_for_bytes);
        self.begin(branch, length, "a sequence")
    }

    fn serialize_tuple(self, length: usize) -> Result<Compound<'o, 'l>> {
        // `apache-avro` derives the element's own type from a tuple with one element, and null from an empty
        // one.
        if length == 1 && self.out.form == Form::Usual {
            return Ok(Compound::single(self.out, self.node));
        }

        let may_be_null = length == 0 && !self.is_in_some;
        match self.first_unambiguous(|node| has_fields(node, length) || (may_be_null && node.is_null()))? {
            None => self.serialize_seq(Some(length)),
            record => self.begin(record, None, "a tuple"),
        }
    }

    fn serialize_tuple_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'l>> {
        match self.record_for(name)?.filter(|record| has_fields(record.node, length)) {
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
        self.enter_variant_by_name(position, variant)?.serialize_tuple_struct(variant, length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'o, 'l>> {
        // Among several candidates, a record must have as many fields as the map has entries.
        let has_length = |node: &Node| length.is_some_and(|length| has_fields(node, length));
        let branch = match self.branches().only(|node| is_map(node) || node.is_record()) {
            None => self.first_unambiguous(|node| is_map(node) || has_length(node))?,
            only => only,
        };
        self.begin(branch, length, "a map")
    }

    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'l>> {
        // Serde writes a `SystemTime` as a struct of its seconds and its nanoseconds.
        let is_instant =
            |node: &Node| matches!(node.logical, Logical::Time(time) if time.meaning == Meaning::Instant);
        let branch = match self.branches().only(|branch| is_instant(branch) && name == "SystemTime") {
            None => self.record_for(name)?.or_else(|| self.branches().only(is_map)),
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
        self.enter_variant_by_name(position, variant)?.serialize_struct(variant, length)
    }

    fn is_human_readable(&self) -> bool {
        self.branches().iter().any(|branch| !branch.node.is_null() && branch.node.is_readable(self.out.form))
    }
}
