//! Plans a copy of a group's offsets between ZooKeeper and Kafka.
//!
//! An offset is lowered only on request. While the group has members, a copy could overwrite their commits,
//! which Kafka does not fence. It then writes only unowned partitions that the target lacks, as a migration
//! from dual commit to Kafka may require. It also requires the members to use both stores, which it infers
//! from every owned partition having an offset in the target.

use std::collections::BTreeMap;

use crate::TopicPartition;
use crate::collections::CollectTree;

/// Offsets by partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The inputs of a copy.
#[derive(Clone, Debug, Default)]
pub struct Copying {
    /// The offsets in the source store. Negative values count as absent.
    pub from: Offsets,
    /// The offsets in the target store. Negative values count as absent.
    pub to: Offsets,
    /// Members in ZooKeeper.
    pub members: Vec<String>,
    /// The owning thread of each owned partition.
    pub owners: BTreeMap<TopicPartition, String>,
    /// Whether the copy may lower offsets.
    pub may_lower: bool,
}

/// The action for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Write the offset to the target.
    Write,
    /// Skip: both stores have the same offset.
    Same,
    /// Skip: the copy would lower the target's offset.
    Lower,
    /// Skip: this thread owns the partition and commits it.
    Owned(String),
    /// Skip: the target has an offset and the group has members.
    InUse,
}

impl Copying {
    /// Chooses the action for each partition that has an offset in the source.
    ///
    /// # Errors
    /// Returns the owned partitions that have no offset in the target, which shows that members do not commit
    /// there.
    pub fn plan(&self) -> Result<BTreeMap<TopicPartition, Step>, Vec<TopicPartition>> {
        let from = || self.from.iter().filter(|(_, offset)| **offset >= 0);

        let is_one_sided =
            |key: &TopicPartition| self.owners.contains_key(key) && self.in_target(key).is_none();
        let one_sided: Vec<_> = from().map(|(key, _)| key).filter(|key| is_one_sided(key)).cloned().collect();
        if !self.members.is_empty() && !one_sided.is_empty() {
            return Err(one_sided);
        }

        Ok(from().map(|(key, offset)| (key.clone(), self.step(key, *offset))).collect_tree())
    }

    fn in_target(&self, key: &TopicPartition) -> Option<i64> {
        self.to.get(key).copied().filter(|offset| *offset >= 0)
    }

    fn step(&self, key: &TopicPartition, offset: i64) -> Step {
        let has_members = !self.members.is_empty();
        // An owner node in a group without members is left over, and nobody commits under it.
        let owner = if has_members { self.owners.get(key) } else { None };

        match (self.in_target(key), owner) {
            (Some(in_target), _) if in_target == offset => Step::Same,
            (_, Some(owner)) => Step::Owned(owner.clone()),
            (Some(_), None) if has_members => Step::InUse,
            (Some(in_target), None) if in_target > offset && !self.may_lower => Step::Lower,
            _ => Step::Write,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets<const N: usize>(all: [i64; N]) -> Offsets {
        (0..).map(|number| TopicPartition::new("t", number)).zip(all).collect()
    }

    fn steps(copying: &Copying) -> Vec<Step> {
        copying.plan().expect("a plan").into_values().collect()
    }

    fn with_members(copying: Copying, owned: &[i32]) -> Copying {
        let owner = |number: &i32| (TopicPartition::new("t", *number), "m-0".to_owned());
        Copying { members: vec!["m".into()], owners: owned.iter().map(owner).collect(), ..copying }
    }

    #[test]
    fn an_offset_goes_down_only_where_that_is_allowed_and_minus_1_is_never_copied() {
        let mut copying =
            Copying { from: offsets([5, 5, 5, -1, 5]), to: offsets([4, 5, 6, 3, -1]), ..Copying::default() };
        assert_eq!(steps(&copying), [Step::Write, Step::Same, Step::Lower, Step::Write]);
        copying.may_lower = true;
        assert_eq!(steps(&copying), [Step::Write, Step::Same, Step::Write, Step::Write]);
        assert!(!copying.plan().expect("a plan").contains_key(&TopicPartition::new("t", 3)));
    }

    #[test]
    fn beside_members_that_commit_to_both_stores_only_holes_are_filled() {
        // 0 and 1 are owned and committed to both stores; 2 and 3 are unowned
        let mut copying =
            Copying { from: offsets([9, 5, 7, 4]), to: offsets([8, 5, 6]), ..Copying::default() };
        copying.may_lower = true;
        let steps = steps(&with_members(copying, &[0, 1]));
        assert_eq!(steps, [Step::Owned("m-0".into()), Step::Same, Step::InUse, Step::Write]);
    }

    #[test]
    fn beside_members_that_commit_to_one_store_nothing_is_written() {
        let copying = Copying { from: offsets([9, 5, 7]), to: offsets([9]), ..Copying::default() };
        let refused = with_members(copying.clone(), &[0, 1]).plan();
        assert_eq!(refused, Err(vec![TopicPartition::new("t", 1)]));
        let with_minus_1 = Copying { to: offsets([9, -1]), ..copying.clone() };
        assert_eq!(with_members(with_minus_1, &[0, 1]).plan(), refused);
        // members without partitions and owner nodes without members do not prevent a copy
        assert!(with_members(copying.clone(), &[]).plan().is_ok());
        let left_over = Copying { members: Vec::new(), ..with_members(copying, &[1]) };
        assert_eq!(steps(&left_over), [Step::Same, Step::Write, Step::Write]);
    }
}
