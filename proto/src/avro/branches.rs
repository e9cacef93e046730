//! Matches the variants of a Rust enum with the branches of a union, for reading and writing.
//!
//! Names decide. Programs written for release 0.1.1 match by position, which therefore applies where no name does.

use super::error::{Error, Result};
use super::layout::{Kind, Layout, Node};

/// A union, or another type as the only branch of one.
#[derive(Clone, Copy)]
pub(super) struct Branches<'l> {
    pub(super) layout: &'l Layout,
    pub(super) node: &'l Node,
}

/// A branch with its position.
pub(super) type Branch<'l> = (usize, &'l Node);

impl<'l> Branches<'l> {
    pub(super) fn iter(self) -> impl Iterator<Item = Branch<'l>> + Clone {
        self.layout.branches(self.node).enumerate()
    }

    /// The branch that satisfies `is_wanted`, if exactly one does.
    pub(super) fn only(self, is_wanted: impl Fn(&Node) -> bool) -> Option<Branch<'l>> {
        let mut wanted = self.iter().filter(|(_, branch)| is_wanted(branch));
        wanted.next().filter(|_| wanted.next().is_none())
    }

    /// The only branch besides null.
    pub(super) fn only_value(self) -> Option<Branch<'l>> {
        self.only(|branch| !branch.is_null())
    }

    /// The branch that a variant or a struct names, unless it names two equally well.
    pub(super) fn named(self, name: &str) -> Option<Branch<'l>> {
        let best = self.iter().filter_map(|(_, branch)| rank(branch, name)).min()?;
        self.only(|branch| rank(branch, name) == Some(best))
    }

    /// The variant that names a branch best.
    pub(super) fn variant_naming(
        self,
        (position, branch): Branch<'_>,
        variants: &[&'static str],
    ) -> Option<&'static str> {
        let ranked = variants.iter().filter_map(|variant| Some((rank(branch, variant)?, *variant)));
        let is_ours = |variant| self.named(variant).is_some_and(|(at, _)| at == position);
        ranked
            .filter(|(_, variant)| is_ours(variant))
            .min_by_key(|(rank, _)| *rank)
            .map(|(_, variant)| variant)
    }

    pub(super) fn has_symbol(self, variant: &str) -> bool {
        self.iter().any(|(_, branch)| branch.symbols().iter().any(|symbol| is_alike(symbol, variant)))
    }

    /// Whether a variant without data means null, and not a value. A variant in null's position does if its name says so,
    /// or if the union needs a Rust enum for its other branches and has no symbols that the variant could mean.
    pub(super) fn means_null(self, position: usize, variant: &str) -> bool {
        if self.has_symbol(variant) {
            return false;
        }
        if let Some((_, branch)) = self.named(variant) {
            return branch.is_null();
        }
        let is_called = |names: &[&str]| names.iter().any(|name| is_alike(name, variant));
        let has_enum = self.iter().any(|(_, branch)| matches!(branch.kind, Kind::Enum { .. }));
        self.iter().nth(position).is_some_and(|(_, branch)| branch.is_null())
            && (is_called(&["none", "nil", "nothing"])
                || (self.iter().count() > 2 && (!has_enum || is_called(&["empty", "absent", "missing"]))))
    }

    /// Whether an enum may list its variants in the order of the branches: no name says otherwise.
    pub(super) fn is_mirrored_by(self, variants: &[&str]) -> bool {
        let is_in_place =
            |(position, variant): (usize, &&str)| self.named(variant).is_none_or(|(at, _)| at == position);
        self.node.is_union() && variants.iter().enumerate().all(is_in_place)
    }

    /// Fails if the struct in a variant that was matched by position names another record of the union.
    pub(super) fn check_struct(self, name: &str, branch: &Node) -> Result {
        match self.named(name) {
            Some((_, other)) if other.is_record() && !std::ptr::eq(other, branch) => Err(Error::new(
                format_args!("the variant in this branch's position holds the struct {name}; {ADVICE}"),
            )),
            _ => Ok(()),
        }
    }
}

pub(super) const ADVICE: &str = "give each variant the name of its branch, for example with #[serde(rename)]";

/// How well a name matches a type; lower is better.
pub(super) fn rank(node: &Node, name: &str) -> Option<u8> {
    let aliases = node.name.iter().flat_map(|it| &it.aliases);
    if name == node.full_name() {
        Some(0)
    } else if name == node.simple_name() {
        Some(1)
    } else if is_alike(name, node.simple_name()) || is_alike(name, node.full_name()) {
        Some(2)
    } else {
        let others = aliases.filter_map(|alias| alias.rsplit('.').next());
        others.chain(node.logical.name()).any(|other| is_alike(name, other)).then_some(3)
    }
}

/// Whether two names differ only in case and separators.
pub(super) fn is_alike(first: &str, second: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|letter| !matches!(letter, '_' | '-')).flat_map(char::to_lowercase)
    }
    letters(first).eq(letters(second))
}
