//! Matches the variants of a Rust enum with the branches of a union, for reading and writing.
//!
//! A variant matches the branch that it names. If no name matches, the variant's position in the enum selects
//! the branch, as in `apache-avro`.

use super::error::{Error, Result};
use super::layout::{Kind, Layout, Node};

/// The end of each error about a variant that does not match its branch.
pub(super) const ADVICE: &str = "give each variant the name of its branch, for example with #[serde(rename)]";

/// The branches of a union. Any other type counts as a union with one branch.
#[derive(Clone, Copy)]
pub(super) struct Branches<'l> {
    pub(super) layout: &'l Layout,
    pub(super) node: &'l Node,
}

/// A type with its position in a union.
#[derive(Clone, Copy)]
pub(super) struct Branch<'l> {
    pub(super) position: usize,
    pub(super) node: &'l Node,
}

/// How the name of a variant or a struct matches a type. A better match compares as less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    FullName,
    SimpleName,
    /// The name differs from the full or the simple name only in case and separators.
    Alike,
    /// Apart from case and separators, the name is an alias of the type, or its logical type.
    OtherName,
}

impl<'l> Branches<'l> {
    pub(super) fn iter(self) -> impl Iterator<Item = Branch<'l>> + Clone {
        self.layout.branches(self.node).enumerate().map(|(position, node)| Branch { position, node })
    }

    pub(super) fn at(self, position: usize) -> Option<Branch<'l>> {
        let node = self.layout.branches(self.node).nth(position)?;
        Some(Branch { position, node })
    }

    /// The branch that satisfies `is_wanted`, if exactly one does.
    pub(super) fn only(self, is_wanted: impl Fn(&Node) -> bool) -> Option<Branch<'l>> {
        let mut wanted = self.iter().filter(|branch| is_wanted(branch.node));
        let first = wanted.next()?;
        wanted.next().is_none().then_some(first)
    }

    /// The only branch besides null.
    pub(super) fn only_value(self) -> Option<Branch<'l>> {
        self.only(|node| !node.is_null())
    }

    /// The branch that best matches the name of a variant or a struct; `None` if there is none, or a tie.
    pub(super) fn named(self, name: &str) -> Option<Branch<'l>> {
        let best = self.iter().filter_map(|branch| rank(branch.node, name)).min()?;
        self.only(|node| rank(node, name) == Some(best))
    }

    /// The variant whose name matches `branch` best. A variant that matches another branch equally well or
    /// better is ignored.
    pub(super) fn variant_naming(
        self,
        branch: Branch<'_>,
        variants: &[&'static str],
    ) -> Option<&'static str> {
        let ranked = variants.iter().filter_map(|variant| Some((rank(branch.node, variant)?, *variant)));
        let names_branch =
            |variant| self.named(variant).is_some_and(|named| named.position == branch.position);

        let (_, best) = ranked.filter(|(_, variant)| names_branch(variant)).min_by_key(|(rank, _)| *rank)?;
        Some(best)
    }

    /// Whether any branch has a symbol with the variant's name, apart from case and separators.
    fn has_symbol(self, variant: &str) -> bool {
        self.iter().any(|branch| branch.node.symbols().iter().any(|symbol| is_alike(symbol, variant)))
    }

    /// Whether a variant without data means null, and not a value.
    ///
    /// It never does if it matches a symbol. If it names a branch, that branch decides. Otherwise it must be
    /// in the position of the null branch, and its name decides:
    ///
    /// | name | means null |
    /// |---|---|
    /// | `None`, `Nil`, `Nothing` | always |
    /// | `Empty`, `Absent`, `Missing` | in a union of three or more branches |
    /// | any other | in a union of three or more branches, none of which is an Avro enum |
    pub(super) fn means_null(self, position: usize, variant: &str) -> bool {
        if self.has_symbol(variant) {
            return false;
        }
        if let Some(branch) = self.named(variant) {
            return branch.node.is_null();
        }

        let is_in_place_of_null = self.at(position).is_some_and(|branch| branch.node.is_null());
        if !is_in_place_of_null {
            return false;
        }

        let is_called = |names: &[&str]| names.iter().any(|name| is_alike(name, variant));
        if is_called(&["none", "nil", "nothing"]) {
            return true;
        }

        let needs_rust_enum = self.iter().count() > 2;
        let has_avro_enum = self.iter().any(|branch| matches!(branch.node.kind, Kind::Enum { .. }));
        needs_rust_enum && (!has_avro_enum || is_called(&["empty", "absent", "missing"]))
    }

    /// Whether the variants of a Rust enum may be in the order of this union's branches: none of them names a
    /// branch in another position.
    pub(super) fn is_mirrored_by(self, variants: &[&str]) -> bool {
        let is_in_place = |(position, variant): (usize, &&str)| {
            self.named(variant).is_none_or(|branch| branch.position == position)
        };
        self.node.is_union() && variants.iter().enumerate().all(is_in_place)
    }

    /// Fails if the struct in a variant that was matched by position names another record of the union.
    pub(super) fn check_struct(self, name: &str, matched: &Node) -> Result {
        let is_other_record =
            |named: Branch<'_>| named.node.is_record() && !std::ptr::eq(named.node, matched);
        if self.named(name).is_some_and(is_other_record) {
            return Err(Error::new(format_args!(
                "the variant in this branch's position holds the struct {name}; {ADVICE}"
            )));
        }
        Ok(())
    }
}

/// How a name matches a type, if it does.
pub(super) fn rank(node: &Node, name: &str) -> Option<Rank> {
    if name == node.full_name() {
        Some(Rank::FullName)
    } else if name == node.simple_name() {
        Some(Rank::SimpleName)
    } else if is_alike(name, node.simple_name()) || is_alike(name, node.full_name()) {
        Some(Rank::Alike)
    } else {
        let aliases = node.name.iter().flat_map(|type_name| &type_name.aliases);
        let simple_aliases = aliases.filter_map(|alias| alias.rsplit('.').next());
        let mut other_names = simple_aliases.chain(node.logical.name());
        other_names.any(|other| is_alike(name, other)).then_some(Rank::OtherName)
    }
}

/// Whether two names differ only in case and separators.
pub(super) fn is_alike(first: &str, second: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|letter| !matches!(letter, '_' | '-')).flat_map(char::to_lowercase)
    }
    letters(first).eq(letters(second))
}
